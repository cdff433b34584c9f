//! Tests of damaged files: one block or a run of blocks is zeroed, or a file is cut short or missing. Acknowledged records may vanish without a gap
//! only if they came after the last tick before a crash, and were in a segment or in the last commit of the journal.

use std::time::Duration;

use felix_log::{
    Finding, Import, OFFSET_JUMP, PossibleLoss, Retention, ShardState, Worker, check, check_shared_files,
};
use felix_wire::{HEADER_LEN, Offset};
use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    corruption::Corruption,
    dice::Dice,
    direct::is_direct_segment,
    file_system::{BLOCK, FileSystem, Loss},
    machine::{FakeMachine, Fault, FaultKind},
    model::FRAME,
    scenarios::{HOUR, LARGE, POWER_LOSS, SIZES, SMALL, broker, publish, read_all},
};

/// Bytes before each batch in the journal.
const ENTRY_HEADER: usize = 48;

impl Broker {
    /// Damages a file of a stopped broker, and updates what the models allow. Returns whether `check` reports damage. If it does
    /// not, the models allow no gap.
    pub(crate) fn corrupt(&self, path: &str, corruption: &Corruption) -> bool {
        let mut state = self.machine.state();
        state.fault = None;
        state.lose_power(Loss::Nothing);
        let contents =
            |files: &FileSystem, path: &str| Some(files.inodes[*files.names.get(path)?].cached.clone());
        let mut bytes = contents(&state.files, path).unwrap();
        corruption.apply(&mut state.files, path);
        // If earlier damage has taken the header of a direct segment, its marker had the last copy of the key.
        let without_key = direct_segment_of_marker(path)
            .filter(|_| matches!(corruption, Corruption::Missing))
            .and_then(|segment| contents(&state.files, &segment))
            .filter(|segment| !is_direct_segment(segment));
        drop(state);
        if matches!(corruption, Corruption::Missing) {
            self.record_missing_segment(path);
        }
        let is_named = self.check_names_damage();
        let is_journal = path.contains("/journal-");
        let mut lost = match corruption {
            Corruption::Zeros(block) => block.clone(),
            Corruption::TruncatedAt(length) => *length..usize::MAX,
            Corruption::Missing => 0..usize::MAX,
        };
        let hits_header = path.ends_with(".log") && is_direct_segment(&bytes) && lost.contains(&BLOCK);
        let leaves_nothing = lost == (0..usize::MAX);
        assert!(
            is_named || !hits_header || leaves_nothing,
            "check overlooks a lost header"
        );
        if let Some(segment) = without_key {
            bytes = segment;
        }
        let looks_torn = if is_journal {
            corruption.hits_last_commit(&bytes)
        } else {
            path.ends_with(".log")
        };
        if is_journal && lost.start < 1024 {
            lost.end = usize::MAX;
        }
        let head = if is_journal { ENTRY_HEADER } else { FRAME };
        for (key, clients) in &self.catalogue {
            let model = &mut clients.lock().unwrap().model;
            model.may_jump |= is_named && (is_journal || path.contains(&key.to_string()));
            // Without its marker, a segment whose first frame is damaged later has an unknown end.
            model.may_jump |= path.contains(&format!("{key}/format"));
            let mut follows_loss = false;
            for entry in &mut model.entries {
                let mut places = memmem::find_iter(&bytes, &entry.batch.bytes()[..HEADER_LEN]);
                let is_hit = places
                    .any(|at| at.saturating_sub(head) < lost.end && lost.start < at + entry.batch.len());
                let is_recent = entry.offsets.end > model.checkpointed;
                if is_hit && is_recent && looks_torn {
                    model.may_end_at.get_or_insert(entry.offsets.start);
                }
                entry.is_flipped |= is_named && (is_hit || (follows_loss && (is_recent || is_journal)));
                follows_loss |= is_hit;
            }
        }
        is_named
    }

