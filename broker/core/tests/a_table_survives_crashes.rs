//! A shard's table is stored in its log: a synced change survives crashes and retention, and the table stays within its limits.

use std::collections::BTreeMap;

use crate::support::{config, shard};
use felix_core::{Limits, ReplicatedState, Shard, StateUpdate, TableChange, TableFull};
use felix_wire::{Batch, Nanos, Offset, Term};
use proptest::{collection::vec, prelude::*};

const NOW: Nanos = Nanos(1);

fn change(shard: &mut Shard, changes: &[TableChange], room: u64) -> Result<Batch, TableFull> {
    let batch = shard.table().prepare(changes, room, NOW)?;
    Ok(shard.append_control(batch, NOW))
}

fn entries(shard: &Shard) -> Vec<TableChange> {
    let all = shard.table().with_prefix(&[]);
    all.map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

fn recover(log: &[Batch], (summary, from): &(Vec<u8>, Offset), end: Offset) -> Shard {
    let mut shard = shard(1 << 20);
    shard.load_summary(summary);
    let later = log.iter().filter(|batch| batch.base_offset() >= *from);
    later.for_each(|batch| shard.replay_batch(batch));
    shard.resume(end, Term(1), NOW);
    shard
}

proptest! {
    #[test]
    fn a_synced_value_gives_way_only_to_a_later_one(steps in vec((0..8, 0..3_u8), 0..120)) {
        let mut shard = shard(1 << 20);
        let mut log = Vec::new();
        let mut saved = (Vec::new(), Offset::ZERO);
        // For each key: the last value that was written, and the last that a writer has seen synced. Values rise.
        let mut written = BTreeMap::new();
        let mut synced = BTreeMap::new();
        for (value, (step, key)) in (1..=u8::MAX).zip(steps) {
            let tail = shard.tail();
            match step {
                0 | 1 => {
                    log.push(change(&mut shard, &[(vec![key], vec![value])], u64::MAX).unwrap());
                    written.insert(key, value);
                }
                2 => log.extend(shard.due_control_batch(NOW).map(|batch| shard.append_control(batch, NOW))),
                3 | 4 => {
                    shard.synced_to(shard.end(), &mut Vec::new());
                    synced.append(&mut written);
                }
                5 if shard.prepare_removal_below(tail) => {
                    log.retain(|batch| batch.base_offset() >= tail);
                    // A state file from before the removal is of no use any more.
                    saved = Default::default();
                }
                5 => {}
                6 => saved = (shard.summary(), tail),
                _ => {
                    log.retain(|batch| batch.next_offset() <= tail);
                    if key == 0 {
                        saved = Default::default();
                    }
                    shard = recover(&log, &saved, tail);
                    written.clear();
                }
            }
            for (key, value) in &synced {
                prop_assert!(shard.table().get(&[*key]) >= Some(&[*value][..]));
            }
        }
    }
}

#[test]
fn a_replica_has_the_leaders_table_also_from_a_snapshot() {
    let mut leader = shard(1 << 20);
    let mut follower = ReplicatedState::from_summary(&[], Limits::default());
    let pair = |key: &str, value: &str| (key.as_bytes().to_vec(), value.as_bytes().to_vec());
    for changes in [
        vec![pair("a", "1"), pair("ab", "2"), pair("b", "3")],
        vec![],
        vec![pair("a", "")],
    ] {
        follower.apply(&StateUpdate::of(
            &change(&mut leader, &changes, u64::MAX).unwrap(),
        ));
    }
    let mut snapshot = Vec::new();
    follower.summarize(&mut snapshot);
    let next = ReplicatedState::from_summary(&snapshot, Limits::default());
    let next = next.leader_shard(config(1 << 20), leader.end(), NOW);
    assert_eq!(entries(&next), [pair("ab", "2"), pair("b", "3")]);
    assert_eq!(next.table().with_prefix(b"a").count(), 1);
    assert_eq!(next.control_bytes(), leader.control_bytes());
    assert!(next.due_control_batch(NOW).is_none());
}

#[test]
fn a_full_table_takes_only_changes_that_do_not_grow() {
    let mut shard = shard(1 << 20);
    let large = |key: u8| [(vec![key], vec![key; 4000])];
    assert_eq!(change(&mut shard, &large(1), 1000).err(), Some(TableFull));
    let fits = [1, 2, 3].map(|key| {
        let room = 12_000 - shard.table().memory_bytes();
        change(&mut shard, &large(key), room).is_ok()
    });
    assert_eq!(fits, [true, true, false]);
    assert!(change(&mut shard, &large(2), 0).is_ok());
    assert!(change(&mut shard, &[(vec![1], vec![]), (vec![2], vec![])], 0).is_ok());
    assert_eq!(shard.control_bytes(), 0);
}
