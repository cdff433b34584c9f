//! Tests of export and import: a log moves back and forth between two machines while it is written, and either may fail at any
//! step.

use std::{io, time::Duration};

use felix_log::{BatchKind, Export, Import, Retention, Sizes, Worker};
use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit},
    dice::Dice,
    file_system::Loss,
    machine::{FakeMachine, Fault, FaultKind, Resource, VOLUME},
    old_volume::OldSegment::Direct,
    scenarios::{
        HOUR, LARGE, POWER_LOSS, SETTLING, SHARING, SIZES, SMALL, broker, is_kept_after, publish,
        publish_large, read_all, with_closed_segment,
    },
    shard::PRODUCERS,
    stored::{batches, damaged, files, write},
};

fn empty_broker(seed: u64, sizes: Sizes) -> Broker {
    let broker = Broker::new(FakeMachine::new(seed), sizes);
    broker.settle();
    broker
}

/// Copies the only log of `source`, and leaves it sealed.
fn copy(source: &Broker, target: &Broker, mut meanwhile: impl FnMut()) -> io::Result<()> {
    let shard = &source.shards[0];
    let mut export = Export::new(shard.log.clone(), 3000);
    let mut import = Import::begin(target.volume(), shard.key, export.bytes_left())?;
    while !import.is_complete() {
        let piece = export.next_piece()?;
        meanwhile();
        match piece {
            Some(piece) => import.take(&piece)?,
            None => shard.log.seal(),
        }
    }
    assert_eq!(export.bytes_left(), 0);
    Ok(())
}

/// Switches the shard over to `target`, as brokers do after the catalogue has changed.
fn switch(source: &mut Broker, target: &mut Broker) {
    let (key, clients) = source.catalogue.first_key_value().unwrap();
    let key = *key;
    let clients = clients.clone();
    source.delete(key.incarnation);
    source.settle();
    target.serve(key, clients);
}

fn moved(mut source: Broker) -> Broker {
    let mut target = empty_broker(1, SIZES);
    target.machine.state().pass(source.machine.state().monotonic_time);
    copy(&source, &target, || {}).unwrap();
    switch(&mut source, &mut target);
    target.restart(POWER_LOSS);
    target
}

fn work(broker: &Broker, dice: &mut Dice) {
    for _ in 0..dice.below(12) {
        let producer = dice.index(PRODUCERS);
        match dice.below(8) {
            0 => broker.shards[0].produce(producer, vec![dice.pick(&[SMALL, SMALL, LARGE])]),
            1 | 2 => broker.shards[0].send(producer, BatchKind::Records, dice.one_in(2)),
            3 => broker.tick_after(Duration::ZERO),
            _ => drop(broker.volume().step(dice.pick(&Worker::ALL))),
        }
    }
}

#[test]
fn a_log_that_moves_under_load_keeps_each_record_once() {
    let mut done = 0;
    let mut cancelled = 0;
    for seed in 0..50 {
        let dice = &mut Dice::new(seed);
        let mut source = empty_broker(seed, SIZES);
        let mut target = empty_broker(!seed, SIZES);
        source.create(
            1,
            Retention {
                age: HOUR,
                bytes: dice.pick(&[None, Some(9000)]),
                keeps_unfinished: false,
            },
        );
        source.settle();
        for _ in 0..12 {
            (0..dice.below(20)).for_each(|_| work(&source, dice));
            let exhausted = Resource::random_fault(dice);
            dice.pick(&[&source, &target]).machine.state().fault = Some(Fault {
                operation: "",
                path: "",
                after: dice.below(150),
                kind: dice.pick(&[FaultKind::Once, exhausted, FaultKind::Crash]),
                loss: dice.pick(&Loss::EACH),
            });
            let copied = copy(&source, &target, || work(&source, dice));
            for broker in [&source, &target] {
                broker.machine.state().fault = None;
            }
            if copied.is_ok() {
                work(&source, dice);
                switch(&mut source, &mut target);
                (source, target, done) = (target, source, done + 1);
            } else {
                source.shards[0].log.unseal();
                cancelled += 1;
            }
            for broker in [&mut source, &mut target] {
                if broker.machine.state().failures > 0 || dice.one_in(3) {
                    broker.restart(dice.pick(&[
                        ProcessExit::Kill,
                        POWER_LOSS,
                        ProcessExit::PowerLoss(Loss::Half),
                    ]));
                }
            }
            source.end_exhaustion();
            target.end_exhaustion();
            assert!(source.flush(), "seed {seed}");
            read_all(&source);
        }
    }
    assert!(done > 150 && cancelled > 50, "{done} and {cancelled}");
}

#[test]
fn a_segment_keeps_its_age_over_a_move() {
    let source = with_closed_segment(SMALL);
    assert!(is_kept_after(&source, 4));
    let target = moved(source);
    assert!(is_kept_after(&target, 2) && !is_kept_after(&target, 1));
}

#[test]
fn damage_moves_along_from_a_shared_file_and_from_a_segment() {
    for sizes in [SHARING, SETTLING] {
        let mut source = broker(1, sizes);
        publish_large(&source, 2);
        source.restart(ProcessExit::Stop);
        source.shards[0].clients().model.entries[0].is_flipped = true;
        let first = batches(&source, 0).remove(0);
        for (path, bytes) in files(&source, "") {
            if let Some(at) = memmem::find(&bytes, first.bytes()) {
                write(&source, &path, at + 145, &[0xff]);
            }
        }
        let target = moved(source);
        read_all(&target);
        assert_eq!(damaged(&target, 0), [(0, 1)]);
        assert_eq!(damaged(&moved(target), 0), [(0, 1)]);
    }
}

#[test]
fn direct_segments_move_with_the_slices_after_them() {
    let mut source = broker(1, SIZES);
    assert!(
        [LARGE, SMALL, LARGE, LARGE, SMALL]
            .into_iter()
            .all(|length| publish(&source, 0..1, length))
    );
    source.end_as_old_release(&[Direct(0), Direct(3)], POWER_LOSS);
    source.resume();
    publish_large(&source, 2);
    let target = moved(moved(source));
    publish_large(&target, 1);
    read_all(&target);
}

#[test]
fn a_volume_without_space_refuses_a_log_before_it_is_full() {
    let source = broker(1, SIZES);
    let target = empty_broker(1, SIZES);
    assert!(publish(&source, 0..1, LARGE));
    let used = target.machine.state().files.used();
    target.machine.state().capacity = used + 2 * LARGE as u64;
    assert_eq!(
        copy(&source, &target, || {}).unwrap_err().kind(),
        io::ErrorKind::StorageFull
    );
    target.machine.state().capacity = VOLUME;
    copy(&source, &target, || {}).unwrap();
}
