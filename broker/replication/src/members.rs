//! The members of a Raft group, the steps of a membership change (joint consensus), and the control batch that stores them.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut};
use felix_wire::{Batch, IncomingBatch, Nanos};
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState};

use crate::ReplicaId;

/// The key of the control record that lists all members.
const KEY: &[u8] = b"members";

/// The members of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// A decision needs a majority of these.
    pub voters: BTreeSet<ReplicaId>,
    /// The voters before a change that is in progress. A decision needs a majority of these too.
    pub outgoing: BTreeSet<ReplicaId>,
    /// These get the log, but do not vote.
    pub learners: BTreeSet<ReplicaId>,
}

impl Members {
    /// A group of only these voters.
    pub fn of(voters: BTreeSet<ReplicaId>) -> Self {
        Self {
            voters,
            ..Self::default()
        }
    }

    /// Whether the replicas for which `counts` holds are a majority of the voters, and of the outgoing voters.
    pub fn are_majority(&self, counts: impl Fn(ReplicaId) -> bool) -> bool {
        [&self.voters, &self.outgoing]
            .iter()
            .all(|set| set.is_empty() || 2 * set.iter().filter(|id| counts(**id)).count() > set.len())
    }

    pub(crate) fn are_exactly(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        self.outgoing.is_empty() && self.learners.is_empty() && self.voters == *voters
    }

    /// The voters, the outgoing voters and the learners.
    pub fn all(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.union(&self.outgoing).chain(&self.learners).copied()
    }

    /// The next step towards `wanted`, if one can be taken now.
    pub(crate) fn step_to(
        &self,
        wanted: &BTreeSet<ReplicaId>,
        has_caught_up: impl Fn(&ReplicaId) -> bool,
    ) -> Option<Self> {
        let mut next = self.clone();
        if !self.outgoing.is_empty() {
            next.outgoing.clear();
        } else if let Some(unwanted) = self.learners.difference(wanted).next() {
            next.learners.remove(unwanted);
        } else if let Some(new) = wanted
            .difference(&self.voters)
            .find(|id| !self.learners.contains(id))
        {
            next.learners.insert(*new);
        } else if self.voters != *wanted && self.learners.iter().all(has_caught_up) {
            next = Self {
                outgoing: next.voters,
                ..Self::of(wanted.clone())
            };
        } else {
            return None;
        }
        Some(next)
    }

    /// The change to `next` as the library takes it. It always goes through a joint configuration, because a forced bootstrap replaces
    /// all voters.
    pub(crate) fn changes_to(&self, next: &Self) -> Vec<ConfChangeV2> {
        let mut changes = Vec::new();
        // An empty change leaves the joint configuration.
        changes.extend((!self.outgoing.is_empty()).then(ConfChangeV2::default));
        let mut change = ConfChangeV2 {
            transition: ConfChangeTransition::Explicit,
            ..Default::default()
        };
        for (change_type, ids) in [
            (ConfChangeType::AddNode, &next.voters - &self.voters),
            (ConfChangeType::AddLearnerNode, &next.learners - &self.learners),
            (
                ConfChangeType::RemoveNode,
                &(&self.voters | &self.learners) - &(&next.voters | &next.learners),
            ),
        ] {
            for ReplicaId(node_id) in ids {
                change.changes.push(ConfChangeSingle {
                    change_type,
                    node_id,
                    ..Default::default()
                });
            }
        }
        if !change.changes.is_empty() {
            changes.push(change);
            changes.extend(next.outgoing.is_empty().then(ConfChangeV2::default));
        }
        changes
    }

    pub(crate) fn to_batch(&self, now: Nanos) -> IncomingBatch {
        let mut value = Vec::new();
        self.encode(&mut value);
        IncomingBatch::control(now, KEY, &value).expect("the record is small")
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        let ids = |set: &BTreeSet<ReplicaId>| set.iter().map(|id| id.0).collect();
        ConfState {
            voters: ids(&self.voters),
            voters_outgoing: ids(&self.outgoing),
            learners: ids(&self.learners),
            ..Default::default()
        }
    }

    pub(crate) fn in_batch(batch: &Batch) -> Option<Self> {
        if batch.control_key() != Some(KEY) {
            return None;
        }
        let mut record = batch.control_records().next()?;
        Self::decode(&mut record.value)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for set in [&self.voters, &self.outgoing, &self.learners] {
            out.put_u8(set.len() as u8);
            set.iter().for_each(|id| out.put_u64_le(id.0));
        }
    }

    pub(crate) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let mut set = || -> Option<BTreeSet<ReplicaId>> {
            (0..bytes.try_get_u8().ok()?)
                .map(|_| bytes.try_get_u64_le().ok().map(ReplicaId))
                .collect()
        };
        Some(Self {
            voters: set()?,
            outgoing: set()?,
            learners: set()?,
        })
    }
}
