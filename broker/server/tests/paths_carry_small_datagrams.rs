//! A loopback address may belong to a tunnel or proxy with a smaller MTU than the loopback interface. The broker still delivers.

use crate::support::{
    broker_with, client_of, publish,
    wire::{Behind, encoded, greeted, read_frame, subscribe},
    within,
};
use felix_lossy_proxy::{Faults, Path};
use felix_wire::Frame;

/// Enough for many datagrams of any size.
const RECORD_BYTES: usize = 200_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loopback_client_behind_a_small_mtu_gets_its_records() {
    let broker = broker_with(|_| {}).await;
    // What interfaces with an MTU of 1,500 and of 1,280 leave for UDP, and the least that QUIC asks of a path.
    for largest in [1452, 1232, 1200] {
        let path = Path::before(broker.addr(), Faults::NONE, 1).unwrap();
        path.narrow(largest);
        let (_endpoint, connection, _control, _answers) = greeted(&Behind(&path, &broker)).await;
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&subscribe(None, 1 << 20))))
            .await
            .unwrap();
        assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
        publish(&client_of(&broker).await, 0..1, RECORD_BYTES).await;
        assert!(matches!(read_frame(&mut recv).await, Frame::Deliver(_)));
        assert!(path.counts().lost > 0, "larger ones were tried");
    }
    broker.shutdown().await;
}
