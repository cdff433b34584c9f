//! `felix-bench table`: compares the broker with minimal relays and with NATS, case by case. It reports the ratios of alternating runs,
//! their confidence intervals, and the bound that each ratio should meet.

mod against;
mod alternation;
mod baseline;
mod cases;
mod cluster;
mod durable;
mod figure;
mod fio;
mod lines;
mod patterns;
mod quorum;
mod row;
mod sides;
mod transports;
mod ways;
mod weaker;

use std::path::Path;

use anyhow::{Context, bail, ensure};
use felix_latency::environment::{Environment, LONG_VERSION};
use felix_logging::eprintln;
use rand::{SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use crate::cli::TableArgs;
use crate::disk;
use crate::loopback;
use crate::plan::{Target, Transport};
use crate::results::comparison::Section;
use crate::rounds::{self, Contender, quoted};
use crate::servers::process::beside;
use against::Against;
use alternation::Compared;
use cases::{Comparison, Selection, flag, in_rounds};
use figure::Figure;
use lines::{HEAD, Lines, Names};
use row::Row;
use sides::Sides;

/// Minimum rate of this program's relay, as a share of the reference relay's.
const REFERENCE_BOUND: f64 = 0.95;

/// Size of a write when the relay is compared with the reference relay.
const REFERENCE_CHUNK: usize = 64 << 10;

/// Pairs of each comparison: an interval from fewer is wide.
const PAIRS: usize = 21;

/// The same where the whole table is to take 12 minutes.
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
    let references = args.reference.is_some() || args.reference_fanout.is_some();
    if let Some(wish) = selection.fits_nothing()
        && !references
    {
        bail!("--only {wish}: no comparison has such a name; --list without --only shows them all");
    }
    let (mut comparisons, mut rows) = (selection.comparisons(), selection.rows());
    if args.baseline.is_some() {
        rows.clear();
        // An older broker refuses the flags that it does not know.
        comparisons.retain(|one| one.case.has_default_broker());
        ensure!(
            !comparisons.is_empty(),
            "--baseline compares none of the cases that --only names; --list shows those that it does"
        );
    }
    if args.list {
        comparisons.iter().for_each(|one| println!("{}", one.name()));
        rows.iter().for_each(|(_, row)| println!("{}", row.name));
        return Ok(());
    }
    let needs_fio = |row: &Row| row.commands.iter().copied().any(fio::is_its_command);
    if rows.iter().any(|(_, row)| needs_fio(row)) && !fio::is_installed() {
        eprintln!("felix-bench: the comparisons with fio are left out, because it is not installed");
        rows.retain(|(_, row)| !needs_fio(row));
    }
    if args.broker.is_none() && (!rows.is_empty() || comparisons.iter().any(|one| one.layout == 2)) {
        beside("felix-broker")?;
    }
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
    let seed = args.seed.unwrap_or_else(rand::random);
    eprintln!(
        "felix-bench: {} comparisons, about {:.0} min",
        comparisons.len() + rows.len(),
        minutes(&comparisons, &rows, args).ceil()
    );
    let mut table = Table::new(args, seed)?;
    table.references().await?;
    for comparisons in in_rounds(&comparisons) {
        match &args.baseline {
            Some(folder) => table.compare_with_baseline(comparisons, folder).await?,
            None => table.compare(comparisons).await?,
        }
    }
    for (section, row) in rows {
        table
            .compare_row(section, row, selection.packet_of_rows(section))
            .await?;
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
        && let Err(error) = loopback::check(loopback::ETHERNET_MTU)
    {
        eprintln!("felix-bench: only measured with the large packets of loopback: {error:#}");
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

/// The table as it grows.
struct Table<'a> {
    args: &'a TableArgs,
    program: String,
    random: StdRng,
    text: String,
    lines: Lines,
}

/// A command that Felix is compared with.
struct Other<'a> {
    names: Names,
    /// The command that measures Felix.
    own: String,
    figures: &'a [(Figure, Option<f64>)],
    /// One command, or one for each way.
    contenders: Vec<Contender>,
    /// The names of the ways, if there are several.
    ways: &'static [&'static str],
}

impl<'a> Table<'a> {
    fn new(args: &'a TableArgs, seed: u64) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("finding this program")?;
        Ok(Self {
            args,
            program: program.display().to_string(),
            random: StdRng::seed_from_u64(seed),
            text: format!("{}\n\n{HEAD}", describe_run(args, seed)),
            lines: Lines::new(),
        })
    }

    /// This program's relay and fan-out against another program's, where one is named.
    async fn references(&mut self) -> anyhow::Result<()> {
        let probes = [
            (
                "relay-bulk",
                "raw relay, 1 to 1, 64 KiB writes",
                &self.args.reference,
            ),
            (
                "fanout-bulk",
                "raw fan-out, 1 to 10, 64 KiB writes",
                &self.args.reference_fanout,
            ),
        ];
        for (probe, title, reference) in probes {
            let Some(reference) = reference else { continue };
            let own = format!(
                "{} limits --json --probe {probe} --chunk {REFERENCE_CHUNK} --seconds {}",
                quoted(&self.program),
                self.args.seconds
            );
            let names = Names {
                name: probe.into(),
                section: Section::Limits,
                title,
                layout: 1,
                mtu: loopback::USUAL_MTU,
                transport: Transport::Udp,
                against: Against::plain("the reference"),
            };
            let other = Other {
                names,
                own,
                figures: &[(Figure::Bytes, Some(REFERENCE_BOUND))],
                contenders: vec![Contender {
                    command: reference.clone(),
                    read: rate_of,
                }],
                ways: &[],
            };
            self.run_rounds(vec![other]).await?;
        }
        Ok(())
    }

