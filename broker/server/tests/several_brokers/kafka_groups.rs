//! Kafka's groups keep their commits and members through kills, pauses, moves, retention, and the growth from one broker to three.

use std::{cell::Cell, fs, path::Path, time::Duration};

use hyper::Method;
use kafka_protocol::ResponseError;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{
    released_volumes::copy_stored_volume,
    test_cluster::{Syncs, TestCluster, until},
};
use crate::{
    kafka::{
        client::{Kafka, batch},
        member::{Member, NO_OFFSET},
    },
    support::{STREAM, TIMEOUT, metric, syncs::build_preloaded},
};

const KAFKA_PORT: u16 = 15_002;
const HOME: &str = "__kafka_groups";

async fn start(cluster: &mut TestCluster, number: u8) {
    cluster.flags.insert("kafka-plaintext", "true".to_owned());
    cluster
        .flags
        .insert("kafka-bind", cluster.address(number, KAFKA_PORT).to_string());
    cluster.start(number).await;
}

/// Starts broker 0 without peers.
async fn start_alone(cluster: &mut TestCluster, more: &[&str]) {
    let bind = format!("--kafka-bind={}", cluster.address(0, KAFKA_PORT));
    cluster
        .start_with(0, &[&[bind.as_str(), "--kafka-plaintext=true"], more].concat())
        .await;
}

async fn member_at(cluster: &TestCluster, number: u8) -> Member {
    Member::new(
        Kafka::connect(cluster.address(number, KAFKA_PORT)).await,
        "billing",
    )
}

/// Connects a member to the coordinator that a broker names, and returns the first offset that any coordinator tells it.
async fn resume(cluster: &TestCluster, number: u8, member: &mut Member) -> i64 {
    let mut seed = member_at(cluster, number).await;
    let attempt = async || {
        let address = seed.coordinator().await.ok()?.parse().unwrap();
        // The broker may still name a coordinator that was killed.
        tokio::net::TcpStream::connect(address).await.ok()?;
        member.kafka = Kafka::connect(address).await;
        // aiokafka's consumer would end at this error.
        assert_ne!(
            member.heartbeat().await,
            Err(ResponseError::CoordinatorLoadInProgress)
        );
        member.committed().await.ok()
    };
    until(attempt, Option::is_some).await.unwrap()
}

#[tokio::test]
async fn a_commit_is_answered_when_it_is_synced_and_survives_a_kill() {
    let mut cluster = TestCluster::new().with_faulty_disks();
    cluster.set_syncs(0, Syncs::Normal);
    start_alone(&mut cluster, &[]).await;
    // The offsets of a memory stream outlive its incarnations.
    cluster.put_stream(0, STREAM, json!({})).await;
    let mut member = member_at(&cluster, 0).await;
    resume(&cluster, 0, &mut member).await;
    member.enter().await.unwrap();
    cluster.set_syncs(0, Syncs::Hang);
    assert_eq!(
        member.commit(1).await,
        Err(ResponseError::CoordinatorNotAvailable)
    );
    cluster.set_syncs(0, Syncs::Normal);
    until(async || member.commit(2).await, Result::is_ok)
        .await
        .unwrap();
    cluster.kill(0).await;
    start_alone(&mut cluster, &[]).await;
    assert_eq!(resume(&cluster, 0, &mut member).await, 2);
    assert_eq!(member.heartbeat().await, Ok(()));
}

/// Commits rising offsets, beginning after 0, until `change` is complete. No coordinator may tell an older one.
async fn commit_during(cluster: &TestCluster, member: &mut Member, change: impl Future<Output = ()>) {
    let mut acknowledged = 0;
    let is_complete = Cell::new(false);
    let commits = async {
        while !is_complete.get() {
            assert!((acknowledged..=acknowledged + 1).contains(&resume(cluster, 0, member).await));
            while !is_complete.get() && member.commit(acknowledged + 1).await.is_ok() {
                acknowledged += 1;
            }
        }
    };
    tokio::join!(commits, async {
        change.await;
        is_complete.set(true);
    });
    assert!(resume(cluster, 0, member).await >= acknowledged);
}

