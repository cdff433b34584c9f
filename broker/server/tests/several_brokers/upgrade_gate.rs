//! Each feature waits for the upgrade to its release, which is finalized when a log first stores a format of that release.

use std::{fmt::Display, path::Path, process::Stdio};

use felix_client::Client;
use hyper::Method;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::test_cluster::TestCluster;
use crate::support::{
    STREAM,
    process::{self, Process},
    within,
};

const MEMORY: &str = "prices";

/// The errors of a filter, a group on each of the two streams, and a requester.
async fn refusals(client: &Client) -> [Option<String>; 4] {
    fn refusal<T>(opened: Result<T, impl Display>) -> Option<String> {
        opened.err().map(|error| error.to_string())
    }
    [
        refusal(within(client.subscribe(MEMORY).prefix("a").open()).await),
        refusal(within(client.subscribe(MEMORY).group("billing").open()).await),
        refusal(within(client.subscribe(STREAM).group("billing").open()).await),
        refusal(within(client.requester(MEMORY).open()).await),
    ]
}

async fn expect_refusals(client: &Client) -> [String; 4] {
    refusals(client).await.map(|refusal| {
        let message = refusal.unwrap();
        assert!(message.contains("UpgradeInProgress"), "{message}");
        message
    })
}

/// Uses all that is new and leaves nothing on a disk.
async fn use_features_of_memory_streams(client: &Client) {
    within(client.subscribe(STREAM).prefix("a").open()).await.unwrap();
    within(client.requester(MEMORY).open()).await.unwrap();
    join_and_leave(client, MEMORY).await;
}

async fn join_and_leave(client: &Client, stream: &str) {
    let member = within(client.subscribe(stream).group("billing").open()).await;
    within(member.unwrap().close()).await.unwrap();
}

pub(super) async fn start_alone(directory: &Path, flags: &[&str]) -> Process {
    let any = ([127, 0, 0, 1], 0).into();
    process::start_with(directory, [any; 3], flags).await
}

/// The line with which a broker warns that its hold comes too late. That may precede the line which says that it serves.
async fn late_hold_warning(directory: &Path, flags: &[&str]) -> String {
    let mut command = process::command(&[]);
    command.arg("--data-dir").arg(directory);
    command.args(["quic", "metrics", "admin"].map(|port| format!("--{port}-bind=127.0.0.1:0")));
    let mut broker = command.args(flags).stderr(Stdio::piped()).spawn().unwrap();
    let mut log = BufReader::new(broker.stderr.take().unwrap()).lines();
    loop {
        let line = within(log.next_line()).await.unwrap().unwrap();
        if line.contains("WARN") && line.contains("hold_formats_at") {
            broker.kill().await.unwrap();
            return line;
        }
    }
}

#[tokio::test]
async fn slow_test_a_single_broker_finalizes_when_a_log_stores_a_group() {
    let volume = tempfile::tempdir().unwrap();
    let held = ["--hold-formats-at=0.2"];
    let broker = start_alone(volume.path(), &held).await;
    for (stream, class) in [(STREAM, "durable"), (MEMORY, "memory")] {
        let path = format!("/api/v1/streams/{stream}");
        let body = json!({"owner": "test", "spec": {"class": class}});
        assert_eq!(broker.api().call(Method::PUT, &path, Some(body)).await.0, 201);
    }
    let [_, _, stored_group, _] = expect_refusals(&broker.client().await).await;
    assert!(stored_group.contains("remove hold_formats_at"), "{stored_group}");
    broker.kill().await;

    let broker = start_alone(volume.path(), &[]).await;
    use_features_of_memory_streams(&broker.client().await).await;
    let (_, info) = broker.api().call(Method::GET, "/api/v1/broker", None).await;
    assert_eq!(info["finalizedRelease"], "0.2.0");
    join_and_leave(&broker.client().await, STREAM).await;
    broker.kill().await;

    // The setting comes too late, and must not stop the groups that exist.
    let warning = late_hold_warning(volume.path(), &held).await;
    assert!(
        warning.contains("need 0.5.0 or later, so a rollback to 0.2.0"),
        "{warning}"
    );
    let broker = start_alone(volume.path(), &held).await;
    assert_eq!(refusals(&broker.client().await).await, [None, None, None, None]);
}

/// A broker that holds its formats announces the level of that release, as an older broker does.
pub(super) async fn restart(cluster: &mut TestCluster, broker: u8, hold: Option<&str>) {
    cluster.kill(broker).await;
    cluster
        .flags
        .extend(hold.map(|release| ("hold-formats-at", release.to_owned())));
    cluster.start(broker).await;
    cluster.flags.remove("hold-formats-at");
    cluster.until_healthy().await;
}

#[tokio::test]
async fn slow_test_a_cluster_finalizes_when_a_log_stores_a_group() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    cluster
        .put_stream(0, MEMORY, json!({"class": "memory", "shards": 3}))
        .await;
    use_features_of_memory_streams(&cluster[0].client().await).await;

    restart(&mut cluster, 2, Some("0.2")).await;
    expect_refusals(&cluster[0].client().await).await;
    let listed = cluster.get(0, &format!("streams/{MEMORY}/groups")).await;
    assert_eq!(listed["code"], "UpgradeInProgress", "{listed}");
    assert!(listed.to_string().contains("broker b2"), "{listed}");
    restart(&mut cluster, 2, None).await;
    assert_eq!(cluster.get(0, "cluster").await["level"], 2);

    // Broker 2 misses the change of the format.
    cluster.kill(2).await;
    join_and_leave(&cluster[0].client().await, STREAM).await;
    cluster.start(2).await;
    cluster
        .until_view(2, |view| view["level"].as_u64() >= Some(3))
        .await;
}
