//! The parameters of one measurement, and the limits that follow from them. Pure.

pub(crate) mod disk;
pub(crate) mod jetstream;
pub(crate) mod keyed;
pub(crate) mod stream;

use clap::ValueEnum;
use felix_broker::FullStreamSpec;
use felix_latency::Class;
use felix_latency::engine::audience::{Audience, Routing};
use felix_latency::engine::keys::Keys;
use felix_latency::engine::load::{Load, UNANSWERED_BATCHES};
use felix_latency::engine::pace;
use felix_latency::engine::payload::{Content, HEADER_BYTES};
use felix_latency::pods::Place;
use serde::{Deserialize, Serialize};

use crate::plan::stream::{Codec, Retention};
use jetstream::JetStreamOptions;
use keyed::Keyed;

/// Bytes of values that the publisher may be ahead of the slowest subscriber. One figure for every target, large enough
/// that none of them waits for it on loopback, small enough that nothing is dropped and a run ends soon.
const IN_FLIGHT_BYTES: u64 = 8 << 20;

/// The same for the deliveries of all subscribers together.
const IN_FLIGHT_DELIVERED_BYTES: u64 = 64 << 20;

/// The records that all workers together may hold unacknowledged: the limit of a Felix group on one shard.
pub(crate) const UNACKNOWLEDGED_JOBS: usize = 10_000;

/// The default `max_payload` of nats-server.
const NATS_MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// The error of a build that has no NATS client.
pub(crate) const WITHOUT_NATS: &str =
    "this felix-bench was built without NATS: build it with --features nats";

/// The error of a build that has no libzmq.
pub(crate) const WITHOUT_ZMQ: &str =
    "this felix-bench was built without libzmq: install libzmq3-dev, and build it with --features zmq";

/// The system under test, between publisher and subscribers.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// A Felix broker, with Felix clients.
    Felix,
    /// NATS core over TLS, with its Rust client.
    Nats,
    /// NATS core without TLS.
    NatsPlain,
    /// A JetStream stream in memory over TLS: NATS with acknowledgements.
    #[serde(rename = "jetstream")]
    #[value(name = "jetstream")]
    JetStream,
    /// libzmq over Unix sockets, without a broker.
    ZmqIpc,
    /// libzmq over TCP.
    ZmqTcp,
    /// Channels between the tasks of one process.
    Channels,
}

impl Target {
    /// Whether something stands between publishers and subscribers.
    pub(crate) const fn has_server(self) -> bool {
        !matches!(self, Self::ZmqIpc | Self::ZmqTcp | Self::Channels)
    }
}

/// The messaging pattern of a case.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Pattern {
    /// Each subscriber gets every record.
    Broadcast,
    /// Each record goes to one of --fanout workers, which acknowledges it: a consumer group, or a JetStream work queue.
    /// The workers of other targets acknowledge nothing.
    Work,
    /// Each subscriber gets the records of one of --topics keys, or subjects of core NATS.
    Topics,
    /// Each of --publishers clients waits for its reply before it sends the next request. One of --fanout responders echoes it.
    Requests,
    /// Felix: single records with random keys. --fanout consumers divide the --shards among them, as a group of Kafka does.
    Keyed,
}

/// What carries the QUIC packets of Felix clients.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Transport {
    /// QUIC over UDP.
    #[default]
    Udp,
    /// QUIC over TCP.
    Tcp,
    /// The clients' default, which moves bulk to TCP. Give it a warm-up of 0.8 s, or 1.5 s with many clients.
    Auto,
}

impl From<Transport> for felix_client::Transport {
    fn from(transport: Transport) -> Self {
        match transport {
            Transport::Udp => Self::Udp,
            Transport::Tcp => Self::Tcp,
            Transport::Auto => Self::Auto,
        }
    }
}

/// How clients reach the shard.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Way {
    /// They find its leader and connect to it.
    Direct,
    /// They cannot connect to its leader, so another broker forwards everything.
    PassedOn,
}

