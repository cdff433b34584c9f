//! Turns comparisons into groups of commands that run alternately.

use std::path::Path;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::against::Against;
use super::cases::Comparison;
use super::figure::Figure;
use super::fio;
use super::lines::Names;
use super::row::Row;
use super::sides::Sides;
use crate::cli::{TableArgs, value_name};
use crate::experiments::rounds::Contender;
use crate::experiments::shell::quoted;
use crate::host::loopback::USUAL_MTU;
use crate::plan::{Target, Transport};
use crate::results::comparison::Section;
use crate::results::printed;

/// Minimum rate of this program's relay, as a share of the reference relay's.
const REFERENCE_BOUND: f64 = 0.95;

/// Size of a write when the relay is compared with the reference relay.
const REFERENCE_CHUNK: usize = 64 << 10;

/// The most processor time for a delivered GB that a change may cost the broker and its clients, as a share of the baseline's.
const COST_BOUND: f64 = 1.03;

/// Commands that each run once in a round, and what follows from them. The first is the one under test.
pub(super) struct Group {
    pub(super) contenders: Vec<Contender>,
    pub(super) compared: Vec<Compared>,
}

/// The lines of the table that have the same two sides.
pub(super) struct Compared {
    pub(super) names: Names,
    /// Each with the bound of its ratio.
    pub(super) figures: Vec<(Figure, Option<f64>)>,
    pub(super) sides: Sides,
}

impl Group {
    /// The first command divided by the second.
    pub(super) fn of_two(
        contenders: [Contender; 2],
        names: Names,
        figures: Vec<(Figure, Option<f64>)>,
    ) -> Self {
        let sides = Sides::Runs { own: 0, other: 1 };
        Self {
            contenders: contenders.into(),
            compared: vec![Compared {
                names,
                figures,
                sides,
            }],
        }
    }
}

/// What all commands of a table share.
pub(super) struct Commands<'a> {
    pub(super) args: &'a TableArgs,
    /// This program, quoted for the shell.
    pub(super) program: String,
}

