//! One shard in one simulated process: core and log, joined as the broker joins them, and clients that report all they see to the
//! model.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};

use bytes::BytesMut;
use felix_core::{Delivery, Effect, Limits, PublisherId, Shard, ShardConfig, Source, UnreadBatch};
use felix_log::{
    BatchKind, End, LogListener, Machine, Read, Reader, Replayed, ReserveError, Retention, ShardKey,
    ShardLog, ShardState, Volume,
};
use felix_wire::{
    AckEntry, BatchBuilder, Codec, ErrorCode, GapReason, HEADER_LEN, IncomingBatch, Nanos, Offset, Origin,
    ProducerEpoch, ProducerId, Reached, Sequence, Term,
};

use crate::{
    broker::ROOT, corruption::is_direct_segment, file_system::BLOCK, machine::FakeMachine, model::Model,
};

pub(crate) const PRODUCERS: usize = 2;
/// Maximum number of unacknowledged batches of a producer.
const UNACKNOWLEDGED: usize = 4;

/// A producer, which resends each batch until it is acknowledged or the shard does not know the producer.
struct Producer {
    next: Origin,
    /// Each batch with the length of its values.
    unacknowledged: VecDeque<(Origin, Vec<usize>)>,
}

impl Producer {
    fn begin_epoch(&mut self) {
        self.next.epoch = ProducerEpoch(self.next.epoch.0 + 1);
        self.next.sequence = Sequence(0);
        self.unacknowledged.clear();
    }
}

/// The state of the clients, which outlives the broker's process.
pub(crate) struct Clients {
    pub(crate) model: Model,
    producers: [Producer; PRODUCERS],
}

impl Clients {
    pub(crate) fn new(retention: Retention) -> Self {
        let producer = |index| Producer {
            next: Origin {
                producer: ProducerId(index as u128 + 1),
                ..Origin::default()
            },
            unacknowledged: VecDeque::new(),
        };
        Self {
            model: Model::new(retention),
            producers: std::array::from_fn(producer),
        }
    }

    pub(crate) fn have_all_acks(&self) -> bool {
        self.producers
            .iter()
            .all(|producer| producer.unacknowledged.is_empty())
    }
}

/// A batch that a producer sends.
struct Offer {
    publisher: PublisherId,
    batch: IncomingBatch,
    kind: BatchKind,
}

struct State {
    core: Shard,
    unanswered: VecDeque<Origin>,
    waits_for_capacity: bool,
}

pub(crate) struct Served {
    pub(crate) key: ShardKey,
    pub(crate) log: Arc<ShardLog>,
    machine: FakeMachine,
    clients: Arc<Mutex<Clients>>,
    state: Mutex<State>,
    reader: Mutex<Reader>,
}

impl Served {
    pub(crate) fn open(
        volume: &Volume,
        machine: FakeMachine,
        key: ShardKey,
        clients: Arc<Mutex<Clients>>,
    ) -> Arc<Self> {
        let core = Shard::new(ShardConfig {
            incarnation: key.incarnation,
            shard: key.shard,
            term: Term(1),
            reached: Reached::Synced,
            ring_bytes: 6000,
            limits: Limits::default(),
        });
        let retention = clients.lock().unwrap().model.retention;
        let served = Arc::new_cyclic(|this: &Weak<Self>| {
            let log = volume.log(key, retention, this.clone());
            Self {
                key,
                reader: Mutex::new(Reader::new(log.clone())),
                log,
                machine,
                clients,
                state: Mutex::new(State {
                    core,
                    unanswered: VecDeque::new(),
                    waits_for_capacity: false,
                }),
            }
        });
        let interval = served.clients().model.sync_interval;
        served.log.set_sync_interval(interval);
        volume.open(&served.log);
        served
    }

