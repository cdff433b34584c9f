//! Measures what 32 keys at once gain over one job at a time, on one shard, for several shapes of the work.

use std::time::{Duration, Instant};

use felix_client::{Member, Record, Start};
use serde_json::json;

use super::test_cluster::TestCluster;
use crate::{
    groups::workers::{next_job, open},
    support::{number_of, numbered, within},
};

const KEYS: u64 = 500;
const RECORDS: u64 = 12_000;
/// Fewer than [`RECORDS`], so that the end of the backlog does not count.
const MEASURED_JOBS: u32 = 10_000;

#[derive(Clone, Copy)]
struct Shape {
    name: &'static str,
    /// This many consecutive records have the same key.
    run: u64,
    has_slow_jobs: bool,
    has_failing_key: bool,
    least_gain: f64,
}

const EVEN: Shape = Shape {
    name: "keys in turn",
    run: 1,
    has_slow_jobs: false,
    has_failing_key: false,
    least_gain: 25.0,
};
const SHAPES: [Shape; 4] = [
    EVEN,
    Shape {
        name: "the 20 records of each key follow each other",
        run: 20,
        least_gain: 20.0,
        ..EVEN
    },
    Shape {
        name: "one job in a hundred takes a second",
        has_slow_jobs: true,
        least_gain: 20.0,
        ..EVEN
    },
    Shape {
        name: "one key always fails",
        has_failing_key: true,
        least_gain: 20.0,
        ..EVEN
    },
];

impl Shape {
    fn key(self, number: u64) -> u64 {
        number / self.run % KEYS
    }

    /// Each hundred has its slow job at another place. Otherwise a few keys would have them all, and would just fall behind.
    fn job_time(self, number: u64) -> Duration {
        let is_slow = self.has_slow_jobs && number % 100 == number / 100 % 100;
        Duration::from_millis(if is_slow { 1000 } else { 20 })
    }

    /// The jobs that succeed in a second, over this many of them.
    async fn rate(self, member: Member, jobs: u32) -> f64 {
        let (finished, mut count) = tokio::sync::watch::channel(0);
        let work = async {
            loop {
                let job = next_job(&member).await;
                let finished = finished.clone();
                tokio::spawn(async move {
                    let number = number_of(&job.record().value);
                    tokio::time::sleep(self.job_time(number)).await;
                    if self.has_failing_key && self.key(number) == 0 {
                        job.nack();
                    } else {
                        job.ack();
                        finished.send_modify(|count| *count += 1);
                    }
                });
            }
        };
        let begun = Instant::now();
        tokio::select! {
            () = work => {}
            _ = within(count.wait_for(|count| *count >= jobs)) => {}
        }
        f64::from(jobs) / begun.elapsed().as_secs_f64()
    }
}

#[tokio::test]
#[ignore = "it needs a quiet machine; make figures PART=shards runs it"]
async fn rate_with_32_keys_at_once() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let client = cluster[0].client().await;
    let mut missed = Vec::new();
    for (index, shape) in SHAPES.into_iter().enumerate() {
        let stream = format!("shape-{index}");
        cluster.put_stream(0, &stream, json!({"class": "quorum"})).await;
        cluster.stable_leaders(&stream).await;
        let publisher = client.publisher(&stream).open().await.unwrap();
        for number in 0..RECORDS {
            let record = Record::new(numbered(number, 100)).key(shape.key(number).to_string());
            drop(publisher.send(record).await.unwrap());
        }
        within(publisher.close()).await.unwrap();
        let group = |name| {
            client
                .subscribe(&stream)
                .start(Start::Earliest)
                .group(name)
                .ordered()
        };
        // One job at a time would never get past a failing key.
        let healthy = Shape {
            has_failing_key: false,
            ..shape
        };
        let one = healthy.rate(open(group("one")).await, 100).await;
        let many = shape
            .rate(open(group("many").keys_at_once(32)).await, MEASURED_JOBS)
            .await;
        let gain = many / one;
        eprintln!(
            "{}: {one:.0} jobs a second one at a time, {many:.0} with 32 keys, gain {gain:.1}",
            shape.name
        );
        if gain < shape.least_gain {
            missed.push(shape.name);
        }
    }
    assert!(missed.is_empty(), "the gain is too small for {missed:?}");
}
