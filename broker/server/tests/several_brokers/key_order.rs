//! In an ordered group with several keys at once, a key that fails or waits holds up no other key.

use std::{
    ops::Range,
    time::{Duration, SystemTime},
};

use felix_client::{Client, GroupBuilder, GroupEvent, Member, Record, Start};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::test_cluster::{TestCluster, until};
use crate::{
    groups::workers::{next_job, number_and_attempt, open},
    support::{STREAM, TIMEOUT, broker_with, client_of, number_of, numbered, within},
};

/// Records are numbered, and a record's key is its number modulo this.
const KEYS: u64 = 10;
const RETRY: Duration = Duration::from_millis(50);

fn record(number: u64) -> Record<'static> {
    Record::new(numbered(number, 8)).key((number % KEYS).to_string())
}

async fn send(client: &Client, records: impl IntoIterator<Item = Record<'static>>) {
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for record in records {
        drop(publisher.send(record).await.unwrap());
    }
    within(publisher.close()).await.unwrap();
}

fn senders(client: &Client) -> GroupBuilder {
    let group = client.subscribe(STREAM).start(Start::Earliest).group("senders");
    group.ordered().keys_at_once(4).session_timeout(TIMEOUT)
}

/// What all members have done. Key 0 fails until it is mended.
#[derive(Clone, Default)]
struct Work(watch::Sender<Progress>);

#[derive(Default)]
struct Progress {
    done: Vec<u64>,
    is_mended: bool,
}

impl Work {
    /// Returns whether the job has succeeded.
    fn handle(&self, number: u64) -> bool {
        let succeeds = !number.is_multiple_of(KEYS) || self.0.borrow().is_mended;
        if succeeds {
            self.0.send_modify(|progress| progress.done.push(number));
        }
        succeeds
    }

    async fn join(&self, client: &Client) -> Member {
        let member = open(senders(client)).await;
        tokio::spawn(self.clone().run(member.clone()));
        member
    }

    async fn run(self, member: Member) {
        while let Some(GroupEvent::Job(job)) = member.next().await.unwrap() {
            if self.handle(number_of(&job.record().value)) {
                job.ack();
            } else {
                job.nack_after(RETRY);
            }
        }
    }

    async fn until(&self, holds: impl FnMut(&Progress) -> bool) {
        within(self.0.subscribe().wait_for(holds)).await.unwrap();
    }

    fn mend(&self) {
        self.0.send_modify(|progress| progress.is_mended = true);
    }

    /// Waits for these numbers. Each has to be done once, and after the lower ones of its key.
    async fn expect(&self, numbers: impl Iterator<Item = u64>) {
        let mut expected = Vec::from_iter(numbers);
        self.until(|progress| progress.done.len() >= expected.len()).await;
        let mut done = self.0.borrow().done.clone();
        done.sort_by_key(|number| number % KEYS);
        expected.sort_by_key(|number| number % KEYS);
        assert_eq!(done, expected);
    }
}

fn healthy(numbers: Range<u64>) -> impl Iterator<Item = u64> {
    numbers.filter(|number| !number.is_multiple_of(KEYS))
}

async fn until_group(cluster: &TestCluster, broker: u8, holds: impl Fn(&Value) -> bool) -> Value {
    let path = format!("streams/{STREAM}/groups");
    until(
        async || cluster.get(broker, &path).await["groups"][0].take(),
        holds,
    )
    .await
}

#[tokio::test]
async fn other_keys_go_on_through_a_change_of_the_member_and_a_failover() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let client = cluster[(leader + 1) % 3].client().await;
    let work = Work::default();
    let first = work.join(&client).await;
    send(&client, (0..200).map(record)).await;
    work.expect(healthy(0..200)).await;

    work.join(&client).await;
    within(first.close()).await.unwrap();
    send(&client, (200..400).map(record)).await;
    work.expect(healthy(0..400)).await;

    cluster.kill(leader).await;
    send(&client, (400..600).map(record)).await;
    work.expect(healthy(0..600)).await;
    work.mend();
    work.expect(0..600).await;
}

#[tokio::test]
async fn at_the_limit_the_shard_waits_names_the_key_and_drops_nothing() {
    let cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let leader = cluster.leaders(0, STREAM).await[0];
    let other = (leader + 1) % 3;
    let client = cluster[leader].client().await;
    let numbers = (0..10_001).map(|index| index * KEYS).chain([1]);
    send(&client, numbers.clone().map(record)).await;
    let work = Work::default();
    work.join(&client).await;

    let stuck =
        json!([{"shard": 0, "keyBase64": "MA==", "offset": 0, "records": 10_000, "holdsUpShard": true}]);
    until_group(&cluster, other, |group| group["stuckKeys"] == stuck).await;
    let series = |name| format!(r#"felix_group_{name}{{stream="{STREAM}",group="senders"}}"#);
    cluster.until_metric(leader, &series("held_up_shards"), 1).await;
    cluster
        .until_metric(leader, &series("stuck_key_records"), 10_000)
        .await;
    assert!(work.0.borrow().done.is_empty());

    work.mend();
    work.expect(numbers).await;
    until_group(&cluster, other, |group| group["stuckKeys"].is_null()).await;
}

#[tokio::test]
async fn a_scheduled_record_holds_up_its_key_or_else_its_shard() {
    for keys_at_once in [1, 4] {
        let broker = broker_with(|_| {}).await;
        let client = client_of(&broker).await;
        let member = open(senders(&client).keys_at_once(keys_at_once)).await;
        let soon = SystemTime::now() + Duration::from_millis(200);
        let never = soon + 10 * TIMEOUT;
        send(&client, [record(0).deliver_at(soon), record(10)]).await;
        for number in [0, 10] {
            let job = next_job(&member).await;
            assert!(SystemTime::now() >= soon);
            assert_eq!(number_and_attempt(&job), (number, 1));
            job.ack();
        }
        send(&client, [record(20).deliver_at(never), record(30), record(1)]).await;
        if keys_at_once > 1 {
            let job = next_job(&member).await;
            assert_eq!(number_and_attempt(&job), (1, 1));
            job.ack();
        }
        assert!(within(member.try_next()).await.unwrap().is_none());
        within(member.close()).await.unwrap();

        let impatient = open(senders(&client).keys_at_once(keys_at_once).ignore_deliver_at()).await;
        assert_eq!(number_and_attempt(&next_job(&impatient).await), (20, 1));
    }
}

/// The shard of the next change, and whether it is a gain. No job may come before it.
async fn next_change(member: &Member) -> (u32, bool) {
    let change = tokio::select! {
        change = within(member.next_shard_change()) => change.unwrap(),
        event = member.next() => panic!("{event:?} has come before the change"),
    };
    (change.shard(), change.is_gained())
}

#[tokio::test]
async fn members_are_told_of_the_shards_that_they_gain_and_lose() {
    for keys_at_once in [1, 4] {
        let broker = broker_with(|spec| spec.shards = 2).await;
        let client = client_of(&broker).await;
        let join = || open(senders(&client).keys_at_once(keys_at_once).shard_changes());
        let first = join().await;
        let mut gains = [next_change(&first).await, next_change(&first).await];
        gains.sort_unstable();
        assert_eq!(gains, [(0, true), (1, true)]);

        let second = join().await;
        let (moved, is_gained) = next_change(&first).await;
        assert!(!is_gained);
        send(&client, (0..KEYS).map(record)).await;
        assert_eq!(next_change(&second).await, (moved, true));
        assert_eq!(next_job(&second).await.shard(), moved);
        within(second.close()).await.unwrap();
        assert!(second.next_shard_change().await.is_none());
    }
}
