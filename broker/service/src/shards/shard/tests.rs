//! Tests of a shard's handle and slot, and the shards that other tests use.

use std::{
    pin::pin,
    task::{Context, Waker},
};

use bytes::BytesMut;
use felix_core::{Attach, Limits, ShardConfig};
use felix_log::{RealMachine, ShardKey, Sizes, Volume, VolumeConfig, Worker};
use felix_wire::{
    BatchBuilder, Generation, Incarnation, KeyFilter, KeyPattern, Origin, ProducerEpoch, Reached, Sequence,
    ShardId, SlowPolicy, Start, StreamName, SubscriptionName, Term,
};

use super::*;
use crate::{
    base::fatal,
    shards::{backend::durable::DurableBackend, memory_account::MemoryAccount},
};

fn config() -> ShardConfig {
    ShardConfig {
        incarnation: Incarnation(1),
        shard: ShardId(0),
        term: Term(1),
        reached: Reached::InMemory,
        ring_bytes: 1 << 20,
        limits: Limits::default(),
    }
}

/// A shard with a publisher.
pub(crate) fn shard(memory: &MemoryAccount) -> Arc<ShardHandle> {
    let shard = ShardHandle::of(&ShardSlot::in_memory(config(), memory.for_shard_of("orders"))).unwrap();
    shard.open_publisher(PublisherId(1), &of(1));
    shard
}

/// The first frame of a producer.
pub(crate) fn of(producer: u128) -> OpenPublish {
    OpenPublish {
        stream: StreamName::new("s").unwrap(),
        shard: ShardId(0),
        producer: ProducerId(producer),
        epoch: ProducerEpoch(0),
        sent_before: false,
        answered: Sequence(0),
        shards: 0,
    }
}

/// Offers the first record of a producer, and returns the acks that come at once.
fn offer(shard: &Arc<ShardHandle>) -> (Publish, Vec<AckEntry>) {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 10);
    builder.push(Nanos(1), None, [].into_iter(), b"value").unwrap();
    let origin = Origin {
        producer: ProducerId(1),
        epoch: ProducerEpoch(0),
        sequence: Sequence(0),
    };
    let sealed = builder.seal(origin).unwrap();
    let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 10).unwrap();
    let mut acks = Vec::new();
    let published = shard.publish_unless_fenced(&Mailbox::new(PublisherId(1)), 0, batch, Nanos(1), &mut acks);
    (published, acks)
}

/// Stores the first record of a producer.
pub(crate) fn publish(shard: &Arc<ShardHandle>) {
    let (published, acks) = offer(shard);
    assert!(matches!(published, Publish::Taken));
    assert!(matches!(acks[..], [Ok(_)]));
}

/// A shard with a batch that a subscription has not read.
pub(crate) fn unread(memory: &MemoryAccount, policy: SlowPolicy) -> (Arc<ShardHandle>, Attached) {
    let shard = shard(memory);
    let attach = Attach {
        start: Start::Latest,
        incarnation: Incarnation(0),
        policy,
        window: 1,
    };
    let (attached, _) = shard.attach(attach).unwrap().unwrap();
    publish(&shard);
    (shard, attached)
}

#[test]
fn nobody_waits_for_a_stream_that_has_ended() {
    let (shard, attached) = unread(&MemoryAccount::new(1 << 20), SlowPolicy::Block);
    assert_eq!(shard.admit(), Admission::Wait);
    assert!(!shard.has_ended());
    shard.end();
    assert_eq!(shard.admit(), Admission::Open);
    // A subscription without credit checks only this.
    assert!(shard.has_ended());
    assert!(attached.poll(1, &mut Vec::new()).is_err());
}

#[test]
fn a_parked_filter_is_woken_by_the_end_of_its_stream_but_not_by_other_records() {
    let mut context = Context::from_waker(Waker::noop());
    let shard = shard(&MemoryAccount::new(1 << 20));
    let any_key = KeyFilter::new([KeyPattern::Prefix("".into())]).unwrap();
    let filter = shard.add_filter(any_key, None).unwrap().unwrap();
    assert!(filter.park(Offset::ZERO));
    let mut woken = pin!(filter.woken());
    publish(&shard);
    assert!(woken.as_mut().poll(&mut context).is_pending());
    assert_eq!(filter.status().unwrap().skip_to, Offset(1));
    shard.end();
    assert!(woken.poll(&mut context).is_ready() && filter.status().is_err());
}

