//! Tests that damage to a shared file costs only the batches that it hits, once their logs have saved their ends.

use std::ops::Range;

use bytes::Buf;
use crc_fast::CrcAlgorithm;
use felix_log::{HardState, OFFSET_JUMP, PossibleLoss, Sizes, check_shared_files};
use felix_wire::{Batch, Offset};
use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    corruption::Corruption,
    each_call::at_each_call,
    file_system::BLOCK,
    model::FRAME,
    plain_log::{PlainLog, records},
    scenarios::{FOR_EVER, POWER_LOSS, SHARING, SIZES, SMALL, broker, publish, read_all, tick},
    stored::{batches, damaged, files, holders, shared_files},
};

const SHARDS: usize = 2;
/// The bytes before each batch in a shared file.
const ENTRY_HEADER: usize = 48;
/// The bytes of a shared file before its first commit.
const HEADER: usize = 1024;

/// A broker with two closed files and an open one. Each has four batches of each shard. The logs have saved their ends before the last
/// commit.
fn with_three_files() -> Broker {
    let sizes = Sizes {
        smallest_segment: 1200,
        largest_segment: 1200,
        entries: 4 * SHARDS,
        ..SHARING
    };
    let broker = broker(SHARDS as u32, sizes);
    for length in [SMALL, 400, SMALL, SMALL].into_iter().cycle().take(11) {
        assert!(publish(&broker, 0..SHARDS, length));
    }
    (0..8).for_each(|_| tick(&broker, 1));
    assert!(publish(&broker, 0..SHARDS, SMALL));
    assert_eq!(shared_files(&broker).len(), 3);
    broker
}

/// Damages a file, and lets the models allow a gap for exactly the batches whose entries have changed. Returns their offsets for each shard.
fn damage(broker: &Broker, path: &str, corruption: &Corruption) -> Vec<Vec<u64>> {
    let before = files(broker, path).remove(0).1;
    corruption.apply(&mut broker.machine.state().files, path);
    let after = files(broker, path).pop().unwrap_or_default().1;
    let lost = broker.catalogue.values().map(|clients| {
        let entries = &mut clients.lock().unwrap().model.entries;
        for entry in entries.iter_mut() {
            if let Some(at) = memmem::find(&before, entry.batch.bytes()) {
                let place = at - ENTRY_HEADER..at + entry.batch.len();
                entry.is_flipped = after.get(place.clone()) != Some(&before[place]);
            }
        }
        let lost = entries.iter().filter(|entry| entry.is_flipped);
        lost.map(|entry| entry.offsets.start.0).collect()
    });
    lost.collect()
}

fn damaged_offsets(broker: &Broker) -> Vec<Vec<u64>> {
    let offsets = |shard| damaged(broker, shard).into_iter().flat_map(|(from, to)| from..to);
    (0..SHARDS).map(|shard| offsets(shard).collect()).collect()
}

/// The blocks of this size in a range of a file, apart from those that have only zeros.
fn blocks(file: &[u8], range: Range<usize>, size: usize) -> Vec<Range<usize>> {
    let all = range.clone().step_by(size).map(|at| at..range.end.min(at + size));
    all.filter(|block| file[block.clone()].iter().any(|byte| *byte != 0))
        .collect()
}

/// The models refuse a gap for any other batch, and any jump of the offsets.
fn assert_costs_only_its_batches(file: usize, block: &Range<usize>, is_running: bool) {
    println!("{block:?} of file {file}, running: {is_running}");
    let mut broker = with_three_files();
    let path = shared_files(&broker).remove(file);
    if !is_running {
        broker.end(POWER_LOSS);
    }
    damage(&broker, &path, &Corruption::Zeros(block.clone()));
    if !is_running {
        let is_named = broker.check_names_damage();
        broker.resume();
        read_all(&broker);
        assert!(is_named || damaged_offsets(&broker).concat().is_empty());
    }
    read_all(&broker);
    assert!(publish(&broker, 0..SHARDS, SMALL));
    tick(&broker, 1);
    broker.restart(POWER_LOSS);
    read_all(&broker);
}

/// Where the footer of a closed file begins.
fn footer_at(file: &[u8]) -> usize {
    (&file[file.len() - 16..]).get_u64_le() as usize
}

