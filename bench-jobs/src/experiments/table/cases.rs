//! What is compared with what, and the bound that each ratio must keep. Pure.

use std::slice;

use super::against::Against;
use super::figure::Figure;
use super::lines::Names;
use super::row::Row;
use super::{cluster, durable, patterns, quorum, transports, weaker};
use crate::host::loopback::{ETHERNET_MTU, USUAL_MTU};
use crate::plan::{Target, Transport};
use crate::results::comparison::Section;

/// A case of the table.
pub(super) struct TableCase {
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    /// Flags of `felix-bench case`.
    pub(super) flags: &'static str,
    /// Against what, which figure, and the bound of the ratio.
    bounds: &'static [(Target, Figure, f64)],
}

impl TableCase {
    /// Whether the broker runs with its default settings.
    fn has_default_broker(&self) -> bool {
        !self.flags.contains("--broker-arg")
    }
}

use Figure::{Bytes, Deliveries, P50, P99};
use Target::{JetStream, Nats, NatsPlain};

/// Bounds of batches against NATS with and without acknowledgements.
macro_rules! rates {
    ($nats:literal $(, $plain:literal)?) => {
        &[
            (Nats, Bytes, $nats),
            (JetStream, Bytes, $nats),
            $((NatsPlain, Bytes, $plain))?
        ]
    };
}

const LATENCIES: &[(Target, Figure, f64)] = &[
    (Nats, P50, 0.9),
    (Nats, P99, 0.9),
    (JetStream, P50, 1.0),
    (JetStream, P99, 1.0),
];

pub(super) const CASES: &[TableCase] = &[
    TableCase {
        name: "1to1-256",
        title: "batches of 64 records of 256 B, 1 subscriber",
        flags: "--payload 256 --batch 64",
        bounds: rates!(2.0, 1.0),
    },
    TableCase {
        name: "1to1-1024",
        title: "batches of 64 records of 1 KiB, 1 subscriber",
        flags: "--payload 1024 --batch 64",
        bounds: rates!(1.5, 1.0),
    },
    TableCase {
        name: "1to1-4096",
        title: "batches of 64 records of 4 KiB, 1 subscriber",
        flags: "--payload 4096 --batch 64",
        bounds: rates!(1.5, 1.0),
    },
    TableCase {
        name: "1to10-1024",
        title: "batches of 64 records of 1 KiB, summed over 10 subscribers",
        flags: "--payload 1024 --batch 64 --fanout 10",
        bounds: rates!(1.5, 1.0),
    },
    TableCase {
        name: "1to10-4096",
        title: "batches of 64 records of 4 KiB, summed over 10 subscribers",
        flags: "--payload 4096 --batch 64 --fanout 10",
        bounds: rates!(1.5),
    },
    TableCase {
        name: "acked-1to1",
        title: "one record of 256 B in flight, 1 subscriber, near_shard",
        flags: "--payload 256 --acked --near-shard",
        bounds: LATENCIES,
    },
    TableCase {
        name: "acked-1to10",
        title: "one record of 256 B in flight, 10 subscribers, near_shard",
        flags: "--payload 256 --acked --fanout 10 --near-shard",
        bounds: LATENCIES,
    },
    TableCase {
        name: "1to500",
        title: "single records of 256 B, summed over 500 subscribers",
        flags: "--payload 256 --fanout 500",
        bounds: &[(Nats, Deliveries, 1.0)],
    },
    TableCase {
        name: "64publishers",
        title: "64 publishers on one shard, each with one record of 256 B in flight",
        flags: "--payload 256 --publishers 64",
        bounds: &[(Nats, Deliveries, 1.0), (JetStream, Deliveries, 1.0)],
    },
    TableCase {
        name: "64publishers-ahead",
        title: "64 publishers on one shard, each up to 64 records of 256 B ahead of its acks",
        flags: "--payload 256 --publishers 64 --unanswered 64",
        bounds: &[(Nats, Deliveries, 1.0), (JetStream, Deliveries, 1.0)],
    },
    TableCase {
        name: "acked-busy-poll",
        title: "one record of 256 B in flight, 1 subscriber, near_shard, lanes busy poll for 200 µs",
        flags: "--payload 256 --acked --near-shard --broker-arg=--busy-poll-us=200",
        bounds: &[(Nats, P50, 0.9), (Nats, P99, 0.9)],
    },
];

