//! The points of each sweep, the systems that take part, and the order of the runs. Pure.

use felix_latency::Class;

use crate::cli::value_name;
use crate::results::sweep::points::RATE_SUBSCRIBERS;
use crate::results::sweep::{Sweep, System};

/// At a fixed rate, the publisher may be ahead of the slowest subscriber by the records of this many milliseconds. A longer distance would
/// hide a backlog until a short run is over. A shorter one would hold back a system that keeps up, but serves 500 subscribers in turn.
const DISTANCE_MS: u64 = 300;

/// At full speed, the publisher may be ahead by this many records and bytes. With 8 MiB of tiny records in flight, the client of NATS
/// reaches a twentieth of its rate.
const DISTANCE_RECORDS_MAX: u64 = 16 << 10;
const DISTANCE_BYTES_MAX: u64 = 8 << 20;

/// The seconds that a publisher with a backlog goes on after its window. Far above the knee it would never catch up.
const CATCH_UP: f64 = 0.3;

/// At full speed, a batch has up to this many records and bytes.
const BATCH_RECORDS_MAX: u64 = 64;
const BATCH_BYTES_MAX: u64 = 64 << 10;

/// The values of a sweep: the usual ones, and those of `--long`.
type Values = (&'static [u64], &'static [u64]);

/// One point of a sweep. Every system gets the same.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Workload {
    pub(crate) sweep: Sweep,
    /// The curve within the sweep; empty if there is only one.
    pub(crate) series: String,
    /// The value of what the sweep varies.
    pub(crate) x: u64,
    pub(crate) class: Class,
    /// The flags of `felix-bench case` that describe it, except for `--class`.
    pub(crate) flags: String,
    /// The shape of a preset, for people.
    pub(crate) shape: Option<String>,
}

/// One measurement.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Run {
    pub(crate) workload: Workload,
    pub(crate) system: System,
    /// Counted from 1.
    pub(crate) trial: u32,
}

/// The points of a sweep; more of them if it is `long`. `rate` gets further ones from the search for the knee. Those of the
/// presets are in [`preset`](super::preset).
pub(crate) fn workloads(sweep: Sweep, long: bool) -> Vec<Workload> {
    let (usual, fine) = values(sweep);
    let values = if long { fine } else { usual };
    let of_series = |series: String, class, batch| {
        values.iter().map(move |&x| Workload {
            series: series.clone(),
            class,
            flags: flags(sweep, x, batch),
            ..Workload::at(sweep, x)
        })
    };
    let classes = [
        ("memory", Class::Memory),
        ("durable", Class::Durable),
        ("quorum", Class::Quorum),
    ];
    let mut workloads = Vec::new();
    if sweep == Sweep::Outstanding {
        for (name, class) in classes {
            workloads.extend(of_series(name.into(), class, 1));
        }
    } else if sweep == Sweep::Shapes {
        for (name, class) in classes {
            workloads.extend(of_series(format!("{name}, single"), class, 1));
            workloads.extend(of_series(format!("{name}, batches of 64"), class, 64));
        }
    } else {
        workloads.extend(values.iter().map(|&x| Workload::at(sweep, x)));
    }
    workloads
}

const fn values(sweep: Sweep) -> Values {
    match sweep {
        Sweep::Payload => (
            &[64, 4 << 10, 64 << 10, 1 << 20],
            &[64, 256, 1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20],
        ),
        // The first rate shows the latency without load.
        Sweep::Rate => (
            &[50, 1000, 6000],
            &[50, 250, 1000, 1500, 2000, 3000, 4000, 5000, 6000],
        ),
        Sweep::Requests => (&[1, 20, 400], &[1, 2, 5, 10, 25, 50, 100, 200, 400]),
        Sweep::Publishers => (&[1, 4, 12], &[1, 2, 3, 4, 6, 8, 12]),
        Sweep::FanIn => (&[1, 8, 64], &[1, 2, 4, 8, 16, 32, 64]),
        Sweep::Topics => (&[1, 10, 100], &[1, 2, 5, 10, 25, 50, 100]),
        Sweep::Work => (&[1, 8, 32], &[1, 2, 4, 8, 16, 32]),
        Sweep::Outstanding => (&[1, 16, 256, 4096], &[1, 4, 16, 64, 256, 1024, 4096]),
        Sweep::Shapes => (&[256, 4 << 10, 64 << 10], &[256, 4 << 10, 64 << 10]),
        Sweep::OpenMessaging | Sweep::Backlog => (&[], &[]),
    }
}