/// One measurement.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Case {
    pub(crate) target: Target,
    pub(crate) class: Class,
    pub(crate) pattern: Pattern,
    pub(crate) keyed: Keyed,
    /// The number of topics that get records.
    pub(crate) topics: u64,
    /// Further subscriptions, each to a topic that gets none.
    pub(crate) idle: usize,
    /// Further connections, each with a publisher or a subscription on a stream that gets no records.
    pub(crate) idle_connections: usize,
    /// Requested size of a value in bytes.
    pub(crate) payload: usize,
    /// Records per batch.
    pub(crate) batch: u64,
    /// Subscribers, workers or responders, on a connection each.
    pub(crate) fanout: usize,
    /// Tasks that publish.
    pub(crate) publishers: usize,
    /// Whether each of them has a connection of its own. Otherwise they share one.
    pub(crate) own_connections: bool,
    /// Independent copies of the case that run at the same time.
    pub(crate) copies: usize,
    /// The number of this one.
    pub(crate) copy: usize,
    /// The records that the publisher keeps unacknowledged, if their acks are timed.
    pub(crate) outstanding: Option<u64>,
    /// Maximum number of unacknowledged records of each concurrent publisher.
    pub(crate) unanswered: u64,
    /// One record in flight: the next leaves when all subscribers have the last and it is acknowledged.
    pub(crate) acked: bool,
    /// How long a publisher that is behind its schedule goes on after the window.
    pub(crate) catch_up_ns: u64,
    /// Records a second; `None` for full speed.
    pub(crate) rate: Option<u64>,
    pub(crate) transport: Transport,
    /// Whether Felix clients ask to be served by the shard's own lane of the broker.
    pub(crate) near_shard: bool,
    /// NATS: records after which the client's buffer is flushed; 0 leaves it to the client.
    pub(crate) flush_every: u64,
    /// Core NATS: whether a batch is one message.
    pub(crate) pack: bool,
    pub(crate) jetstream: JetStreamOptions,
    /// Bytes of values that the publisher may be ahead; `None` for the default.
    pub(crate) in_flight_bytes: Option<u64>,
    pub(crate) retention: Retention,
    pub(crate) content: Content,
    /// Felix: the codec of the stream that is created.
    pub(crate) compression: Option<Codec>,
    /// Felix: the sync interval of the stream that is created.
    pub(crate) sync_interval_seconds: Option<u64>,
    /// Run id, which distinguishes this run's records from all others.
    pub(crate) run: u32,
    /// The pod of this process, which has its share of the publishers and subscribers.
    pub(crate) place: Place,
}

impl Case {
    /// Bytes of a value.
    pub(crate) fn value_bytes(&self) -> usize {
        self.payload.max(HEADER_BYTES)
    }

    /// All its copies. Each has a run id of its own, so that a record of another is found.
    pub(crate) fn each_copy(&self) -> impl Iterator<Item = Self> {
        (0..self.copies).map(|copy| Self {
            copy,
            run: self.run.wrapping_add(copy as u32),
            ..self.clone()
        })
    }

    /// The connections of all publishers together.
    pub(crate) const fn publisher_connections(&self) -> usize {
        if self.own_connections { self.publishers } else { 1 }
    }

    /// Whether publishers send batches of their own making, and go on without waiting for the acks.
    pub(crate) fn is_pipelined(&self) -> bool {
        let waits = self.acked || self.outstanding.is_some() || self.pattern == Pattern::Requests;
        self.publisher_connections() == self.publishers && !waits
    }

    /// The stream that is created for it.
    pub(crate) fn stream_spec(&self) -> FullStreamSpec {
        let mut spec = FullStreamSpec {
            shards: self.keyed.shards as u16,
            compression: self.compression.unwrap_or(Codec::None).into(),
            sync_interval_seconds: self.sync_interval_seconds,
            ..self.retention.spec(self.class)
        };
        if self.pattern == Pattern::Keyed
            && let Some(retention) = &mut spec.retention
        {
            let in_flight = self.in_flight() * self.value_bytes() as u64;
            retention.bytes = retention
                .bytes
                .map(|bytes| self.keyed.retained_by_shard(bytes, in_flight));
        }
        spec
    }

    /// What publishers send.
    pub(crate) fn load(&self) -> Load {
        Load {
            content: self.content,
            batch: self.batch,
            publishers: self.publishers,
            unanswered: if self.pattern == Pattern::Keyed {
                self.in_flight() as usize / self.publishers
            } else if self.is_pipelined() {
                self.unanswered_batches()
            } else {
                self.outstanding.map_or(self.unanswered, |records| records - 1) as usize
            },
            catch_up_ns: self.catch_up_ns,
            rate: self.rate,
            tick_ns: self
                .rate
                .filter(|_| self.pattern == Pattern::Keyed)
                .map_or(1, keyed::tick_ns),
            place: self.place,
            ..Load::new(self.run, self.payload)
        }
    }

    /// The batches that a pipelined publisher may leave unacknowledged. In a pod without subscribers, they also bound the records in flight.
    fn unanswered_batches(&self) -> usize {
        if self.audience().subscribers > 0 {
            return UNANSWERED_BATCHES;
        }
        let of_a_round = self.batch * self.place.amount(self.publishers as u64).max(1);
        UNANSWERED_BATCHES.min((self.in_flight() / of_a_round) as usize)
    }

    /// Whether latencies are reported. At full speed they would only show how full the buffers are.
    pub(crate) fn is_timed(&self) -> bool {
        self.acked || self.rate.is_some() || self.pattern == Pattern::Requests
    }

