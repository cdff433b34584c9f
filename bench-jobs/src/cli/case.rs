//! The flags of `case`.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, FromArgMatches};
use felix_latency::engine::load::{CATCH_UP_NS, RATE_MAX};
use felix_latency::engine::payload::Content;
use felix_latency::pods::Place;
use felix_lossy_proxy::Faults;

use super::{Class, Consent, bounded, clients, packet, seconds};
use crate::host::disk;
use crate::host::loopback::ETHERNET_MTU;
use crate::plan::jetstream::JetStreamOptions;
use crate::plan::keyed::Keyed;
use crate::plan::stream::{Codec, Retention};
use crate::plan::{Case, Pattern, Target, Transport, Way};
use crate::servers::given::GivenStream;

/// The fastest of 0, 64, 256 and 1,024 in three rounds at 256 B over TLS, although the differences were within the noise.
const FLUSH_EVERY: u64 = 1024;

/// Flags that choose another path between clients and server than that of `--packet-loss` and `--packet-delay`.
const NOT_ON_IP_PATH: [&str; 6] = ["lost", "late", "twice", "cluster", "server_ip", "clients_network"];

/// Flags for the servers that a case starts, and for the path to them.
const NOT_WITH_ADDRESS: [&str; 17] = [
    "class",
    "sync_interval",
    "shards",
    "compression",
    "retention_mib",
    "copies",
    "idle_connections",
    "data_dir",
    "broker",
    "broker_arg",
    "cluster",
    "lost",
    "late",
    "twice",
    "packet_loss",
    "packet_delay",
    "mtu",
];

/// The broker checks the bounds.
fn sync_interval(text: &str) -> Result<u64, &'static str> {
    let seconds = text.strip_suffix('s').unwrap_or(text);
    seconds.parse().map_err(|_| "write whole seconds, such as 1s")
}

/// A process of a case.
#[derive(Clone, Debug, Args)]
pub struct RoleArgs {
    /// Threads of its runtime.
    #[arg(long, default_value_t = 1, value_parser = threads)]
    pub workers: usize,
}