/// The flags of `case` at the value `x`. Only the sweeps `payload` and `shapes` use `batch`.
fn flags(sweep: Sweep, x: u64, batch: u64) -> String {
    match sweep {
        Sweep::Payload => {
            let distance = DISTANCE_BYTES_MAX.min(DISTANCE_RECORDS_MAX * x);
            format!("--payload {x} --fanout 8 --batch {batch} --in-flight {distance}")
        }
        Sweep::Rate => format!("--fanout {RATE_SUBSCRIBERS} {}", at_rate(x)),
        Sweep::Requests => format!("--pattern requests --payload 64 --publishers {x} --own-connections"),
        Sweep::Publishers => format!("--payload 65536 --fanout 8 --copies {x}"),
        Sweep::FanIn => format!("--payload 256 --batch 64 --publishers {x} --own-connections"),
        Sweep::Topics => format!("--pattern topics --fanout 100 --topics {x} {}", at_rate(5000)),
        Sweep::Work => format!("--pattern work --payload 256 --batch 64 --fanout {x}"),
        Sweep::Outstanding => format!("--payload 256 --outstanding {x}"),
        Sweep::Shapes => format!("--payload {x} --batch {batch}"),
        Sweep::OpenMessaging | Sweep::Backlog => "--pattern keyed --own-connections --transport auto".into(),
    }
}

fn at_rate(rate: u64) -> String {
    let distance = rate * DISTANCE_MS / 1000 * 256;
    format!("--payload 256 --rate {rate} --in-flight {distance} --catch-up {CATCH_UP}")
}

/// Why a sweep cannot be measured on one given stream, if it cannot.
pub(crate) const fn needs_more_than_one_stream(sweep: Sweep) -> Option<&'static str> {
    match sweep {
        Sweep::Publishers => Some("it needs a stream for each publisher"),
        Sweep::Outstanding | Sweep::Shapes => Some("it needs a stream of each class"),
        Sweep::Payload
        | Sweep::Rate
        | Sweep::Requests
        | Sweep::FanIn
        | Sweep::Topics
        | Sweep::Work
        | Sweep::OpenMessaging
        | Sweep::Backlog => None,
    }
}

impl Workload {
    /// The point of a sweep that has only one series.
    pub(crate) fn at(sweep: Sweep, x: u64) -> Self {
        let batch = (BATCH_BYTES_MAX / x).clamp(1, BATCH_RECORDS_MAX);
        Self {
            sweep,
            series: String::new(),
            x,
            class: Class::Memory,
            shape: None,
            flags: flags(sweep, x, batch),
        }
    }

    /// Whether a system is measured at this point.
    pub(crate) fn has(&self, system: System) -> bool {
        let compares_classes = matches!(self.sweep, Sweep::Outstanding | Sweep::Shapes);
        match system {
            System::Felix => true,
            System::Nats | System::ZmqIpc | System::ZmqTcp | System::Channels => !compares_classes,
            // JetStream is the only other system whose workers acknowledge their records, as those of Felix do.
            System::JetStream => self.sweep == Sweep::Work,
            System::Disk => self.sweep == Sweep::Shapes && self.class == Class::Durable,
        }
    }

    /// The flags of `felix-bench case` for a system, separated by spaces. For the disk they are those of the Felix that it stands beside.
    pub(crate) fn case_flags(&self, system: System) -> String {
        let target = if system == System::Disk {
            System::Felix
        } else {
            system
        };
        // Ordinary messages would cost JetStream an ack each.
        let ingest = if system == System::JetStream {
            " --ingest fast"
        } else {
            ""
        };
        format!(
            "--target {} --class {} {}{ingest}",
            value_name(&target),
            value_name(&self.class),
            self.flags
        )
    }