#[test]
fn a_publisher_is_told_that_its_stream_has_ended() {
    let mut context = Context::from_waker(Waker::noop());
    let shard = shard(&MemoryAccount::new(1 << 20));
    let before = shard.open_publisher(PublisherId(1), &of(1));
    let mut told = pin!(before.woken.notified());
    assert!(told.as_mut().poll(&mut context).is_pending());
    shard.end();
    assert!(told.poll(&mut context).is_ready());
    // This publisher found the stream before it ended.
    let after = shard.open_publisher(PublisherId(2), &of(2));
    assert!(pin!(after.woken.notified()).poll(&mut context).is_ready());
}

#[test]
fn a_subscription_is_checked_only_once_publishers_wait() {
    let mut context = Context::from_waker(Waker::noop());
    let memory = MemoryAccount::new(1 << 20);
    let (shard, attached) = unread(&memory, SlowPolicy::Block);
    let mut waiting = pin!(attached.publishers_wait());
    assert!(waiting.as_mut().poll(&mut context).is_pending());
    assert_eq!(shard.admit(), Admission::Wait);
    assert!(waiting.poll(&mut context).is_ready());

    let (_other, attached) = unread(&memory, SlowPolicy::Block);
    // Each time that memory is short, not only the first.
    for _ in 0..2 {
        let mut waiting = pin!(attached.publishers_wait());
        assert!(waiting.as_mut().poll(&mut context).is_pending());
        let _write = memory.hold(1 << 20);
        let request = memory.request_memory();
        assert!(!request.poll(), "a publisher finds no memory");
        assert!(waiting.poll(&mut context).is_ready());
        assert!(pin!(attached.publishers_wait()).poll(&mut context).is_ready());
    }
}

#[test]
fn the_state_of_a_producer_that_has_left_is_counted() {
    let memory = MemoryAccount::new(1 << 20);
    let shard = shard(&memory);
    publish(&shard);
    shard.holder().shrink_ring(1 << 20);
    assert_eq!(memory.used(), 0);
    shard.close_publisher(PublisherId(1), ProducerId(1), Nanos(0));
    assert!(memory.used() > 0);
}

#[test]
fn a_publisher_that_has_left_waits_for_nobody() {
    let (shard, attached) = unread(&MemoryAccount::new(1 << 20), SlowPolicy::Block);
    shard.open_publisher(PublisherId(2), &of(2));
    assert_eq!(shard.admit(), Admission::Wait);
    let mut seen = 0;
    assert!(attached.blocks_publishers(&mut seen));
    shard.close_publisher(PublisherId(2), ProducerId(2), Nanos(0));
    assert!(!attached.blocks_publishers(&mut seen));
}

#[test]
fn a_full_account_blocks_nobody_while_no_publisher_waits() {
    let memory = MemoryAccount::new(1 << 20);
    let (shard, attached) = unread(&memory, SlowPolicy::Block);
    // Now the batch is held only for the subscription.
    shard.holder().shrink_ring(1 << 20);
    let _write = memory.hold(1 << 20);
    let mut seen = 0;
    assert!(memory.is_full() && !attached.blocks_publishers(&mut seen));
    let request = memory.request_memory();
    assert!(!request.poll() && attached.blocks_publishers(&mut seen));
    request.give_up();
    assert!(attached.blocks_publishers(&mut seen), "publishers are refused");
    let mut other_waits = pin!(memory.freed());
    drop(memory.request_memory());
    assert!(!attached.blocks_publishers(&mut seen), "the only one has left");
    assert!(
        other_waits.as_mut().enable(),
        "publishers that still wait have to ask again"
    );
}

#[test]
fn a_panic_under_the_lock_aborts_before_the_shard_answers_again() {
    fatal::tests::assert_aborts("half changed", || {
        let shard = shard(&MemoryAccount::new(1 << 20));
        let broken = Arc::clone(&shard);
        let task = std::thread::spawn(move || {
            let _locked = broken.lock();
            panic!("under the lock, as this test wants it");
        });
        task.join().unwrap_err();
        publish(&shard);
    });
}

#[test]
fn no_reader_of_the_log_gets_ahead_of_its_shard() {
    let memory = MemoryAccount::new(1 << 20);
    let is_synced = shard(&memory);
    let is_behind = shard(&memory);
    publish(&is_synced);
    let read = vec![is_synced.lock().unwrap().core().oldest_in_ring().unwrap().clone()];
    assert_eq!(is_behind.deliveries_of(Offset::ZERO, read.clone()).count(), 0);
    assert_eq!(is_synced.deliveries_of(Offset::ZERO, read).count(), 1);
}