    /// Whether the latencies of acks are reported.
    pub(crate) fn times_acks(&self) -> bool {
        self.outstanding.is_some() || (self.pattern == Pattern::Keyed && self.rate.is_some())
    }

    /// Which subscriber of this pod gets which record.
    pub(crate) fn audience(&self) -> Audience {
        let routing = match self.pattern {
            Pattern::Broadcast => Routing::Broadcast,
            Pattern::Work | Pattern::Requests => Routing::Group,
            Pattern::Topics => Routing::Topics(self.topics),
            Pattern::Keyed => Routing::Keyed(Keys(self.keyed.keys)),
        };
        Audience {
            routing,
            subscribers: self.place.amount(self.fanout as u64) as usize,
            before: self.place.share(self.fanout as u64).start as usize,
        }
    }

    /// The records that each worker may hold unacknowledged.
    pub(crate) const fn jobs_per_worker(&self) -> usize {
        UNACKNOWLEDGED_JOBS / self.fanout
    }

    /// Records that the publisher may be ahead of the slowest subscriber.
    pub(crate) fn in_flight(&self) -> u64 {
        if self.acked {
            return 1;
        }
        let readers = self.copies * self.audience().independent_readers();
        let usual = if self.pattern == Pattern::Keyed {
            keyed::in_flight_bytes(self.value_bytes())
        } else {
            IN_FLIGHT_BYTES.min(IN_FLIGHT_DELIVERED_BYTES / (readers as u64).max(1))
        };
        let bytes = self.in_flight_bytes.unwrap_or(usual);
        // A subscriber of a topic notices progress only when a record of its own comes.
        let unnoticed = (self.topics - 1) * self.publishers as u64;
        (bytes / self.value_bytes() as u64).max(2 * (self.outstanding.unwrap_or(self.batch) + unnoticed))
    }

    /// How long the system may delay a publisher before that counts as a backlog. A server's client queues all records that may be in
    /// flight, so it gets no time. A target without a server has no such queue, because it works on the publisher's thread. It gets the
    /// time of half of those records, since its subscribers may queue some too.
    pub(crate) fn queueing_ns(&self) -> u64 {
        match self.rate {
            Some(rate) if !self.target.has_server() => self.in_flight() * 500_000_000 / rate,
            _ => 0,
        }
    }

    /// Number of records between two progress reports of the subscribers.
    pub(crate) fn step(&self) -> u64 {
        pace::step(self.in_flight())
    }