#[test]
fn each_block_of_a_closed_file_costs_only_its_batches() {
    let file = files(&with_three_files(), "/shared-").remove(1).1;
    let footer = footer_at(&file);
    for block in [
        blocks(&file, 0..footer, 256),
        blocks(&file, footer..file.len(), 32),
    ]
    .concat()
    {
        for is_running in [false, true] {
            assert_costs_only_its_batches(1, &block, is_running);
        }
    }
}

#[test]
fn a_block_that_cannot_be_read_stops_no_log_and_no_deletion() {
    for block in 0..3 {
        println!("block {block}");
        let mut broker = with_three_files();
        let (path, file) = files(&broker, "/shared-").remove(0);
        assert_eq!(file.len().div_ceil(BLOCK), 3);
        broker.end(POWER_LOSS);
        for clients in broker.catalogue.values() {
            let entries = &mut clients.lock().unwrap().model.entries;
            entries[..4].iter_mut().for_each(|entry| entry.is_flipped = true);
        }
        broker.machine.state().bad_block = Some((path, block));
        broker.resume();
        assert!(publish(&broker, 0..SHARDS, SMALL));
        for shard in &broker.shards {
            assert_eq!(shard.read_log(Offset(4), 0).unwrap(), Offset(5));
        }
        let deleted = batches(&broker, 0);
        let key = broker.shards.remove(0).key;
        broker.catalogue.remove(&key);
        broker.volume().remove_shard(key, Result::unwrap);
        broker.settle();
        assert_eq!(holders(&broker, &deleted), [""; 0]);
    }
}

#[test]
fn a_block_with_entries_and_the_footer_costs_only_its_batches() {
    let file = files(&with_three_files(), "/shared-").remove(1).1;
    let footer = footer_at(&file);
    for block in [footer - 300..footer + 20, footer - 300..file.len(), 0..file.len()] {
        assert_costs_only_its_batches(1, &block, false);
    }
}

#[test]
fn each_block_of_the_open_file_before_its_checkpoint_costs_only_its_batches() {
    let broker = with_three_files();
    let file = files(&broker, "/shared-").remove(2).1;
    let last = batches(&broker, SHARDS - 1).remove(10);
    let end = memmem::find(&file, last.bytes()).unwrap() + last.len();
    for block in [blocks(&file, 0..HEADER, 256), blocks(&file, HEADER..end, 256)].concat() {
        assert_costs_only_its_batches(2, &block, false);
    }
}

#[test]
fn the_logs_know_the_exact_gaps_of_a_lost_file_at_their_start() {
    for corruption in [
        Corruption::Missing,
        Corruption::TruncatedAt(0),
        Corruption::TruncatedAt(1300),
    ] {
        for file in 0..2 {
            let mut broker = with_three_files();
            broker.end(POWER_LOSS);
            let lost = damage(&broker, &shared_files(&broker)[file], &corruption);
            assert!(lost.iter().all(|offsets| offsets.len() >= 3));
            assert!(broker.check_names_damage());
            let found = check_shared_files(&broker.machine, ROOT.as_ref()).unwrap();
            assert!(
                found
                    .iter()
                    .all(|damage| damage.possible_loss == PossibleLoss::OlderRecords)
            );
            broker.resume();
            // Nobody reads the old records of a follower, so it repairs only what it knows now.
            assert_eq!(damaged_offsets(&broker), lost, "{corruption:?} of file {file}");
            read_all(&broker);
            broker.restart(ProcessExit::Stop);
            assert_eq!(damaged_offsets(&broker), lost);
        }
    }
}

#[test]
fn older_damage_gives_exact_gaps_after_a_crash_or_exhaustion_at_any_call_of_the_start() {
    let set_up = || {
        let mut broker = with_three_files();
        broker.end(POWER_LOSS);
        let lost = damage(
            &broker,
            &shared_files(&broker)[2],
            &Corruption::Zeros(HEADER..HEADER + 400),
        );
        (broker, lost)
    };
    at_each_call(set_up, Broker::resume_with_fault, |mut broker, lost| {
        broker.restart(POWER_LOSS);
        read_all(&broker);
        assert_eq!(damaged_offsets(&broker), lost);
    });
}

