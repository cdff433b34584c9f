//! Randomised runs, in which a seed chooses everything: sizes, clients, the order of the threads, faults and crashes.
//!
//! `FELIX_SEEDS=0..20000` runs a range of seeds. `FELIX_SEEDS=7` runs one, and prints every operation on the disk.

use std::{
    env, fmt, panic,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use felix_log::{
    BatchKind, Finding, Retention, ShardKey, ShardState, Sizes, Worker, check, check_shared_files,
    is_resource_exhausted,
};
use felix_wire::{Nanos, Offset};
use memchr::memmem;

use crate::{
    ages::check_expiry,
    broker::{Broker, ProcessExit, ROOT},
    corruption::{Corruption, is_journal, pick_file},
    dice::Dice,
    file_system::Loss,
    machine::{DirectIo, FakeMachine, Fault, FaultKind, Resource, VOLUME},
    model::FRAME,
    shard::{PRODUCERS, Served},
};

/// Number of seeds that are run unless a range is given.
const DEFAULT_SEEDS: u64 = 500;
const ACTIONS: usize = 200;

#[test]
fn core_and_log_agree_with_the_model() {
    let number = |text: &str| -> u64 {
        text.parse()
            .expect("FELIX_SEEDS is a seed such as 7 or a range such as 0..20000")
    };
    let seeds = match env::var("FELIX_SEEDS") {
        Ok(text) => match text.split_once("..") {
            Some((from, to)) => number(from)..number(to),
            None => number(&text)..number(&text) + 1,
        },
        Err(_) => 0..DEFAULT_SEEDS,
    };
    let began = Instant::now();
    let runs = seeds.end - seeds.start;
    let mut counts = Counts::default();
    let mut failed = Vec::new();
    for seed in seeds {
        match panic::catch_unwind(|| Run::new(seed, runs == 1, counts).run()) {
            Ok(more) => counts = more,
            Err(_) => {
                println!("seed {seed} fails; FELIX_SEEDS={seed} runs it alone");
                failed.push(seed);
            }
        }
    }
    assert!(failed.is_empty(), "the seeds {failed:?} fail");
    println!("{runs} seeds in {:.1?}: {counts:?}", began.elapsed());
    if runs >= DEFAULT_SEEDS {
        counts.assert_that_every_case_occurred();
    }
}

#[test]
fn check_names_a_file_that_has_lost_only_zeros_before_a_slice() {
    let counts = Run::new(2_281_600_352, false, Counts::default()).run();
    assert!(counts.named_by_check > 0, "{counts:?}");
}

#[test]
fn a_second_start_finds_no_damage_where_a_commit_was_torn_after_its_marker() {
    for seed in [2_170_700_855, 5_003_769, 5_004_825] {
        assert!(Run::new(seed, false, Counts::default()).run().restarts > 0);
    }
}

#[test]
fn only_removed_records_look_lost_without_the_marker_of_the_first_segment() {
    assert!(
        Run::new(5_000_702, false, Counts::default())
            .run()
            .corrupted_files
            > 0
    );
}

#[test]
fn a_batch_that_is_lost_before_its_ack_keeps_no_segment_from_expiring() {
    assert!(Run::new(385_101_120, false, Counts::default()).run().restarts > 0);
}

#[test]
fn damage_that_a_restart_finds_again_makes_a_new_log_jump_too() {
    assert!(
        Run::new(531_101_433, false, Counts::default())
            .run()
            .named_by_check
            > 0
    );
}

#[test]
fn a_damaged_batch_keeps_no_segment_from_expiring() {
    assert!(Run::new(3_089_600_417, false, Counts::default()).run().restarts > 0);
}

/// What the runs have come across. The states of logs are counted when a process ends.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    batches: usize,
    compressed_batches: usize,
    restarts: usize,
    full: usize,
    failed: usize,
    unreadable: usize,
    damaged: usize,
    shortened: usize,
    corrupted_files: usize,
    named_by_check: usize,
    direct_writes: usize,
    direct_refusals: usize,
    punched_holes: usize,
    kept_files: usize,
    settled_bytes: usize,
    jumps_after_early_acks: usize,
}

impl Counts {
    fn assert_that_every_case_occurred(self) {
        let counts = [
            self.batches,
            self.compressed_batches,
            self.restarts,
            self.full,
            self.failed,
            self.unreadable,
            self.damaged,
            self.shortened,
            self.corrupted_files,
            self.named_by_check,
            self.direct_writes,
            self.direct_refusals,
            self.punched_holes,
            self.kept_files,
            self.settled_bytes,
            self.jumps_after_early_acks,
        ];
        assert!(!counts.contains(&0), "the seeds miss a case: {self:?}");
    }
}

