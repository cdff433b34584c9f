//! The result line of one run of a sweep, and the names of sweeps, systems and figures that it uses. Pure.

pub(crate) mod points;

use clap::ValueEnum;
use felix_latency::{Class, units};
use serde::{Deserialize, Serialize};

use super::Header;

/// The `kind` of these lines.
pub(crate) const KIND: &str = "sweep";

/// One trial of one system at one point of a sweep.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SweepLine {
    #[serde(flatten)]
    pub(crate) header: Header,
    pub(crate) sweep: Sweep,
    /// The curve within the sweep, such as `durable, batches of 64`. Empty if each system has only one.
    pub(crate) series: String,
    /// The value of what the sweep varies.
    pub(crate) x: u64,
    pub(crate) x_label: String,
    /// The shards, clients and records of a preset, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shape: Option<String>,
    pub(crate) system: System,
    pub(crate) promises: Promises,
    pub(crate) class: Class,
    /// The servers between publishers and subscribers; 0 for a system that has none.
    pub(crate) brokers: u32,
    /// Counted from 1.
    pub(crate) trial: u32,
    /// The length of the measured window.
    pub(crate) seconds: f64,
    #[serde(flatten)]
    pub(crate) figures: Figures,
    /// Whether the system held the publisher back from its rate. The latencies are still valid.
    pub(crate) backlog: bool,
    /// Why the figures say nothing about the system, if that is so.
    pub(crate) invalid: Option<String>,
    /// Why the run failed, for example by a loss.
    pub(crate) failure: Option<String>,
    pub(crate) warnings: Vec<String>,
}

impl SweepLine {
    /// What is the same at all points of its sweep.
    pub(crate) fn fixed(&self) -> &str {
        self.shape.as_deref().unwrap_or_else(|| self.sweep.fixed())
    }

    /// Whether its figures may be drawn and compared.
    pub(crate) const fn is_usable(&self) -> bool {
        self.failure.is_none() && self.invalid.is_none()
    }
}

/// A series of measurements that varies one parameter.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Sweep {
    /// Records of 64 B to 1 MiB, to 8 subscribers.
    Payload,
    /// 50 to 6,000 records a second to 500 subscribers, and further until the knee shows.
    Rate,
    /// 1 to 400 clients that each wait for their reply.
    Requests,
    /// 1 to 12 publishers with 8 subscribers each.
    Publishers,
    /// 1 to 64 publishers to one subscriber.
    FanIn,
    /// 100 subscribers of 1 to 100 topics.
    Topics,
    /// 1 to 32 workers that share the records.
    Work,
    /// 1 to 4,096 publishes in flight, for each class.
    Outstanding,
    /// Three record sizes, single and in batches, for each class.
    Shapes,
    /// Felix with random keys on 100 shards: the highest rate, and the latencies at a half and at four fifths of it.
    OpenMessaging,
    /// The same at half of the highest rate, with consumers that stop and then catch up.
    Backlog,
}

impl Sweep {
    /// Whether its shape follows from flags, and its rates from the highest one that it has measured.
    pub(crate) const fn is_preset(self) -> bool {
        matches!(self, Self::OpenMessaging | Self::Backlog)
    }

    /// Its name in flags and files.
    pub(crate) const fn name(self) -> &'static str {
        self.words().0
    }

    /// What it varies.
    pub(crate) const fn x_label(self) -> &'static str {
        self.words().1
    }

    /// What is the same at all its points.
    pub(crate) const fn fixed(self) -> &'static str {
        self.words().2
    }

    const fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Payload => ("payload", "record size", "8 subscribers, full speed"),
            Self::Rate => ("rate", "offered records/s", "500 subscribers, 256 B"),
            Self::Requests => ("requests", "clients", "64 B, each client waits for its reply"),
            Self::Publishers => (
                "publishers",
                "publishers",
                "8 subscribers each, 64 KiB, full speed",
            ),
            Self::FanIn => ("fan-in", "publishers", "1 subscriber, 256 B, full speed"),
            Self::Topics => ("topics", "topics", "100 subscribers, 5,000 records/s, 256 B"),
            Self::Work => ("work", "workers", "each record to one worker, 256 B, full speed"),
            Self::Outstanding => ("outstanding", "publishes in flight", "1 subscriber, 256 B"),
            Self::Shapes => ("shapes", "record size", "1 subscriber, full speed"),
            Self::OpenMessaging => ("open-messaging", "% of the highest rate", "random keys"),
            Self::Backlog => ("backlog", "% of the highest rate", "random keys"),
        }
    }

    /// A value of what it varies, for people.
    pub(crate) fn show_x(self, x: u64) -> String {
        if matches!(self, Self::Payload | Self::Shapes) {
            units::size(x)
        } else {
            units::grouped(x)
        }
    }

    /// The figures that it is run for, the most important first.
    pub(crate) const fn figures(self) -> &'static [Figure] {
        use Figure::{
            AckP50, AckP99, Bytes, CatchUpAckP99, CatchUpRate, Cpu, Little, P50, P99, P999, Rate, Unevenness,
        };
        match self {
            Self::Payload | Self::Shapes => &[Bytes, Rate],
            Self::Rate => &[P99, Rate, P50, P999],
            Self::Requests => &[Rate, P50, P99],
            Self::Publishers => &[Bytes],
            Self::FanIn => &[Rate],
            Self::Topics => &[P99, P50, Cpu],
            Self::Work => &[Rate, Unevenness],
            Self::Outstanding => &[AckP50, Little, AckP99, Rate],
            Self::OpenMessaging => &[Rate, P50, P99, P999, AckP99],
            Self::Backlog => &[Rate, CatchUpRate, AckP99, CatchUpAckP99],
        }
    }
}

