//! The coordinator of transactions: all transactional ids, and what has to be stored and sent for them. The crate's README has the design.
//!
//! The caller has three duties:
//!
//! - It appends [`Transactions::next_unstored`] to its table. Before it responds to a request, also with an error, a later batch has to be
//!   synced. That shows that it still leads.
//! - It has the shards sync the markers of [`Transactions::add_partitions`] before it responds.
//! - It has them sync the markers of [`Transactions::take_decisions`] once the table is synced, and then calls [`Transactions::finish`].

mod entry;
mod producer;
mod quotas;
mod stored;
#[cfg(test)]
mod tests;
mod types;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use felix_wire::{ProducerEpoch, ProducerId};

use crate::{
    ErrorCode,
    groups::{Now, check_group_id, stored::Change},
};
use entry::Entry;
use producer::{Channel, Producer};
use quotas::Quotas;
pub use types::{
    Account, Begin, Caller, Cause, Decision, Description, Init, Markers, Outcome, Partition,
    ProducerIdAndEpoch, ProducerIds, Refused, State, TransactionalId,
};

/// Maximum `transaction.timeout.ms`. It is the default of Flink.
pub const MAX_TIMEOUT_MS: i32 = 3_600_000;
/// Maximum length of a transactional id in bytes.
pub const MAX_ID_BYTES: usize = 1024;
/// Maximum memory of a transaction's partitions and offsets. They are stored as one batch.
pub const MAX_TRANSACTION_BYTES: u64 = 2 << 20;
/// The error while the id's last transaction lacks markers. The caller may try again after [`Transactions::finish`].
pub const BUSY: ErrorCode = ErrorCode::ConcurrentTransactions;
/// The error while the unfinished transactions of a client or its team have used up their share. Clients retry it.
pub const NO_ROOM: ErrorCode = ErrorCode::CoordinatorNotAvailable;
/// The error at [`MAX_TRANSACTION_BYTES`].
pub const TOO_LARGE: ErrorCode = ErrorCode::PolicyViolation;
/// The error for a commit whose outcome is no longer known. Flink repeats its commits when it resumes. It logs this error, but would fail
/// at most others for ever.
const UNKNOWN_OUTCOME: ErrorCode = ErrorCode::UnknownProducerId;

/// All transactional ids of a coordinator.
#[derive(Debug, Default)]
pub struct Transactions {
    producers: BTreeMap<Arc<TransactionalId>, Producer>,
    /// The ids whose transaction is open or lacks markers.
    unfinished: BTreeMap<ProducerId, Arc<TransactionalId>>,
    /// The keys of the offsets in open transactions.
    pending_offsets: BTreeSet<(Vec<u8>, Arc<TransactionalId>)>,
    quotas: Quotas,
    unstored: VecDeque<Vec<Change>>,
    /// The ids whose entry in the table does not say yet that their transaction is finished.
    finished: BTreeSet<TransactionalId>,
    decisions: Vec<Decision>,
}