type Action = fn(&mut Run);

struct Run {
    broker: Broker,
    dice: Dice,
    /// Whether this run damages state files. Otherwise it damages the last batches of logs, for which only the state file proves
    /// that they were synced.
    damages_state_files: bool,
    /// Whether a file of the journal was damaged. Any later start may find that.
    has_damaged_journal: bool,
    has_corrupted_file: bool,
    /// Whether some log has not been recovered since a file was last corrupted.
    awaits_recovery: bool,
    /// Whether logs get a sync interval. Such a run damages no file, so each gap has to come from an early ack.
    has_sync_intervals: bool,
    counts: Counts,
}

impl Run {
    fn new(seed: u64, traces: bool, counts: Counts) -> Self {
        let mut dice = Dice::new(seed);
        let is_large = seed % 2 == 1;
        let sizes = Sizes {
            smallest_segment: dice.pick(&[300, 1000, 4000]),
            largest_segment: if is_large { 30_000 } else { 4000 },
            reservation: if is_large { 20_000 } else { dice.pick(&[100, 2000]) },
            margin: dice.pick(&[0, 1000]),
            shared_file: dice.pick(&[2000, 6000, if is_large { 40_000 } else { 3000 }]),
            held_file: dice.pick(&[2000, 6000]),
            small_commit: dice.pick(&[0, 400, 900, 900]),
            largest_commit: dice.pick(&[500, 5000, 5000]),
            smallest_extent: dice.pick(&[0, 0, 300, 600, 100_000]),
            entries: dice.pick(&[4, 1000, 1000]),
            slices: dice.pick(&[3, 1000, 1000]),
        };
        let machine = FakeMachine::new(dice.any());
        machine.state().traces = traces;
        machine.state().direct_io = DirectIo::pick(&mut dice);
        machine.state().can_punch = !dice.one_in(8);
        let mut broker = Broker::held(machine, sizes);
        if !dice.one_in(4) {
            broker.finalize();
        }
        Self {
            broker,
            damages_state_files: dice.one_in(2),
            has_damaged_journal: false,
            has_corrupted_file: false,
            awaits_recovery: false,
            has_sync_intervals: seed % 7 == 6,
            dice,
            counts,
        }
    }

    fn run(mut self) -> Counts {
        let usual: [(usize, Action); 6] = [
            (self.dice.pick(&[0, 10, 10]), Self::publish_steadily),
            (30, Self::act_as_client),
            (25, Self::step),
            (10, Self::settle),
            (5, Self::tick),
            (2, Self::restart),
        ];
        let [corrupt_file, flip]: [Action; 2] = if self.has_sync_intervals {
            [Self::change_sync_interval; 2]
        } else {
            [Self::corrupt_file, Self::flip]
        };
        // Each run leaves out some of these, so that one kind of fault does not always hide another.
        let faults: [Action; 11] = [
            Self::finalize,
            corrupt_file,
            Self::plan_fault,
            Self::plan_fault,
            Self::evict,
            flip,
            Self::fill,
            Self::free,
            Self::change_retention,
            Self::change_streams,
            Self::jump_clock,
        ];
        let weighted = usual
            .into_iter()
            .chain(faults.map(|fault| (self.dice.index(3), fault)));
        let actions: Vec<_> = weighted
            .flat_map(|(weight, action)| vec![action; weight])
            .collect();
        for _ in 0..ACTIONS {
            if self.broker.machine.state().has_crashed {
                self.restart();
            } else if self.broker.shards.is_empty() {
                self.create();
            } else {
                self.dice.pick(&actions)(&mut self);
            }
            self.allow_jumps_after_damage();
            self.awaits_recovery &= !self.broker.shards.iter().all(|shard| shard.is_served());
        }
        self.finish()
    }

    fn trace(&self, event: fmt::Arguments<'_>) {
        if self.broker.machine.state().traces {
            println!("{event}");
        }
    }

    fn finalize(&mut self) {
        if self.dice.one_in(4) {
            self.broker.finalize();
        }
    }

    fn act_as_client(&mut self) {
        act_as_client(&self.broker.shards, &self.broker.machine, &mut self.dice);
    }

