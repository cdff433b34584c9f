//! A loopback address may be that of a tunnel or a proxy whose path carries less than the loopback interface: the broker is
//! reached and delivers all the same.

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
async fn a_loopback_peer_whose_path_carries_as_little_as_any() {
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
