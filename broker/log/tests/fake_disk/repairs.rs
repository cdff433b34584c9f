//! Tests of repair: three logs have the same batches in different segments, and the first is repaired from the others.

use std::{io, ops::Range};

use felix_log::{Hole, Read, Reader, RepairResponse, RepairSource, Sizes};
use felix_wire::Offset;

use crate::{
    broker::{Broker, ProcessExit},
    dice::Dice,
    file_system::{BLOCK, Loss},
    machine::{Fault, FaultKind},
    old_volume::OldSegment::{Direct, Plain},
    scenarios::{LARGE, POWER_LOSS, SETTLING, SHARING, SIZES, SMALL, broker, is_kept_after, publish},
    stored::{files, write},
};

const RECORDS: u64 = 20;
const END: Offset = Offset(RECORDS);

fn replicas() -> [Broker; 3] {
    replicas_with(SETTLING, false)
}

fn replicas_with(sizes: Sizes, has_direct_segments: bool) -> [Broker; 3] {
    [(8000, 7), (5000, 4), (50_000, 15)].map(|(bytes, second)| {
        let sizes = Sizes {
            smallest_segment: bytes,
            largest_segment: bytes,
            ..sizes
        };
        let mut replica = broker(1, sizes);
        for record in 0..RECORDS as usize {
            assert!(publish(&replica, 0..1, [SMALL, LARGE][record % 2] + record));
        }
        if has_direct_segments {
            replica.end_as_old_release(&[Plain(0), Direct(second), Direct(second + 4)], ProcessExit::Stop);
            replica.resume();
        }
        replica.restart(ProcessExit::Stop);
        replica
    })
}

fn damage(replica: &Broker, offsets: Range<u64>) {
    let mut clients = replica.shards[0].clients();
    let mut state = replica.machine.state();
    for entry in &mut clients.model.entries[offsets.start as usize..offsets.end as usize] {
        entry.is_flipped = true;
        for inode in &mut state.files.inodes {
            if let Some(at) = memchr::memmem::find(&inode.cached, entry.batch.bytes()) {
                inode.flip_stored_bit(at + [0, 150, 100][entry.offsets.start.0 as usize % 3], 1);
            }
        }
    }
    state.files.evict();
}

/// Reads the whole log, checks the batches that are there, and returns the missing offsets.
fn missing(replica: &Broker) -> Vec<u64> {
    let shard = &replica.shards[0];
    let is_missing = |offset: &u64| match Reader::new(shard.log.clone()).read(Offset(*offset), 0).unwrap() {
        Read::Gap(_) => true,
        Read::Batches(batches) => {
            shard.clients().model.delivered(Offset(*offset), &batches[0]);
            false
        }
    };
    (0..RECORDS).filter(is_missing).collect()
}

/// Repairs the first log. `committed` says how far each of the other two knows its log to be committed.
fn repair([own, others @ ..]: &[Broker; 3], committed: [Offset; 2]) -> io::Result<u64> {
    let mut sources = others
        .each_ref()
        .map(|other| RepairSource::new(other.shards[0].log.clone()));
    let mut repaired = 0;
    while let Some(mut hole) = Hole::find(&own.shards[0].log, Offset::ZERO, END)? {
        while !hole.wanted().is_empty() {
            let responses = sources.iter_mut().zip(committed).map(|(source, committed)| {
                RepairResponse::decode(
                    source
                        .read(hole.wanted().start, committed, 1000)
                        .unwrap()
                        .encode()
                        .into(),
                )
                .unwrap()
            });
            let response = responses.fold(RepairResponse::NOTHING, RepairResponse::or);
            repaired += hole.take(response)?;
        }
    }
    Ok(repaired)
}

#[test]
fn only_what_no_replica_has_stays_missing_also_if_a_crash_tears_the_repair() {
    for seed in 0..60 {
        let dice = &mut Dice::new(seed);
        let mut replicas = replicas_with(dice.pick(&[SETTLING, SHARING, SIZES]), seed % 3 == 1);
        let ranges = replicas.each_ref().map(|replica| {
            let from = dice.below(RECORDS / 2);
            let range = from..from + 1 + dice.below(RECORDS - from);
            damage(replica, range.clone());
            range
        });
        assert_eq!(missing(&replicas[0]), Vec::from_iter(ranges[0].clone()));
        replicas[0].restart(ProcessExit::Stop);
        replicas[0].machine.state().fault = Some(Fault {
            operation: "",
            path: "",
            after: dice.below(120),
            kind: FaultKind::Crash,
            loss: Loss::Half,
        });
        let is_torn = repair(&replicas, [END; 2]).is_err();
        replicas[0].machine.state().fault = None;
        if is_torn {
            replicas[0].restart(ProcessExit::PowerLoss(Loss::Half));
            repair(&replicas, [END; 2]).unwrap();
        }
        let lost =
            Vec::from_iter((0..RECORDS).filter(|offset| ranges.iter().all(|range| range.contains(offset))));
        let log = &replicas[0].shards[0].log;
        assert_eq!(
            Vec::from_iter((0..RECORDS).filter(|offset| log.lost_until(Offset(*offset)).is_some())),
            lost,
            "seed {seed}"
        );
        assert_eq!(
            Vec::from_iter(
                log.status()
                    .damaged
                    .iter()
                    .flat_map(|range| range.start.0..range.end.0)
            ),
            lost,
            "seed {seed}"
        );
        replicas[0].restart(POWER_LOSS);
        assert_eq!(missing(&replicas[0]), lost, "seed {seed}");
    }
}