/// Names of the main cases, which `--short` runs. Only these are also measured with small packets.
const MAIN_CASES: [&str; 6] = [
    "1to1-256",
    "1to1-1024",
    "1to1-4096",
    "1to10-1024",
    "acked-1to1",
    "acked-busy-poll",
];

/// The cases that are measured over TCP too, and their bounds against core NATS with and without TLS at an MTU of 1,500. Over UDP they
/// have none against it there, because the cost of small packets decides.
const OVER_TCP: [(&str, f64, f64); 4] = [
    ("1to1-256", 7.5, 3.0),
    ("1to1-1024", 3.0, 1.15),
    ("1to1-4096", 2.1, 0.85),
    ("1to10-1024", 4.8, 1.35),
];

/// The bound of these cases with the transport `auto`, against core NATS without TLS.
const AUTO_BOUND: f64 = 1.2;

/// The cases in which core NATS is also measured with each batch in one message.
const PACKED_CASES: [&str; 2] = ["1to1-256", "1to1-1024"];

const PACKED: Against = Against::named("nats-packed", "core NATS without TLS, 64 records packed into a message")
    .differs("With packed records NATS routes a batch at once, as Felix does, but the program must pack and split them.");

/// The ways of core NATS with batches. A long backlog of small messages slows its client down.
const BACKLOGS: &[&str] = &["up to 8 MiB in flight", "1 MiB in flight"];

/// One comparison: the broker and one other, on one network.
pub(super) struct Comparison {
    pub(super) case: &'static TableCase,
    /// Bytes of the loopback's packets.
    pub(super) packet: u32,
    pub(super) transport: Transport,
    pub(super) against: Target,
    /// Whether core NATS gets each batch as one message.
    is_packed: bool,
    /// Figures and the bounds of their ratios.
    pub(super) figures: Vec<(Figure, Option<f64>)>,
}

impl Comparison {
    fn opponent(&self) -> Against {
        if self.is_packed {
            PACKED
        } else {
            Against::target(self.against)
        }
    }

    /// Its name for `--only` and in messages. The published results have this prefix, and the pages of figures find them by it.
    pub(super) fn name(&self) -> String {
        let mut name = format!("layout2/{}/{}", self.case.name, self.opponent().id);
        if self.packet != USUAL_MTU {
            name += &format!("/mtu{}", self.packet);
        }
        name + match self.transport {
            Transport::Udp => "",
            Transport::Tcp => "/tcp",
            Transport::Auto => "/auto",
        }
    }

    /// What its lines are called.
    pub(super) fn names(&self) -> Names {
        Names {
            name: self.name(),
            section: Section::Memory,
            title: self.case.title,
            mtu: self.packet,
            transport: self.transport,
            against: self.opponent(),
        }
    }

    /// The ways in which the other is measured: their names if there are several, and the further flags of each.
    pub(super) fn ways(&self) -> (&'static [&'static str], &'static [&'static str]) {
        if !self.case.flags.contains("--batch") {
            (&[], &[""])
        } else if self.is_packed {
            (BACKLOGS, &[" --pack", " --pack --in-flight 1048576"])
        } else if self.against == JetStream {
            (
                &[
                    "single messages",
                    "fast ingest",
                    "fast ingest, 1 MiB in flight",
                    "atomic batches",
                ],
                &[
                    "",
                    " --ingest fast",
                    " --ingest fast --in-flight 1048576",
                    " --ingest atomic",
                ],
            )
        } else {
            (BACKLOGS, &["", " --in-flight 1048576"])
        }
    }

    /// Whether both are measured in the same rounds, where a command that they share runs once.
    fn shares_runs_with(&self, other: &Self) -> bool {
        self.packet == other.packet && self.case.name == other.case.name
    }
}

/// Which comparisons are asked for.
pub(super) struct Selection<'a> {
    /// Texts that names must hold; all names do where there are none.
    pub(super) only: &'a [String],
    /// Whether only the main cases are run.
    pub(super) short: bool,
    /// Sizes of the loopback's packets, in bytes.
    pub(super) packets: Vec<u32>,
}

