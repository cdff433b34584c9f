//! A broker that is ready and gives the operator no answer.

use tokio::{net::TcpListener, time::Instant};

use super::*;

#[tokio::test]
async fn a_broker_that_cannot_be_reached_takes_time_less_and_less_often_and_is_told() {
    // Connections are made and nobody ever answers there.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut lab = lab(&spec());
    lab.context.admin_port = listener.local_addr().unwrap().port();
    lab.serve().await;
    lab.edit(POD, "/status/podIP", json!("127.0.0.1"));
    // Nothing moves any more, so time leaps to when a request is given up.
    tokio::time::pause();
    for (wait, seconds) in [(0, 5), (29, 0), (1, 5), (59, 0), (1, 5)] {
        tokio::time::advance(Duration::from_secs(wait)).await;
        let begun = Instant::now();
        lab.reconcile().await.unwrap();
        assert_eq!(begun.elapsed().as_secs(), seconds, "after {wait} s");
        let told = lab.condition("UdpBuffersGranted");
        assert_eq!(told.reason, "NoAnswer");
        assert!(told.message.contains("no answer within 5s"), "{}", told.message);
    }
    lab.edit(CLUSTER, "/spec", spec());
    let begun = Instant::now();
    lab.reconcile().await.unwrap();
    assert_eq!(begun.elapsed().as_secs(), 5, "a new spec is tried at once");
}