    /// The length of its window, given that of the other sweeps. A backlog needs time to build up.
    pub(crate) fn seconds(&self, usual: f64) -> f64 {
        if self.sweep == Sweep::Rate {
            3.0 * usual
        } else {
            usual
        }
    }
}

/// The runs of some points, each with the systems that are measured there. The systems take turns at each point, and another begins in
/// each trial. The trials of a point lie far apart, so that their range shows how the machine's speed drifts.
pub(crate) fn in_turns(points: &[(Workload, Vec<System>)], trials: u32) -> Vec<Run> {
    let mut runs = Vec::new();
    for trial in 1..=trials {
        for (workload, systems) in points {
            let turns = systems
                .iter()
                .cycle()
                .skip(trial as usize - 1)
                .take(systems.len());
            runs.extend(turns.map(|&system| Run {
                workload: workload.clone(),
                system,
                trial,
            }));
        }
    }
    runs
}

/// The runs of a sweep with those of `systems` that take part in it.
pub(crate) fn runs(sweep: Sweep, systems: &[System], trials: u32, long: bool) -> Vec<Run> {
    let with_systems = |workload: Workload| {
        let systems = systems
            .iter()
            .copied()
            .filter(|system| workload.has(*system))
            .collect();
        (workload, systems)
    };
    let points: Vec<_> = workloads(sweep, long).into_iter().map(with_systems).collect();
    in_turns(&points, trials)
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;
    use crate::cli::CaseArgs;

    #[test]
    fn every_run_is_a_case_that_can_be_measured_and_all_systems_get_the_same_distance() {
        for (sweep, long) in Sweep::value_variants()
            .iter()
            .flat_map(|sweep| [(*sweep, false), (*sweep, true)])
        {
            for workload in workloads(sweep, long) {
                let case = |system| CaseArgs::of_flags(&workload.case_flags(system)).unwrap();
                for system in System::value_variants()
                    .iter()
                    .filter(|system| workload.has(**system))
                {
                    assert_eq!(case(*system).check(), Ok(()), "{workload:?}, {system:?}");
                    assert_eq!(
                        case(*system).case().in_flight(),
                        case(System::Felix).case().in_flight()
                    );
                }
            }
        }
    }

    #[test]
    fn the_usual_and_the_long_form_span_the_same_range() {
        for sweep in Sweep::value_variants() {
            let (usual, fine) = values(*sweep);
            assert!(usual.is_sorted() && fine.is_sorted());
            assert_eq!((usual.first(), usual.last()), (fine.first(), fine.last()));
        }
    }

    #[test]
    fn systems_take_turns_at_each_point_and_another_begins_in_each_trial() {
        use System::{Channels, Disk, Felix};
        let runs = runs(Sweep::FanIn, &[Felix, Channels, Disk], 2, false);
        let at = |index: usize| (runs[index].trial, runs[index].workload.x, runs[index].system);
        assert_eq!(runs.len(), 2 * 3 * 2);
        assert_eq!(
            [0, 1, 2].map(at),
            [(1, 1, Felix), (1, 1, Channels), (1, 8, Felix)]
        );
        assert_eq!([6, 7].map(at), [(2, 1, Channels), (2, 1, Felix)]);
    }

    #[test]
    fn the_disk_stands_beside_each_durable_shape_and_nowhere_else() {
        let all = Sweep::value_variants().iter();
        let runs: Vec<_> = all
            .flat_map(|sweep| runs(*sweep, &[System::Disk], 1, false))
            .collect();
        assert_eq!(runs.len(), 6);
        assert!(
            runs.iter()
                .all(|run| run.workload.series.starts_with("durable, "))
        );
    }

    #[test]
    fn a_sweep_for_one_stream_asks_for_no_other_stream_or_class() {
        for sweep in Sweep::value_variants() {
            let needs_more = workloads(*sweep, true).iter().any(|workload| {
                let case = CaseArgs::of_flags(&workload.case_flags(System::Felix))
                    .unwrap()
                    .case();
                case.copies > 1 || case.class != Class::Memory
            });
            assert_eq!(needs_more, needs_more_than_one_stream(*sweep).is_some());
        }
    }
}
