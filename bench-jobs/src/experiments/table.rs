//! `felix-experiments table`: compares the broker with NATS, case by case. It reports the ratios of alternating runs,
//! their confidence intervals, and the bound that each ratio should meet.

mod against;
mod alternation;
mod cases;
mod cluster;
mod commands;
mod durable;
mod figure;
mod lines;
mod patterns;
mod quorum;
mod row;
mod sides;
mod transports;
mod ways;
mod weaker;

use anyhow::bail;
use felix_latency::environment::{Environment, LONG_VERSION};
use felix_logging::{eprintln, println};

use super::shell::quoted;
use crate::experiments::cli::TableArgs;
use crate::host::child;
use crate::host::disk;
use crate::host::loopback;
use crate::results::comparison::Section;
use crate::servers::process::{beside, broker_program};
use alternation::Table;
use cases::{Comparison, Selection, in_rounds};
use commands::Commands;
use row::Row;

/// Pairs of each comparison: an interval from fewer is wide.
const PAIRS: usize = 21;

/// The same with `--short`.
const PAIRS_SHORT: usize = 12;

/// The same for durable streams, whose runs write gigabytes.
const PAIRS_DURABLE: usize = 7;

/// Overhead of a run in seconds: half a second of warm-up, and the time to start and stop processes.
const AROUND_A_RUN: f64 = 0.8;

/// Runs the selected comparisons and writes the table. Fails if one could not be measured, or with `--strict` if a ratio misses its
/// bound.
pub(crate) async fn run(args: &TableArgs) -> anyhow::Result<()> {
    let selection = Selection {
        only: &args.only,
        short: args.short,
        packets: packets(args)?,
    };
    if let Some(wish) = selection.fits_nothing() {
        bail!("--only {wish}: no comparison has such a name; --list without --only shows them all");
    }
    let comparisons = selection.comparisons();
    let rows = selection.rows();
    if args.list {
        comparisons.iter().for_each(|one| println!("{}", one.name()));
        rows.iter().for_each(|(_, row)| println!("{}", row.name));
        return Ok(());
    }
    broker_program(args.broker.as_deref())?;
    if !rows.is_empty() {
        if disk::is_in_memory(&args.data_dir) {
            bail!(
                "--data-dir {} is in memory: name a folder on a disk",
                args.data_dir.display()
            );
        }
        // A folder that cannot be used is found now, not after an hour.
        disk::folder_in(&args.data_dir)?;
    }
    eprintln!(
        "felix-experiments: {} comparisons, about {:.0} min",
        comparisons.len() + rows.len(),
        minutes(&comparisons, &rows, args).ceil()
    );
    measure(args, &selection, &comparisons, &rows).await
}

async fn measure(
    args: &TableArgs,
    selection: &Selection<'_>,
    comparisons: &[Comparison],
    rows: &[(Section, &Row)],
) -> anyhow::Result<()> {
    let commands = Commands {
        args,
        bench: quoted(&beside("felix-bench")?),
        experiments: quoted(&child::this_program()?),
    };
    let mut table = Table::new(args, args.seed.unwrap_or_else(rand::random));
    for comparisons in in_rounds(comparisons) {
        table.measure(commands.case(comparisons), pairs_of(args)).await?;
    }
    for &(section, row) in rows {
        // The folder is removed afterwards, with all that the commands have kept there.
        let folder = disk::folder_in(&args.data_dir)?;
        let group = commands.row(section, row, selection.packet_of_rows(section), folder.path());
        table.measure(group, durable_pairs_of(args)).await?;
    }
    table.verdict()
}

/// How long it will take.
fn minutes(comparisons: &[Comparison], rows: &[(Section, &Row)], args: &TableArgs) -> f64 {
    let runs: usize = in_rounds(comparisons).map(|round| round.len() + 1).sum();
    let durable: usize = rows.iter().map(|(_, row)| row.commands.len()).sum();
    (runs * pairs_of(args) + durable * durable_pairs_of(args)) as f64 * (args.seconds + AROUND_A_RUN) / 60.0
}

/// The MTUs to measure with. Small ones are skipped if this user cannot create a network namespace and did not request them.
fn packets(args: &TableArgs) -> anyhow::Result<Vec<u32>> {
    if !args.mtu.is_empty() {
        let mut packets = args.mtu.clone();
        packets.sort_unstable();
        packets.dedup();
        return Ok(packets);
    }
    if !args.list
        && let Err(error) = loopback::usable_options(loopback::ETHERNET_MTU)
    {
        eprintln!("felix-experiments: only measured with the large packets of loopback: {error:#}");
        return Ok(vec![loopback::USUAL_MTU]);
    }
    Ok(vec![loopback::ETHERNET_MTU, loopback::USUAL_MTU])
}

fn pairs_of(args: &TableArgs) -> usize {
    args.pairs.unwrap_or(if args.short { PAIRS_SHORT } else { PAIRS })
}

fn durable_pairs_of(args: &TableArgs) -> usize {
    args.pairs.unwrap_or(PAIRS_DURABLE)
}

/// Where and how it was measured: a figure without these cannot be compared with another.
fn describe_run(args: &TableArgs, seed: u64) -> String {
    format!(
        "felix-bench {LONG_VERSION}; {}; {} pairs of {} s, {} for durable streams, clusters and patterns; seed {seed}",
        Environment::read().line(),
        pairs_of(args),
        args.seconds,
        durable_pairs_of(args)
    )
}

#[cfg(test)]
mod tests;