#[test]
fn recent_damage_is_recorded_before_a_footer_hides_it() {
    let set_up = || {
        let mut broker = broker(SHARDS as u32, SHARING);
        assert!(publish(&broker, 0..1, SMALL) && (0..3).all(|_| publish(&broker, 1..2, SMALL)));
        broker.end(POWER_LOSS);
        assert!(broker.corrupt(
            &shared_files(&broker)[0],
            &Corruption::Zeros(HEADER..HEADER + 200)
        ));
        (broker, ())
    };
    at_each_call(set_up, Broker::resume_with_fault, |mut broker, ()| {
        broker.restart(POWER_LOSS);
        read_all(&broker);
        assert!(broker.shards[0].log.status().offsets.end.0 >= OFFSET_JUMP);
    });
}

#[test]
fn a_file_that_is_lost_while_the_broker_runs_gives_exact_gaps() {
    let mut broker = with_three_files();
    let lost = damage(&broker, &shared_files(&broker)[1], &Corruption::Missing);
    read_all(&broker);
    assert_eq!(damaged_offsets(&broker), lost);
    broker.restart(ProcessExit::Stop);
    assert_eq!(damaged_offsets(&broker), lost);
}

#[test]
fn a_stream_is_erased_from_a_file_whose_footer_is_damaged() {
    let set_up = || {
        let mut broker = broker(1, SHARING);
        broker.create(1, FOR_EVER);
        broker.settle();
        assert!((0..3).all(|_| publish(&broker, 0..2, 250)));
        broker.restart(ProcessExit::Stop);
        broker
    };
    let (path, file) = files(&set_up(), "/shared-").remove(0);
    for block in blocks(&file, footer_at(&file)..file.len(), 32) {
        for restarts in [false, true] {
            let mut broker = set_up();
            let deleted = batches(&broker, 0);
            assert_eq!(holders(&broker, &deleted), [path.as_str()]);
            damage(&broker, &path, &Corruption::Zeros(block.clone()));
            if restarts {
                broker.restart(POWER_LOSS);
            }
            broker.delete(broker.shards[0].key.incarnation);
            broker.settle();
            broker.restart(POWER_LOSS);
            assert_eq!(holders(&broker, &deleted), [""; 0], "{block:?}");
            read_all(&broker);
        }
    }
}

#[test]
fn a_footer_has_the_specified_bytes() {
    const RECORD: usize = 80;
    let checksum = |bytes: &[u8]| crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32;
    let broker = with_three_files();
    let (_, file) = files(&broker, "/shared-").remove(0);
    let mut trailer = &file[file.len() - 16..];
    let (mut table_at, count) = (trailer.get_u64_le() as usize, trailer.get_u32_le() as usize);
    let directory_at = file.len() - 16 - count * RECORD;
    let covered = [&file[..8], &file[directory_at..file.len() - 4]].concat();
    assert_eq!(trailer.get_u32_le(), checksum(&covered));
    let mut listed = Vec::new();
    for mut record in file[directory_at..].chunks_exact(RECORD) {
        assert_eq!(record.get_u128_le(), 1);
        let shard = record.get_u32_le() as usize;
        let [_base, mut position, end, from, to, time] = [(); 6].map(|()| record.get_u64_le());
        let [_extents, length, sum] = [(); 3].map(|()| record.get_u32_le());
        let mut table = &file[table_at..][..length as usize];
        table_at += table.len();
        assert_eq!(checksum(table), sum);
        let own = &batches(&broker, shard)[from as usize..to as usize];
        for batch in own {
            assert_eq!(table.get_u64_le(), position);
            let [at, length] = [(); 2].map(|()| table.get_u32_le() as usize);
            assert_eq!(file[at + FRAME..at + length], batch.bytes()[..]);
            position += length as u64;
            listed.push((shard, batch.base_offset().0));
        }
        assert_eq!((table.len(), position), (0, end));
        assert_eq!(own.last().unwrap().append_time().0, time);
    }
    assert_eq!(
        file[table_at..directory_at],
        [vec![0x55; count], vec![0x33]].concat()
    );
    assert_eq!(
        listed,
        [0, 1]
            .map(|shard| [0, 1, 2, 3].map(|offset| (shard, offset)))
            .concat()
    );
}