/// A volume without threads, whose work a test does with [`work`].
fn volume(directory: &tempfile::TempDir) -> Volume {
    let config = VolumeConfig {
        machine: Arc::new(RealMachine),
        root: directory.path().join("logs"),
        sizes: Sizes::new(1 << 20, 0),
        observer: Box::new(drop),
    };
    Volume::new(config).unwrap()
}

fn work(volume: &Volume) {
    while Worker::ALL.into_iter().any(|worker| volume.step(worker)) {}
}

/// A durable shard with one batch that is not synced yet, and the mailbox of its publisher.
fn unsynced(volume: &Volume, memory: &MemoryAccount) -> (Arc<ShardHandle>, Arc<Mailbox>) {
    unsynced_with(volume, memory, &StreamSpec::memory(), &Arc::default())
}

fn unsynced_with(
    volume: &Volume,
    memory: &MemoryAccount,
    spec: &StreamSpec,
    signals: &Arc<CreditSignals>,
) -> (Arc<ShardHandle>, Arc<Mailbox>) {
    let key = ShardKey {
        incarnation: config().incarnation,
        shard: config().shard,
    };
    volume.create(key.incarnation, [0]).unwrap();
    let backend = |log, _: &_| Backend::Durable(DurableBackend::new(config(), log));
    let (slot, _) = ShardSlot::with_log(volume, signals, key, spec, memory.for_shard_of("orders"), backend);
    let durable = ShardHandle::of(&slot).unwrap();
    work(volume);
    let mailbox = durable.open_publisher(PublisherId(1), &of(1));
    while let (Publish::Wait(_), _) = offer(&durable) {
        work(volume);
    }
    (durable, mailbox)
}

#[test]
fn the_first_batch_of_a_compacted_shard_spends_credit_and_asks_for_a_measurement() {
    let directory = tempfile::tempdir().unwrap();
    let memory = MemoryAccount::new(1 << 20);
    let spec = StreamSpec {
        compaction: Some(felix_catalogue::Compaction::default()),
        ..StreamSpec::memory()
    };
    let signals = Arc::default();
    let volume = volume(&directory);
    let (shard, _) = unsynced_with(&volume, &memory, &spec, &signals);
    assert!(shard.has_low_credit() && pin!(signals.low.notified()).enable());
}

#[test]
fn a_slow_disk_delays_durable_streams_before_memory_is_full() {
    let directory = tempfile::tempdir().unwrap();
    let memory = MemoryAccount::new(1000);
    let volume = volume(&directory);
    let (durable, _) = unsynced(&volume, &memory);
    let woken = pin!(durable.publishers().notified());
    assert_eq!(
        (durable.admit(), shard(&memory).admit()),
        (Admission::Wait, Admission::Open)
    );
    assert!(!memory.is_full());
    work(&volume);
    assert!(woken.enable() && durable.admit() == Admission::Open);
}

#[test]
fn the_end_of_a_term_wakes_all_clients_and_locks_them_out() {
    let directory = tempfile::tempdir().unwrap();
    let memory = MemoryAccount::new(1 << 20);
    let volume = volume(&directory);
    let (shard, mailbox) = unsynced(&volume, &memory);
    let signals = [
        shard.readers(),
        shard.publishers(),
        shard.ended(),
        &shard.slot.signals.claims,
        &mailbox.woken,
    ];
    let mut waiting = signals.map(|signal| Box::pin(signal.notified()));
    shard.step_down();
    assert!(waiting.iter_mut().all(|woken| woken.as_mut().enable()));
    assert!(ShardHandle::of(&shard.slot).is_none());

    // Only the next leader can tell whether a batch is stored, so this one gets no refusal.
    assert!(matches!(offer(&shard), (Publish::Taken, acks) if acks.is_empty()));
    let name = SubscriptionName::new("reader").unwrap();
    let committed = shard.commit(&name, Generation(1), Offset::ZERO);
    assert!(matches!(committed, Err(ControlStateError::NotLeader)));
    assert_eq!(
        shard.read(Offset::ZERO, 1, &mut Vec::new()).err(),
        Some(Ended::Term)
    );
    assert_eq!(shard.tail(), Err(Ended::Term));
    work(&volume);
    assert_eq!(shard.status().offsets.end, Offset(1));
}

#[test]
fn publishers_that_wait_for_memory_go_on_when_the_log_has_synced() {
    let directory = tempfile::tempdir().unwrap();
    let memory = MemoryAccount::new(100);
    let volume = volume(&directory);
    let _shard = unsynced(&volume, &memory);
    let request = memory.request_memory();
    let freed = pin!(memory.freed());
    assert!(!request.poll(), "an unsynced batch has left the ring");
    work(&volume);
    assert!(freed.enable() && !memory.is_full());
}
