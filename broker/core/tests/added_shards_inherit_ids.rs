//! A stream with a small window grows up to three times, while its shards crash and are restored. An id is remembered at least as long
//! as without a growth, and a duplicate's ack names its first record.

use felix_core::{Effect, FenceStep, ID_BYTES, ID_PAGE_KEY, PublisherId, Shard, ShardConfig};
use felix_wire::{Ack, Batch, IdWindow, IncomingBatch, Nanos, Offset, Origin, Reached, ShardId, Term};
use proptest::prelude::*;

use crate::ids_are_stored_once::with_id;
use crate::support::{config, origin};

const WINDOW: IdWindow = IdWindow(1);

struct DurableShard {
    core: Shard,
    /// Each batch has one record, so its index is its offset.
    log: Vec<Batch>,
    /// The state file, and the number of batches that it covers.
    summary: (Vec<u8>, usize),
    /// Its parent, and that one's cut.
    parent: Option<(usize, Offset)>,
}

impl DurableShard {
    fn new(number: usize, parent: Option<(usize, Offset)>) -> Self {
        let mut core = Shard::new(ShardConfig {
            shard: ShardId(number as u32),
            reached: Reached::Synced,
            ..config(1 << 20)
        });
        core.set_id_window(WINDOW);
        Self {
            core,
            log: Vec::new(),
            summary: (Vec::new(), 0),
            parent,
        }
    }

    fn lacks_ids(&self) -> bool {
        self.parent.is_some() && self.core.next_id_page().is_some()
    }

    fn publish(&mut self, origin: Origin, id: u8) -> Ack {
        let mut effects = Vec::new();
        self.core.open_publisher(origin.producer, origin.epoch, false);
        let _ = self
            .core
            .publish(PublisherId(0), with_id(origin, id), Nanos(1), &mut effects);
        if let Some(Effect::Write(batch)) = effects.first() {
            self.log.push(batch.clone());
            self.core.synced_to(self.core.end(), &mut effects);
        }
        ack_in(&effects)
    }

    fn fence(&mut self, shards: usize) -> Offset {
        let FenceStep::Append(fence) = self.core.prepare_fence(shards as u32, Nanos(1)) else {
            panic!("the shard has this fence")
        };
        self.log.push(self.core.append_control(fence, Nanos(1)));
        self.core.synced_to(self.core.end(), &mut Vec::new());
        self.core.tail()
    }

    /// Loses what is not synced, and replays those other batches that are `kept`.
    fn recover(&mut self, kept: fn(&&Batch) -> bool) {
        let tail = self.core.tail();
        self.log.truncate(tail.0 as usize);
        self.core = Shard::new(self.core.config());
        self.core.load_summary(&self.summary.0);
        for batch in self.log[self.summary.1..].iter().filter(kept) {
            self.core.replay_batch(batch);
        }
        self.core.resume(tail, Term(0), Nanos(1));
    }

    fn summarize(&mut self) {
        self.summary = (self.core.summary(), self.core.tail().0 as usize);
    }
}

fn ack_in(effects: &[Effect]) -> Ack {
    for effect in effects {
        if let Effect::Ack { entry, .. } = effect {
            return entry.unwrap();
        }
    }
    panic!("no answer in {effects:?}")
}

#[derive(Clone, Debug)]
enum Step {
    Publish,
    Grow,
    Inherit,
    Summarize,
    Crash,
    Restore,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        30 => Just(Step::Publish),
        2 => Just(Step::Grow),
        30 => Just(Step::Inherit),
        4 => Just(Step::Summarize),
        4 => Just(Step::Crash),
        1 => Just(Step::Restore),
    ]
}

fn inherit_page(shards: &mut [DurableShard], child: usize) {
    if let Some((parent, cut)) = shards[child].parent
        && let Some(from) = shards[child].core.next_id_page()
        && !shards[parent].lacks_ids()
    {
        let page = shards[parent].core.id_page(from, cut, 5);
        let batch = IncomingBatch::control(Nanos(1), ID_PAGE_KEY, &page).unwrap();
        let DurableShard { core, log, .. } = &mut shards[child];
        log.push(core.append_control(batch, Nanos(1)));
    }
}

proptest! {
    #[test]
    fn growths_shorten_no_window(steps in prop::collection::vec((step(), 0..40_u8), 1..300)) {
        run(steps);
    }
}

/// The id also chooses the shard of each step.
fn run(steps: Vec<(Step, u8)>) {
    let mut shards = vec![DurableShard::new(0, None)];
    let mut stored = Vec::new();
    for (producer, (step, id)) in (1..).zip(steps) {
        let count = shards.len();
        let number = usize::from(id) % count;
        let shard = &mut shards[number];
        match step {
            Step::Publish if !shard.lacks_ids() => {
                let ack = shard.publish(origin(producer, 0, 0), id);
                let record = (id, ack.ancestor.map_or(number, usize::from), ack.base_offset);
                if ack.duplicate {
                    assert!(stored.contains(&record), "an ack names another record");
                } else {
                    let mut window = stored.iter().rev().take(WINDOW.ids());
                    assert!(window.all(|(other, ..)| *other != id), "an id is stored twice");
                    stored.push(record);
                }
            }
            Step::Grow if count < 8 => {
                for parent in 0..count {
                    let cut = shards[parent].fence(2 * count);
                    shards.push(DurableShard::new(count + parent, Some((parent, cut))));
                }
            }
            Step::Publish | Step::Grow => {}
            Step::Inherit => inherit_page(&mut shards, number),
            Step::Summarize => shard.summarize(),
            Step::Crash => shard.recover(|_| true),
            Step::Restore => {
                shard.summary = (Vec::new(), 0);
                shard.recover(|batch| !batch.is_control());
                shard.summarize();
            }
        }
        // The newest id pushes out the oldest only with the next batch.
        assert!(shards[number].core.id_bytes() <= (WINDOW.ids() as u64 + 1) * ID_BYTES);
    }
}

#[test]
fn a_duplicate_whose_ack_was_lost_gets_it_behind_the_fence() {
    let mut shard = DurableShard::new(0, None);
    shard.publish(origin(1, 0, 0), 7);
    let lost = shard.publish(origin(2, 0, 0), 7);
    shard.fence(2);
    let mut effects = Vec::new();
    shard
        .core
        .refuse_fenced(PublisherId(0), &with_id(origin(2, 0, 0), 7), &mut effects);
    assert_eq!(ack_in(&effects), lost);
}