    /// Marks the batches that a missing file had, if it was a segment.
    fn record_missing_segment(&self, path: &str) {
        for (key, clients) in &self.catalogue {
            let folder = format!("{ROOT}/{key}/");
            let base_of = |path: &str| {
                let name = path.strip_prefix(&folder)?.strip_suffix(".log")?;
                name.parse().ok().map(Offset)
            };
            let Some(base) = base_of(path) else { continue };
            let names = self.machine.state().files.names.clone();
            let bases = names.keys().filter_map(|name| base_of(name));
            let offsets = base..bases
                .filter(|next| *next > base)
                .min()
                .unwrap_or(Offset(u64::MAX));
            for entry in &mut clients.lock().unwrap().model.entries {
                entry.is_missing |= offsets.contains(&entry.offsets.start);
            }
        }
    }

    fn check_names_damage(&self) -> bool {
        let logs = check(&self.machine, ROOT.as_ref(), self.catalogue.keys().copied()).unwrap();
        let mut findings = logs.flat_map(|log| log.unwrap().findings);
        findings.any(|finding| !matches!(finding, Finding::IncompleteWrite(_)))
            || !check_shared_files(&self.machine, ROOT.as_ref())
                .unwrap()
                .is_empty()
    }

    /// Runs a tick to its end. From then on, records that were acknowledged before it may no longer vanish without a gap.
    pub(crate) fn tick_and_checkpoint(&self) {
        let promised: Vec<Offset> = self
            .shards
            .iter()
            .map(|shard| shard.clients().model.promised)
            .collect();
        self.tick_after(Duration::from_secs(1));
        self.settle();
        if self.machine.state().failures == 0 {
            for (shard, promised) in self.shards.iter().zip(promised) {
                shard.clients().model.checkpointed = promised;
            }
        }
    }
}

/// If `path` is the format marker of a direct segment, the path of that segment.
fn direct_segment_of_marker(path: &str) -> Option<String> {
    let (folder, rest) = path.split_once("/format2-")?;
    Some(format!("{folder}/{:0>20}.log", rest.split_once('-')?.0))
}

/// Damages a file, starts the broker, and returns the damaged offsets of each shard.
fn damaged_after(broker: &mut Broker, path: &str, corruption: &Corruption) -> Vec<Vec<(u64, u64)>> {
    assert!(
        broker.corrupt(path, corruption),
        "check does not name {corruption:?} in {path}"
    );
    assert!(broker.start());
    broker.settle();
    read_all(broker);
    let damaged = broker.shards.iter().map(|shard| shard.log.status().damaged);
    damaged
        .map(|ranges| ranges.iter().map(|range| (range.start.0, range.end.0)).collect())
        .collect()
}

fn segment(broker: &Broker, base: u64) -> String {
    format!("{ROOT}/{}/{base:020}.log", broker.shards[0].key)
}

#[test]
fn a_full_disk_keeps_the_end_of_a_log_after_a_power_loss_took_the_reserved_space() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, LARGE));
    broker.tick_and_checkpoint();
    broker.end(ProcessExit::Kill);
    assert!(broker.start());
    broker.settle();
    broker.end(ProcessExit::Kill);
    Corruption::Missing.apply(&mut broker.machine.state().files, "logs/notes.tmp");
    assert!(broker.start());
    broker.settle();

    // Only the journal knows this end.
    assert!(publish(&broker, 0..1, LARGE));
    broker.tick_and_checkpoint();
    broker.end(ProcessExit::Kill);
    let used = broker.machine.state().files.used();
    broker.machine.state().capacity = used;
    // Each of these processes empties the journal, and ends before it has opened the log.
    for _ in 0..2 {
        assert!(broker.start());
        assert!(broker.step(Worker::Volume, &mut Dice::new(0)));
        assert_eq!(broker.shards[0].log.hard_state().synced_to, Offset(2));
        broker.end(ProcessExit::Kill);
    }
}

