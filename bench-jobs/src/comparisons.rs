//! `felix-bench table`: the broker against relays that do nothing else and against NATS, case by case, as ratios of runs side
//! by side, with their intervals and the bound that each must keep.

mod cases;
mod lines;
mod rounds;

use std::fs::OpenOptions;
use std::io::Write as _;

use anyhow::{Context, bail};
use felix_logging::{eprint, eprintln};
use rand::{SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use crate::case::plan::Target;
use crate::case::processes::beside;
use crate::cli::TableArgs;
use crate::environment::{Environment, LONG_VERSION, Tool};
use crate::loopback;
use crate::pairs;
use cases::{Comparison, Figure, Selection, flag, in_rounds};
use lines::{HEAD, Lines, Runs};
use rounds::{Contender, Round, Rounds};

/// Share of another program's relay that this one's must reach.
const REFERENCE_BOUND: f64 = 0.95;

/// Bytes of a write of the relay that is held against another program's.
const REFERENCE_CHUNK: usize = 64 << 10;

/// Pairs of each comparison: an interval from fewer is wide.
const PAIRS: usize = 21;

/// The same where the whole table is to take 12 minutes.
const PAIRS_SHORT: usize = 12;

/// Seconds that a run takes beside those that it measures: half of one for the warm-up, the rest to start and end processes.
const AROUND_A_RUN: f64 = 0.8;

/// Runs the comparisons asked for and writes the table. Fails where one could not be measured, and, where it is to be strict,
/// where a bound is not kept.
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
    let comparisons = selection.comparisons();
    if args.list {
        comparisons.iter().for_each(|one| println!("{}", one.name()));
        return Ok(());
    }
    if args.broker.is_none() && comparisons.iter().any(|one| one.layout == 2) {
        beside("felix-broker")?;
    }
    let seed = args.seed.unwrap_or_else(rand::random);
    eprintln!(
        "felix-bench: {} comparisons, about {:.0} min",
        comparisons.len(),
        minutes(&comparisons, args).ceil()
    );
    let mut table = Table::new(args, seed)?;
    table.references().await?;
    for comparisons in in_rounds(&comparisons) {
        table.compare(comparisons).await?;
    }
    table.verdict()
}

/// How long it will take.
fn minutes(comparisons: &[Comparison], args: &TableArgs) -> f64 {
    let runs: usize = in_rounds(comparisons).map(|round| round.len() + 1).sum();
    (runs * pairs_of(args)) as f64 * (args.seconds + AROUND_A_RUN) / 60.0
}

/// The sizes of packets to measure with. Where nobody asked for small ones and this user cannot have them, the rest is measured.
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

