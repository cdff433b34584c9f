//! `felix-bench pairs`: two commands compared on a machine whose speed drifts.
//!
//! Both run shortly after one another, in random order, many times. The figure is the median of the pairs' ratios with a
//! confidence interval: what changes from minute to minute hits both of a pair. Ratios of medians mislead on such a machine.

use anyhow::{Context, bail};
use rand::{SeedableRng, rngs::StdRng};
use serde::Serialize;
use serde_json::Value;

use crate::cli::PairsArgs;
use crate::results;
use crate::rounds::{Contender, Rounds, figure, is_invalid, last_object};
use crate::statistics::{self, Spread, USUAL_CONFIDENCE};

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
    let mut random = StdRng::seed_from_u64(seed);
    let mut pairs = Vec::with_capacity(args.pairs);
    for number in 1..=args.pairs {
        let pair = run_pair(args, &mut random)
            .await
            .with_context(|| format!("pair {number}"))?;
        eprintln!(
            "pair {number} of {}: {:.4} / {:.4} = {:.3}",
            args.pairs,
            pair.a.figure,
            pair.b.figure,
            ratio(&pair)
        );
        if let Some(path) = &args.json {
            results::append(path, &pair)?;
        }
        pairs.push(pair);
    }
    pairs.retain(|pair| !pair.a.invalid && !pair.b.invalid);
    if pairs.is_empty() {
        bail!("every pair has an invalid run: give the benchmark more processor time, or lower --rate");
    }
    if pairs.len() < args.pairs {
        println!(
            "{} of {} pairs have an invalid run and are left out",
            args.pairs - pairs.len(),
            args.pairs
        );
    }
    let ratios: Vec<_> = pairs.iter().map(ratio).collect();
    println!("{} over {}: {}", args.a, args.b, describe(&ratios));
    let costs: Option<Vec<_>> = pairs
        .iter()
        .map(|pair| Some(pair.a.cost? / pair.b.cost?))
        .collect();
    if let Some(costs) = costs {
        println!("cost: {}", describe(&costs));
    }
    println!(
        "{} pairs, {} ({}), seed {seed}",
        pairs.len(),
        args.field,
        if args.json.is_some() {
            "runs kept"
        } else {
            "runs not kept"
        }
    );
    Ok(())
}

async fn run_pair(args: &PairsArgs, random: &mut StdRng) -> anyhow::Result<Pair> {
    let contenders = [&args.a, &args.b].map(|command| Contender {
        command: command.clone(),
        read: last_object,
    });
    let mut rounds = Rounds::of(contenders.into());
    let round = rounds.run_one(random).await;
    let run = |index: usize, command: &str| {
        let why = || rounds.failure(index).unwrap_or_default().to_owned();
        let object = round.objects[index].as_ref().with_context(why)?;
        read(object, &args.field, args.cost.as_deref()).with_context(|| format!("output of {command:?}"))
    };
    Ok(Pair {
        a_first: round.positions[0] == 0,
        a: run(0, &args.a)?,
        b: run(1, &args.b)?,
    })
}

fn read(object: &Value, field: &str, cost: Option<&str>) -> anyhow::Result<Run> {
    Ok(Run {
        figure: figure(object, field)?,
        cost: cost.map(|path| figure(object, path)).transpose()?,
        invalid: is_invalid(object),
    })
}

fn ratio(pair: &Pair) -> f64 {
    pair.a.figure / pair.b.figure
}

fn describe(ratios: &[f64]) -> String {
    let Some(Spread { median, low, high }) = statistics::interval(ratios, USUAL_CONFIDENCE) else {
        let Spread { median, low, high } = statistics::interval_or_range(ratios);
        return format!(
            "median ratio {median:.3}, range {low:.3} to {high:.3}, too few pairs for an interval"
        );
    };
    let verdict = if low <= 1.0 && 1.0 <= high {
        ", no difference seen"
    } else {
        ""
    };
    format!("median ratio {median:.3}, 95 % interval {low:.3} to {high:.3}{verdict}")
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let (working, failing) = (args("echo '{\"rate\": 3}'"), args("exit 3"));
        let mut orders = Vec::new();
        for _ in 0..8 {
            let pair = run_pair(&working, &mut random).await.unwrap();
            assert_eq!(ratio(&pair), 0.75);
            orders.push(pair.a_first);
        }
        assert!(orders.contains(&true) && orders.contains(&false));
        let failed = run_pair(&failing, &mut random).await.unwrap_err();
        assert!(format!("{failed:#}").contains("exit status: 3"), "{failed:#}");
    }
}