#[test]
fn the_entries_after_a_zeroed_header_are_kept() {
    let mut broker = broker(1, SIZES);
    assert!((0..30).all(|_| publish(&broker, 0..1, SMALL)));
    broker.end(POWER_LOSS);
    let damaged = damaged_after(&mut broker, "logs/journal-0", &Corruption::Zeros(0..4096));
    assert!(
        matches!(damaged[0][..], [(0, 15), (30, end)] if end == 30 + OFFSET_JUMP),
        "{damaged:?}"
    );
}

#[test]
fn zeros_from_within_the_header_to_the_last_commit_are_not_taken_for_an_empty_journal() {
    for start in [8, 12, 128, 512] {
        let mut broker = broker(1, SIZES);
        assert!((0..3).all(|_| publish(&broker, 0..1, SMALL)));
        broker.end(POWER_LOSS);
        let damaged = damaged_after(&mut broker, "logs/journal-0", &Corruption::Zeros(start..4096));
        assert_eq!(damaged, [[(0, OFFSET_JUMP)]], "from {start}");
    }
}

#[test]
fn a_crash_while_a_zeroed_copy_of_the_header_is_written_again_causes_no_gap() {
    for (seed, syncs) in (0..20).flat_map(|seed| [(seed, 0), (seed, 1)]) {
        let mut broker = Broker::new(FakeMachine::new(seed), SIZES);
        broker.create(
            1,
            Retention {
                age: HOUR,
                bytes: None,
                keeps_unfinished: false,
            },
        );
        broker.settle();
        assert!(publish(&broker, 0..1, SMALL));
        broker.end(POWER_LOSS);
        assert!(!broker.corrupt("logs/journal-0", &Corruption::Zeros(512..1024)));
        broker.machine.state().fault = Some(Fault {
            operation: "sync file",
            path: "journal-0",
            after: syncs,
            kind: FaultKind::Crash,
            loss: Loss::Half,
        });
        assert!(broker.start());
        broker.settle();
        broker.machine.state().fault = None;
        broker.restart(ProcessExit::PowerLoss(Loss::Half));
        assert_eq!(broker.shards[0].log.status().damaged, [], "seed {seed}");
        read_all(&broker);
    }
}

#[test]
fn append_times_do_not_go_back_after_an_offset_jump() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, LARGE));
    let path = segment(&broker, 0);
    broker.end(ProcessExit::Stop);
    damaged_after(&mut broker, &path, &Corruption::Missing);
    broker.machine.state().jump_clock(-20);
    broker.restart(ProcessExit::Kill);
    // The shard has forgotten the producer, and refuses its first batch.
    assert!((0..2).all(|_| publish(&broker, 0..1, SMALL)));
    let entries = &broker.shards[0].clients().model.entries;
    assert!(entries[0].batch.append_time() <= entries[1].batch.append_time());
}

#[test]
fn a_hole_in_the_journal_is_reported_to_a_shard_that_has_no_entry_after_it() {
    let mut broker = broker(2, SIZES);
    assert!(publish(&broker, 0..1, SMALL) && (0..10).all(|_| publish(&broker, 1..2, SMALL)));
    broker.end(POWER_LOSS);
    let damaged = damaged_after(&mut broker, "logs/journal-0", &Corruption::Zeros(1024..1536));
    assert_eq!(damaged[0], [(0, OFFSET_JUMP)]);
    assert!(publish(&broker, 0..2, SMALL));
    broker.restart(POWER_LOSS);
    assert!(
        broker.shards[0].log.status().offsets.end.0 < 2 * OFFSET_JUMP,
        "one loss causes one offset jump"
    );
}