impl Transactions {
    /// The ids that the entries of a table describe. Connections with a number below `next_connection` are older than this coordinator.
    pub fn load<'a>(
        entries: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
        next_connection: u64,
        now: Now,
    ) -> Self {
        let mut loaded = Self::default();
        for (id, entry) in entries.into_iter().filter_map(stored::decode) {
            loaded
                .decisions
                .extend(entry.decision(&id, Cause::FormerCoordinator));
            loaded.put(&id, Producer::new(entry, next_connection, now));
        }
        loaded
    }

    /// Fences the producers that were last used before a start from a volume snapshot. They may have gone on after the snapshot, so a
    /// commit could be meant for a later transaction.
    pub fn fence_restored(&mut self, restored_at_ms: i64) {
        for id in Vec::from_iter(self.producers.keys().cloned()) {
            let mut producer = self.producers[&id].clone();
            if producer.entry.used_at_ms >= restored_at_ms || !producer.fence_all_epochs() {
                continue;
            }
            if producer.entry.state == State::Ongoing {
                self.decide(&id, producer, Outcome::Abort, Cause::Administrator);
            } else {
                self.store(&id, producer, Vec::new());
            }
        }
    }

    /// Bytes of memory that the ids take beside the table.
    pub const fn bytes(&self) -> u64 {
        self.quotas.bytes()
    }

    /// Sets the bytes of memory that groups and transactions may still take.
    pub const fn set_free_bytes(&mut self, bytes: u64) {
        self.quotas.free_bytes = bytes;
    }

    /// Takes an InitProducerId. A new id gets `unused`, and so does one that has used up its epochs.
    pub fn init(
        &mut self,
        request: &Init,
        unused: ProducerIds,
        now: Now,
    ) -> Result<ProducerIdAndEpoch, Refused> {
        request.check()?;
        let id = &request.id;
        let Some(mut producer) = self.producers.get(id).cloned() else {
            let entry = Entry::new(request, unused, now);
            let instance = entry.instance;
            self.forget_for(entry.bytes(id));
            let mut producer = Producer::new(entry, 0, now);
            producer.note_init(request);
            self.store(id, producer, Vec::new());
            return Ok(instance);
        };
        if producer.is_late_init(request) {
            return Err(Refused::StaleConnection);
        }
        if producer.is_repeated_init(request)? {
            return Ok(producer.entry.instance);
        }
        if producer.entry.state == State::Ongoing {
            self.fence(id, request.current, Cause::Successor);
        }
        if producer.entry.state.is_unfinished() {
            return Err(BUSY.into());
        }
        producer.restart(request, unused, now);
        let instance = producer.entry.instance;
        self.store(id, producer, Vec::new());
        Ok(instance)
    }

    /// Takes an AddPartitionsToTxn. A repeated request gets its markers again, because the first ones may be lost.
    pub fn add_partitions(
        &mut self,
        caller: &Caller,
        partitions: &[Partition],
        now: Now,
    ) -> Result<Begin, Refused> {
        if let Some(producer) = self.awaiting_abort(caller) {
            return Ok(Begin {
                markers: producer.entry.markers(partitions.to_vec()),
                may_precede_sync: false,
                is_aborted: true,
            });
        }
        let mut producer = self.admit(caller, Channel::Transactions)?;
        producer.begin(now)?;
        producer.entry.partitions.extend(partitions.iter().cloned());
        let begin = Begin {
            markers: producer.entry.markers(partitions.to_vec()),
            may_precede_sync: producer.has_reserved_number(),
            is_aborted: false,
        };
        self.enlarge(&caller.id, producer)?;
        Ok(begin)
    }

    /// Takes an AddOffsetsToTxn.
    pub fn add_group(&mut self, caller: &Caller, group_id: &str, now: Now) -> Result<(), Refused> {
        check_group_id(group_id)?;
        let mut producer = self.admit(caller, Channel::Transactions)?;
        producer.begin(now)?;
        producer.entry.groups.insert(group_id.to_owned());
        producer.awaits_offsets = true;
        self.enlarge(&caller.id, producer)
    }

    /// Whether no offsets have followed the id's last AddOffsetsToTxn.
    pub fn awaits_offsets(&self, id: &TransactionalId) -> bool {
        self.producers.get(id).is_some_and(|known| known.awaits_offsets)
    }

    /// Whether that holds for any unfinished transaction that a former coordinator has begun.
    pub fn awaits_inherited_offsets(&self) -> bool {
        let mut producers = self.unfinished.values().map(|id| &self.producers[id]);
        producers.any(|producer| producer.awaits_offsets && producer.is_inherited())
    }

    /// Takes a TxnOffsetCommit. `admit` asks the group, and returns the changes of the table that a commit will make.
    pub fn add_offsets(
        &mut self,
        caller: &Caller,
        group_id: &str,
        admit: impl FnOnce() -> Result<Vec<Change>, ErrorCode>,
    ) -> Result<(), Refused> {
        let mut producer = self.admit(caller, Channel::Offsets)?;
        if producer.entry.state != State::Ongoing || !producer.entry.groups.contains(group_id) {
            return Err(ErrorCode::InvalidTxnState.into());
        }
        producer.entry.offsets.extend(admit()?);
        producer.awaits_offsets = false;
        self.enlarge(&caller.id, producer)
    }

    /// Takes an EndTxn. It needs no room.
    pub fn end(&mut self, caller: &Caller, outcome: Outcome) -> Result<(), Refused> {
        // The client would take the error of a fenced producer for an abort.
        if outcome == Outcome::Commit
            && let Some(producer) = self.producers.get(&caller.id)
            && let Some(answer) = producer.answer_former_commit(caller.instance)
        {
            return Ok(answer?);
        }
        if outcome == Outcome::Commit && self.has_forgotten(caller) {
            return Err(UNKNOWN_OUTCOME.into());
        }
        if outcome == Outcome::Abort
            && let Some(mut producer) = self.awaiting_abort(caller).cloned()
        {
            // The response cannot tell the producer a new epoch, so it gets its own back. No client has had the higher one.
            producer.use_connection(caller.connection, Channel::Transactions)?;
            producer.entry.instance = caller.instance;
            producer.entry.heir = None;
            producer.note_end(outcome);
            self.store(&caller.id, producer, Vec::new());
            return Ok(());
        }
        let mut producer = self.admit(caller, Channel::Transactions)?;
        match (producer.entry.state, outcome) {
            (State::Ongoing, _) => {
                producer.note_end(outcome);
                self.decide(&caller.id, producer, outcome, Cause::Producer);
                Ok(())
            }
            (State::PrepareCommit | State::CompleteCommit, Outcome::Commit)
            | (State::PrepareAbort | State::CompleteAbort, Outcome::Abort) => Ok(()),
            _ => Err(ErrorCode::InvalidTxnState.into()),
        }
    }

    /// Aborts the open transaction of an id for an administrator, unless its number differs. Returns whether it did.
    pub fn abort(&mut self, id: &TransactionalId, number: Option<u64>) -> bool {
        let Some(Producer { entry, .. }) = self.producers.get(id) else {
            return false;
        };
        let is_open = entry.state == State::Ongoing && number.is_none_or(|number| number == entry.number);
        if is_open {
            self.fence(id, Some(entry.instance), Cause::Administrator);
        }
        is_open
    }

    /// Aborts the open transaction of a producer whose batch a shard will never take. Its next transaction could fail in the same
    /// way, so the producer cannot go on.
    pub fn fence_for_shard(&mut self, producer: ProducerId, epoch: ProducerEpoch) {
        let Some(id) = self.unfinished.get(&producer).cloned() else {
            return;
        };
        let entry = &self.producers[&id].entry;
        if entry.state == State::Ongoing && i16::try_from(epoch.0) == Ok(entry.instance.epoch) {
            self.fence(&id, None, Cause::Shard);
        }
    }

    /// Aborts the transactions that have timed out, and stores which ones are finished.
    pub fn tick(&mut self, now: Now) {
        let unfinished = self.unfinished.values();
        let expired = unfinished.filter(|id| self.producers[*id].has_timed_out(now));
        for id in Vec::from_iter(expired.cloned()) {
            self.fence(&id, Some(self.producers[&id].entry.instance), Cause::Timeout);
        }
        for id in std::mem::take(&mut self.finished) {
            self.unstored
                .push_back(vec![stored::encode(&id, &self.producers[&id].entry)]);
        }
    }

    /// Whether [`Self::take_decisions`] has any.
    pub const fn has_decisions(&self) -> bool {
        !self.decisions.is_empty()
    }

    /// The transactions that have got their outcome since the last call.
    pub fn take_decisions(&mut self) -> Vec<Decision> {
        std::mem::take(&mut self.decisions)
    }

    /// Notes that all shards have synced the markers of a decision. Only the next tick stores that, because the producer's next
    /// transaction would have to wait for the sync.
    pub fn finish(&mut self, decision: &Decision) {
        if let Some(mut producer) = self.producers.get(&decision.id).cloned() {
            producer.entry.finish(decision.outcome);
            self.put(&decision.id, producer);
            self.finished.insert(decision.id.clone());
        }
    }

    /// Whether a transaction that is open in a shard may still get its marker. If not, the shard has to abort it.
    pub fn is_unfinished(&self, producer: ProducerId, number: u64) -> bool {
        let id = self.unfinished.get(&producer);
        id.is_some_and(|id| self.producers[id].entry.number == number)
    }

    /// Whether a transaction of a shard shows that the table has lost a synced change. This searches all ids.
    pub fn has_lost(&self, producer: ProducerId, number: u64) -> bool {
        let mut entries = self.producers.values().map(|known| &known.entry);
        !entries.any(|entry| entry.producer == producer && number <= entry.number + 1)
    }

    /// The keys with this prefix of the offsets in open transactions.
    pub fn pending_offsets<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.pending_with(prefix).map(|(key, _)| key.as_slice())
    }

    /// Takes offsets that were committed outside of transactions. Those that are pending are older, and must not replace them.
    pub fn supersede_offsets(&mut self, commits: &[Change]) {
        if self.pending_offsets.is_empty() {
            return;
        }
        let written = commits.iter().filter(|(_, value)| !value.is_empty());
        let keys = BTreeSet::from_iter(written.map(|(key, _)| key));
        let pending = keys.iter().flat_map(|key| self.pending_with(key));
        for id in BTreeSet::from_iter(pending.map(|(_, id)| Arc::clone(id))) {
            let mut producer = self.producers[&id].clone();
            producer.entry.offsets.retain(|key, _| !keys.contains(key));
            self.store(&id, producer, Vec::new());
        }
    }

    /// The ids that `choose` selects.
    pub fn describe(&self, choose: impl Fn(&TransactionalId, State) -> bool) -> Vec<Description> {
        let all = self.producers.iter();
        let chosen = all.filter(|(id, producer)| choose(id, producer.entry.state));
        chosen.map(|(id, producer)| producer.entry.describe(id)).collect()
    }

    /// The changes of the table that have to be stored next, as one batch. The caller stores all before it passes on another request.
    pub fn next_unstored(&self) -> Option<&[Change]> {
        self.unstored.front().map(Vec::as_slice)
    }

    /// Notes that the caller has appended [`Self::next_unstored`].
    pub fn mark_stored(&mut self) {
        self.unstored.pop_front();
    }

    fn pending_with<'a>(
        &'a self,
        prefix: &'a [u8],
    ) -> impl Iterator<Item = &'a (Vec<u8>, Arc<TransactionalId>)> {
        let later = self.pending_offsets.range((prefix.to_vec(), Arc::default())..);
        later.take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// False for a producer that has only come with the wrong identity or id, because its transaction may still be open.
    fn has_forgotten(&self, caller: &Caller) -> bool {
        let is_caller = |known: &Producer| known.entry.instance.producer_id == caller.instance.producer_id;
        !self.producers.contains_key(&caller.id) && !self.producers.values().any(is_caller)
    }

    /// The caller's producer, if the coordinator has aborted its transaction and it may go on after its own abort.
    fn awaiting_abort(&self, caller: &Caller) -> Option<&Producer> {
        let producer = self
            .producers
            .get(&caller.id)
            .filter(|_| caller.resumes_after_timeout)?;
        producer
            .entry
            .awaits_abort_by(caller.instance)
            .then_some(producer)
    }

    /// Refuses former producers and late requests. Returns a copy, so that a request which fails later changes nothing.
    fn admit(&mut self, caller: &Caller, channel: Channel) -> Result<Producer, Refused> {
        let producer = self.producers.get_mut(&caller.id);
        let producer = producer.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        producer.admit(caller, channel)?;
        if let Channel::Offsets = channel {
            producer.refuse_late_offsets(caller.connection)?;
        }
        Ok(producer.clone())
    }

    /// Aborts an open transaction without its producer. Only `heir` may go on, once it has aborted too or has asked for a new epoch.
    fn fence(&mut self, id: &TransactionalId, heir: Option<ProducerIdAndEpoch>, cause: Cause) {
        let mut producer = self.producers[id].clone();
        producer.raise_epoch(heir);
        self.decide(id, producer, Outcome::Abort, cause);
    }

    fn decide(&mut self, id: &TransactionalId, mut producer: Producer, outcome: Outcome, cause: Cause) {
        let commits = producer.entry.decide(outcome);
        self.decisions.extend(producer.entry.decision(id, cause));
        self.store(id, producer, commits);
    }

    /// Stores an open transaction if it has room.
    fn enlarge(&mut self, id: &TransactionalId, producer: Producer) -> Result<(), Refused> {
        let former = &self.producers[id].entry;
        let before = if former.state.is_unfinished() {
            former.bytes(id)
        } else {
            0
        };
        let after = producer.entry.bytes(id);
        if after > MAX_TRANSACTION_BYTES {
            return Err(TOO_LARGE.into());
        }
        if after.saturating_sub(before) > self.quotas.room_for_unfinished(former) {
            return Err(NO_ROOM.into());
        }
        self.store(id, producer, Vec::new());
        Ok(())
    }

    /// Makes room for a new id. It frees no more than that takes, so a short lack of memory does not end all idle producers.
    fn forget_for(&mut self, bytes: u64) {
        let limit = self.bytes() + self.quotas.room_for_idle();
        while self.bytes() + bytes > limit
            && let Some(id) = self.quotas.next_to_forget()
        {
            self.remove(&id);
            self.unstored.push_back(vec![(stored::key(&id), Vec::new())]);
        }
    }

    /// Queues an id's entry in one batch with `changes`.
    fn store(&mut self, id: &TransactionalId, producer: Producer, mut changes: Vec<Change>) {
        changes.push(stored::encode(id, &producer.entry));
        self.unstored.push_back(changes);
        self.put(id, producer);
    }

    fn put(&mut self, id: &TransactionalId, producer: Producer) {
        let id = self.remove(id).unwrap_or_else(|| Arc::new(id.clone()));
        let entry = &producer.entry;
        if entry.state.is_unfinished() {
            self.unfinished.insert(entry.producer, Arc::clone(&id));
        }
        for key in entry.offsets.keys() {
            self.pending_offsets.insert((key.clone(), Arc::clone(&id)));
        }
        self.quotas.add(&id, entry);
        self.producers.insert(id, producer);
    }

    fn remove(&mut self, id: &TransactionalId) -> Option<Arc<TransactionalId>> {
        self.finished.remove(id);
        let (id, Producer { entry, .. }) = self.producers.remove_entry(id)?;
        self.unfinished.remove(&entry.producer);
        self.quotas.remove(&id, &entry);
        for key in entry.offsets.into_keys() {
            self.pending_offsets.remove(&(key, Arc::clone(&id)));
        }
        Some(id)
    }
}