async fn until_the_groups_are_copied(cluster: &TestCluster) {
    cluster.until_healthy().await;
    cluster.stable_leaders(HOME).await;
    let path = "streams/__kafka_groups_durable";
    until(
        async || cluster.call(0, Method::GET, path).await.0,
        |status| *status == 404,
    )
    .await;
}

/// Three brokers and the number of their coordinator. The group `idle` has committed 5, and the member 0.
async fn three_brokers_with_groups(mut cluster: TestCluster) -> (TestCluster, u8, Member) {
    for number in 0..3 {
        start(&mut cluster, number).await;
    }
    assert_eq!(cluster.call(0, Method::POST, "cluster/found").await.0, 200);
    cluster.until_healthy().await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    let mut member = member_at(&cluster, 0).await;
    resume(&cluster, 0, &mut member).await;
    let coordinator = cluster.stable_leaders(HOME).await[0];
    cluster.stable_leaders(STREAM).await;
    resume(&cluster, coordinator, &mut member).await;
    for (group, offset) in [("idle", 5), ("billing", 0)] {
        member.group.0 = group.into();
        member.commit(offset).await.unwrap();
    }
    (cluster, coordinator, member)
}

/// The offset of the group `idle` by the replica `asked`. Only that has the last commit in the end, so it has to lead.
async fn idle_offset_at(cluster: &mut TestCluster, asked: u8, [stopped, killed]: [u8; 2]) -> i64 {
    cluster.stop(stopped).await;
    let mut member = member_at(cluster, asked).await;
    member.group.0 = "last".into();
    let commit = async || {
        resume(cluster, asked, &mut member).await;
        member.commit(1).await
    };
    until(commit, Result::is_ok).await.unwrap();
    cluster.kill(killed).await;
    start(cluster, stopped).await;
    member.group.0 = "idle".into();
    resume(cluster, asked, &mut member).await
}

#[tokio::test]
async fn slow_test_the_coordinator_does_not_return_to_a_restarted_broker() {
    let (mut cluster, first, mut member) = three_brokers_with_groups(TestCluster::new()).await;
    cluster
        .put_stream(0, "spread", json!({"class": "quorum", "shards": 3}))
        .await;
    assert!(cluster.stable_leaders("spread").await.contains(&first));
    cluster.stop(first).await;
    resume(&cluster, (first + 1) % 3, &mut member).await;
    start(&mut cluster, first).await;
    // Other shards have returned by then.
    assert!(cluster.stable_leaders("spread").await.contains(&first));
    assert_ne!(cluster.stable_leaders(HOME).await, [first]);
    assert_eq!(member.commit(1).await, Ok(()));
}

#[tokio::test]
async fn commits_move_to_a_new_broker() {
    let (mut cluster, first, mut member) = three_brokers_with_groups(TestCluster::new()).await;
    start(&mut cluster, 3).await;
    cluster.until_view(3, |view| view["state"] == "serving").await;
    let drain = format!("{}/drain", cluster.id(first).await);
    let moved = async {
        cluster
            .until_response(0, Method::PUT, &drain, "catalogueVersion")
            .await;
        let is_drained = |broker: &Value| broker["name"] == format!("b{first}") && broker["empty"] == true;
        cluster
            .until_view(0, |view| {
                view["brokers"].as_array().unwrap().iter().any(is_drained)
            })
            .await;
        cluster.until_fully_replicated().await;
    };
    commit_during(&cluster, &mut member, moved).await;
    assert_eq!(
        idle_offset_at(&mut cluster, 3, [(first + 1) % 3, (first + 2) % 3]).await,
        5
    );
}