impl Commands<'_> {
    /// This program's relay and fan-out against another program's, where one is named.
    pub(super) fn references(&self) -> Vec<Group> {
        let program = &self.program;
        let seconds = self.args.seconds;
        let group = |probe: &str, title, reference: &Option<String>| {
            let reference = Contender {
                command: reference.clone()?,
                read: rate_of,
            };
            let own = format!(
                "{program} limits --json --probe {probe} --chunk {REFERENCE_CHUNK} --seconds {seconds}"
            );
            let names = Names {
                name: probe.into(),
                section: Section::Limits,
                title,
                layout: 1,
                mtu: USUAL_MTU,
                transport: Transport::Udp,
                against: Against::plain("the reference"),
            };
            let figures = vec![(Figure::Bytes, Some(REFERENCE_BOUND))];
            Some(Group::of_two([Contender::new(own), reference], names, figures))
        };
        let relay = group(
            "relay-bulk",
            "raw relay, 1 to 1, 64 KiB writes",
            &self.args.reference,
        );
        let fanout = group(
            "fanout-bulk",
            "raw fan-out, 1 to 10, 64 KiB writes",
            &self.args.reference_fanout,
        );
        relay.into_iter().chain(fanout).collect()
    }

    /// The comparisons of one case. A command that several of them have runs once in a round.
    pub(super) fn case(&self, comparisons: &[Comparison]) -> Group {
        let mut contenders = Vec::<Contender>::new();
        let mut index_of = |command: String| {
            let known = contenders.iter().position(|known| known.command == command);
            known.unwrap_or_else(|| {
                contenders.push(Contender::new(command));
                contenders.len() - 1
            })
        };
        let compared = comparisons.iter().map(|one| {
            let own = index_of(self.command(&self.program, one, Target::Felix));
            let other = self.command(&self.program, one, one.against);
            let (ways, flags) = one.ways();
            let others = Vec::from_iter(flags.iter().map(|flags| index_of(format!("{other}{flags}"))));
            Compared {
                names: one.names(),
                figures: one.figures.clone(),
                sides: match ways {
                    [] => Sides::Runs {
                        own,
                        other: others[0],
                    },
                    ways => Sides::Best {
                        own,
                        first_other: others[0],
                        ways,
                    },
                },
            }
        });
        let compared = compared.collect();
        Group { contenders, compared }
    }

    /// The broker against that of the build in `folder`, in one case. Likewise the relay, if that is among the comparisons.
    pub(super) fn against_baseline(
        &self,
        comparisons: &[Comparison],
        folder: &Path,
    ) -> anyhow::Result<Vec<Group>> {
        let other = folder.join("felix-bench");
        ensure!(
            other.is_file(),
            "--baseline {}: name a folder with felix-bench and felix-broker",
            folder.display()
        );
        let group = |one: &Comparison, target: Target, against| {
            let contenders = [&self.program, &quoted(&other)]
                .map(|program| Contender::new(self.command(program, one, target)));
            let names = Names {
                name: one.name_against(&format!("baseline-{}", value_name(&target))),
                section: Section::Baseline,
                against: Against::plain(against),
                ..one.names()
            };
            let figures = one.figures.iter().map(|&(figure, _)| (figure, Some(1.0)));
            let cost = (target == Target::Felix).then_some((Figure::Cost, Some(COST_BOUND)));
            Group::of_two(contenders, names, figures.chain(cost).collect())
        };
        let felix = comparisons
            .first()
            .map(|one| group(one, Target::Felix, "felix of the baseline"));
        let relay = comparisons.iter().find(|one| one.against == Target::Relay);
        let relay = relay.map(|one| group(one, Target::Relay, "relay of the baseline"));
        Ok(felix.into_iter().chain(relay).collect())
    }

    /// The commands of a row, which keep their data in `folder`.
    pub(super) fn row(&self, section: Section, row: &Row, mtu: u32, folder: &Path) -> Group {
        let program = &self.program;
        let seconds = self.args.seconds;
        let folder = quoted(folder);
        let contender = |&arguments: &&str| {
            if fio::is_its_command(arguments) {
                let command = format!("cd {folder} && {arguments} --runtime={:.0}ms", seconds * 1e3);
                return Contender {
                    command,
                    read: fio::read,
                };
            }
            let mut command = format!("{program} {arguments} --seconds {seconds} --data-dir {folder}");
            if !arguments.starts_with("limits") {
                command += &self.options(mtu);
            }
            Contender::new(command)
        };
        let compared = row.lines.iter().map(|ratio| Compared {
            names: Names {
                name: row.name.into(),
                section,
                title: row.title,
                layout: 2,
                mtu,
                transport: row.transport(),
                against: ratio.against,
            },
            figures: vec![(ratio.figure, ratio.bound)],
            sides: ratio.sides,
        });
        Group {
            contenders: row.commands.iter().map(contender).collect(),
            compared: compared.collect(),
        }
    }

    fn command(&self, program: &str, comparison: &Comparison, target: Target) -> String {
        // UDP is left to the default, because the build of --baseline may not know the flag.
        let transport = match comparison.transport {
            Transport::Tcp if target == Target::Felix => " --transport tcp",
            Transport::Auto if target == Target::Felix => " --transport auto --warmup 0.8",
            Transport::Udp | Transport::Tcp | Transport::Auto => "",
        };
        format!(
            "{program} case --target {} --layout {} --seconds {} {}{transport}{}",
            value_name(&target),
            comparison.layout,
            self.args.seconds,
            comparison.case.flags,
            self.options(comparison.packet)
        )
    }

    /// The flags of every command that starts servers.
    fn options(&self, mtu: u32) -> String {
        let mut options = String::new();
        if mtu != USUAL_MTU {
            options += &format!(" --mtu {mtu}");
        }
        if let Some(path) = &self.args.broker {
            options += &format!(" --broker {}", quoted(path));
        }
        if let Some(path) = &self.args.nats_server {
            options += &format!(" --nats-server {}", quoted(path));
        }
        options
    }
}

/// The rate that a reference prints: in a JSON object, or as a number before `MB/s`.
pub(super) fn rate_of(output: &str) -> anyhow::Result<Value> {
    printed::last_object(output).or_else(|_| {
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