/// Three logs with values of the given lengths. The first has a direct segment from offset 9 on, and a state file that ends after the
/// record `stops_after`. Also returns the path of that segment.
fn with_direct_segment(length: fn(u64) -> usize, stops_after: Option<u64>) -> ([Broker; 3], String) {
    let segments = [Plain(0), Direct(9)];
    let replicas = [true, false, false].map(|is_direct| {
        let mut replica = broker(1, SIZES);
        let mut state_files = Vec::new();
        for record in 0..RECORDS {
            assert!(publish(&replica, 0..1, length(record)));
            if stops_after == Some(record) {
                replica.end_as_old_release(&segments, ProcessExit::Stop);
                replica.resume();
                replica.restart(ProcessExit::Stop);
                state_files = files(&replica, "state");
            }
        }
        if is_direct {
            replica.end_as_old_release(&segments, ProcessExit::Kill);
            for (path, bytes) in state_files {
                write(&replica, &path, 0, &bytes);
            }
            replica.machine.state().files.sync_all();
            replica.resume();
        }
        replica
    });
    let path = format!("logs/{}/{:020}.log", replicas[0].shards[0].key, 9);
    (replicas, path)
}

/// Three logs, of which the first has lost four batches with padding between them. The third of these is a small one.
fn with_padded_hole(stops_after: Option<u64>) -> [Broker; 3] {
    let length = |record| if record == 11 || record > 13 { SMALL } else { LARGE };
    let (replicas, path) = with_direct_segment(length, stops_after);
    write(&replicas[0], &path, 2 * BLOCK, &[0; 4 * BLOCK]);
    assert_eq!(missing(&replicas[0]), [9, 10, 11, 12]);
    replicas
}

#[test]
fn recovery_finds_a_batch_that_a_repair_has_moved_before_the_location_in_the_state_file() {
    let mut replicas = with_padded_hole(Some(11));
    assert_eq!(repair(&replicas, [END; 2]).unwrap(), 4);
    replicas[0].restart(POWER_LOSS);
    assert_eq!(replicas[0].shards[0].log.status().damaged, []);
    assert_eq!(missing(&replicas[0]), []);
}

#[test]
fn a_missing_direct_segment_is_replaced() {
    let length = |record| if record < 13 { LARGE } else { SMALL };
    let (mut replicas, path) = with_direct_segment(length, None);
    assert!(is_kept_after(&replicas[0], 1));
    replicas[0].machine.state().files.change(vec![(path, None)]);
    assert!(missing(&replicas[0]).contains(&12));
    repair(&replicas, [END; 2]).unwrap();
    replicas[0].restart(POWER_LOSS);
    assert_eq!(missing(&replicas[0]), []);
}

#[test]
fn a_repair_places_batches_without_their_padding() {
    let mut replicas = with_padded_hole(None);
    assert_eq!(repair(&replicas, [END; 2]).unwrap(), 4);
    replicas[0].restart(POWER_LOSS);
    assert_eq!(missing(&replicas[0]), []);
}

#[test]
fn nothing_is_given_up_while_a_replica_may_have_it() {
    let replicas = replicas();
    replicas[..2].iter().for_each(|replica| damage(replica, 4..5));
    assert_eq!(missing(&replicas[0]), [4]);
    repair(&replicas, [END, Offset(4)]).unwrap_err();
    assert_eq!(replicas[0].shards[0].log.lost_until(Offset(4)), None);
    assert_eq!(repair(&replicas, [END; 2]).unwrap(), 1);
}

#[test]
fn a_removed_segment_comes_back_and_keeps_its_age() {
    for restarts in [false, true] {
        let mut replicas = replicas();
        assert!(is_kept_after(&replicas[0], 5));
        let folder = format!("logs/{}", replicas[0].shards[0].key);
        let second = replicas[0].machine.state().files.list(&folder).remove(1);
        replicas[0]
            .machine
            .state()
            .files
            .change(vec![(format!("{folder}/{second}"), None)]);
        if restarts {
            replicas[0].restart(ProcessExit::Stop);
        }
        let lost = missing(&replicas[0]).len() as u64;
        assert!(lost > 1 && repair(&replicas, [END; 2]).unwrap() == lost && missing(&replicas[0]).is_empty());
        replicas[0].restart(POWER_LOSS);
        assert!(
            missing(&replicas[0]).is_empty()
                && is_kept_after(&replicas[0], 2)
                && !is_kept_after(&replicas[0], 1)
        );
    }
}

#[test]
fn a_batch_of_another_history_is_refused() {
    let [own, other, _] = replicas();
    damage(&own, 2..3);
    assert_eq!(missing(&own), [2]);
    let mut later = broker(1, SIZES);
    assert!(publish(&later, 0..1, SMALL) && publish(&later, 0..1, SMALL));
    later.restart(ProcessExit::Stop);
    assert!(publish(&later, 0..1, SMALL));
    assert_eq!(
        repair(&[own, later, other], [END; 2]).unwrap_err().kind(),
        io::ErrorKind::InvalidData
    );
}