impl Selection<'_> {
    /// Returns the selected comparisons, with those of one case next to each other.
    pub(super) fn comparisons(&self) -> Vec<Comparison> {
        let mut comparisons = Vec::new();
        for &packet in &self.packets {
            let all = CASES.iter().flat_map(|case| comparisons_of(case, packet));
            comparisons.extend(all.filter(|one| self.holds(one)));
        }
        comparisons
    }

    /// The selected rows, each with its section.
    pub(super) fn rows(&self) -> Vec<(Section, &'static Row)> {
        let wanted = |(section, row): &(Section, &Row)| {
            let has_network = *section != Section::Transports || self.packets.contains(&ETHERNET_MTU);
            !self.short && has_network && is_asked_for(row.name, self.only)
        };
        all_rows().filter(wanted).collect()
    }

    /// Rows take long, so they are measured only with the largest MTU. Rows with lost or delayed packets always use that of Ethernet.
    pub(super) fn packet_of_rows(&self, section: Section) -> u32 {
        if section == Section::Transports {
            return ETHERNET_MTU;
        }
        self.packets.iter().copied().max().unwrap_or(USUAL_MTU)
    }

    fn holds(&self, comparison: &Comparison) -> bool {
        let shown = MAIN_CASES.contains(&comparison.case.name);
        let wanted = if self.short {
            shown
                && comparison.case.has_default_broker()
                && matches!(comparison.against, Nats | JetStream)
                && comparison.transport == Transport::Udp
        } else {
            shown || comparison.packet == USUAL_MTU
        };
        wanted && is_asked_for(&comparison.name(), self.only)
    }

    /// The first of the texts that no comparison's name fits.
    pub(super) fn fits_nothing(&self) -> Option<&String> {
        self.only.iter().find(|wish| {
            let alone = Selection {
                only: slice::from_ref(*wish),
                packets: self.packets.clone(),
                ..*self
            };
            alone.comparisons().is_empty() && alone.rows().is_empty()
        })
    }
}

fn all_rows() -> impl Iterator<Item = (Section, &'static Row)> {
    let sections = [
        (Section::Durable, durable::ROWS),
        (Section::Cluster, cluster::ROWS),
        (Section::Quorum, quorum::ROWS),
        (Section::WeakerPromise, weaker::ROWS),
        (Section::Patterns, patterns::ROWS),
        (Section::Transports, transports::ROWS),
    ];
    sections
        .into_iter()
        .flat_map(|(section, rows)| rows.iter().map(move |row| (section, row)))
}

fn comparisons_of(case: &'static TableCase, packet: u32) -> impl Iterator<Item = Comparison> {
    let comparison = move |transport, against, figures| Comparison {
        case,
        packet,
        transport,
        against,
        is_packed: false,
        figures,
    };
    let tcp_bounds = OVER_TCP.iter().find(|(name, ..)| *name == case.name);
    let is_ethernet = packet == ETHERNET_MTU;
    let over_udp = [Nats, NatsPlain, JetStream].into_iter().map(move |against| {
        let has_bound = !(is_ethernet && tcp_bounds.is_some() && matches!(against, Nats | NatsPlain));
        let bounds = case.bounds.iter().filter(|(other, ..)| *other == against);
        let figures = bounds.map(|&(_, figure, bound)| (figure, has_bound.then_some(bound)));
        comparison(Transport::Udp, against, figures.collect())
    });
    let over_tcp = tcp_bounds
        .into_iter()
        .flat_map(|&(_, with_tls, plain)| [(Nats, with_tls), (NatsPlain, plain)])
        .map(move |(against, bound)| {
            comparison(
                Transport::Tcp,
                against,
                vec![(Bytes, is_ethernet.then_some(bound))],
            )
        });
    let with_auto = [(Nats, None), (NatsPlain, Some(AUTO_BOUND))]
        .into_iter()
        .filter(move |_| tcp_bounds.is_some())
        .map(move |(against, bound)| {
            comparison(
                Transport::Auto,
                against,
                vec![(Bytes, bound.filter(|_| is_ethernet))],
            )
        });
    let packed = [Transport::Udp, Transport::Tcp]
        .into_iter()
        .filter(move |_| PACKED_CASES.contains(&case.name))
        .map(move |transport| Comparison {
            is_packed: true,
            ..comparison(transport, NatsPlain, vec![(Bytes, None)])
        });
    over_udp
        .chain(over_tcp)
        .chain(with_auto)
        .chain(packed)
        .filter(|comparison| !comparison.figures.is_empty())
}