    pub(crate) fn clients(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock().unwrap()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn is_served(&self) -> bool {
        !matches!(
            self.log.status().state,
            ShardState::Opening | ShardState::Unreadable
        )
    }

    pub(crate) fn has_waiting_publishers(&self) -> bool {
        let state = self.state();
        state.waits_for_capacity || !state.unanswered.is_empty()
    }

    pub(crate) fn set_retention(&self, retention: Retention) {
        self.clients().model.retention = retention;
        self.log.set_retention(retention);
    }

    pub(crate) fn set_sync_interval(&self, interval: Option<Duration>) {
        self.clients().model.sync_interval = interval;
        self.log.set_sync_interval(interval);
    }

    /// Gives a producer a batch with values of these lengths, unless it has too many.
    pub(crate) fn produce(&self, producer: usize, values: Vec<usize>) {
        let producer = &mut self.clients().producers[producer];
        if producer.unacknowledged.len() < UNACKNOWLEDGED {
            let origin = producer.next;
            producer.next.sequence = origin.sequence.plus(values.len() as u64);
            producer.unacknowledged.push_back((origin, values));
        }
    }

    /// Sends a producer's unacknowledged batches. Those that the shard has yet to answer are included only if `again` is set.
    pub(crate) fn send(&self, producer: usize, kind: BatchKind, again: bool) {
        let batches = self.clients().producers[producer].unacknowledged.clone();
        let mut state = self.state();
        let mut effects = Vec::new();
        for (origin, values) in batches {
            if !again && state.unanswered.contains(&origin) {
                continue;
            }
            let offer = Offer {
                publisher: PublisherId(producer as u64),
                batch: batch(origin, &values),
                kind,
            };
            if !self.try_append(&mut state, offer, &mut effects) {
                break;
            }
            state.unanswered.push_back(origin);
        }
        self.act(&mut state, effects);
    }

    /// Passes a batch to core and log. Returns whether it is going to be answered.
    fn try_append(&self, state: &mut State, offer: Offer, effects: &mut Vec<Effect>) -> bool {
        let Offer {
            publisher,
            batch,
            kind,
        } = offer;
        match self.log.reserve(batch.len(), kind) {
            Ok(slot) => {
                let published = state
                    .core
                    .publish(publisher, batch, self.machine.wall_time(), effects);
                let write = effects
                    .extract_if(.., |effect| matches!(effect, Effect::Write(_)))
                    .next();
                if let Some(Effect::Write(batch)) = write {
                    self.clients()
                        .model
                        .taken(batch.clone(), self.machine.monotonic_time());
                    if let Some(released) = slot.append(batch) {
                        state.core.synced_to(released, effects);
                    }
                }
                return !matches!(published, felix_core::Publish::Wait(_));
            }
            Err(ReserveError::Pending) => {
                state.waits_for_capacity = true;
                return false;
            }
            Err(ReserveError::Full) => {
                let unread = UnreadBatch::of(batch.header());
                state
                    .core
                    .refuse_unread(publisher, unread, ErrorCode::StorageFull.into(), effects);
            }
            Err(ReserveError::Failed) => state.core.refuse(publisher, ErrorCode::LogFailed.into(), effects),
        }
        true
    }

    fn act(&self, state: &mut State, effects: Vec<Effect>) {
        for effect in effects {
            if let Effect::Ack { publisher, entry } = effect {
                self.receive_ack(state, publisher.0 as usize, entry);
            }
        }
    }

    fn receive_ack(&self, state: &mut State, producer: usize, entry: AckEntry) {
        let origin = state.unanswered.pop_front().unwrap();
        let Clients { model, producers } = &mut *self.clients();
        let producer = &mut producers[producer];
        match entry.map_err(|refusal| refusal.code) {
            Ok(ack) => model.acknowledged(origin, ack.base_offset, self.machine.monotonic_time()),
            Err(ErrorCode::DuplicateForgotten) => assert!(model.has(origin) && !model.is_whole()),
            Err(ErrorCode::UnknownProducer) if origin.epoch == producer.next.epoch => {
                let has_stored = model
                    .entries
                    .iter()
                    .any(|entry| entry.origin.producer == origin.producer);
                assert!(
                    !has_stored || !model.is_whole(),
                    "a producer is forgotten although the log has its batches"
                );
                producer.begin_epoch();
                state
                    .core
                    .open_publisher(origin.producer, producer.next.epoch, false);
            }
            Err(
                ErrorCode::UnknownProducer
                | ErrorCode::LogFailed
                | ErrorCode::StorageFull
                | ErrorCode::SequenceGap,
            ) => return,
            Err(code) => panic!("{origin:?} is refused with {code:?}"),
        }
        producer.unacknowledged.retain(|(other, _)| *other != origin);
    }

    /// Reads as a subscription does: from the ring if that has the offset.
    pub(crate) fn read(&self, mut from: Offset, bytes: usize) -> io::Result<Offset> {
        let mut deliveries = Vec::new();
        if self.state().core.read(from, bytes as u64, &mut deliveries) == Source::Log {
            return self.read_log(from, bytes);
        }
        for delivery in deliveries {
            let Delivery::Batch { batch, to, .. } = delivery else {
                panic!("the ring gives a gap")
            };
            self.clients().model.delivered(from, &batch);
            from = to;
        }
        Ok(from)
    }

    /// Reads once from the disk, and returns the next offset to read.
    pub(crate) fn read_log(&self, mut from: Offset, bytes: usize) -> io::Result<Offset> {
        let read = self.reader.lock().unwrap().read(from, bytes)?;
        let model = &mut self.clients().model;
        match read {
            Read::Batches(batches) => {
                assert!(
                    !batches.is_empty() || from >= model.promised,
                    "promised records cannot be read at {from:?}"
                );
                let length: usize = batches.iter().map(felix_wire::Batch::len).sum();
                assert!(
                    batches.len() == 1 || length <= bytes,
                    "a reader gets more than it has asked for"
                );
                for batch in batches {
                    model.delivered(from, &batch);
                    from = batch.next_offset();
                }
                Ok(from)
            }
            Read::Gap(gap) => {
                let to = gap.to.unwrap();
                assert!(gap.from == from && to > from, "a reader at {from:?} gets {gap:?}");
                if gap.reason == GapReason::Damaged {
                    model.reported_damaged(from..to);
                } else {
                    assert!(to <= model.removed, "retention has not removed {gap:?}");
                }
                Ok(to)
            }
        }
    }

    pub(crate) fn read_whole_log(&self) -> io::Result<()> {
        let mut from = Offset::ZERO;
        while from < self.clients().model.promised {
            from = self.read_log(from, 1 << 20)?;
        }
        Ok(())
    }

    pub(crate) fn find_time(&self, time: Nanos) -> io::Result<()> {
        let found = self.reader.lock().unwrap().find_time(time)?;
        self.clients()
            .model
            .found_time(time, found, self.log.status().offsets);
        Ok(())
    }

    /// An upper bound for the headers and the padding of the direct segments from `first` on.
    fn padding_from(&self, first: Offset) -> usize {
        let model = &self.clients().model;
        let files = &self.machine.state().files;
        let folder = format!("{ROOT}/{}", self.key);
        let mut next = None;
        let mut padding = 0;
        let names = files.list(&folder);
        for name in names.iter().rev() {
            let base = name
                .strip_suffix(".log")
                .map(|base| Offset(base.parse().unwrap()));
            let Some(base) = base.filter(|base| *base >= first) else {
                continue;
            };
            let file = &files.inodes[files.names[&format!("{folder}/{name}")]].cached;
            let marker = format!("format2-{}-", base.0);
            let has_marker = names.iter().any(|name| name.starts_with(&marker));
            // A move leaves zeros in place of the header.
            if has_marker || is_direct_segment(file) || file.starts_with(&[0; 2 * BLOCK]) {
                // The last file may lack batches that are in the journal.
                let written = next.map_or(0, |next| model.bytes_within(base..next));
                let batches = model.within(base..next.unwrap_or(Offset(u64::MAX))).len();
                padding += file
                    .len()
                    .saturating_sub(written)
                    .clamp(2 * BLOCK, (2 + batches) * BLOCK);
            }
            next = Some(base);
        }
        padding
    }

    fn apply_log_event(&self, report: impl FnOnce(&mut Shard, &mut Vec<Effect>)) {
        let mut state = self.state();
        let mut effects = Vec::new();
        report(&mut state.core, &mut effects);
        self.act(&mut state, effects);
    }
}

impl LogListener for Served {
    fn replay(&self, replayed: Replayed<'_>) {
        let core = &mut self.state().core;
        match replayed {
            Replayed::Summary(summary) => core.load_summary(summary),
            Replayed::Batch(batch) => core.replay_batch(batch),
            Replayed::Hole => core.replay_hole(),
        }
    }

