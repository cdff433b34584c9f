//! Each feature waits for the upgrade to its release, and a rollback works until a log stores a format of that release.

use std::{fmt::Display, path::Path, process::Stdio};

use felix_client::Client;
use hyper::Method;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::{
    test_cluster::TestCluster,
    versions::{V0_2, V0_3, broker_of},
};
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

pub(super) async fn start_alone(program: &Path, directory: &Path, flags: &[&str]) -> Process {
    let any = ([127, 0, 0, 1], 0).into();
    process::start_by(process::command_of(program), directory, [any; 3], flags).await
}

/// What a broker prints when it refuses to start.
pub(super) async fn start_error(program: &Path, directory: &Path, flags: &[String]) -> String {
    let mut command = command_alone(program, directory);
    command.args(flags);
    let (status, printed) = process::run_to_end(command).await;
    assert!(!status.success());
    printed
}

fn command_alone(program: &Path, directory: &Path) -> tokio::process::Command {
    let mut command = process::command_of(program);
    command.arg("--data-dir").arg(directory);
    command.args(["quic", "metrics", "admin"].map(|port| format!("--{port}-bind=127.0.0.1:0")));
    command
}

/// The line with which a broker warns that its hold comes too late. That may precede the line which says that it serves.
async fn late_hold_warning(program: &Path, directory: &Path, flags: &[&str]) -> String {
    let mut command = command_alone(program, directory);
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
async fn slow_test_a_single_broker_rolls_back_until_a_log_stores_a_group() {
    let Some(released) = broker_of(V0_2) else {
        return;
    };
    let current = process::program();
    let volume = tempfile::tempdir().unwrap();
    let held = ["--hold-formats-at=0.2"];
    let broker = start_alone(&current, volume.path(), &held).await;
    for (stream, class) in [(STREAM, "durable"), (MEMORY, "memory")] {
        let path = format!("/api/v1/streams/{stream}");
        let body = json!({"owner": "test", "spec": {"class": class}});
        assert_eq!(broker.api().call(Method::PUT, &path, Some(body)).await.0, 201);
    }
    let [_, _, stored_group, _] = expect_refusals(&broker.client().await).await;
    assert!(stored_group.contains("remove hold_formats_at"), "{stored_group}");
    broker.kill().await;

    let broker = start_alone(&current, volume.path(), &[]).await;
    use_features_of_memory_streams(&broker.client().await).await;
    broker.kill().await;
    start_alone(&released, volume.path(), &[]).await.kill().await;

    let broker = start_alone(&current, volume.path(), &[]).await;
    join_and_leave(&broker.client().await, STREAM).await;
    broker.kill().await;
    let printed = start_error(&released, volume.path(), &[]).await;
    assert!(printed.contains("has format 9"), "{printed}");

    // The setting comes too late, and must not stop the groups that exist.
    let warning = late_hold_warning(&current, volume.path(), &held).await;
    assert!(
        warning.contains("need 0.5.0 or later, so a rollback to 0.2.0"),
        "{warning}"
    );
    let broker = start_alone(&current, volume.path(), &held).await;
    assert_eq!(refusals(&broker.client().await).await, [None, None, None, None]);
}

pub(super) async fn restart(cluster: &mut TestCluster, broker: u8, program: &Path) {
    cluster.kill(broker).await;
    cluster.program = program.to_owned();
    cluster.start(broker).await;
    cluster.until_healthy().await;
}

#[tokio::test]
async fn slow_test_a_cluster_rolls_back_until_a_log_stores_a_group() {
    let Some(released) = broker_of(V0_2) else {
        return;
    };
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let current = cluster.program.clone();
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    cluster.put_stream(0, MEMORY, json!({"shards": 3})).await;
    use_features_of_memory_streams(&cluster[0].client().await).await;

    restart(&mut cluster, 2, &released).await;
    expect_refusals(&cluster[0].client().await).await;
    let listed = cluster.get(0, &format!("streams/{MEMORY}/groups")).await;
    assert_eq!(listed["code"], "UpgradeInProgress", "{listed}");
    assert!(
        listed.to_string().contains("broker b2 is older than 0.3.0"),
        "{listed}"
    );
    restart(&mut cluster, 2, &current).await;
    assert_eq!(cluster.get(0, "cluster").await["level"], 2);

    // Broker 2 misses the change of the format.
    cluster.kill(2).await;
    join_and_leave(&cluster[0].client().await, STREAM).await;
    cluster
        .until_view(0, |view| view["level"].as_u64() >= Some(3))
        .await;
    cluster.program.clone_from(&released);
    cluster.start(2).await;
    cluster.until_problem(2, "refused", "does not understand").await;
    cluster.start(3).await;
    cluster
        .until_problem(3, "waiting", "older than the cluster")
        .await;
    cluster.kill(3).await;
    restart(&mut cluster, 2, &current).await;

    cluster.kill(2).await;
    let printed = start_error(&released, &cluster.volume(2), &cluster.arguments(2)).await;
    assert!(printed.contains("cluster/group"), "{printed}");
}

#[tokio::test]
async fn slow_test_a_finalized_cluster_keeps_its_level_while_it_has_a_broker_of_0_3() {
    let Some(released) = broker_of(V0_3) else {
        return;
    };
    let mut cluster = TestCluster::new();
    let current = cluster.program.clone();
    for (broker, program) in [(0, &current), (1, &current), (2, &released)] {
        cluster.program.clone_from(program);
        cluster.start(broker).await;
    }
    assert_eq!(cluster.call(0, Method::POST, "cluster/found").await.0, 200);
    cluster.until_healthy().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "quorum", "shards": 3}))
        .await;
    for _ in 0..2 {
        join_and_leave(&cluster[0].client().await, STREAM).await;
    }
    cluster.until_view(0, |view| view["level"] == 3).await;
    restart(&mut cluster, 2, &released).await;
    assert_eq!(cluster.get(0, "broker").await["finalizedRelease"], "0.3.0");

    restart(&mut cluster, 2, &current).await;
    cluster.until_view(2, |view| view["level"] == 4).await;
    assert_eq!(cluster.get(2, "broker").await["finalizedRelease"], "0.4.0");
    // The volume knows that the change is committed only after a later one, such as this start.
    restart(&mut cluster, 2, &current).await;
    cluster.kill(2).await;
    let printed = start_error(&released, &cluster.volume(2), &cluster.arguments(2)).await;
    assert!(printed.contains("cluster/group"), "{printed}");
}