/// Comparisons that are measured together.
pub(super) fn in_rounds(comparisons: &[Comparison]) -> impl Iterator<Item = &[Comparison]> {
    comparisons.chunk_by(Comparison::shares_runs_with)
}

/// Whether a name contains all texts of one `--only` filter.
fn is_asked_for(name: &str, only: &[String]) -> bool {
    let name = format!("{name}/");
    only.is_empty()
        || only
            .iter()
            .any(|wish| wish.split(',').all(|text| name.contains(text)))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Command, value_name};
    use crate::experiments::cli::{DurableArgs, Experiment, Measurement};

    fn comparisons(only: &[&str], short: bool) -> Vec<Comparison> {
        let only: Vec<_> = only.iter().map(|&text| text.into()).collect();
        let selection = Selection {
            only: &only,
            short,
            packets: vec![ETHERNET_MTU, USUAL_MTU],
        };
        selection.comparisons()
    }

    #[test]
    fn every_case_is_one_that_can_be_measured() {
        for comparison in comparisons(&[], false) {
            for way in comparison.ways().1 {
                let line = format!(
                    "felix-bench case --target {} {}{way}",
                    value_name(&comparison.against),
                    comparison.case.flags
                );
                let Command::Case(args) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
                    panic!("not a case: {line}")
                };
                assert_eq!(args.check(), Ok(()), "{line}");
            }
        }
    }

    #[test]
    fn every_row_has_the_commands_that_its_lines_need() {
        for (_, row) in all_rows() {
            for command in row.commands {
                let line = format!("program {command} --seconds 1 --data-dir data");
                if command.starts_with("case ") {
                    let Command::Case(args) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
                        panic!("not a case: {line}")
                    };
                    assert_eq!(args.check(), Ok(()), "{line}");
                } else if let Experiment::Durable(DurableArgs {
                    measurement: Measurement::Acks(args),
                    ..
                }) = Experiment::try_parse_from(line.split(' ')).unwrap()
                {
                    assert_eq!(args.check(), Ok(()), "{line}");
                }
            }
            let last = row.lines.iter().flat_map(|ratio| ratio.sides.indices()).max();
            assert_eq!(last, Some(row.commands.len() - 1), "{}", row.name);
        }
    }

    #[test]
    fn the_table_has_two_networks() {
        let all = comparisons(&[], false);
        let of = |packet| all.iter().filter(|one| one.packet == packet).count();
        assert_eq!((of(USUAL_MTU), of(ETHERNET_MTU)), (44, 35));
    }

    #[test]
    fn the_short_table_has_the_main_cases_and_measures_the_broker_once_for_each() {
        let short = comparisons(&[], true);
        assert_eq!(short.len(), 20);
        let rounds: Vec<_> = in_rounds(&short).collect();
        assert_eq!(rounds.len(), 10);
        for round in rounds {
            let others: Vec<_> = round.iter().map(|one| one.against).collect();
            assert_eq!(others, [Nats, JetStream]);
        }
    }

    #[test]
    fn texts_choose() {
        let only = |texts: &[&str]| {
            let names = comparisons(texts, false)
                .iter()
                .map(Comparison::name)
                .collect::<Vec<_>>();
            names.join(" ")
        };
        assert_eq!(
            only(&["layout2,1to1-256,nats/"]),
            "layout2/1to1-256/nats/mtu1500 layout2/1to1-256/nats/mtu1500/tcp layout2/1to1-256/nats/mtu1500/auto \
             layout2/1to1-256/nats layout2/1to1-256/nats/tcp layout2/1to1-256/nats/auto"
        );
        assert_eq!(
            only(&["1to500", "/jetstream/,1to10-4"]),
            "layout2/1to10-4096/jetstream layout2/1to500/nats"
        );
        assert!(only(&["nothing"]).is_empty());
    }

    #[test]
    fn rates_have_floors_and_latencies_ceilings() {
        assert!(Bytes.unit().meets(0.7, 0.7) && !Bytes.unit().meets(0.69, 0.7));
        assert!(P99.unit().meets(1.5, 1.5) && !P50.unit().meets(1.21, 1.2));
        assert_eq!(
            (Bytes.describe(5.3e8), P50.describe(21_400.0)),
            ("530 MB/s".into(), "p50 21.4 µs".into())
        );
    }
}
