//! What the table has about one transactional id.

use std::collections::{BTreeMap, BTreeSet};

use felix_wire::ProducerId;

use super::{
    Account, Cause, Decision, Description, Init, MAX_TRANSACTION_BYTES, Markers, Outcome, Partition,
    ProducerIdAndEpoch, ProducerIds, State, TransactionalId,
};
use crate::{
    MAX_ELEMENTS,
    groups::{Now, stored::Change},
};

/// The memory of an id beside its strings, in trees whose nodes may be half empty.
const ID_BYTES: usize = 800;
/// The further memory of an unfinished transaction: the first nodes of its trees, and the task that sends its markers.
const UNFINISHED_BYTES: usize = 2048;
/// The memory of a partition, a group or an offset beside its strings.
const ELEMENT_BYTES: usize = 160;
// The codec has to read every entry that was stored.
const _: () = assert!(MAX_TRANSACTION_BYTES as usize / ELEMENT_BYTES < MAX_ELEMENTS);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) account: Account,
    pub(super) producer: ProducerId,
    pub(super) instance: ProducerIdAndEpoch,
    /// The former instance that may go on, because no other client has replaced it.
    pub(super) heir: Option<ProducerIdAndEpoch>,
    /// The latest former instance whose last transaction was committed. The outcomes of lower epochs are unknown.
    pub(super) committed_by: Option<ProducerIdAndEpoch>,
    pub(super) timeout_ms: i32,
    /// When the producer or its last transaction began, in milliseconds since 1970.
    pub(super) used_at_ms: i64,
    /// The number of the last transaction.
    pub(super) number: u64,
    pub(super) state: State,
    /// Whether the producer has aborted a transaction in this epoch.
    pub(super) has_aborted: bool,
    pub(super) partitions: BTreeSet<Partition>,
    pub(super) groups: BTreeSet<String>,
    /// The keys and values that a commit writes to the table.
    pub(super) offsets: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Entry {
    /// Flink takes the epoch 0 as proof that an id was never used.
    pub(super) fn new(request: &Init, ids: ProducerIds, now: Now) -> Self {
        Self {
            account: request.account.clone(),
            producer: ids.in_shards,
            instance: ProducerIdAndEpoch {
                producer_id: ids.kafka,
                epoch: 0,
            },
            heir: request.current,
            committed_by: None,
            timeout_ms: request.timeout_ms,
            used_at_ms: now.wall_ms,
            number: 0,
            state: State::Empty,
            has_aborted: false,
            partitions: BTreeSet::new(),
            groups: BTreeSet::new(),
            offsets: BTreeMap::new(),
        }
    }

    pub(super) fn bytes(&self, id: &TransactionalId) -> u64 {
        let names = id.owner.len() + id.name.len() + self.account.team.len() + self.account.client.len();
        let partitions = self.partitions.iter().map(|partition| partition.topic.len());
        let groups = self.groups.iter().map(String::len);
        let offsets = self
            .offsets
            .iter()
            .map(|(key, value)| 2 * key.len() + value.len());
        let elements = partitions.chain(groups).chain(offsets);
        let elements: usize = elements.map(|bytes| bytes + ELEMENT_BYTES).sum();
        let unfinished = if self.state.is_unfinished() {
            UNFINISHED_BYTES
        } else {
            0
        };
        (ID_BYTES + names + unfinished + elements) as u64
    }

    /// Whether the coordinator has aborted the transaction of `instance`, which has neither aborted too nor got a new epoch since.
    pub(super) fn awaits_abort_by(&self, instance: ProducerIdAndEpoch) -> bool {
        let is_aborted = matches!(self.state, State::PrepareAbort | State::CompleteAbort);
        is_aborted && !self.has_aborted && self.heir == Some(instance)
    }

    /// Ends the open transaction, and returns the offsets that are committed with it.
    pub(super) fn decide(&mut self, outcome: Outcome) -> Vec<Change> {
        let offsets = std::mem::take(&mut self.offsets);
        match outcome {
            Outcome::Commit => {
                self.state = State::PrepareCommit;
                Vec::from_iter(offsets)
            }
            Outcome::Abort => {
                self.state = State::PrepareAbort;
                Vec::new()
            }
        }
    }

    /// The markers that shards may still lack.
    pub(super) fn decision(&self, id: &TransactionalId, cause: Cause) -> Option<Decision> {
        let outcome = match self.state {
            State::PrepareCommit => Outcome::Commit,
            State::PrepareAbort => Outcome::Abort,
            State::Empty | State::Ongoing | State::CompleteCommit | State::CompleteAbort => return None,
        };
        Some(Decision {
            id: id.clone(),
            markers: self.markers(self.partitions.iter().cloned().collect()),
            outcome,
            cause,
        })
    }

    pub(super) fn finish(&mut self, outcome: Outcome) {
        self.state = match outcome {
            Outcome::Commit => State::CompleteCommit,
            Outcome::Abort => State::CompleteAbort,
        };
        self.partitions.clear();
        self.groups.clear();
    }

    pub(super) const fn markers(&self, partitions: Vec<Partition>) -> Markers {
        Markers {
            producer: self.producer,
            instance: self.instance,
            number: self.number,
            follows_abort: self.has_aborted,
            partitions,
        }
    }

    pub(super) fn describe(&self, id: &TransactionalId) -> Description {
        let name = |partition: &Partition| (partition.topic.clone(), partition.index);
        Description {
            id: id.clone(),
            account: self.account.clone(),
            instance: self.instance,
            producer: self.producer,
            number: self.number,
            state: self.state,
            timeout_ms: self.timeout_ms,
            started_at_ms: self.state.is_unfinished().then_some(self.used_at_ms),
            partitions: self.partitions.iter().map(name).collect(),
            groups: self.groups.iter().cloned().collect(),
        }
    }
}