/// What carries the records.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum System {
    /// A Felix broker, or three for a quorum stream.
    Felix,
    /// Core NATS over TLS.
    Nats,
    /// A JetStream work queue in memory, over TLS. Only in `work`.
    #[serde(rename = "jetstream")]
    #[value(name = "jetstream")]
    JetStream,
    /// libzmq over Unix sockets, without a broker.
    ZmqIpc,
    /// libzmq over TCP, without a broker.
    ZmqTcp,
    /// Channels between the tasks of one process.
    Channels,
    /// Appends to a file, each followed by a sync. Only in `shapes`.
    Disk,
}

impl System {
    /// Its name for people.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Felix => "Felix",
            Self::Nats => "core NATS",
            Self::JetStream => "JetStream",
            Self::ZmqIpc => "libzmq ipc",
            Self::ZmqTcp => "libzmq tcp",
            Self::Channels => "channels",
            Self::Disk => "disk",
        }
    }

    /// What it promises as it is measured here.
    pub(crate) const fn promises(self) -> Promises {
        let (encryption, acknowledgement, no_loss) = match self {
            Self::Felix | Self::JetStream => (true, true, true),
            Self::Nats => (true, false, false),
            Self::ZmqIpc | Self::ZmqTcp => (false, false, false),
            Self::Channels => (false, false, true),
            Self::Disk => (false, true, true),
        };
        Promises {
            encryption,
            acknowledgement,
            no_loss,
        }
    }
}

/// What a system promises its users.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Promises {
    /// Records are encrypted on their way.
    pub(crate) encryption: bool,
    /// The publisher is told that the system has each record.
    pub(crate) acknowledgement: bool,
    /// No subscriber misses a record without being told, even if it is slow or its connection breaks.
    pub(crate) no_loss: bool,
}

impl Promises {
    /// For example `encrypted, no acks, may lose records`.
    pub(crate) fn words(self) -> String {
        let either = |holds, yes, no| if holds { yes } else { no };
        [
            either(self.encryption, "encrypted", "not encrypted"),
            either(self.acknowledgement, "acknowledged", "no acks"),
            either(self.no_loss, "no loss", "may lose records"),
        ]
        .join(", ")
    }
}

/// What a run has measured. A figure that does not apply is absent. [`Figure`] describes each.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Figures {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) records_per_second: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bytes_per_second: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) p50_nanoseconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) p99_nanoseconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) p999_nanoseconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ack_p50_nanoseconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ack_p99_nanoseconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) little_nanoseconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) worker_deviation_over_mean: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cpu_nanoseconds_per_record: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) catch_up_per_second: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) catch_up_ack_p99_nanoseconds: Option<f64>,
}

/// One of the [`Figures`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Figure {
    /// Records delivered a second, to all subscribers together. In `requests`: replies. In `outstanding`: acks.
    Rate,
    /// Bytes of their values a second.
    Bytes,
    /// From the intended send time to the delivery, or to the reply of a request.
    P50,
    P99,
    P999,
    /// From a publish to its ack.
    AckP50,
    AckP99,
    /// The mean ack latency that Little's law predicts: publishes in flight divided by acks a second.
    Little,
    /// The standard deviation of the workers' shares divided by their mean. 0 if the shares are equal.
    Unevenness,
    /// Processor time of server and clients for a delivered record.
    Cpu,
    /// Records delivered a second while a backlog is read.
    CatchUpRate,
    /// From a publish to its ack meanwhile.
    CatchUpAckP99,
}

