//! The fuzz targets for the files of the log, and for the messages that carry parts of a log. Each fails by panicking.
//!
//! An input replaces one file of a small volume on the fake disk. The volume is then checked, recovered and read.

#[path = "checksums.rs"]
mod checksums;

use std::{
    io::IoSlice,
    path::Path,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use felix_core::{Limits, Shard, ShardConfig};
use felix_log::{
    Access, End, Import, LogListener, Machine, Read, Reader, RepairResponse, Replayed, Retention, ShardKey,
    ShardLog, ShardState, Sizes, Volume, VolumeConfig, Worker,
};
use felix_replication::{Message, Placement, Replica, ReplicaConfig, ReplicaId, ReplicationBudget};
use felix_wire::{Incarnation, Nanos, Offset, Reached, ShardId, Term};

use crate::machine::FakeMachine;

type Target = fn(&[u8]);

/// Every target with the name of its corpus.
pub(crate) const TARGETS: &[(&str, Target)] = &[
    ("segment", segment),
    ("direct-segment", direct_segment),
    ("journal", journal),
    ("shared-file", shared_file),
    ("state", state),
    ("notes", notes),
    ("move", moved_log),
    ("replication", replication),
];

const ROOT: &str = "logs";
/// The quorum shard of the volumes in `tests/released/0.2.0`.
const KEY: ShardKey = ShardKey {
    incarnation: Incarnation(0x3ca6e40d5e8ce139e94719c9a93f6d2d),
    shard: ShardId(0),
};
const SEGMENT: &str = "00000000000000000000.log";
const GOOD_SEGMENT: &[u8] = include_bytes!(
    "../../tests/released/0.2.0/volumes/0/logs/3ca6e40d5e8ce139e94719c9a93f6d2d-0/00000000000000000000.log"
);
const SIZES: Sizes = Sizes {
    smallest_segment: 8000,
    largest_segment: 8000,
    reservation: 2000,
    margin: 1000,
    shared_file: 4096,
    held_file: 4096,
    small_commit: 1000,
    largest_commit: 2000,
    smallest_extent: 300,
    entries: 100,
    slices: 100,
};
/// A limit that detects endless loops. No input of a few kilobytes needs nearly as many steps.
const MAX_STEPS: usize = 10_000;

fn corrected<T>(input: &[u8], correct: impl Fn(&mut [u8]) -> T) -> Vec<u8> {
    let mut bytes = input.to_vec();
    correct(&mut bytes);
    bytes
}

fn segment(input: &[u8]) {
    recover_files(&[(
        &format!("{KEY}/{SEGMENT}"),
        &corrected(input, checksums::of_segment),
    )]);
}

/// The input is a direct segment without the zeros after the two copies of its key.
fn direct_segment(mut input: &[u8]) {
    let mut file = Vec::new();
    for blocks in [1, 2] {
        let copy;
        (copy, input) = input.split_at(input.len().min(checksums::KEY_COPY_LEN));
        file.extend(copy);
        file.resize(blocks * checksums::BLOCK, 0);
    }
    file.extend(input);
    checksums::of_direct_segment(0, &mut file);
    recover_files(&[(&format!("{KEY}/{SEGMENT}"), &file)]);
}

/// The input is a journal file of a release up to 0.7.0.
fn journal(input: &[u8]) {
    recover_with_segment("journal-0", &corrected(input, checksums::of_journal));
}

/// The input is a shared file, with or without a footer. It is read by itself, and on top of the segment's own file.
fn shared_file(input: &[u8]) {
    let salt = input.first_chunk().map_or(1, |salt| u64::from_le_bytes(*salt));
    let name = format!("shared-000000000001-{salt:016x}");
    let mut file = input.to_vec();
    shorten_segments(&mut file, salt);
    checksums::of_shared_file(&mut file);
    recover_files(&[(&name, &file)]);
    recover_with_segment(&name, &file);
}

/// Clears the third and fourth byte of each position in a segment. The log refuses larger positions, and before these it would only read
/// gigabytes of zeros.
fn shorten_segments(file: &mut [u8], salt: u64) {
    let entries = checksums::find_all(file, &salt.to_le_bytes());
    let entries = entries
        .into_iter()
        .filter(|at| *at >= checksums::JOURNAL_HEAD_LEN);
    let records = checksums::footer_records(file).into_iter().flatten();
    for position in entries.map(|at| at + 16).chain(records.map(|at| at + 36)) {
        if let Some(bytes) = file.get_mut(position + 2..position + 4) {
            bytes.fill(0);
        }
    }
}

fn state(input: &[u8]) {
    recover_with_segment(&format!("{KEY}/state"), &corrected(input, checksums::of_file));
}

fn notes(input: &[u8]) {
    recover_with_segment("notes", &corrected(input, checksums::of_file));
}

/// The input is the pieces of a log that is imported, each preceded by its length as `u16`.
fn moved_log(mut input: &[u8]) {
    let machine = small_machine();
    let volume = volume_on(&machine);
    let mut import = Import::begin(&volume, KEY, 0).unwrap();
    while let Some((length, rest)) = input.split_first_chunk()
        && let Some((piece, rest)) = rest.split_at_checked(u16::from_le_bytes(*length).into())
        && import.take(piece).is_ok()
    {
        input = rest;
    }
    if import.is_complete() {
        recover_and_read(&volume, false);
    }
}

/// The input is a message between replicas, or the response to a repair request. Whatever decodes must encode to the same
/// message.
fn replication(input: &[u8]) {
    if let Ok(message) = Message::decode(&mut corrected(input, checksums::of_message).into()) {
        let mut sent = Vec::new();
        for batch in message.encode(&mut sent) {
            sent.extend(batch.bytes());
        }
        assert_eq!(sent.len(), message.encoded_len());
        assert!(corrected(input, checksums::of_message).starts_with(&sent));
    }
    if let Some(offer) = RepairResponse::decode(corrected(input, checksums::of_batches).into()) {
        assert_eq!(RepairResponse::decode(offer.encode().into()), Some(offer));
    }
}

fn small_machine() -> FakeMachine {
    let machine = FakeMachine::new(0);
    machine.state().capacity = 128 << 10;
    machine
}

fn volume_on(machine: &FakeMachine) -> Volume {
    let config = VolumeConfig {
        machine: Arc::new(machine.clone()),
        root: ROOT.into(),
        sizes: SIZES,
        observer: Box::new(drop),
    };
    Volume::new(config).unwrap()
}

fn recover_with_segment(name: &str, bytes: &[u8]) {
    recover_files(&[(&format!("{KEY}/{SEGMENT}"), GOOD_SEGMENT), (name, bytes)]);
}

/// Recovers the files once as those of a durable shard, and once as those of a replica.
fn recover_files(files: &[(&str, &[u8])]) {
    for is_replicated in [false, true] {
        let machine = small_machine();
        let root = Path::new(ROOT);
        let volume = volume_on(&machine);
        volume.create(KEY.incarnation, [KEY.shard.0]).unwrap();
        for (name, bytes) in files {
            let file = machine.open(&root.join(name), Access::Create).unwrap();
            file.write_at(0, &mut [IoSlice::new(bytes)]).unwrap();
        }
        if !is_replicated && let Ok(checked) = felix_log::check(Arc::new(machine.clone()), root, [KEY]) {
            assert_eq!(checked.count(), 1);
        }
        recover_and_read(&volume, is_replicated);
    }
}

fn recover(volume: &Volume, is_replicated: bool) -> Arc<Recovering> {
    let listener = Arc::new_cyclic(|this: &Weak<Recovering>| {
        let retention = Retention {
            age: Duration::MAX,
            bytes: None,
            keeps_unfinished: false,
        };
        Recovering::new(volume.log(KEY, retention, this.clone()), is_replicated)
    });
    volume.open(&listener.log);
    finish_work(volume);
    listener
}

fn finish_work(volume: &Volume) {
    assert!((0..MAX_STEPS).any(|_| !Worker::ALL.into_iter().any(|worker| volume.step(worker))));
}

/// Asserts that a log is either refused, or answers each of its offsets with a batch or a gap.
fn recover_and_read(volume: &Volume, is_replicated: bool) {
    let listener = recover(volume, is_replicated);
    let status = listener.log.status();
    if status.state != ShardState::Open {
        return;
    }
    let mut reader = Reader::new(Arc::clone(&listener.log));
    let mut next = status.offsets.start;
    while next < status.offsets.end {
        let behind = match reader.read(next, 1000) {
            Ok(Read::Batches(batches)) => batches.last().map(felix_wire::Batch::next_offset),
            Ok(Read::Gap(gap)) => gap.to,
            Err(_) => return,
        };
        assert!(behind > Some(next), "a read at {next} ends at {behind:?}");
        next = behind.unwrap();
    }
}

/// A listener that passes what recovery replays to the parsers of producers, named subscriptions and Raft members.
struct Recovering {
    log: Arc<ShardLog>,
    core: Mutex<Shard>,
    replica: Option<Mutex<Replica>>,
}

impl Recovering {
    fn new(log: Arc<ShardLog>, is_replicated: bool) -> Self {
        let shard = ShardConfig {
            incarnation: KEY.incarnation,
            shard: KEY.shard,
            term: Term(1),
            reached: Reached::Synced,
            ring_bytes: 6000,
            limits: Limits::default(),
        };
        let id = ReplicaId(1);
        let config = ReplicaConfig {
            shard,
            placement: Placement {
                id,
                brokers: [(id, 1)].into(),
                wanted: [id].into(),
                preferred: id,
                leader_stays: false,
                highest: id,
                forced: None,
            },
            budget: ReplicationBudget::new(felix_replication::Limits::new(1 << 20)),
            floor: Offset::ZERO,
            seed: 0,
            now: Nanos(0),
        };
        Self {
            replica: is_replicated.then(|| Mutex::new(Replica::new(config, Arc::clone(&log)))),
            core: Mutex::new(Shard::new(shard)),
            log,
        }
    }
}

impl LogListener for Recovering {
    fn replay(&self, recalled: Replayed<'_>) {
        let mut core = self.core.lock().unwrap();
        match (&self.replica, recalled) {
            (Some(replica), _) => replica.lock().unwrap().replay(recalled),
            (None, Replayed::Summary(summary)) => core.load_summary(summary),
            (None, Replayed::Batch(batch)) => core.replay_batch(batch),
            (None, Replayed::Hole) => core.replay_hole(),
        }
    }

    fn opened(&self, end: End) {
        self.core.lock().unwrap().resume(end.offset, end.term, end.time);
    }

    fn summary(&self) -> Vec<u8> {
        self.core.lock().unwrap().summary()
    }

    fn is_replicated(&self) -> bool {
        self.replica.is_some()
    }

    fn may_remove_below(&self, _: Offset) -> bool {
        true
    }

    fn synced_to(&self, _: Offset) {}
    fn failed(&self) {}
    fn capacity_changed(&self) {}
    fn removed_below(&self, _: Offset) {}
}

#[cfg(test)]
#[path = "corpus.rs"]
mod corpus;

#[cfg(test)]
mod tests {
    use std::fs;

    use felix_log::BatchKind;
    use felix_wire::{Batch, HEADER_LEN};

    use super::*;

    /// A shared file with the batches of the good segment, before and after it gets its footer.
    fn written_shared_files() -> [Vec<u8>; 2] {
        let machine = small_machine();
        let volume = volume_on(&machine);
        volume.finalize();
        volume.create(KEY.incarnation, [KEY.shard.0]).unwrap();
        let listener = recover(&volume, false);
        for start in checksums::of_batches(&mut GOOD_SEGMENT.to_vec()) {
            let length = HEADER_LEN + checksums::length_at(GOOD_SEGMENT, start + 16).unwrap();
            let batch = Batch::check(GOOD_SEGMENT[start..start + length].into()).unwrap();
            // The first request creates the segment, and the second reserves the space.
            for _ in 0..2 {
                listener.log.reserve(length, BatchKind::Records).ok();
                finish_work(&volume);
            }
            listener
                .log
                .reserve(length, BatchKind::Records)
                .unwrap()
                .append(batch);
            finish_work(&volume);
        }
        // The header gets a checkpoint after some ticks.
        for _ in 0..5 {
            volume.tick();
            finish_work(&volume);
        }
        let contents = || {
            let files = &machine.state().files;
            let mut names = files.names.iter();
            let (_, inode) = names.find(|(path, _)| path.contains("/shared-")).unwrap();
            files.inodes[*inode].cached.clone()
        };
        let open = contents();
        volume.stop(Duration::MAX);
        [open, contents()]
    }

    #[test]
    fn the_fuzz_corpus_is_replayed() {
        for (name, target) in TARGETS {
            corpus::replay(&format!("../fuzz/corpus/{name}.hex"), target);
        }
    }

    /// Otherwise the fuzzer would only ever see the parsers refuse a checksum.
    #[test]
    fn checksums_are_corrected_as_the_broker_computes_them() {
        let check = |path: &str, checksum_at: usize, correct: &dyn Fn(&mut [u8])| {
            let good = fs::read(format!("../../tests/released/{path}")).unwrap();
            let mut wrong = good.clone();
            wrong[checksum_at] ^= 1;
            assert!(corrected(&wrong, correct) == good, "{path}");
        };
        check(
            &format!("0.2.0/volumes/0/logs/{KEY}/{SEGMENT}"),
            16,
            &checksums::of_segment,
        );
        for checksum_at in [16, 4096 + 16, 8192 + 16] {
            check(
                "log-2/logs/307df8d09ab1b17120aa3d7ce9ae35d3-0/00000000000000000002.log",
                checksum_at,
                &|bytes| checksums::of_direct_segment(2, bytes).unwrap(),
            );
        }
        check("0.2.0/volumes/0/logs/journal-0", 1064, &checksums::of_journal);
        check("quorum-1/0/logs/journal-1", 1024, &checksums::of_journal);
        check("0.2.0/volumes/0/logs/notes", 79, &checksums::of_file);
        check("0.7.0/peers/replica/MsgAppend.bin", 107, &|bytes| {
            checksums::of_message(bytes).unwrap()
        });
    }

    #[test]
    fn checksums_of_shared_files_are_corrected_too() {
        let [open, closed] = written_shared_files();
        // The checkpoint, the first entry, the last table, and the footer.
        let checksums = [
            (&open, 296),
            (&open, 1032),
            (&closed, closed.len() - 20),
            (&closed, closed.len() - 4),
        ];
        for (good, checksum_at) in checksums {
            let mut wrong = good.clone();
            wrong[checksum_at] ^= 1;
            assert!(
                corrected(&wrong, checksums::of_shared_file) == *good,
                "at {checksum_at}"
            );
        }
    }
}