#[test]
fn damage_to_files_without_records_causes_no_gap() {
    for corruption in [
        Corruption::Zeros(0..4096),
        Corruption::TruncatedAt(100),
        Corruption::Missing,
    ] {
        for name in [
            "journal-0",
            "journal-1",
            "notes",
            "00000000000000000000000000000001-0/state",
        ] {
            if matches!(corruption, Corruption::TruncatedAt(_)) && !name.starts_with("journal") {
                continue;
            }
            let mut broker = broker(1, SIZES);
            assert!(publish(&broker, 0..1, SMALL));
            broker.tick_and_checkpoint();
            broker.end(ProcessExit::Stop);
            assert_eq!(
                damaged_after(&mut broker, &format!("{ROOT}/{name}"), &corruption),
                [[]],
                "{name}"
            );
            broker.end(ProcessExit::Stop);
            assert!(
                !broker.check_names_damage(),
                "{name} is not made again after {corruption:?}"
            );
        }
    }
}

#[test]
fn a_missing_first_segment_is_not_taken_for_retention() {
    let mut broker = broker(1, SIZES);
    assert!((0..7).all(|_| publish(&broker, 0..1, LARGE)));
    let path = segment(&broker, 0);
    broker.end(ProcessExit::Stop);
    assert_eq!(
        damaged_after(&mut broker, &path, &Corruption::Missing),
        [[(0, 3)]]
    );
}

#[test]
fn a_missing_segment_gets_back_what_the_journal_has() {
    let mut broker = broker(1, SIZES);
    assert!((0..3).all(|_| publish(&broker, 0..1, SMALL)));
    let path = segment(&broker, 0);
    broker.end(POWER_LOSS);
    assert_eq!(damaged_after(&mut broker, &path, &Corruption::Missing), [[]]);
}

#[test]
fn a_busy_log_that_is_cut_short_skips_the_offsets_that_it_may_have_used() {
    let mut broker = broker(1, SIZES);
    assert!((0..2).all(|_| publish(&broker, 0..1, LARGE)));
    broker.tick_and_checkpoint();
    assert!(publish(&broker, 0..1, LARGE));
    let path = segment(&broker, 0);
    broker.end(POWER_LOSS);
    assert_eq!(
        damaged_after(&mut broker, &path, &Corruption::TruncatedAt(3000)),
        [[(1, 2 + OFFSET_JUMP)]]
    );
}

#[test]
fn a_missing_file_of_kept_entries_is_reported() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    fail_for_good(&broker, "write", ".log");
    broker.restart(POWER_LOSS);
    broker.end(POWER_LOSS);
    let names = broker.machine.state().files.list(ROOT);
    let kept = names
        .iter()
        .find(|name| name.starts_with("journal-kept-"))
        .unwrap();
    assert_eq!(
        damaged_after(&mut broker, &format!("{ROOT}/{kept}"), &Corruption::Missing),
        [[(0, OFFSET_JUMP)]]
    );
}

#[test]
fn damage_that_a_running_broker_finds_in_the_journal_is_left_for_the_next_start() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    Corruption::Zeros(1024..1536).apply(&mut broker.machine.state().files, "logs/journal-0");
    broker.end(ProcessExit::Stop);
    let damage = check_shared_files(&broker.machine, ROOT.as_ref()).unwrap();
    assert_eq!(damage[0].possible_loss, PossibleLoss::Records);
}

#[test]
fn a_volume_that_opens_no_log_imports_none() {
    let mut broker = broker(1, SIZES);
    fail_for_good(&broker, "read", "journal");
    broker.restart(ProcessExit::Stop);
    assert_eq!(broker.shards[0].log.state(), ShardState::Unreadable);
    let mut key = broker.shards[0].key;
    key.shard.0 += 1;
    let refusal = Import::begin(broker.volume(), key, 0).err().unwrap();
    assert!(refusal.to_string().contains("cannot open the log"), "{refusal}");
}

fn fail_for_good(broker: &Broker, operation: &'static str, path: &'static str) {
    broker.machine.state().fault = Some(Fault {
        operation,
        path,
        after: 0,
        kind: FaultKind::Permanent,
        loss: Loss::All,
    });
}