impl Figure {
    /// Its value in a run.
    pub(crate) const fn of(self, figures: &Figures) -> Option<f64> {
        match self {
            Self::Rate => figures.records_per_second,
            Self::Bytes => figures.bytes_per_second,
            Self::P50 => figures.p50_nanoseconds,
            Self::P99 => figures.p99_nanoseconds,
            Self::P999 => figures.p999_nanoseconds,
            Self::AckP50 => figures.ack_p50_nanoseconds,
            Self::AckP99 => figures.ack_p99_nanoseconds,
            Self::Little => figures.little_nanoseconds,
            Self::Unevenness => figures.worker_deviation_over_mean,
            Self::Cpu => figures.cpu_nanoseconds_per_record,
            Self::CatchUpRate => figures.catch_up_per_second,
            Self::CatchUpAckP99 => figures.catch_up_ack_p99_nanoseconds,
        }
    }

    /// Its name above a column or beside an axis.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Rate => "records/s",
            Self::Bytes => "throughput",
            Self::P50 => "p50",
            Self::P99 => "p99",
            Self::P999 => "p99.9",
            Self::AckP50 => "ack p50",
            Self::AckP99 => "ack p99",
            Self::Little => "Little's law",
            Self::Unevenness => "deviation of shares",
            Self::Cpu => "processor time/record",
            Self::CatchUpRate => "catch-up records/s",
            Self::CatchUpAckP99 => "catch-up ack p99",
        }
    }

    /// A value for people, with its unit.
    pub(crate) fn show(self, value: f64) -> String {
        let whole = value.round() as u64;
        match self {
            Self::Rate | Self::CatchUpRate => units::count(whole),
            Self::Bytes => format!("{}/s", units::volume(whole)),
            Self::Unevenness => format!("{:.1} %", 100.0 * value),
            Self::P50
            | Self::P99
            | Self::P999
            | Self::AckP50
            | Self::AckP99
            | Self::Little
            | Self::Cpu
            | Self::CatchUpAckP99 => units::time(whole),
        }
    }
}

#[cfg(test)]
impl SweepLine {
    /// A run that has passed, and has no figures yet.
    pub(crate) fn example(sweep: Sweep, system: System, x: u64) -> Self {
        Self {
            header: Header::new(KIND),
            sweep,
            series: String::new(),
            x,
            x_label: sweep.x_label().into(),
            shape: None,
            system,
            promises: system.promises(),
            class: Class::Memory,
            brokers: 1,
            trial: 1,
            seconds: 1.0,
            figures: Figures::default(),
            backlog: false,
            invalid: None,
            failure: None,
            warnings: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A line as the first version with sweeps wrote it.
    const STORED: &str = r#"{"schema":1,"kind":"sweep","session":"5f1c","startedAt":"2026-12-26T19:00:00Z",
        "tool":{"version":"0.2.0","commit":"e58ecd23"},"environment":{"kernel":"6.1.0","cpus":2,"cpuModel":"","node":"a",
        "memoryLimitBytes":0,"udpReceiveGrantedBytes":1,"udpSendGrantedBytes":1,"mtu":0,"profile":"release"},
        "sweep":"fan-in","series":"","x":8,"xLabel":"publishers","system":"zmq-ipc",
        "promises":{"encryption":false,"acknowledgement":false,"noLoss":false},"class":"memory","brokers":0,"trial":2,
        "seconds":0.5,"recordsPerSecond":1000.0,"bytesPerSecond":256000.0,"cpuNanosecondsPerRecord":900.0,
        "backlog":false,"invalid":null,"failure":null,"warnings":[]}"#;

    #[test]
    fn a_stored_line_is_read_and_written_the_same() {
        let line: SweepLine = serde_json::from_str(STORED).unwrap();
        assert_eq!((line.sweep, line.system), (Sweep::FanIn, System::ZmqIpc));
        assert_eq!(Figure::Rate.of(&line.figures), Some(1000.0));
        let stored: serde_json::Value = serde_json::from_str(STORED).unwrap();
        assert_eq!(serde_json::to_value(line).unwrap(), stored);
    }

    #[test]
    fn a_sweep_has_one_name_in_flags_files_and_tables() {
        for sweep in Sweep::value_variants() {
            assert_eq!(Sweep::from_str(sweep.name(), false), Ok(*sweep));
            assert_eq!(serde_json::to_value(sweep).unwrap(), sweep.name());
        }
    }
}
