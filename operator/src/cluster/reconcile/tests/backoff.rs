//! The back-off for a broker that is ready but does not respond to the operator.

use tokio::{net::TcpListener, time::Instant};

use super::*;

#[tokio::test]
async fn a_broker_that_cannot_be_reached_takes_time_less_and_less_often_and_is_reported() {
    // This listener accepts connections and never responds.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut lab = lab(&spec());
    lab.context.admin_port = listener.local_addr().unwrap().port();
    lab.serve().await;
    lab.edit(POD, "/status/podIP", json!("127.0.0.1"));
    // All tasks are idle, so the paused clock jumps to the request's timeout.
    testing::clock::skip_waits();
    for (wait, seconds) in [(0, 5), (29, 0), (1, 5), (59, 0), (1, 5)] {
        tokio::time::advance(Duration::from_secs(wait)).await;
        let begun = Instant::now();
        lab.reconcile().await.unwrap();
        assert_eq!(begun.elapsed().as_secs(), seconds, "after {wait} s");
        let reported = lab.condition("UdpBuffersGranted");
        assert_eq!(reported.reason, "NoAnswer");
        assert!(
            reported.message.contains("no answer within 5s"),
            "{}",
            reported.message
        );
    }
    lab.edit(CLUSTER, "/spec", spec());
    let begun = Instant::now();
    lab.reconcile().await.unwrap();
    assert_eq!(begun.elapsed().as_secs(), 5, "a new spec is tried at once");
}
