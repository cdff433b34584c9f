//! `felix-experiments pairs`: two commands compared on a machine whose speed drifts.
//!
//! Both run shortly after one another, in random order, many times. The figure is the median of the pairs' ratios with a
//! confidence interval: what changes from minute to minute hits both of a pair. Ratios of medians mislead on such a machine.

use anyhow::{Context, ensure};
use rand::{SeedableRng, rngs::StdRng};
use serde::Serialize;
use serde_json::Value;

use crate::experiments::cli::PairsArgs;
use crate::experiments::judge::{Pairs, Ratio, figure, is_invalid};
use crate::experiments::rounds::{Contender, Rounds};
use crate::results;

/// What is read of one run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Run {
    figure: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    cost: Option<f64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    invalid: bool,
}

/// Two runs that belong together.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Pair {
    a_first: bool,
    a: Run,
    b: Run,
}

/// Runs the pairs and prints the verdict.
pub(crate) async fn run(args: &PairsArgs) -> anyhow::Result<()> {
    let seed = args.seed.unwrap_or_else(rand::random);
    let all = args.pairs;
    let mut random = StdRng::seed_from_u64(seed);
    let mut pairs = Pairs::default();
    for number in 1..=all {
        let pair = run_pair(args, &mut random, &mut pairs).await;
        let pair = pair.with_context(|| format!("pair {number}"))?;
        let a = pair.a.figure;
        let b = pair.b.figure;
        eprintln!("pair {number} of {all}: {a:.4} / {b:.4} = {:.3}", a / b);
        if let Some(path) = &args.json {
            results::append(path, &pair)?;
        }
    }
    let pairs = pairs.valid();
    let valid = pairs.0.len();
    ensure!(
        valid > 0,
        "every pair has an invalid run: give the benchmark more processor time, or lower --rate"
    );
    if valid < all {
        println!(
            "{} of {all} pairs have an invalid run and are left out",
            all - valid
        );
    }
    println!(
        "{} over {}: {}",
        args.a,
        args.b,
        describe(pairs.ratio(&args.field)?)
    );
    if let Some(cost) = &args.cost {
        println!("cost: {}", describe(pairs.ratio(cost)?));
    }
    let kept = if args.json.is_some() { "kept" } else { "not kept" };
    println!("{valid} pairs, {} (runs {kept}), seed {seed}", args.field);
    Ok(())
}

/// Adds a pair, and returns its line for `--json`.
async fn run_pair(args: &PairsArgs, random: &mut StdRng, pairs: &mut Pairs) -> anyhow::Result<Pair> {
    let mut rounds = Rounds::of([args.a.clone(), args.b.clone()].map(Contender::new).into());
    let round = rounds.run_one(random).await;
    let run = |index: usize, command: &str| {
        let why = || rounds.failure(index).unwrap_or_default().to_owned();
        let object = round.objects[index].clone().with_context(why)?;
        let run = read(&object, &args.field, args.cost.as_deref());
        anyhow::Ok((run.with_context(|| format!("output of {command:?}"))?, object))
    };
    let (a, of_a) = run(0, &args.a)?;
    let (b, of_b) = run(1, &args.b)?;
    pairs.0.push([of_a, of_b]);
    let a_first = round.positions[0] == 0;
    Ok(Pair { a_first, a, b })
}

fn read(object: &Value, field: &str, cost: Option<&str>) -> anyhow::Result<Run> {
    Ok(Run {
        figure: figure(object, field)?,
        cost: cost.map(|path| figure(object, path)).transpose()?,
        invalid: is_invalid(object),
    })
}

fn describe(ratio: Ratio) -> String {
    let (kind, verdict) = match ratio.shows_difference() {
        None => ("range", ", too few pairs for an interval"),
        Some(false) => ("95 % interval", ", no difference seen"),
        Some(true) => ("95 % interval", ""),
    };
    format!(
        "median ratio {:.3}, {kind} {}{verdict}",
        ratio.spread.median,
        ratio.ends()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::printed::last_object;

    #[test]
    fn figures_come_from_the_last_json_object() {
        let read = |output, field, cost| read(&last_object(output)?, field, cost);
        let output = "table\n{\"result\":{\"rate\":1}}\n{\"result\":{\"rate\":5},\"cpu\":2}\n17\nlegend\n";
        assert_eq!(
            read(output, "result.rate", Some("cpu")).unwrap(),
            Run {
                figure: 5.0,
                cost: Some(2.0),
                invalid: false
            }
        );
        assert!(read(output, "result.none", None).is_err());
        assert!(read("no json", "x", None).is_err());
        assert!(
            read("{\"x\":0}", "x", None).is_err(),
            "a ratio needs a figure above 0"
        );
    }

    #[test]
    fn few_pairs_have_a_range_and_no_verdict() {
        let describe = |ratios: &[f64]| {
            let pairs = Vec::from_iter(ratios.iter().map(|ratio| [*ratio, 1.0]));
            describe(Ratio::of(&pairs, 0.95).unwrap())
        };
        assert_eq!(
            describe(&[0.9; 21]),
            "median ratio 0.900, 95 % interval 0.900 to 0.900"
        );
        let noisy: Vec<_> = (0..21).map(|n| 0.8 + f64::from(n) * 0.02).collect();
        assert!(describe(&noisy).ends_with("no difference seen"));
        assert!(describe(&[0.8, 0.9]).ends_with("range 0.800 to 0.900, too few pairs for an interval"));
    }

    #[tokio::test]
    async fn commands_run_in_pairs_and_a_failing_one_ends_the_comparison() {
        let args = |a: &str| PairsArgs {
            a: a.into(),
            b: "echo '{\"rate\": 4}'".into(),
            field: "rate".into(),
            cost: None,
            pairs: 1,
            json: None,
            seed: None,
        };
        let mut random = StdRng::seed_from_u64(1);
        let mut pairs = Pairs::default();
        let working = args("echo '{\"rate\": 3}'");
        let failing = args("exit 3");
        let mut orders = Vec::new();
        for _ in 0..8 {
            let pair = run_pair(&working, &mut random, &mut pairs).await.unwrap();
            assert_eq!(pairs.ratio("rate").unwrap().spread.median, 0.75);
            orders.push(pair.a_first);
        }
        assert!(orders.contains(&true) && orders.contains(&false));
        let failed = run_pair(&failing, &mut random, &mut pairs).await.unwrap_err();
        assert!(format!("{failed:#}").contains("exit status: 3"), "{failed:#}");
    }
}