/// Where and how it was measured: a figure without these cannot be compared with another.
fn describe_run(args: &TableArgs, seed: u64) -> String {
    format!(
        "felix-bench {LONG_VERSION}; {}; {} pairs of {} s; seed {seed}",
        Environment::read().line(),
        pairs_of(args),
        args.seconds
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

/// How a comparison is called, in `table.jsonl` and in the table.
struct Names {
    name: String,
    title: String,
    layout: String,
    against: String,
}

/// One that ours is compared with.
struct Other<'a> {
    names: Names,
    figures: &'a [(Figure, f64)],
    contender: Contender,
}

impl<'a> Table<'a> {
    fn new(args: &'a TableArgs, seed: u64) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("finding this program")?;
        Ok(Self {
            args,
            program: program.display().to_string(),
            random: StdRng::seed_from_u64(seed),
            text: format!("{}\n\n{HEAD}", describe_run(args, seed)),
            lines: Lines::new(seed),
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
                title: title.into(),
                layout: "1".into(),
                against: "the reference".into(),
            };
            let other = Other {
                names,
                figures: &[(Figure::Bytes, REFERENCE_BOUND)],
                contender: Contender {
                    command: reference.clone(),
                    read: rate_of,
                },
            };
            self.run_rounds(&own, vec![other]).await?;
        }
        Ok(())
    }

    /// Comparisons of one case: the broker is measured once for all of them.
    async fn compare(&mut self, comparisons: &[Comparison]) -> anyhow::Result<()> {
        let Some(first) = comparisons.first() else {
            return Ok(());
        };
        let own = self.command(first, Target::Felix);
        let others = comparisons.iter().map(|comparison| {
            let names = Names {
                name: comparison.name(),
                title: comparison.title(),
                layout: comparison.layout.to_string(),
                against: flag(comparison.against),
            };
            Other {
                names,
                figures: &comparison.figures,
                contender: Contender {
                    command: self.command(comparison, comparison.against),
                    read: pairs::last_object,
                },
            }
        });
        let others = others.collect();
        self.run_rounds(&own, others).await
    }

    fn command(&self, comparison: &Comparison, target: Target) -> String {
        let mut command = format!(
            "{} case --target {} --layout {} --seconds {} {}",
            quoted(&self.program),
            flag(target),
            comparison.layout,
            self.args.seconds,
            comparison.case.flags
        );
        if comparison.packet != loopback::USUAL_MTU {
            command.push_str(&format!(" --mtu {}", comparison.packet));
        }
        let programs = [
            ("--broker", &self.args.broker),
            ("--nats-server", &self.args.nats_server),
        ];
        for (option, program) in programs {
            if let Some(program) = program {
                command.push_str(&format!(" {option} {}", quoted(&program.display().to_string())));
            }
        }
        command
    }

    /// Measures a command of ours with others in turn, and adds a comparison with each to the table.
    async fn run_rounds(&mut self, own: &str, others: Vec<Other<'_>>) -> anyhow::Result<()> {
        let own = Contender {
            command: own.into(),
            read: pairs::last_object,
        };
        let (compared, others): (Vec<_>, Vec<_>) = others
            .into_iter()
            .map(|other| ((other.names, other.figures), other.contender))
            .unzip();
        let mut rounds = Rounds::of(std::iter::once(own).chain(others).collect());
        let mut runs: Vec<Runs> = compared.iter().map(|_| Runs::default()).collect();
        let all = pairs_of(self.args);
        for number in 1..=all {
            if !rounds.can_go_on() {
                break;
            }
            let names = compared.iter().map(|(names, _)| names.name.as_str());
            eprint!("\r{}: {number} of {all}  ", names.collect::<Vec<_>>().join(" "));
            let round = rounds.run_one(&mut self.random).await;
            for (place, ((names, _), runs)) in compared.iter().zip(&mut runs).enumerate() {
                self.keep_pair(&names.name, number, &round, place + 1, runs)?;
            }
        }
        eprintln!();
        for (place, ((names, figures), runs)) in compared.iter().zip(&runs).enumerate() {
            let failure = rounds.failure(0).or_else(|| rounds.failure(place + 1));
            let runs = failure.map_or(Ok(runs), |why| Err(anyhow::anyhow!("{why}")));
            self.note(names, figures, runs)?;
        }
        Ok(())
    }

    /// Takes what our command and one of the others printed in a round, where both did.
    fn keep_pair(
        &self,
        name: &str,
        number: usize,
        round: &Round,
        other: usize,
        runs: &mut Runs,
    ) -> anyhow::Result<()> {
        let (Some(a), Some(b)) = (&round.objects[0], &round.objects[other]) else {
            return Ok(());
        };
        let line = json!({
            "commit": Tool::this().commit,
            "comparison": name,
            "pair": number,
            "aFirst": round.places[0] < round.places[other],
            "a": a,
            "b": b,
        });
        let path = &self.args.json;
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        writeln!(file, "{line}").with_context(|| format!("writing {}", path.display()))?;
        runs.a.push(a.clone());
        runs.b.push(b.clone());
        Ok(())
    }

    /// Adds a comparison's lines to the table, or why there are none.
    fn note(
        &mut self,
        names: &Names,
        figures: &[(Figure, f64)],
        runs: anyhow::Result<&Runs>,
    ) -> anyhow::Result<()> {
        let lines = self.lines.of(names, figures, runs);
        print!("{lines}");
        self.text.push_str(&lines);
        let path = &self.args.output;
        std::fs::write(path, &self.text).with_context(|| format!("writing {}", path.display()))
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

/// As the shell takes it for one word.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// The rate that a reference prints: in a JSON object, or as a number before `MB/s`.
fn rate_of(output: &str) -> anyhow::Result<Value> {
    pairs::last_object(output).or_else(|_| {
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
mod tests {
    use super::*;

    fn args(directory: &std::path::Path) -> TableArgs {
        TableArgs {
            only: Vec::new(),
            list: false,
            strict: true,
            short: false,
            mtu: vec![loopback::USUAL_MTU],
            pairs: Some(3),
            seconds: 1.0,
            output: directory.join("table.md"),
            json: directory.join("table.jsonl"),
            reference: None,
            reference_fanout: None,
            broker: None,
            nats_server: None,
            seed: Some(1),
        }
    }

    fn other(name: &str, command: &str) -> Other<'static> {
        let names = Names {
            name: name.into(),
            title: format!("case {name}"),
            layout: "2".into(),
            against: "relay".into(),
        };
        let contender = Contender {
            command: command.into(),
            read: pairs::last_object,
        };
        Other {
            names,
            figures: &[(Figure::Bytes, 0.8)],
            contender,
        }
    }

    #[tokio::test]
    async fn comparisons_become_lines_with_their_bounds_and_keep_their_runs() {
        let directory = tempfile::tempdir().unwrap();
        let args = args(directory.path());
        let mut table = Table::new(&args, 1).unwrap();
        let own = r#"echo '{"deliveredBytesPerSecond": 9e8, "cpuSecondsPerGigabyte": 2}'"#;
        let relay = r#"echo '{"deliveredBytesPerSecond": 1e9, "cpuSecondsPerGigabyte": 1}'"#;
        table
            .run_rounds(own, vec![other("x", relay), other("y", "exit 1")])
            .await
            .unwrap();
        let text = std::fs::read_to_string(&args.output).unwrap();
        let line = "| case x | 2 | relay | 900 MB/s | 1000 MB/s | 0.900 | 0.900 to 0.900 | 2.000 (2.000 to 2.000) | ≥ 0.80 | yes |";
        assert!(text.contains(line), "{text}");
        assert!(text.contains("| case y | 2 | relay | not measured"), "{text}");
        let runs = std::fs::read_to_string(&args.json).unwrap();
        assert_eq!(runs.matches(r#""comparison":"x""#).count(), 3, "{runs}");
        assert_eq!(runs.lines().count(), 3, "{runs}");
        let verdict = table.verdict().unwrap_err().to_string();
        assert!(verdict.contains("not measured: y"), "{verdict}");
    }

    #[tokio::test]
    async fn a_typing_error_in_only_is_no_table_without_lines() {
        let directory = tempfile::tempdir().unwrap();
        let args = TableArgs {
            only: vec!["layout2,1to1-265".into()],
            ..args(directory.path())
        };
        let error = run(&args).await.unwrap_err().to_string();
        assert!(error.contains("1to1-265") && error.contains("--list"), "{error}");
    }

    #[tokio::test]
    async fn a_missed_bound_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let args = args(directory.path());
        let mut table = Table::new(&args, 1).unwrap();
        let rate = |rate: u32| format!("echo '{{\"deliveredBytesPerSecond\": {rate}}}'");
        table
            .run_rounds(&rate(7), vec![other("x", &rate(10))])
            .await
            .unwrap();
        assert!(table.text.contains("| ≥ 0.80 | no |"), "{}", table.text);
        assert!(table.verdict().is_err());
    }

    #[test]
    fn the_short_table_takes_some_twelve_minutes() {
        let directory = tempfile::tempdir().unwrap();
        let args = TableArgs {
            pairs: None,
            short: true,
            ..args(directory.path())
        };
        let selection = Selection {
            only: &[],
            short: true,
            packets: vec![loopback::ETHERNET_MTU, loopback::USUAL_MTU],
        };
        let minutes = minutes(&selection.comparisons(), &args);
        assert!((10.0..12.5).contains(&minutes), "{minutes}");
    }

    #[test]
    fn the_table_says_which_udp_buffers_were_granted() {
        let directory = tempfile::tempdir().unwrap();
        let said = describe_run(&args(directory.path()), 1);
        assert!(said.contains("UDP buffers granted"), "{said}");
    }

    #[test]
    fn references_print_json_or_a_rate() {
        let rate =
            |output| rate_of(output).map(|object| pairs::figure(&object, Figure::Bytes.path()).unwrap());
        assert_eq!(rate("relay bulk chunk=65536 mtu=4096 525 MB/s\n").unwrap(), 525e6);
        assert_eq!(rate("text\n{\"deliveredBytesPerSecond\": 7}\n").unwrap(), 7.0);
        assert!(rate("nothing").is_err());
    }

    #[test]
    fn programs_are_one_word_for_the_shell() {
        assert_eq!(quoted("a b'c"), r"'a b'\''c'");
    }
}