    /// Comparisons of one case: they share the runs of the broker over each transport, and those of the others.
    async fn compare(&mut self, comparisons: &[Comparison]) -> anyhow::Result<()> {
        let others = comparisons.iter().map(|comparison| {
            let command = self.command(&self.program, comparison, comparison.against);
            let (ways, flags) = comparison.ways();
            let contender = |flags| Contender {
                command: format!("{command}{flags}"),
                read: rounds::last_object,
            };
            Other {
                names: comparison.names(),
                own: self.command(&self.program, comparison, Target::Felix),
                figures: &comparison.figures,
                contenders: flags.iter().map(contender).collect(),
                ways,
            }
        });
        let others = others.collect();
        self.run_rounds(others).await
    }

    fn command(&self, program: &str, comparison: &Comparison, target: Target) -> String {
        // UDP is left to the default, because the build of --baseline may not know the flag.
        let is_over_tcp = (target, comparison.transport) == (Target::Felix, Transport::Tcp);
        let transport = if is_over_tcp { " --transport tcp" } else { "" };
        format!(
            "{} case --target {} --layout {} --seconds {} {}{transport}{}",
            quoted(program),
            flag(target),
            comparison.layout,
            self.args.seconds,
            comparison.case.flags,
            self.options(comparison.packet)
        )
    }

    /// The flags of every command that starts servers.
    fn options(&self, mtu: u32) -> String {
        let mtu = (mtu != loopback::USUAL_MTU).then(|| format!(" --mtu {mtu}"));
        mtu.unwrap_or_default()
            + &option("--broker", self.args.broker.as_deref())
            + &option("--nats-server", self.args.nats_server.as_deref())
    }

    /// Measures a row in a folder that is removed afterwards, with all that its commands have kept there.
    async fn compare_row(&mut self, section: Section, row: &Row, mtu: u32) -> anyhow::Result<()> {
        let args = self.args;
        let folder = disk::folder_in(&args.data_dir)?;
        let contenders = row.commands.iter().map(|&arguments| {
            if fio::is_its_command(arguments) {
                let folder = quoted(&folder.path().display().to_string());
                return Contender {
                    command: format!("cd {folder} && {arguments} --runtime={:.0}ms", args.seconds * 1e3),
                    read: fio::read,
                };
            }
            let mut command = format!("{} {arguments} --seconds {}", quoted(&self.program), args.seconds);
            command += &option("--data-dir", Some(folder.path()));
            if !arguments.starts_with("limits") {
                command += &self.options(mtu);
            }
            Contender {
                command,
                read: rounds::last_object,
            }
        });
        let compared = row.lines.iter().map(|&(against, sides, figure, bound)| Compared {
            names: Names {
                name: row.name.into(),
                section,
                title: row.title,
                layout: 2,
                mtu,
                transport: row.transport(),
                against,
            },
            figures: vec![(figure, bound)],
            sides,
        });
        let (contenders, compared) = (contenders.collect(), compared.collect());
        self.run_alternately(contenders, compared, durable_pairs_of(args))
            .await
    }

    /// Measures Felix and the other commands in alternating runs, and adds a comparison with each to the table. A command that
    /// several comparisons have runs once in a round.
    async fn run_rounds(&mut self, others: Vec<Other<'_>>) -> anyhow::Result<()> {
        let (mut contenders, mut compared) = (Vec::<Contender>::new(), Vec::new());
        let mut index_of = |contender: Contender| {
            let known = contenders
                .iter()
                .position(|known| known.command == contender.command);
            known.unwrap_or_else(|| {
                contenders.push(contender);
                contenders.len() - 1
            })
        };
        for other in others {
            let own = index_of(Contender {
                command: other.own,
                read: rounds::last_object,
            });
            let indices: Vec<_> = other.contenders.into_iter().map(&mut index_of).collect();
            compared.push(Compared {
                names: other.names,
                figures: other.figures.into(),
                sides: if other.ways.is_empty() {
                    Sides::Runs(own, indices[0])
                } else {
                    Sides::Best(indices[0], other.ways)
                },
            });
        }
        self.run_alternately(contenders, compared, pairs_of(self.args))
            .await
    }

    fn verdict(self) -> anyhow::Result<()> {
        let Lines {
            measured,
            kept,
            failed,
            ..
        } = self.lines;
        println!(
            "{kept} of {measured} bounds kept; table in {}",
            self.args.output.display()
        );
        if !failed.is_empty() {
            bail!("not measured: {}", failed.join(", "));
        }
        if self.args.strict && kept < measured {
            bail!("{} bounds are not kept", measured - kept);
        }
        Ok(())
    }
}

/// A flag with its path, to be added to a command; nothing where there is no path.
fn option(flag: &str, path: Option<&Path>) -> String {
    path.map_or_else(String::new, |path| {
        format!(" {flag} {}", quoted(&path.display().to_string()))
    })
}

/// The rate that a reference prints: in a JSON object, or as a number before `MB/s`.
fn rate_of(output: &str) -> anyhow::Result<Value> {
    rounds::last_object(output).or_else(|_| {
        let (before, _) = output
            .rsplit_once(" MB/s")
            .context("neither a JSON object nor a rate in MB/s")?;
        let number = before.rsplit(' ').next().unwrap_or(before);
        let rate: f64 = number
            .parse()
            .with_context(|| format!("{number:?} before MB/s"))?;
        Ok(json!({Figure::Bytes.path(): rate * 1e6}))
    })
}

#[cfg(test)]
mod tests;