/// `felix-bench case`.
#[derive(Clone, Debug, Args)]
#[command(mut_arg("address", |address| address.conflicts_with_all(NOT_WITH_ADDRESS)))]
pub struct CaseArgs {
    /// The system under test, between publisher and subscribers.
    #[arg(long, value_enum)]
    pub target: Target,
    /// Felix: what carries the clients' QUIC packets. No effect on NATS, which always uses TCP.
    #[arg(long, value_enum, default_value = "udp", ignore_case = true)]
    pub transport: Transport,
    /// The messaging pattern.
    #[arg(long, value_enum, default_value = "broadcast", ignore_case = true)]
    pub pattern: Pattern,
    /// With `--pattern topics`: the keys that records get in turn. The subscribers are spread over them.
    #[arg(long, value_name = "TOPICS", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub topics: u64,
    /// With `--pattern topics`: further subscriptions, each to a key that no record has. For 10,000, a Felix broker needs
    /// `--broker-arg=--memory-budget=4GiB`.
    #[arg(long, value_name = "SUBSCRIPTIONS", default_value_t = 0, value_parser = |text: &str| bounded(text, 0, 100_000))]
    pub idle: usize,
    /// Felix: further connections that send and get no record. Half of them have a publisher open on another stream, and
    /// the others a subscription.
    #[arg(long, value_name = "CONNECTIONS", default_value_t = 0, value_parser = |text: &str| bounded(text, 0, 20_000), conflicts_with = "cluster")]
    pub idle_connections: usize,
    /// Felix and JetStream: the class of the stream. A durable JetStream stream is kept in files.
    /// For `quorum`, three servers are started, and clients go to the leader.
    #[arg(long, value_enum, default_value = "memory")]
    pub class: Class,
    /// Folder in which the stream is kept during the run. A durable one needs up to 3 GiB, a quorum stream 5 GiB.
    #[arg(long, value_name = "FOLDER", default_value = disk::USUAL_FOLDER)]
    pub data_dir: PathBuf,
    /// Bytes of a record's value. The first 32 are the verification header.
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = payload)]
    pub payload: usize,
    /// Felix: the stream's codec. The values are then JSON events, of which zstd makes about a fifth, and rates count
    /// their uncompressed bytes.
    #[arg(long, value_enum, value_name = "CODEC", ignore_case = true)]
    pub compression: Option<Codec>,
    /// Felix: the sync interval of a durable stream, such as 1s. Its acks then come before the sync.
    #[arg(long, value_name = "SECONDS", value_parser = sync_interval)]
    pub sync_interval: Option<u64>,
    /// Records per batch.
    #[arg(long, value_name = "RECORDS", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=65536))]
    pub batch: u64,
    /// Subscribers, consumers, workers or responders, on a connection each.
    #[arg(long, value_name = "SUBSCRIBERS", default_value_t = 1, value_parser = clients)]
    pub fanout: usize,
    /// Tasks that share one connection; each publishes a record, waits for its ack, and publishes the next. With `--pattern keyed`
    /// they do not wait.
    #[arg(long, value_name = "PUBLISHERS", default_value_t = 1, value_parser = clients)]
    pub publishers: usize,
    /// Records that each of these publishers may leave unacknowledged.
    #[arg(long, value_name = "RECORDS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=1024))]
    pub unanswered: u64,
    /// Each of these publishers has a connection of its own, and does not wait for its acks. Clients still wait for their replies.
    #[arg(long, conflicts_with_all = ["unanswered", "acked"])]
    pub own_connections: bool,
    /// Independent copies of the case that share the server, or are spread over those of --cluster. Each has its own stream, publisher and
    /// subscribers.
    #[arg(long, value_name = "COPIES", default_value_t = 1, value_parser = |text: &str| bounded(text, 1, 64), conflicts_with_all = ["acked", "rate", "outstanding"])]
    pub copies: usize,
    /// One publisher keeps this many records unacknowledged. Reports the latencies of their acks.
    #[arg(long, value_name = "RECORDS", value_parser = clap::value_parser!(u64).range(1..=65536), conflicts_with_all = ["acked", "rate", "batch", "publishers", "unanswered"])]
    pub outstanding: Option<u64>,
    /// One record in flight: the next is sent when all subscribers have the last and it is acknowledged. Reports latencies.
    #[arg(long)]
    pub acked: bool,
    /// Records a second, of all publishers together. Each gets an intended send time, and its latency counts from there.
    #[arg(long, value_name = "RECORDS", value_parser = clap::value_parser!(u64).range(1..=RATE_MAX))]
    pub rate: Option<u64>,
    /// With --rate: how long a publisher that is behind its schedule goes on after the window, in seconds. Without it, 5.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "rate")]
    pub catch_up: Option<f64>,
    /// Percent of datagrams that are lost between clients and target, in both directions. Not for NATS.
    #[arg(long, value_name = "PERCENT", default_value_t = 0.0, value_parser = percent)]
    pub lost: f64,
    /// Percent of datagrams that are overtaken by up to 8 others.
    #[arg(long, value_name = "PERCENT", default_value_t = 0.0, value_parser = percent)]
    pub late: f64,
    /// Percent of datagrams that arrive twice.
    #[arg(long, value_name = "PERCENT", default_value_t = 0.0, value_parser = percent)]
    pub twice: f64,
    /// Percent of IP packets that are lost between clients and server, in each direction and with either transport. It runs in a
    /// network namespace, as with --mtu, whose default is then 1500, and needs /dev/net/tun.
    #[arg(long, value_name = "PERCENT", value_parser = percent, conflicts_with_all = NOT_ON_IP_PATH)]
    pub packet_loss: Option<f64>,
    /// Milliseconds by which IP packets are delayed in each direction. It needs the same as --packet-loss.
    #[arg(long, value_name = "MILLISECONDS", value_parser = clap::value_parser!(u64).range(0..=200), conflicts_with_all = NOT_ON_IP_PATH)]
    pub packet_delay: Option<u64>,
    /// Run on a loopback with this MTU, in a network namespace. Most pod networks have 1500; the machine's own loopback has 65536. Linux
    /// only; needs root or unprivileged user namespaces.
    #[arg(long, value_name = "BYTES", value_parser = packet)]
    pub mtu: Option<u32>,
    /// Felix: clients ask for the same lane of the broker, with `Builder::near_shard`. No effect on other targets.
    #[arg(long)]
    pub near_shard: bool,
    /// Duration of the measurement, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0, value_parser = seconds)]
    pub seconds: f64,
    /// Duration of the warm-up before it, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 0.5, value_parser = seconds)]
    pub warmup: f64,
    /// NATS: records after which the client's buffer is flushed; 0 leaves it to the client.
    #[arg(long, value_name = "RECORDS", default_value_t = FLUSH_EVERY)]
    pub flush_every: u64,
    /// Core NATS: pack the records of each batch into one message, which subscribers split again.
    #[arg(long)]
    pub pack: bool,
    /// Bytes of values that the publisher may be ahead of the slowest subscriber. Without it 8 MiB, and at most 64 MiB for
    /// all subscribers together. With `--pattern keyed` 32 MiB.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..=1 << 30))]
    pub in_flight: Option<u64>,
    /// Threads of the publisher, and of the subscribers. The workers of `--pattern work` are set by --fanout.
    /// Each 250 subscribers get at least one thread, as far as there are cores.
    #[arg(long, value_name = "THREADS", default_value_t = 1, value_parser = threads)]
    pub workers: usize,
    /// Felix: the broker's program. Without it, `felix-broker` beside this one.
    #[arg(long, value_name = "FILE")]
    pub broker: Option<PathBuf>,
    /// Felix: start three brokers, and give clients the address of one that does not lead the shard.
    #[arg(long, value_enum, value_name = "WAY", conflicts_with_all = ["lost", "late", "twice", "clients_network", "server_ip"])]
    pub cluster: Option<Way>,
    /// Felix: a further flag for the broker. May be repeated.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    pub broker_arg: Vec<String>,
    /// Felix and NATS: the address of this machine at which the server waits for clients.
    #[arg(
        long,
        value_name = "IP",
        env = "FELIX_BENCH_SERVER_IP",
        default_value = "127.0.0.1"
    )]
    pub server_ip: IpAddr,
    /// Felix and NATS: run publisher and subscribers in this network namespace, such as `/proc/PID/ns/net` of a pod.
    /// Needs root, and a `--server-ip` that they reach from there.
    #[arg(
        long,
        value_name = "FILE",
        env = "FELIX_BENCH_CLIENTS_NETWORK",
        conflicts_with_all = ["mtu", "backlog_mib"]
    )]
    pub clients_network: Option<PathBuf>,
    /// NATS: the server's program; `dev/measure/nats/build` builds one.
    #[arg(long, value_name = "FILE", env = "FELIX_BENCH_NATS_SERVER")]
    pub nats_server: Option<PathBuf>,
    /// Shards, keys and backlog.
    #[command(flatten)]
    pub keyed: Keyed,
    /// The stream, if the brokers are already running.
    #[command(flatten)]
    pub given: GivenStream,
    /// Whether that stream may get test records.
    #[command(flatten)]
    pub consent: Consent,
    /// With --address and --backlog-mib: a broker's data folder on this machine. Its files are dropped from the page cache before the
    /// backlog is read. May be repeated.
    #[arg(long, value_name = "FOLDER", requires_all = ["address", "backlog_mib"], value_parser = folder)]
    pub evict: Vec<PathBuf>,
    /// What the shard keeps.
    #[command(flatten)]
    pub retention: Retention,
    /// How JetStream is used.
    #[command(flatten)]
    pub jetstream: JetStreamOptions,
}

