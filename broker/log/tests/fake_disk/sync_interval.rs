//! Logs that acknowledge records before their sync. The randomised runs have such logs too.

use std::{iter, time::Duration};

use felix_log::{BatchKind, Read, Reader, Retention, Sizes, Worker};
use felix_wire::{IncomingBatch, Lost, Nanos, Offset, Stamp};
use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    each_call::at_each_call,
    file_system::Loss,
    machine::FakeMachine,
    plain_log::{PlainLog, records},
    stored,
};

const INTERVAL: Duration = Duration::from_secs(2);
const POWER_LOSS: ProcessExit = ProcessExit::PowerLoss(Loss::All);
const AFTER_CRASH: Offset = Offset(10_000_000_000);
const RETENTION: Retention = Retention {
    age: Duration::from_secs(1 << 30),
    bytes: None,
    keeps_unfinished: false,
};

fn sizes() -> Sizes {
    Sizes {
        largest_commit: 8000,
        ..Sizes::new(16 << 20, 1 << 20)
    }
}

/// Shard 0 has an interval, and shard 1 has none. Each has one synced record.
fn set_up(mut broker: Broker) -> Broker {
    broker.create(2, RETENTION);
    broker.shards[0].set_sync_interval(Some(INTERVAL));
    broker.settle();
    broker.shards.iter().for_each(|shard| shard.produce(0, vec![1]));
    assert!(broker.flush());
    broker
}

fn broker() -> Broker {
    set_up(Broker::new(FakeMachine::new(0), sizes()))
}

/// Sends a record, and returns whether it is acknowledged although no thread of the log has run.
fn is_acked_at_once(broker: &Broker, shard: usize, length: usize) -> bool {
    let shard = &broker.shards[shard];
    shard.produce(0, vec![length]);
    shard.send(0, BatchKind::Records, false);
    shard.clients().have_all_acks()
}

fn ends(broker: &Broker) -> [Offset; 2] {
    [0, 1].map(|shard| broker.shards[shard].log.status().offsets.end)
}

#[test]
fn a_lone_record_is_acknowledged_and_read_without_a_sync_and_the_next_tick_syncs_it() {
    let mut broker = broker();
    assert!(is_acked_at_once(&broker, 0, 1) && !broker.volume().step(Worker::Journal));
    assert_eq!(broker.shards[0].read_log(Offset(1), 0).unwrap(), Offset(2));
    broker.tick_after(Duration::from_secs(1));
    broker.settle();
    assert!(is_acked_at_once(&broker, 0, 1));
    broker.restart(POWER_LOSS);

    assert_eq!(ends(&broker), [AFTER_CRASH, Offset(1)]);
    let log = &broker.shards[0].log;
    let Read::Gap(gap) = Reader::new(log.clone()).read(Offset(2), 0).unwrap() else {
        panic!("the loss is hidden")
    };
    assert_eq!((gap.to, gap.lost), (Some(AFTER_CRASH), Lost::Unknown));
    assert_eq!(log.jumps(), [Offset(2)..AFTER_CRASH]);
    assert!(log.status().damaged.is_empty() && !broker.check_names_damage());
    assert_eq!(broker.volume().crash_jumps(), 1);

    broker.restart(POWER_LOSS);
    assert_eq!(broker.volume().crash_jumps(), 1, "a crash loop hides the loss");
    broker.tick_after(Duration::from_hours(1));
    broker.restart(POWER_LOSS);
    assert_eq!(broker.volume().crash_jumps(), 0);
}

#[test]
fn damage_directly_before_a_jump_is_reported() {
    let mut broker = broker();
    let last = stored::batches(&broker, 0).remove(0);
    broker.restart(POWER_LOSS);
    broker.end(ProcessExit::Stop);
    for (path, file) in stored::files(&broker, "") {
        for position in memmem::find_iter(&file, last.bytes()) {
            stored::write(&broker, &path, position, b"damaged");
        }
    }
    broker.resume();

    let mut reader = Reader::new(broker.shards[0].log.clone());
    for (from, to) in [(Offset(0), Offset(1)), (Offset(1), AFTER_CRASH)] {
        assert!(matches!(reader.read(from, 0).unwrap(), Read::Gap(gap) if gap.to == Some(to)));
    }
    assert_eq!(stored::damaged(&broker, 0), [(0, 1)]);
    assert!(broker.check_names_damage());
}

#[test]
fn other_logs_wait_for_their_sync_and_not_for_the_interval() {
    let broker = broker();
    assert!(is_acked_at_once(&broker, 0, 1) && !is_acked_at_once(&broker, 1, 1));
    broker.volume().step(Worker::Journal);
    assert!(broker.shards[1].clients().have_all_acks());
}

#[test]
fn acks_stop_while_the_disk_is_too_far_behind() {
    let broker = broker();
    assert!(is_acked_at_once(&broker, 0, 1));
    broker.machine.state().pass(INTERVAL);
    assert!(!is_acked_at_once(&broker, 0, 1));
    broker.settle();

    let acked = iter::repeat_with(|| is_acked_at_once(&broker, 0, 1000)).take(20);
    let bytes = 1000 * acked.take_while(|is_acked| *is_acked).count() as u64;
    assert!(
        (sizes().largest_commit..2 * sizes().largest_commit).contains(&bytes),
        "{bytes}"
    );
}

