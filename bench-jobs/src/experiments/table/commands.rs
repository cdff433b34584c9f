//! Turns comparisons into groups of commands that run alternately.

use std::path::Path;

use super::cases::Comparison;
use super::figure::Figure;
use super::lines::Names;
use super::row::Row;
use super::sides::Sides;
use crate::cli::value_name;
use crate::experiments::cli::TableArgs;
use crate::experiments::rounds::Contender;
use crate::experiments::shell::quoted;
use crate::host::loopback::USUAL_MTU;
use crate::plan::{Target, Transport};
use crate::results::comparison::Section;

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

/// What all commands of a table share.
pub(super) struct Commands<'a> {
    pub(super) args: &'a TableArgs,
    /// The program `felix-bench`, quoted for the shell.
    pub(super) bench: String,
    /// This program, likewise.
    pub(super) experiments: String,
}

impl Commands<'_> {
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
            let own = index_of(self.command(one, Target::Felix));
            let other = self.command(one, one.against);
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

    /// The commands of a row, which keep their data in `folder`.
    pub(super) fn row(&self, section: Section, row: &Row, mtu: u32, folder: &Path) -> Group {
        let seconds = self.args.seconds;
        let folder = quoted(folder);
        let contender = |&arguments: &&str| {
            let program = if arguments.starts_with("case ") {
                &self.bench
            } else {
                &self.experiments
            };
            let options = self.options(mtu);
            Contender::new(format!(
                "{program} {arguments} --seconds {seconds} --data-dir {folder}{options}"
            ))
        };
        let compared = row.lines.iter().map(|ratio| Compared {
            names: Names {
                name: row.name.into(),
                section,
                title: row.title,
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

    fn command(&self, comparison: &Comparison, target: Target) -> String {
        let transport = match comparison.transport {
            Transport::Tcp if target == Target::Felix => " --transport tcp",
            Transport::Auto if target == Target::Felix => " --transport auto --warmup 0.8",
            Transport::Udp | Transport::Tcp | Transport::Auto => "",
        };
        format!(
            "{} case --target {} --seconds {} {}{transport}{}",
            self.bench,
            value_name(&target),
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