    /// One shard gets large batches, with a commit after most of them.
    fn publish_steadily(&mut self) {
        let shard = self.dice.pick(&self.broker.shards);
        for _ in 0..self.dice.below(8) {
            if shard.is_served() {
                let producer = self.dice.index(PRODUCERS);
                shard.produce(producer, vec![self.dice.pick(&[20, 300, 800])]);
                shard.send(producer, BatchKind::Records, false);
            }
            if !self.dice.one_in(3) {
                self.broker.volume().step(Worker::Journal);
            }
        }
    }

    /// One thread does a step, and clients act whenever it waits for the disk.
    fn step(&mut self) {
        let shards = self.broker.shards.clone();
        let machine = self.broker.machine.clone();
        let dice = Mutex::new(Dice::new(self.dice.any()));
        self.broker.machine.state().meanwhile = Some(Arc::new(move || {
            // The lock is taken if the operation that waits is itself a client's.
            if let Ok(mut dice) = dice.try_lock()
                && dice.one_in(5)
            {
                act_as_client(&shards, &machine, &mut dice);
            }
        }));
        let workers = Worker::ALL
            .into_iter()
            .cycle()
            .skip(self.dice.index(Worker::ALL.len()));
        let worker = workers
            .take(Worker::ALL.len())
            .find(|worker| self.broker.volume().step(*worker));
        self.trace(format_args!("that was a step of {worker:?}"));
        self.broker.machine.state().meanwhile = None;
    }

    fn settle(&mut self) {
        self.broker.settle();
        for shard in &self.broker.shards {
            let status = shard.log.status();
            let has_reason = self.broker.machine.state().failures > 0;
            let is_opening = status.state == ShardState::Opening && status.stall_reason.is_none();
            assert!(
                !is_opening && (status.failure.is_none() || has_reason),
                "{status:?}"
            );
            assert!(
                !self.has_sync_intervals || status.damaged.is_empty(),
                "{status:?}"
            );
            status
                .damaged
                .into_iter()
                .for_each(|range| shard.clients().model.reported_damaged(range));
        }
    }

    fn tick(&mut self) {
        self.broker
            .tick_after(Duration::from_secs(self.dice.pick(&[1, 1, 10, 50])));
    }

    fn restart(&mut self) {
        for status in self.broker.shards.iter().map(|shard| shard.log.status()) {
            self.trace(format_args!("{status:?}"));
            self.counts.full += usize::from(status.state == ShardState::Full);
            self.counts.failed += usize::from(status.state == ShardState::Failed);
            self.counts.unreadable += usize::from(status.state == ShardState::Unreadable);
            self.counts.damaged += usize::from(!status.damaged.is_empty());
            self.counts.shortened += usize::from(status.offsets.start > Offset::ZERO);
        }
        self.counts.restarts += 1;
        self.counts.settled_bytes += self.broker.volume().journal_status().settled_bytes as usize;
        let ending = self.dice.pick(&[
            ProcessExit::Stop,
            ProcessExit::HastyStop,
            ProcessExit::Kill,
            ProcessExit::Kill,
            ProcessExit::Kill,
        ]);
        self.trace(format_args!("{ending:?}"));
        let shards = self.broker.shards.clone();
        let served: Vec<_> = shards.into_iter().filter(|shard| shard.is_served()).collect();
        self.broker.end(ending);
        let state = self.broker.machine.state();
        let is_orderly = matches!(ending, ProcessExit::Stop | ProcessExit::HastyStop)
            && state.failures + state.exhausted_calls == 0
            && state.capacity == VOLUME;
        drop(state);
        for shard in served.iter().filter(|_| is_orderly) {
            shard.clients().model.may_lose_early_acks = false;
        }
        let is_saved = is_orderly && matches!(ending, ProcessExit::Stop);
        if is_saved && !self.damages_state_files && !self.has_sync_intervals && !served.is_empty() {
            let shard = self.dice.pick(&served);
            let end = shard.clients().model.promised;
            self.flip_batch_below(&shard, end);
        }
        self.start();
    }