    fn opened(&self, end: End) {
        let core = &mut self.state().core;
        let mut clients = self.clients();
        if clients.model.recovered(end) {
            // Their sequence numbers are ahead of the log.
            clients.producers.iter_mut().for_each(Producer::begin_epoch);
        }
        clients.model.ages_are_unknown = self.machine.state().clock_has_jumped;
        core.resume(end.offset, end.term, end.time);
        for Producer { next, .. } in &clients.producers {
            core.open_publisher(next.producer, next.epoch, next.sequence > Sequence(0));
        }
    }

    fn synced_to(&self, offset: Offset) {
        self.apply_log_event(|core, effects| core.synced_to(offset, effects));
    }

    fn failed(&self) {
        self.apply_log_event(Shard::sync_failed);
        self.capacity_changed();
    }

    fn capacity_changed(&self) {
        self.state().waits_for_capacity = false;
    }

    fn summary(&self) -> Vec<u8> {
        self.state().core.summary()
    }

    fn may_remove_below(&self, _offset: Offset) -> bool {
        true
    }

    fn removed_below(&self, offset: Offset) {
        let padding = self.padding_from(offset);
        self.clients()
            .model
            .removed_below(offset, padding, self.machine.monotonic_time());
        self.state().core.remove_below(offset);
    }
}

fn batch(origin: Origin, values: &[usize]) -> IncomingBatch {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
    for length in values {
        // A search for the batch after a damaged one must not stumble over values that begin like a batch.
        let value = [&b"FLXB"[..], &vec![origin.sequence.0 as u8; *length]].concat();
        builder.push(Nanos(1), None, [].into_iter(), &value).unwrap();
    }
    let bytes = builder.seal(origin).unwrap().batch();
    let plain = IncomingBatch::trust(BytesMut::from(&bytes[..])).unwrap();
    // Batches of several records get each codec in turn. The log never unpacks, so any shorter payload will do.
    let codec = [Codec::None, Codec::Zstd, Codec::Lz4, Codec::Kafka][origin.sequence.0 as usize % 4];
    if values.len() == 1 || codec == Codec::None {
        return plain;
    }
    let records = &bytes[HEADER_LEN..];
    plain
        .with_payload(codec, &[&records[..records.len() / 2]])
        .unwrap()
}