#[tokio::test]
async fn a_commit_outlives_its_batch_also_at_a_replica_that_has_missed_the_retention() {
    let (mut cluster, first, mut member) =
        three_brokers_with_groups(TestCluster::new().with_little_memory()).await;
    let behind = (first + 1) % 3;
    let path = format!("streams/{HOME}/shards");
    cluster.stop(behind).await;
    member.group.0 = "flood".into();
    member.metadata = "m".repeat(4096).into();
    let is_removed = |offset: &Option<u64>| *offset > Some(20);
    let first_offset = async || cluster.get(first, &path).await["shards"][0]["firstOffset"].as_u64();
    // The flood is bounded by its size, since its time depends on the machine. It may write four times the retention.
    for _ in 0..160 {
        while member.commit_repeated(1, 100).await.is_err() {
            resume(&cluster, first, &mut member).await;
        }
        if is_removed(&first_offset().await) {
            break;
        }
    }
    until(first_offset, is_removed).await;
    start(&mut cluster, behind).await;
    cluster.until_fully_replicated().await;
    assert_eq!(
        idle_offset_at(&mut cluster, behind, [(first + 2) % 3, first]).await,
        5
    );
}

/// It takes the minute until the coordinator first looks for idle groups.
#[tokio::test]
async fn slow_test_a_group_expires_after_seven_idle_days() {
    let mut cluster = TestCluster::new();
    start_alone(&mut cluster, &[]).await;
    cluster.put_stream(0, STREAM, json!({})).await;
    let library = cluster.directory.path().join("clock.so");
    build_preloaded(&library, include_str!("../support/clock.c"));
    cluster
        .variables
        .insert("LD_PRELOAD", library.display().to_string().leak());
    let mut member = member_at(&cluster, 0).await;
    for (group, days_ahead) in [("old", "2"), ("recent", "8")] {
        member.group.0 = group.into();
        resume(&cluster, 0, &mut member).await;
        member.commit(5).await.unwrap();
        cluster.stop(0).await;
        cluster.variables.insert("DAYS_AHEAD", days_ahead);
        start_alone(&mut cluster, &[]).await;
    }
    member.group.0 = "old".into();
    assert_eq!(resume(&cluster, 0, &mut member).await, 5);
    let expiry = async {
        while member.is_listed().await {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(2 * TIMEOUT, expiry).await.unwrap();
    assert_eq!(member.committed().await, Ok(NO_OFFSET));
    member.group.0 = "recent".into();
    assert_eq!(member.committed().await, Ok(5));
}

#[tokio::test]
async fn a_group_goes_on_while_one_broker_grows_to_three_and_its_coordinators_fail() {
    let mut cluster = TestCluster::new();
    start_alone(&mut cluster, &["--cluster-id=test"]).await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let mut member = member_at(&cluster, 0).await;
    resume(&cluster, 0, &mut member).await;
    member.enter().await.unwrap();
    member.commit(0).await.unwrap();
    member.kafka.produce(&batch(0..10, 8)).await.unwrap();
    // These take more than one page of the copy.
    let mut idle = member_at(&cluster, 0).await;
    idle.metadata = "m".repeat(4096).into();
    for number in 0..100 {
        idle.group.0 = format!("idle-{number}").into();
        idle.commit(4).await.unwrap();
    }
    cluster.stop(0).await;
    for number in 0..3 {
        start(&mut cluster, number).await;
    }
    assert_eq!(cluster.call(0, Method::POST, "cluster/found").await.0, 200);
    cluster.until_view(0, |view| view["state"] == "serving").await;

    commit_during(&cluster, &mut member, until_the_groups_are_copied(&cluster)).await;
    assert_eq!(member.commit(3).await, Ok(()), "it is still a member");

    let first = cluster.stable_leaders(HOME).await[0];
    let other = (first + 1) % 3;
    let series = r#"felix_group_lag_records{stream="orders",group="kafka:billing"}"#;
    until(
        async || metric(&cluster[first].metrics_text().await, series),
        |lag| *lag == Some(7),
    )
    .await;
    let groups = cluster
        .change(other, Method::GET, "streams/orders/groups", None)
        .await
        .1;
    assert_eq!(groups["groups"].as_array().unwrap().len(), 101);
    assert_eq!(groups["groups"][0]["lag"], 7);
    let path = "streams/orders/groups/kafka:idle-0/reset";
    assert_eq!(
        cluster
            .change(other, Method::POST, path, Some(json!({"to": "latest"})))
            .await
            .0,
        204
    );
    assert_eq!(
        member_at(&cluster, other).await.committed().await,
        Err(ResponseError::NotCoordinator)
    );

    cluster.kill(first).await;
    assert_eq!(resume(&cluster, other, &mut member).await, 3);
    assert_eq!(member.heartbeat().await, Ok(()));
    assert_eq!(resume(&cluster, other, &mut idle).await, 4);
    idle.group.0 = "idle-0".into();
    idle.metadata = "".into();
    assert_eq!(idle.committed().await, Ok(10));
}

#[tokio::test]
async fn a_coordinator_that_was_paused_tells_no_old_offset() {
    let (cluster, first, mut stale) = three_brokers_with_groups(TestCluster::new()).await;
    stale.commit(1).await.unwrap();

    cluster.signal(first, Signal::STOP);
    let other = (first + 1) % 3;
    let paused = cluster.address(first, KAFKA_PORT).to_string();
    let mut fresh = member_at(&cluster, other).await;
    until(
        async || fresh.coordinator().await,
        |found| found.as_ref().is_ok_and(|found| *found != paused),
    )
    .await
    .unwrap();
    assert_eq!(resume(&cluster, other, &mut fresh).await, 1);
    fresh.commit(2).await.unwrap();
    // The request is in the socket when the broker goes on.
    let (told, ()) = tokio::join!(biased; stale.committed(), async { cluster.signal(first, Signal::CONT) });
    assert!(told.is_err() || told == Ok(2), "{told:?}");
}

#[tokio::test]
async fn members_of_the_consumer_protocol_survive_a_kill() {
    let mut cluster = TestCluster::new();
    start_alone(&mut cluster, &[]).await;
    cluster.put_stream(0, STREAM, json!({})).await;
    let mut member = member_at(&cluster, 0).await;
    resume(&cluster, 0, &mut member).await;
    assert_eq!((member.consume().await, member.generation), (Ok(1), 1));
    cluster.kill(0).await;
    start_alone(&mut cluster, &[]).await;
    resume(&cluster, 0, &mut member).await;
    assert_eq!((member.consume().await, member.generation), (Ok(1), 1));
}

/// In the sample, the group `billing` has one static member, and has committed offset 3 of the memory stream `orders`. The group `gone` was deleted.
#[tokio::test]
async fn the_first_format_opens_from_its_state_file_and_from_its_batches() {
    for has_state_file in [true, false] {
        let mut cluster = TestCluster::new().with_sample_clock();
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/kafka-groups-1");
        copy_stored_volume(&sample, &cluster.volume(0));
        for folder in fs::read_dir(cluster.volume(0).join("logs"))
            .unwrap()
            .filter(|_| !has_state_file)
        {
            fs::remove_file(folder.unwrap().path().join("state")).ok();
        }
        start_alone(&mut cluster, &[]).await;
        let mut member = member_at(&cluster, 0).await;
        assert_eq!(resume(&cluster, 0, &mut member).await, 3);
        let group = member.describe().await.unwrap();
        assert_eq!(group.group_state.as_str(), "Stable");
        assert_eq!(group.members[0].group_instance_id.as_deref(), Some("billing-0"));
        member.group.0 = "gone".into();
        assert!(!member.is_listed().await);
    }
}

#[tokio::test]
async fn the_admin_api_deletes_no_records_of_the_groups() {
    let (cluster, _, _member) = three_brokers_with_groups(TestCluster::new()).await;
    let path = format!("streams/{HOME}/delete-records");
    let (status, refusal) = cluster
        .change(0, Method::POST, &path, Some(json!({"all": true})))
        .await;
    assert_eq!(
        (status, refusal["code"].as_str()),
        (409, Some("NotDeletable")),
        "{refusal}"
    );
}
