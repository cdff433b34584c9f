//! Runs the ledger against a map with one item for each unacknowledged offset, and recovers it from its entries.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{ops::Range, time::Duration};

use felix_wire::{MemberId, Offset};
use proptest::{collection::vec, prelude::*};

use super::{ALL_OFFSETS, Ledger, LedgerEntry, Run, State};

/// No offset reaches this one.
const END: u64 = 40;
const NOW: Duration = Duration::from_secs(1000);
const DELAY: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
enum Step {
    /// The member gets the first records that wait, or new ones.
    Dispatch(MemberId, u64),
    Acknowledge(Range<u64>),
    Release(MemberId, Range<u64>),
    Nack(MemberId, Range<u64>),
    Lose(MemberId, Range<u64>),
    Postpone(MemberId, Range<u64>),
    Redrive(u64),
    Reset(u64),
    /// An entry is written if one is due. A damaged log lacks it, unless it `survives`.
    Write {
        survives: bool,
    },
}

fn steps() -> impl Strategy<Value = Step> {
    let member = || (1..3_u128).prop_map(MemberId);
    let range = || (0..END, 1..6_u64).prop_map(|(from, count)| from..from + count);
    prop_oneof![
        6 => (member(), 1..8_u64).prop_map(|(id, most)| Step::Dispatch(id, most)),
        5 => range().prop_map(Step::Acknowledge),
        2 => (member(), range()).prop_map(|(id, range)| Step::Release(id, range)),
        3 => (member(), range()).prop_map(|(id, range)| Step::Nack(id, range)),
        3 => (member(), range()).prop_map(|(id, range)| Step::Lose(id, range)),
        2 => (member(), range()).prop_map(|(id, range)| Step::Postpone(id, range)),
        1 => (0..END).prop_map(Step::Redrive),
        1 => (0..END / 2).prop_map(Step::Reset),
        6 => any::<bool>().prop_map(|survives| Step::Write { survives }),
    ]
}