    /// Damages one file. Only one may be damaged at a time, so the broker first gets a tick without faults to recover from
    /// earlier ones.
    fn corrupt_file(&mut self) {
        self.broker.machine.state().capacity = VOLUME;
        self.broker.end(ProcessExit::Kill);
        self.broker.machine.state().fault = None;
        assert!(self.broker.start());
        self.settle();
        let work: [Action; 4] = [Self::act_as_client, Self::act_as_client, Self::step, Self::settle];
        for actions in [self.dice.pick(&[0, 40]), self.dice.pick(&[0, 10, 40])] {
            self.broker.tick_and_checkpoint();
            (0..actions).for_each(|_| self.dice.pick(&work)(self));
        }
        // Only the journal has these records, each in a commit of its own.
        for _ in 0..self.dice.pick(&[0, 2, 4]) {
            self.dice.pick(&self.broker.shards).produce(0, vec![1]);
            self.broker.flush();
        }
        let loss = self.dice.pick(&Loss::EACH);
        let ending = self
            .dice
            .pick(&[ProcessExit::Stop, ProcessExit::Kill, ProcessExit::PowerLoss(loss)]);
        self.broker.end(ending);
        for clients in self
            .broker
            .catalogue
            .values()
            .filter(|_| matches!(ending, ProcessExit::Stop))
        {
            let model = &mut clients.lock().unwrap().model;
            model.checkpointed = model.promised;
        }
        let state = self.broker.machine.state();
        let file = pick_file(&state.files, &mut self.dice).map(|path| {
            let length = state.files.inodes[state.files.names[&path]].cached.len();
            (path, Corruption::pick(&mut self.dice, length))
        });
        drop(state);
        if let Some((path, corruption)) = file {
            self.trace(format_args!("{ending:?}, and then {corruption:?} in {path}"));
            self.has_corrupted_file = true;
            self.awaits_recovery = true;
            self.counts.corrupted_files += 1;
            let is_named = self.broker.corrupt(&path, &corruption);
            self.counts.named_by_check += usize::from(is_named);
            self.has_damaged_journal |= is_named && is_journal(&path);
        }
        self.start();
    }

    fn allow_jumps_after_damage(&self) {
        for clients in self.broker.catalogue.values() {
            clients.lock().unwrap().model.may_jump |= self.has_damaged_journal;
        }
    }

    fn start(&mut self) {
        loop {
            if self.dice.one_in(2) {
                let loss = self.dice.pick(&Loss::EACH);
                self.trace(format_args!("power loss: {loss:?}"));
                self.broker.machine.state().lose_power(loss);
            }
            match self.dice.below(6) {
                0 => {}
                1 => self.plan_fault(),
                _ => self.broker.machine.state().fault = None,
            }
            if self.broker.start() {
                return;
            }
        }
    }

    fn plan_fault(&mut self) {
        use FaultKind::{Crash, Once, Permanent};
        let exhausted = Resource::random_fault(&mut self.dice);
        let (operation, most) = self.dice.pick(&[
            ("", 60),
            ("", 15),
            ("sync", 6),
            ("sync file", 3),
            ("write", 6),
            ("punch", 2),
        ]);
        self.broker.machine.state().fault = Some(Fault {
            operation,
            path: self
                .dice
                .pick(&["", "", "", ".log", "journal", "shared", "shared", "-0/"]),
            after: self.dice.below(most),
            kind: self.dice.pick(&[
                Crash, Crash, Crash, Once, Once, exhausted, exhausted, exhausted, Permanent,
            ]),
            loss: self.dice.pick(&Loss::EACH),
        });
    }

    fn evict(&mut self) {
        self.trace(format_args!("clean pages leave the cache"));
        self.broker.machine.state().files.evict();
    }

    fn flip(&mut self) {
        let shard = self.dice.pick(&self.broker.shards);
        match self.dice.below(4) {
            0 if self.damages_state_files => {
                let position = self.dice.index(80);
                // Until the log is recovered, the state file may be the only evidence that another file is damaged.
                if shard.is_served() || !self.awaits_recovery {
                    self.flip_in(&format!("{ROOT}/{}/state", shard.key), position);
                }
            }
            1 => {
                let names = self.broker.machine.state().files.names.clone();
                let files = Vec::from_iter(names.into_keys().filter(|path| is_journal(path)));
                if !files.is_empty() {
                    let (path, in_first_salt) = (self.dice.pick(&files), self.dice.index(8));
                    self.flip_in(&path, in_first_salt);
                }
            }
            _ => {
                // Damage looks like a torn write unless a later batch proves that the damaged one was synced.
                let clients = shard.clients();
                let model = &clients.model;
                // A batch that the next recovery may truncate proves nothing.
                let kept = model
                    .may_end_at
                    .map_or(model.promised, |end| end.min(model.promised));
                let last = model.within(Offset::ZERO..kept).last();
                let watermark = last.map_or(Offset::ZERO, |last| last.batch.stamp().synced);
                drop(clients);
                self.flip_batch_below(&shard, watermark);
            }
        }
    }

