//! Runs a simulation with the seeds that `FELIX_SEEDS` names.

use std::{collections::BTreeMap, env, panic};

/// `run` gets a seed and whether it is the only one, and returns how often it has met each case. Some seed has to meet each of `expected`.
pub(crate) fn simulate(
    default_seeds: u64,
    expected: &[&str],
    run: fn(u64, bool) -> BTreeMap<&'static str, u64>,
) {
    let number = |text: &str| -> u64 {
        text.parse()
            .expect("FELIX_SEEDS is a seed such as 7 or a range such as 0..10000")
    };
    let seeds = match env::var("FELIX_SEEDS") {
        Ok(text) => match text.split_once("..") {
            Some((from, to)) => number(from)..number(to),
            None => number(&text)..number(&text) + 1,
        },
        Err(_) => 0..default_seeds,
    };
    let runs = seeds.end - seeds.start;
    // A small range of other seeds may miss a rare case by chance.
    let meets_all_cases = (seeds.start == 0 && runs >= default_seeds) || runs >= 20 * default_seeds;
    let mut cases = BTreeMap::<_, u64>::new();
    for seed in seeds {
        let met = panic::catch_unwind(|| run(seed, runs == 1))
            .unwrap_or_else(|_| panic!("seed {seed} fails; FELIX_SEEDS={seed} runs it alone"));
        for (case, count) in met {
            *cases.entry(case).or_default() += count;
        }
    }
    println!("{runs} seeds: {cases:?}");
    if meets_all_cases {
        for case in expected {
            assert!(cases.contains_key(case), "no seed has met the case: {case}");
        }
    }
}