/// What the log has to know of an unacknowledged record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Stored {
    failures: u32,
    losses: u8,
    is_postponed: bool,
    is_redriven: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Job {
    holder: Option<MemberId>,
    stored: Stored,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Model {
    next: u64,
    jobs: BTreeMap<u64, Job>,
}

impl Model {
    fn of(ledger: &Ledger) -> Self {
        let mut jobs = BTreeMap::new();
        for (range, run) in ledger.runs().within(ALL_OFFSETS) {
            let holder = match run.state {
                State::Held(hold) => Some(hold.member),
                State::Ready | State::Delayed(_) | State::Postponed(_) | State::Due => None,
            };
            let stored = Stored {
                failures: run.failures,
                losses: run.losses,
                is_postponed: matches!(run.state, State::Postponed(_)),
                is_redriven: run.is_redriven,
            };
            jobs.extend((range.start.0..range.end.0).map(|offset| (offset, Job { holder, stored })));
        }
        let next = ledger.next().0;
        Self { next, jobs }
    }

    /// All records that still have to be done, dispatched or not.
    fn unfinished(&self) -> BTreeMap<u64, Stored> {
        let dispatched = self.jobs.iter().map(|(offset, job)| (*offset, job.stored));
        let others = (self.next..END).map(|offset| (offset, Stored::default()));
        dispatched.chain(others).collect()
    }

    /// Takes the records in `range` away from the member that holds them.
    fn take_back(&mut self, id: MemberId, range: &Range<u64>, change: impl Fn(&mut Stored)) {
        for (_, job) in self.jobs.range_mut(range.clone()) {
            if job.holder.take_if(|holder| *holder == id).is_some() {
                change(&mut job.stored);
            }
        }
    }
}

struct World {
    ledger: Ledger,
    model: Model,
    /// What recovery finds in a log with all entries, and in a damaged one.
    recovered: Ledger,
    damaged: Ledger,
    entries: u64,
}

const fn offsets(range: &Range<u64>) -> Range<Offset> {
    Offset(range.start)..Offset(range.end)
}

fn recover(ledger: &mut Ledger, entry: LedgerEntry, is_whole: bool) {
    if is_whole || !entry.builds_on(ledger) {
        *ledger = Ledger::new(Offset::ZERO, true);
    }
    ledger.recover(entry);
}

impl World {
    fn new() -> Self {
        let ledger = Ledger::new(Offset::ZERO, true);
        Self {
            recovered: ledger.clone(),
            damaged: ledger.clone(),
            ledger,
            model: Model::default(),
            entries: 0,
        }
    }

    fn apply(&mut self, step: Step) {
        let Self { ledger, model, .. } = self;
        match step {
            Step::Dispatch(id, most) => self.dispatch(id, most),
            Step::Acknowledge(range) => {
                let range = range.start.min(model.next)..range.end.min(model.next);
                ledger.acknowledge(offsets(&range));
                model.jobs.retain(|offset, _| !range.contains(offset));
            }
            Step::Release(id, range) => {
                ledger.release(id, offsets(&range), |_| true);
                model.take_back(id, &range, |_| {});
            }
            Step::Nack(id, range) => {
                ledger.nack(id, offsets(&range), Some(Duration::ZERO), false, NOW);
                model.take_back(id, &range, |job| {
                    (job.failures, job.losses) = (job.failures + 1, 0)
                });
            }
            Step::Lose(id, range) => {
                ledger.lose(id, offsets(&range), NOW);
                model.take_back(id, &range, |job| job.losses += 1);
            }
            Step::Postpone(id, range) => {
                ledger.postpone(offsets(&range), DELAY, NOW, |run| run.hold_of(id).is_some());
                model.take_back(id, &range, |job| (job.is_postponed, job.losses) = (true, 0));
            }
            Step::Redrive(offset) => self.redrive(offset),
            Step::Reset(next) => {
                ledger.reset(Offset(next));
                model.next = next;
                model.jobs.clear();
            }
            Step::Write { survives } => self.write(survives),
        }
    }

    fn dispatch(&mut self, id: MemberId, most: u64) {
        let runs = self.ledger.runs();
        let new = (self.ledger.next()..Offset(END), Run::NEW);
        let (range, run) = runs
            .first_isolated()
            .or_else(|| runs.first_available())
            .unwrap_or(new);
        let range = range.start.0..range.end.0.min(range.start.0 + most);
        self.ledger.hold(offsets(&range), run.held_by(id, false));
        self.model.next = self.model.next.max(range.end);
        for offset in range {
            let job = self.model.jobs.entry(offset).or_default();
            assert!(
                job.holder.is_none() && !job.stored.is_postponed,
                "{offset}: {job:?}"
            );
            job.holder = Some(id);
        }
    }

    fn redrive(&mut self, offset: u64) {
        if offset < self.model.next {
            self.ledger.redrive(Offset(offset));
            let job = self.model.jobs.entry(offset).or_default();
            job.holder = None;
            job.stored = Stored {
                is_postponed: job.stored.is_postponed,
                is_redriven: true,
                ..Stored::default()
            };
        }
    }

    fn write(&mut self, survives: bool) {
        let ledger = &mut self.ledger;
        if !ledger.storage().is_due() {
            return;
        }
        let is_whole = !ledger.storage().has_base();
        let entry = if is_whole {
            LedgerEntry::whole(ledger, ALL_OFFSETS.end, NOW, NOW)
        } else {
            LedgerEntry::delta(ledger, NOW, NOW)
        };
        self.entries += 1;
        let end = Offset(self.entries);
        ledger.begin_changes();
        ledger.storage_mut().mark_written(is_whole, end, end);
        if survives {
            recover(&mut self.damaged, entry.clone(), is_whole);
            let found = BTreeSet::from_iter(Model::of(&self.damaged).unfinished().into_keys());
            let unfinished = self.model.unfinished().into_keys();
            let skipped = Vec::from_iter(unfinished.filter(|offset| !found.contains(offset)));
            assert_eq!(skipped, [], "a damaged log may repeat records, but not skip them");
        }
        recover(&mut self.recovered, entry, is_whole);
    }

    fn check(&self) {
        let Self { ledger, model, .. } = self;
        assert_eq!(Model::of(ledger), *model);
        let position = model.jobs.keys().next().unwrap_or(&model.next);
        assert_eq!(ledger.position(), Offset(*position));
        let count = |counts: fn(&Job) -> bool| model.jobs.values().filter(|job| counts(job)).count() as u64;
        let runs = ledger.runs();
        assert_eq!(runs.records(), count(|_| true));
        assert_eq!(runs.held_records(), count(|job| job.holder.is_some()));
        assert_eq!(runs.later_records(), count(|job| job.stored.is_postponed));
        if !ledger.storage().is_due() {
            let recovered = Model::of(&self.recovered).unfinished();
            assert_eq!(
                recovered,
                model.unfinished(),
                "the log lacks a change that is not due"
            );
        }
    }
}

proptest! {
    #[test]
    fn a_ledger_agrees_with_its_model_and_recovers_from_its_entries(steps in vec(steps(), 1..150)) {
        let mut world = World::new();
        for step in steps {
            world.apply(step);
            world.check();
        }
    }
}