    /// Damages a batch or its frame: in its segment, in the journal or in both.
    fn flip_batch_below(&mut self, shard: &Served, watermark: Offset) {
        let model = &mut shard.clients().model;
        let count = model.within(Offset::ZERO..watermark).len();
        if count == 0 {
            return;
        }
        let any = self.dice.index(count);
        let entry = &mut model.entries[self.dice.pick(&[any, count - 1])];
        entry.is_flipped = true;
        self.trace(format_args!(
            "{:?} of {} may be damaged",
            entry.offsets, shard.key
        ));
        let names = self.broker.machine.state().files.names.clone();
        let folder = shard.key.to_string();
        let header = memmem::Finder::new(&entry.batch.bytes()[..felix_wire::HEADER_LEN]);
        for (path, inode) in names {
            if path.contains(&folder) || is_journal(&path) {
                let found = header.find(&self.broker.machine.state().files.inodes[inode].cached);
                if let Some(at) = found.filter(|_| !self.dice.one_in(4)) {
                    let position = at - FRAME + self.dice.index(FRAME + entry.batch.len());
                    self.has_damaged_journal |= is_journal(&path);
                    self.flip_in(&path, position);
                }
            }
        }
        if self.dice.one_in(2) {
            self.evict();
        }
    }

    fn flip_in(&mut self, path: &str, position: usize) {
        self.trace(format_args!("a bit flips at {position} in {path}"));
        let files = &mut self.broker.machine.state().files;
        if let Some(inode) = files.names.get(path) {
            files.inodes[*inode].flip_stored_bit(position, self.dice.below(8));
        }
    }

    fn fill(&mut self) {
        let free = self.dice.pick(&[0, 500, 2000, 5000]);
        self.trace(format_args!("{free} bytes are free"));
        let mut state = self.broker.machine.state();
        state.capacity = state.files.used() + free;
    }

    fn free(&mut self) {
        self.trace(format_args!("the disk has space"));
        self.broker.machine.state().capacity = VOLUME;
        self.tick();
        self.broker.end_exhaustion();
        self.settle();
        let has_resumed = self.broker.machine.state().failures == 0 && (0..4).any(|_| self.broker.flush());
        assert!(
            has_resumed || self.broker.machine.state().failures > 0,
            "publishing does not resume"
        );
    }

    fn retention(&mut self) -> Retention {
        let limits = if self.dice.one_in(3) {
            [None, Some(500), Some(30_000), Some(100_000)]
        } else {
            [None, None, Some(500), Some(3000)]
        };
        Retention {
            age: Duration::from_secs(self.dice.pick(&[60, 400, 1 << 30])),
            bytes: self.dice.pick(&limits),
            keeps_unfinished: false,
        }
    }

    fn change_retention(&mut self) {
        self.dice
            .pick(&self.broker.shards)
            .set_retention(self.retention());
    }

    fn create(&mut self) {
        let retention = self.retention();
        self.broker.create(self.dice.pick(&[1, 1, 2, 3, 6]), retention);
        if self.has_sync_intervals && !self.broker.shards.is_empty() {
            (0..3).for_each(|_| self.change_sync_interval());
        }
    }

    fn change_sync_interval(&mut self) {
        let interval = (!self.dice.one_in(4)).then_some(Duration::from_secs(2));
        let shard = self.dice.pick(&self.broker.shards);
        self.trace(format_args!("{} gets the sync interval {interval:?}", shard.key));
        shard.set_sync_interval(interval);
    }

    fn change_streams(&mut self) {
        if self.broker.shards.len() < 4 {
            self.create();
        } else {
            self.broker
                .delete(self.dice.pick(&self.broker.shards).key.incarnation);
        }
    }

    fn jump_clock(&mut self) {
        self.broker
            .machine
            .state()
            .jump_clock(self.dice.pick(&[-100_000, -20, 20, 100_000]));
    }