impl CaseArgs {
    /// Parses flags that are separated by spaces.
    pub(crate) fn of_flags(flags: &str) -> Result<Self, clap::Error> {
        let command = Self::augment_args(clap::Command::new("case").no_binary_name(true));
        Self::from_arg_matches(&command.try_get_matches_from(flags.split(' '))?)
    }

    pub(crate) fn case(&self) -> Case {
        Case {
            target: self.target,
            class: self.class,
            pattern: self.pattern,
            keyed: self.keyed,
            topics: self.topics,
            idle: self.idle,
            idle_connections: self.idle_connections,
            payload: self.payload,
            batch: self.batch,
            fanout: self.fanout,
            publishers: self.publishers,
            unanswered: self.unanswered,
            own_connections: self.own_connections,
            copies: self.copies,
            copy: 0,
            place: Place::ALONE,
            outstanding: self.outstanding,
            acked: self.acked,
            catch_up_ns: self
                .catch_up
                .map_or(CATCH_UP_NS, |seconds| (seconds * 1e9) as u64),
            rate: self.rate,
            transport: self.transport,
            near_shard: self.near_shard,
            flush_every: self.flush_every,
            pack: self.pack,
            jetstream: self.jetstream,
            in_flight_bytes: self.in_flight,
            retention: self.retention,
            content: self.compression.map_or(Content::Random, |_| Content::Events),
            compression: self.compression,
            sync_interval_seconds: self.sync_interval,
            run: rand::random(),
        }
    }