    /// Why it cannot be measured, if it cannot.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.class != Class::Memory && !matches!(self.target, Target::Felix | Target::JetStream) {
            return Err("only felix and jetstream have streams on disk: leave out --class".into());
        }
        if self.publishers > 1 && !self.own_connections && (self.batch > 1 || self.acked) {
            return Err(
                "many publishers send single records, each by itself: leave out --batch and --acked".into(),
            );
        }
        if self.unanswered > 0 && self.publishers == 1 {
            return Err("--unanswered is for many publishers: add --publishers".into());
        }
        if self.acked && self.batch > 1 {
            return Err("--acked measures single records: leave out --batch".into());
        }
        Ok(self.check_clients().and_then(|()| self.check_pattern())?)
    }

    fn check_clients(&self) -> Result<(), &'static str> {
        if (self.own_connections || self.copies > 1) && self.target == Target::JetStream {
            return Err("JetStream has one publishing connection: leave out --own-connections and --copies");
        }
        if self.copies > 1 && (self.class == Class::Quorum || self.pattern != Pattern::Broadcast) {
            return Err("--copies needs --pattern broadcast, and no quorum stream");
        }
        let has_acks = matches!(self.target, Target::Felix | Target::JetStream);
        if self.outstanding.is_some() && (!has_acks || self.pattern != Pattern::Broadcast) {
            return Err("--outstanding times acks: use --target felix or jetstream, and --pattern broadcast");
        }
        if self.idle > 0 && !self.target.has_server() {
            return Err(
                "--idle measures what subscriptions cost a server: use --target felix, nats or nats-plain",
            );
        }
        let is_core_nats = matches!(self.target, Target::Nats | Target::NatsPlain);
        let fits_a_message = self.batch * self.value_bytes() as u64 <= NATS_MESSAGE_BYTES_MAX;
        if self.pack && !(is_core_nats && fits_a_message && self.pattern == Pattern::Broadcast) {
            return Err(
                "--pack needs --target nats or nats-plain, --pattern broadcast, and batches of at most 1 MiB",
            );
        }
        if self.target == Target::JetStream {
            self.jetstream.check(self.class, &self.load())?;
        }
        Ok(())
    }

    fn check_pattern(&self) -> Result<(), &'static str> {
        if self.pattern != Pattern::Topics && (self.topics > 1 || self.idle > 0) {
            return Err("--topics and --idle are for subscribers with keys: add --pattern topics");
        }
        if self.pattern != Pattern::Keyed && self.keyed != Keyed::default() {
            return Err(
                "--shards, --keys and --backlog-mib are for records with random keys: add --pattern keyed",
            );
        }
        match self.pattern {
            Pattern::Keyed if self.target != Target::Felix => Err("--pattern keyed needs --target felix"),
            Pattern::Keyed
                if self.acked
                    || self.batch > 1
                    || self.unanswered > 0
                    || self.retention.bytes().is_some() =>
            {
                Err(
                    "--pattern keyed chooses its batches and its retention: leave out --acked, --batch, --unanswered and --retention-mib",
                )
            }
            Pattern::Keyed if self.keyed.backlog_mib.is_some() && self.class == Class::Memory => {
                Err("--backlog-mib reads from the disk: use a stream of the class durable or quorum")
            }
            Pattern::Work if self.target == Target::JetStream && self.class == Class::Quorum => {
                Err("JetStream's work queue is measured on one server: use --class memory or durable")
            }
            Pattern::Topics | Pattern::Requests if self.target == Target::JetStream => {
                Err("topics and requests are compared with core NATS: use --target felix, nats or nats-plain")
            }
            Pattern::Topics if self.acked && self.topics > 1 => Err(
                "--acked waits until every subscriber has the record: use --rate for the latency of topics",
            ),
            Pattern::Requests if self.class != Class::Memory => {
                Err("requests need a memory stream: leave out --class")
            }
            Pattern::Requests if self.acked || self.batch > 1 || self.unanswered > 0 => {
                Err("each client waits for its reply: leave out --acked, --batch and --unanswered")
            }
            Pattern::Broadcast | Pattern::Work | Pattern::Topics | Pattern::Requests | Pattern::Keyed => {
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn case(target: Target) -> Case {
        Case {
            target,
            class: Class::Memory,
            pattern: Pattern::Broadcast,
            keyed: Keyed::default(),
            topics: 1,
            idle: 0,
            idle_connections: 0,
            payload: 256,
            batch: 64,
            fanout: 1,
            publishers: 1,
            own_connections: false,
            copies: 1,
            copy: 0,
            outstanding: None,
            unanswered: 0,
            acked: false,
            catch_up_ns: 0,
            rate: None,
            transport: Transport::Udp,
            near_shard: false,
            flush_every: 0,
            pack: false,
            jetstream: JetStreamOptions::default(),
            in_flight_bytes: None,
            retention: Retention::default(),
            content: Content::Random,
            compression: None,
            sync_interval_seconds: None,
            run: 7,
            place: Place::ALONE,
        }
    }

    #[test]
    fn a_publisher_can_always_go_on_once_everything_has_arrived() {
        for (payload, batch, fanout) in [(256, 64, 1), (4096, 64, 10), (256, 1, 500), (1 << 20, 64, 1000)] {
            let case = Case {
                payload,
                batch,
                fanout,
                ..case(Target::Felix)
            };
            // Less than one step of the arrivals can be unreported.
            assert!(case.step() - 1 + batch <= case.in_flight(), "{case:?}");
        }
    }

    #[test]
    fn the_publisher_can_reach_every_topic_however_little_may_be_in_flight() {
        let case = Case {
            pattern: Pattern::Topics,
            topics: 1000,
            in_flight_bytes: Some(1),
            ..case(Target::Felix)
        };
        assert!(case.step() + case.topics + case.batch <= case.in_flight());
    }

    #[test]
    fn only_a_target_without_a_server_may_delay_the_publisher_by_what_is_in_flight() {
        let queueing = |target| {
            let case = Case {
                rate: Some(1000),
                in_flight_bytes: Some(300 * 256),
                ..case(target)
            };
            case.queueing_ns()
        };
        assert_eq!([Target::Felix, Target::ZmqIpc].map(queueing), [0, 150_000_000]);
    }

    #[test]
    fn with_one_record_in_flight_each_is_reported() {
        let case = Case {
            batch: 1,
            acked: true,
            ..case(Target::Felix)
        };
        assert_eq!((case.in_flight(), case.step()), (1, 1));
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        let bad = [
            Case {
                publishers: 64,
                ..case(Target::Felix)
            },
            Case {
                acked: true,
                ..case(Target::Felix)
            },
            Case {
                unanswered: 1,
                ..case(Target::Felix)
            },
        ];
        for case in bad {
            assert!(case.check().is_err(), "{case:?}");
        }
        assert_eq!(case(Target::NatsPlain).check(), Ok(()));
    }
}