#[test]
fn a_control_batch_and_what_follows_it_wait_for_the_sync() {
    let mut plain = PlainLog::new(sizes(), RETENTION);
    plain.log.set_sync_interval(Some(INTERVAL));
    let first = plain.append(records(1, 1));
    plain.broker.settle();
    let control = IncomingBatch::control(Nanos(1), b"names", b"").unwrap();
    let released = (1..)
        .zip([records(1, 1), control, records(1, 1)])
        .map(|(offset, batch)| {
            let batch = batch.stamp(&Stamp {
                base_offset: Offset(offset),
                ..first.stamp()
            });
            plain
                .log
                .reserve(batch.len(), BatchKind::Records)
                .unwrap()
                .append(batch)
        });
    assert_eq!(Vec::from_iter(released), [Some(Offset(2)), None, None]);
    plain.broker.settle();
    assert_eq!(plain.log.status().offsets.end, Offset(4));
}

#[test]
fn a_move_takes_the_records_that_are_not_yet_synced() {
    let mut plain = PlainLog::new(sizes(), RETENTION);
    plain.log.set_sync_interval(Some(INTERVAL));
    let batches = [(); 2].map(|()| {
        plain.broker.settle();
        plain.append(records(1, 1))
    });
    assert_eq!(plain.moved().read_all(), batches);
}

#[test]
fn a_state_file_covers_all_that_its_summary_has() {
    let mut broker = broker();
    // The second tick finds the log idle, and asks for its state file.
    for _ in 0..2 {
        broker.settle();
        broker.tick_after(Duration::from_secs(1));
        while broker.volume().step(Worker::Journal) || broker.volume().step(Worker::Volume) {}
    }
    assert!(is_acked_at_once(&broker, 0, 1));
    while broker.volume().step(Worker::Maintenance) {}
    broker.restart(POWER_LOSS);
    assert_eq!(broker.shards[0].log.jumps(), [Offset(2)..AFTER_CRASH]);
}

#[test]
fn an_orderly_stop_loses_nothing_and_leaves_no_gap() {
    for ending in [ProcessExit::Stop, ProcessExit::HastyStop] {
        let mut broker = broker();
        assert!(is_acked_at_once(&broker, 0, 1));
        broker.end(ending);
        broker.machine.state().lose_power(Loss::All);
        broker.resume();
        assert_eq!(ends(&broker), [Offset(2), Offset(1)]);
        assert_eq!(broker.volume().crash_jumps(), 0);
    }
}

#[test]
fn a_quiet_log_gets_no_gap_and_its_next_record_waits_for_the_mark() {
    let mut broker = broker();
    assert!(is_acked_at_once(&broker, 0, 1));
    for _ in 0..2 {
        broker.tick_after(Duration::from_secs(5));
        broker.settle();
    }
    assert!(!is_acked_at_once(&broker, 0, 1));
    broker.restart(POWER_LOSS);
    assert_eq!(ends(&broker), [Offset(2), Offset(1)]);
}

#[test]
fn offsets_jump_if_the_mark_is_lost_with_the_hard_states() {
    let mut broker = broker();
    broker.end(ProcessExit::Stop);
    stored::write(&broker, &format!("{ROOT}/notes"), 0, b"damaged");
    let clients = broker.catalogue.values().next().unwrap();
    clients.lock().unwrap().model.may_lose_early_acks = true;
    broker.resume();
    assert_eq!(ends(&broker), [AFTER_CRASH, Offset(1)]);
}

#[test]
fn nothing_is_acknowledged_early_while_formats_are_held() {
    let broker = set_up(Broker::held(FakeMachine::new(0), sizes()));
    assert!(!is_acked_at_once(&broker, 0, 1));
}

/// The model checks that each acknowledged record is read or lies in a gap, and that no offset is used twice.
#[test]
fn a_second_fault_may_come_at_any_point_after_a_crash() {
    let crashed = || {
        let mut broker = broker();
        assert!(is_acked_at_once(&broker, 0, 1));
        broker.end(POWER_LOSS);
        (broker, ())
    };
    let publish = |broker: &Broker| {
        for _ in 0..3 {
            broker.settle();
            if broker.shards.first().is_some_and(|shard| shard.is_served()) {
                is_acked_at_once(broker, 0, 1);
            }
        }
    };
    let recover_and_publish = |broker: &mut Broker| {
        broker.resume_with_fault();
        if !broker.shards.is_empty() {
            publish(broker);
        }
    };
    at_each_call(crashed, recover_and_publish, |broker, ()| {
        publish(&broker);
        assert!(broker.flush());
        broker.shards[0].read_whole_log().unwrap();
        assert!(ends(&broker)[0] > AFTER_CRASH && stored::damaged(&broker, 0).is_empty());
    });
}
