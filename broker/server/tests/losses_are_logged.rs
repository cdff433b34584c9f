//! The log names a subscriber that has lost records without ever reading its gap, at the latest when the broker stops.

use felix_client::SlowPolicy;
use hyper::Method;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::support::{STREAM, metric, process, publish, within};

#[tokio::test]
async fn the_log_has_the_pod_the_stream_and_the_number_of_the_counter() {
    let folder = tempfile::tempdir().unwrap();
    let mut broker = process::start(folder.path(), None).await;
    let stream = json!({ "owner": "test", "spec": { "class": "memory" } });
    let path = format!("/api/v1/streams/{STREAM}");
    broker.api().call(Method::PUT, &path, Some(stream)).await;
    let client = broker.client_builder().agent("a\nb (pod till-0)");
    let client = within(client.unread_bytes(64 << 10).connect()).await.unwrap();
    let subscription = client.subscribe(STREAM).policy(SlowPolicy::DropNew);
    let unread = within(subscription.window_bytes(1).open()).await.unwrap();
    publish(&client, 0..8, 512 << 10).await;
    let series = format!("felix_subscribe_dropped_total{{stream=\"{STREAM}\",policy=\"drop_new\"}}");
    let dropped = metric(&broker.metrics_text().await, &series).unwrap();
    drop(unread);
    within(client.close()).await;
    let pid = Pid::from_raw(broker.id().try_into().unwrap()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    let fields = loop {
        let fields = broker.next_log_line().await["fields"].take();
        if fields["message"] == "a subscriber has lost records" && fields["records"] == dropped {
            break fields;
        }
    };
    let shown = ["pod", "agent", "stream", "reason"].map(|field| &fields[field]);
    assert_eq!(shown, ["till-0", r"a\nb", STREAM, "drop_new"]);
}