    /// The faults that the lossy proxy injects, if there is one.
    pub(crate) fn faults(&self) -> Option<Faults> {
        let faults = Faults {
            lost: self.lost / 100.0,
            late: self.late / 100.0,
            twice: self.twice / 100.0,
        };
        (faults != Faults::NONE).then_some(faults)
    }

    /// Whether IP packets are lost or delayed.
    pub(crate) const fn has_ip_path(&self) -> bool {
        self.packet_loss.is_some() || self.packet_delay.is_some()
    }

    /// The MTU of the network namespace that the case needs, if it needs one.
    pub(crate) fn namespace_mtu(&self) -> Option<u32> {
        self.mtu.or_else(|| self.has_ip_path().then_some(ETHERNET_MTU))
    }

    /// Why it cannot be measured, if it cannot.
    pub(crate) fn check(&self) -> Result<(), String> {
        let is_felix = self.target == Target::Felix;
        if !is_felix && self.faults().is_some() {
            return Err("only Felix sends datagrams: leave out --lost, --late and --twice".into());
        }
        if self.transport != Transport::Udp && self.faults().is_some() {
            return Err(
                "--lost, --late and --twice are for datagrams: with tcp or auto, use --packet-loss".into(),
            );
        }
        let has_server = self.target.has_server();
        if self.has_ip_path() && (!has_server || self.class == Class::Quorum) {
            return Err("--packet-loss and --packet-delay need one server of Felix or NATS".into());
        }
        if self.clients_network.is_some()
            && (!has_server || self.server_ip.is_loopback() || self.faults().is_some())
        {
            return Err(
                "--clients-network needs Felix or NATS, no path, and a --server-ip that is not loopback"
                    .into(),
            );
        }
        if self.cluster.is_some() && !is_felix {
            return Err("--cluster needs --target felix".into());
        }
        if self.compression.is_some() && !is_felix {
            return Err("--compression needs --target felix".into());
        }
        if self.sync_interval.is_some() && (!is_felix || self.class != Class::Durable) {
            return Err("--sync-interval needs --target felix and --class durable".into());
        }
        if self.cluster == Some(Way::PassedOn) && self.copies > 1 {
            return Err("--copies needs clients that reach each leader: use --cluster direct".into());
        }
        if self.class == Class::Quorum && (self.faults().is_some() || !self.server_ip.is_loopback()) {
            return Err(
                "--class quorum runs on plain loopback: leave out --server-ip, --lost, --late and --twice"
                    .into(),
            );
        }
        let is_one_broker = is_felix && self.class != Class::Quorum;
        if self.idle_connections > 0 && !is_one_broker {
            return Err(
                "--idle-connections needs one broker: use --target felix, and no quorum stream".into(),
            );
        }
        let is_one_durable_broker = is_felix && self.class == Class::Durable && self.cluster.is_none();
        if self.retention.bytes().is_some() && !is_one_durable_broker {
            return Err("--retention-mib needs --target felix and --class durable, without --cluster".into());
        }
        if self.given.address.is_none() {
            return self.case().check();
        }
        if !is_felix || self.pattern == Pattern::Work {
            return Err("--address needs --target felix, and another --pattern than work".into());
        }
        // The rest depends on the stream's class, which only the broker knows.
        Ok(())
    }
}

fn folder(text: &str) -> std::io::Result<PathBuf> {
    std::fs::read_dir(text).map(|_| text.into())
}

pub(super) fn payload(text: &str) -> Result<usize, String> {
    bounded(text, 0, 1 << 20)
}

/// At most a third, so that some datagrams pass all three faults.
fn percent(text: &str) -> Result<f64, String> {
    let percent: f64 = text
        .parse()
        .map_err(|_| format!("{text:?} is not a number of percent"))?;
    if (0.0..=33.0).contains(&percent) {
        Ok(percent)
    } else {
        Err("must be between 0 and 33".into())
    }
}

fn threads(text: &str) -> Result<usize, String> {
    bounded(text, 1, 64)
}