#[test]
fn a_replica_finds_the_hole_of_a_lost_file_before_batches_that_were_settled() {
    let sizes = Sizes {
        smallest_segment: 1 << 20,
        largest_segment: 1 << 20,
        smallest_extent: 2000,
        entries: 2,
        ..SIZES
    };
    for corruption in [Corruption::Missing, Corruption::TruncatedAt(0)] {
        let mut plain = PlainLog::replica(sizes, FOR_EVER);
        plain.commit_all();
        for length in [2000, 2000, 2000, 2000, 10, 10] {
            plain.append(records(1, length));
            plain.broker.settle();
        }
        plain.broker.end(ProcessExit::Stop);
        let lost = shared_files(&plain.broker)[1].clone();
        plain.broker.machine.state().files.sync_all();
        corruption.apply(&mut plain.broker.machine.state().files, &lost);
        // This process stops before it opens the replica.
        assert!(plain.broker.start());
        let plain = plain.restart(ProcessExit::Stop);
        assert_eq!(plain.log.status().damaged, [Offset(2)..Offset(4)]);
        plain.commit_all();
        let plain = plain.restart(ProcessExit::Stop);
        assert!(!plain.broker.machine.state().files.has("logs/lost-records"));
        assert_eq!(plain.log.status().damaged, [Offset(2)..Offset(4)]);
    }
}

/// This replica never saves its end, like one that has failed or is not open. So it cannot notice by itself that batches are missing.
fn replica_without_saved_end(entries: usize) -> (PlainLog, Batch) {
    let mut plain = PlainLog::replica(Sizes { entries, ..SHARING }, FOR_EVER);
    let mut append = || {
        let batch = plain.append(records(1, 700));
        plain.broker.settle();
        batch
    };
    let [_, last] = [append(), append()];
    (0..20).for_each(|_| tick(&plain.broker, 1));
    (plain, last)
}

#[test]
fn the_checkpoint_does_not_pass_batches_whose_log_has_not_saved_its_end() {
    let (mut plain, last) = replica_without_saved_end(100);
    // A power loss would take the checkpoint, which only the next commit syncs.
    plain.broker.end(ProcessExit::Kill);
    let (path, file) = files(&plain.broker, "/shared-").remove(0);
    let at = memmem::find(&file, last.bytes()).unwrap();
    Corruption::Zeros(at - ENTRY_HEADER..at + last.len())
        .apply(&mut plain.broker.machine.state().files, &path);
    assert!(plain.broker.start());
    assert_eq!(
        plain.restart(ProcessExit::Stop).log.hard_state().committed,
        HardState::LOST
    );
}

#[test]
fn a_replica_that_has_not_saved_its_end_notices_the_loss_of_a_closed_file() {
    let (mut plain, _) = replica_without_saved_end(2);
    plain.broker.end(POWER_LOSS);
    let path = shared_files(&plain.broker).remove(0);
    Corruption::Missing.apply(&mut plain.broker.machine.state().files, &path);
    assert!(plain.broker.start());
    assert_eq!(
        plain.restart(ProcessExit::Stop).log.hard_state().committed,
        HardState::LOST
    );
}

#[test]
fn a_log_notices_damage_to_its_last_batches_although_they_are_settled_before_it_opens() {
    let mut broker = broker(
        1,
        Sizes {
            entries: 6,
            ..SHARING
        },
    );
    broker.machine.state().can_punch = false;
    broker.create(2, FOR_EVER);
    broker.settle();
    (0..3).for_each(|_| assert!(publish(&broker, 0..2, 400)));
    // This commit closes the file.
    assert!(publish(&broker, 2..3, SMALL));
    let [late, other] = [0, 1].map(|shard| broker.shards[shard].key);
    broker.end(POWER_LOSS);
    let (path, file) = files(&broker, "/shared-").remove(0);
    assert!(broker.corrupt(&path, &Corruption::Zeros(HEADER..footer_at(&file))));

    let clients = broker.catalogue.remove(&late).unwrap();
    broker.resume();
    // Without holes, erasing a stream settles the slices of all others.
    broker.delete(other.incarnation);
    broker.settle();
    assert!(!shared_files(&broker).contains(&path));
    broker.end(POWER_LOSS);
    broker.catalogue.insert(late, clients);
    broker.resume();
    read_all(&broker);
    assert_eq!(damaged(&broker, 0)[0].0, 0);
}
