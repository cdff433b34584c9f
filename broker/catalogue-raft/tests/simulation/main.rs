//! A seeded simulation of the Raft group, on disks and links that fail. `FELIX_SEEDS=0..20000` runs the long form, and
//! `FELIX_SEEDS=7` one seed.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod leader_transfer;
mod ledger;
mod world;

use std::{ops::Range, panic::catch_unwind};

use world::{Break, World};

fn seeds() -> Range<u64> {
    let text = std::env::var("FELIX_SEEDS").unwrap_or_else(|_| "0..100".to_owned());
    let mut bounds = text.split("..").map(|number| number.parse().unwrap());
    let first = bounds.next().unwrap();
    first..bounds.next().unwrap_or(first + 1)
}

#[test]
fn members_agree_lose_nothing_and_recover() {
    let changes: usize = seeds()
        .map(|seed| {
            catch_unwind(|| World::run(seed, None).len()).unwrap_or_else(|_| panic!("seed {seed} fails"))
        })
        .sum();
    println!("seeds {:?}: {changes} changes, none lost", seeds());
}

#[test]
fn a_seed_repeats_its_history() {
    for seed in 0..4 {
        assert_eq!(World::run(seed, None), World::run(seed, None));
    }
}

#[test]
fn deliberate_breaks_are_found() {
    for fault in [
        Break::SendsBeforeSync,
        Break::ShowsUncommitted,
        Break::ReadsWithoutQuorum,
        Break::TrustsAnyDisk,
        Break::WritesInPlace,
    ] {
        let found = (0..2000).find(|seed| catch_unwind(|| World::run(*seed, Some(fault))).is_err());
        println!(
            "{fault:?} is found by seed {}",
            found.unwrap_or_else(|| panic!("{fault:?} is not found"))
        );
    }
}