    /// Ends the run with a power loss, after which the disk works. Every log must then have all that it has promised, and accept
    /// more.
    fn finish(mut self) -> Counts {
        if self.dice.one_in(2) && !self.broker.machine.state().has_crashed {
            self.free();
        }
        let loss = self.dice.pick(&Loss::EACH);
        self.trace(format_args!("last power loss: {loss:?}"));
        self.broker.end(ProcessExit::PowerLoss(loss));
        self.broker.machine.state().fault = None;
        assert!(self.broker.start());
        self.check_files();
        self.settle();
        // A start must record a damaged journal in the hard states of all logs, and waits until it has the space.
        let is_waiting = |shard: &Arc<Served>| shard.log.state() == ShardState::Opening;
        if (self.has_corrupted_file || self.has_damaged_journal) && self.broker.shards.iter().all(is_waiting)
        {
            self.broker.machine.state().capacity = VOLUME;
            self.broker.tick_after(Duration::ZERO);
            self.settle();
        }
        assert_eq!(self.check_files(), 0, "recovery has left torn bytes");
        if self.dice.one_in(2) {
            check_expiry(&self.broker);
        }
        self.broker
            .shards
            .iter()
            .for_each(|shard| shard.produce(0, vec![1]));
        self.free();
        for shard in &self.broker.shards {
            shard.read_whole_log().unwrap();
            if self.has_sync_intervals {
                self.counts.jumps_after_early_acks += shard.log.jumps().len();
            }
            let entries = &shard.clients().model.entries;
            self.counts.batches += entries.len();
            self.counts.compressed_batches +=
                entries.iter().filter(|entry| entry.batch.is_compressed()).count();
        }
        let left = self
            .broker
            .volume()
            .unknown_names(|key| self.broker.catalogue.contains_key(&key))
            .unwrap();
        assert!(left.is_empty(), "deleted streams have left {left:?}");
        self.counts.kept_files += usize::from(self.broker.volume().journal_status().bytes.live > 10_000);
        let state = self.broker.machine.state();
        self.counts.direct_writes += state.direct_writes;
        self.counts.direct_refusals += state.direct_refusals;
        self.counts.punched_holes += state.punched_holes;
        self.counts
    }

    /// Asserts that `felix-broker check` does not report the remains of a crash as damage. Returns the bytes of torn writes.
    fn check_files(&self) -> u64 {
        let mut torn = 0;
        let shared = check_shared_files(&self.broker.machine, ROOT.as_ref()).unwrap();
        assert!(
            shared.is_empty() || self.has_corrupted_file || self.has_damaged_journal,
            "a crash has caused {shared:?}"
        );
        let keys: Vec<ShardKey> = self.broker.shards.iter().map(|shard| shard.key).collect();
        let checked = check(Arc::new(self.broker.machine.clone()), ROOT.as_ref(), keys).unwrap();
        for (shard, checked) in self.broker.shards.iter().zip(checked) {
            for finding in checked.unwrap().findings {
                match finding {
                    Finding::Damaged(range) => shard.clients().model.reported_damaged(range),
                    Finding::DamagedStateFile => {
                        assert!(
                            self.damages_state_files || self.has_corrupted_file,
                            "a crash has damaged a state file"
                        )
                    }
                    Finding::MissingStateFile
                    | Finding::MissingLastSegment(_)
                    | Finding::DamagedHeader(_)
                    | Finding::UnknownEnd => {
                        assert!(self.has_corrupted_file, "a crash has caused {finding:?}")
                    }
                    Finding::IncompleteWrite(bytes) => torn += bytes,
                }
            }
        }
        torn
    }
}

fn act_as_client(shards: &[Arc<Served>], machine: &FakeMachine, dice: &mut Dice) {
    let shard = dice.pick(shards);
    if !shard.is_served() {
        return;
    }
    machine.state().pass(Duration::from_nanos(dice.below(3)));
    let promised = shard.clients().model.promised;
    let from = Offset(dice.below(promised.0 + 1));
    let bytes = dice.pick(&[0, 600, 5000]);
    let read = match dice.below(16) {
        0 => shard.read(promised, bytes).map(drop),
        1 => shard.read(from, bytes).map(drop),
        2 => shard
            .read_log(from, bytes)
            .and_then(|next| shard.read_log(next, bytes))
            .map(drop),
        3 => {
            let time = shard
                .clients()
                .model
                .within(Offset::ZERO..from)
                .last()
                .map_or(0, |entry| entry.batch.append_time().0);
            shard.find_time(Nanos(time + dice.below(2)))
        }
        _ => {
            let producer = dice.index(PRODUCERS);
            let longest = dice.pick(&[20, 20, 20, 400]);
            for _ in 0..dice.pick(&[1, 1, 3]) {
                shard.produce(
                    producer,
                    (0..=dice.below(3)).map(|_| dice.index(longest)).collect(),
                );
            }
            let kind = if dice.one_in(10) {
                BatchKind::Control
            } else {
                BatchKind::Records
            };
            return shard.send(producer, kind, dice.one_in(4));
        }
    };
    let may_fail = read.as_ref().is_err_and(is_resource_exhausted) || machine.state().failures > 0;
    assert!(read.is_ok() || may_fail, "{read:?}");
}
