//! A sender whose congestion window holds fewer packets than the receiver may leave unacknowledged.

use felix_quic::ack_frequency;

use super::*;

#[tokio::test]
async fn flights_below_the_threshold_are_acknowledged_early() {
    let server = Server::start(|config| {
        let fixed_window = Arc::new(Faulty::default());
        config
            .congestion_controller_factory(fixed_window)
            .ack_frequency_config(Some(ack_frequency(1000)))
    });
    let (near, far) = server.connect(endpoint(None)).await;
    let (send, mut recv) = stream(&far, &near).await;
    tokio::spawn(write_without_end(send));
    // Probes, of the MTU or after a timeout, also ask for an immediate acknowledgement.
    let early_acks = || {
        let sent = near.stats().frame_tx;
        sent.ping.saturating_sub(sent.immediate_ack)
    };
    within(async {
        while early_acks() < 20 {
            recv.read_chunk(usize::MAX).await.unwrap();
        }
    })
    .await;
}
