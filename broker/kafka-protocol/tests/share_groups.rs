//! A simulation of a share group, with real sessions and shards. A seed chooses everything.
//!
//! Responses are lost, connections break, consumers stall until their locks end, and leaders crash before their syncs. Some records
//! always fail, and some kill their consumers. [`history`] has what must hold.
//!
//! `FELIX_SEEDS=0..10000` runs a range of seeds. `FELIX_SEEDS=7` runs one, and prints its requests.

mod connection;
mod consumer;
mod history;
mod leader;

use std::{collections::BTreeMap, fmt, time::Duration};

use felix_kafka_protocol::share::Rules;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::seeds;
use consumer::ShareConsumer;
use history::{History, Kind};
use leader::Leader;

const DEFAULT_SEEDS: u64 = 24;
const PARTITIONS: usize = 2;
const CONSUMERS: u128 = 3;
const STEP: Duration = Duration::from_millis(100);
const STEPS: u64 = 400;
/// The group has to finish all records within this many steps after the last fault.
const STEPS_TO_END: u64 = 5000;
const LOCK: Duration = Duration::from_secs(4);
const ATTEMPTS: u32 = 3;

/// A simulation that misses one of these is too weak.
const CASES: [&str; 12] = [
    "confirmed",
    "rejected",
    "released in the last attempt",
    "exhausted",
    "failed dead letter",
    "isolated",
    "expired",
    "late acceptance",
    "wrong epoch",
    "closed",
    "failover before a sync",
    "read of the log",
];

#[test]
fn each_job_is_finished_and_none_repeats_after_its_confirmation() {
    seeds::simulate(DEFAULT_SEEDS, &CASES, run);
}

/// Returns how often it has met each case.
fn run(seed: u64, is_traced: bool) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, is_traced);
    let mut leaders = [0, 1].map(|partition| Leader::new(partition, &mut world));
    let mut consumers = Vec::from_iter((0..CONSUMERS).map(ShareConsumer::new));
    for step in 0..STEPS + STEPS_TO_END {
        world.now += STEP;
        if step == STEPS {
            world.end_faults();
        }
        for leader in &mut leaders {
            if step < STEPS && world.chance(0.1) {
                leader.publish(&mut world);
            }
            leader.step(&mut world);
        }
        for consumer in &mut consumers {
            consumer.step(&mut leaders, &mut world);
        }
        if step >= STEPS && leaders.iter().all(Leader::is_drained) {
            world.history.check_finished();
            return world.cases;
        }
    }
    panic!("the group does not finish its records");
}

/// What all parts of the simulation share.
struct World {
    now: Duration,
    rules: Rules,
    history: History,
    random: SmallRng,
    fault_rate: f64,
    /// Whether all records succeed from now on.
    is_mended: bool,
    is_traced: bool,
    cases: BTreeMap<&'static str, u64>,
}

impl World {
    fn new(seed: u64, is_traced: bool) -> Self {
        let fault_rate = [0.0, 0.01, 0.04][(seed % 3) as usize];
        let attempts = (seed % 4 != 3).then_some(ATTEMPTS);
        Self {
            now: Duration::from_secs(100),
            rules: Rules { lock: LOCK, attempts },
            history: History::new(attempts, fault_rate > 0.0),
            random: SmallRng::seed_from_u64(seed),
            fault_rate,
            is_mended: false,
            is_traced,
            cases: BTreeMap::new(),
        }
    }

    /// A group without a limit can finish only once its program is mended.
    const fn end_faults(&mut self) {
        self.fault_rate = 0.0;
        self.is_mended = self.rules.attempts.is_none();
    }

    fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    fn draw_fault(&mut self) -> bool {
        self.chance(self.fault_rate)
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    fn draw_kind(&mut self) -> Kind {
        match self.below(100) {
            0..2 => Kind::Poison,
            2..5 => Kind::Failing,
            5..8 => Kind::Rejected,
            8..15 => Kind::Flaky,
            _ => Kind::Good,
        }
    }

    fn count(&mut self, case: &'static str) {
        *self.cases.entry(case).or_default() += 1;
    }

    fn trace(&self, event: fmt::Arguments<'_>) {
        if self.is_traced {
            println!("{:?}: {event}", self.now);
        }
    }
}
