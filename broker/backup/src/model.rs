//! A model test. A seed plays a random history of publishing, backups, deleted records, failed shards, lost volumes, recreated streams, drills, wrong
//! clocks, pruning and restores. The runs and the choices are the real ones; the clusters and the clock are fakes.
//!
//! Each restore has all that its line of backups was given and that is within its retention, or fails. Each seed is also played with
//! streams that grow, between the runs and during them, and with outages in which all copies of a run fail.
//!
//! Other histories have a group that delays and deletes jobs, also during the runs. Each job's result is in the restored streams, or the
//! job comes again, or the restore warns. No job that was finished before the run comes again, and a restore that lacks nothing does not warn.
//!
//! `FELIX_SEEDS=0..20000` runs a range of seeds. `FELIX_SEEDS=7` runs one, and prints each step.

mod cluster;
mod group;
mod promises;
mod work;
mod world;

use std::{
    env,
    panic::{AssertUnwindSafe, catch_unwind},
};

use work::{QueueWorld, WorkCounts};
use world::{Counts, FIRST_SEED_WITH_DELETIONS, World};

const DEFAULT_SEEDS: u64 = 40;
const SEEDS_WITH_DELETIONS: usize = 20;
/// The short form also runs these, each of which has once found a fault.
const FORMER_FAILURES: [u64; 10] = [
    66,
    189,
    768,
    826,
    282_400_127,
    329_100_863,
    790_400_150,
    790_400_216,
    2_680_000_072,
    2_680_000_145,
];

fn seeds() -> Vec<u64> {
    let Ok(text) = env::var("FELIX_SEEDS") else {
        let with_deletions = (FIRST_SEED_WITH_DELETIONS..).take(SEEDS_WITH_DELETIONS);
        return (0..DEFAULT_SEEDS)
            .chain(FORMER_FAILURES)
            .chain(with_deletions)
            .collect();
    };
    let mut bounds = text.split("..").map(|number| number.parse().unwrap());
    let first = bounds.next().unwrap();
    (first..bounds.next().unwrap_or(first + 1)).collect()
}

#[allow(clippy::panic, reason = "a test fails by panicking")]
fn play<T>(seed: u64, history: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    catch_unwind(AssertUnwindSafe(|| runtime.unwrap().block_on(history)))
        .unwrap_or_else(|_| panic!("seed {seed} fails; FELIX_SEEDS={seed} runs it alone"))
}

/// Plays a history for each seed, after `prepare` has chosen what may happen in it.
fn play_all(seeds: &[u64], prepare: impl Fn(&mut World)) -> Counts {
    let mut counts = Counts::default();
    for seed in seeds {
        let mut world = World::new(*seed, seeds.len() == 1, counts);
        prepare(&mut world);
        counts = play(*seed, world.play());
    }
    println!("{} seeds: {counts:?}", seeds.len());
    counts
}

#[test]
fn a_restore_has_all_that_its_line_was_given_or_fails() {
    let seeds = seeds();
    let runs = seeds.len() as u64;
    let deleting = seeds
        .iter()
        .filter(|seed| **seed >= FIRST_SEED_WITH_DELETIONS)
        .count();
    let counts = play_all(&seeds, |_| ());
    if runs >= DEFAULT_SEEDS {
        counts.assert_that_every_case_occurred();
    }
    assert!(deleting < SEEDS_WITH_DELETIONS || counts.restores_of_deleted_records > 0);
}

#[test]
fn a_restore_has_all_that_its_line_was_given_across_growths() {
    let seeds = seeds();
    let runs = seeds.len() as u64;
    let counts = play_all(&seeds, |world| world.clusters.has_growths = true);
    if runs >= DEFAULT_SEEDS {
        assert!(counts.restores_after_a_growth > 0 && counts.restores_before_a_growth > 0);
    }
}

#[test]
fn a_restore_names_the_streams_that_outages_have_left_without_a_backup() {
    let seeds = seeds();
    let runs = seeds.len() as u64;
    // Most of these histories meet the case, so a part of the seeds is enough.
    let some = Vec::from_iter(seeds.into_iter().step_by(5));
    let counts = play_all(&some, |world| world.clusters.has_outages = true);
    assert!(runs < DEFAULT_SEEDS || counts.uncopied_streams > 0);
}

#[test]
fn a_restore_neither_loses_nor_repeats_work() {
    let seeds = seeds();
    let runs = seeds.len() as u64;
    let mut counts = WorkCounts::default();
    for seed in seeds {
        counts = play(seed, QueueWorld::new(seed, runs == 1, counts).play());
    }
    println!("{runs} seeds: {counts:?}");
    if runs >= DEFAULT_SEEDS {
        counts.assert_that_every_case_occurred();
    }
}
