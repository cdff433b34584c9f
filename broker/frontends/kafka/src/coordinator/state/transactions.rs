//! The transactional ids while this broker coordinates them. They share the lock and the table of the groups, so that the decision to
//! commit and the offsets of a transaction are one batch.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher, RandomState},
    sync::Mutex,
};

use felix_broker_service::{fatal, metrics::Limit, table::ControlStateError};
use felix_core::{Table, TableChange};
use felix_kafka_protocol::{
    ErrorCode,
    groups::{Now, stored::Key},
    messages::member::Membership,
    transactions,
    transactions::{Caller, Decision, Description, Refused, State, TransactionalId, Transactions},
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::{CoordinatorState, Groups, Offset, SYNC_TIMEOUT, commits, error_code};
use crate::coordinator::CatalogueTopics;

/// The ids share this many signals, so that the end of a transaction wakes few requests of other ids.
const SIGNALS: usize = 256;

pub(super) struct LoadedTransactions {
    /// It is locked after the groups.
    state: Mutex<Transactions>,
    decided: Notify,
    finished: Box<[Notify]>,
    hasher: RandomState,
}

impl LoadedTransactions {
    pub(super) fn new(transactions: Transactions) -> Self {
        Self {
            state: Mutex::new(transactions),
            decided: Notify::new(),
            finished: (0..SIGNALS).map(|_| Notify::new()).collect(),
            hasher: RandomState::new(),
        }
    }

    fn finished(&self, id: &TransactionalId) -> &Notify {
        &self.finished[self.hasher.hash_one(id) as usize % SIGNALS]
    }
}

/// What has become of a request. Its client must not learn that before [`CoordinatorState::settle`].
pub(in crate::coordinator) struct PendingResponse<T> {
    pub(in crate::coordinator) outcome: Result<T, Refused>,
    has_batch: bool,
}

impl CoordinatorState {
    /// The partitions in which open transactions have offsets of a group. Offsets that are read afterwards include those of all other
    /// transactions.
    pub(crate) fn unstable_offsets(&self, group_id: &str) -> Result<BTreeSet<(String, i32)>, ErrorCode> {
        let prefix = Key::of_group(group_id);
        self.with_transactions(|transactions| {
            if transactions.next_unstored().is_some() {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
            let keys = transactions.pending_offsets(&prefix);
            let partitions = keys.filter_map(|key| Key::decode(key)?.partition);
            Ok(partitions
                .map(|(topic, index)| (topic.to_owned(), index))
                .collect())
        })?
    }

    /// The ids that `choose` selects. Another coordinator may know more, until [`Self::confirm`] has succeeded.
    pub(crate) fn describe_transactions(
        &self,
        choose: impl Fn(&TransactionalId, State) -> bool,
    ) -> Result<Vec<Description>, ErrorCode> {
        self.with_transactions(|transactions| transactions.describe(choose))
    }

    /// Aborts the open transaction of an id as its timeout would, unless its number differs. Returns whether it did.
    pub(crate) async fn abort_transaction(
        &self,
        id: &TransactionalId,
        number: Option<u64>,
    ) -> Result<bool, ErrorCode> {
        let is_aborted = self.with_transactions(|transactions| transactions.abort(id, number))?;
        self.sync().await?;
        self.confirm().await.map(|()| is_aborted)
    }

    /// Takes a TxnOffsetCommit. The group needs room for the offsets now, because the commit cannot fail.
    pub(in crate::coordinator) async fn add_pending_offsets(
        &self,
        caller: &Caller,
        membership: &Membership,
        team: Option<&str>,
        offsets: &[Offset],
    ) -> Result<(), Refused> {
        let group_id = &membership.group_id;
        let admit = |groups: &mut Groups, now: Now| {
            let catalogue = self.context.catalogue().current();
            let room = self.room(groups, group_id, team);
            let partitions = offsets.iter().map(|(topic, index, _)| (topic.as_str(), *index));
            groups.admit_transactional_commit(
                membership,
                partitions,
                &CatalogueTopics(&catalogue),
                now,
                room,
            )?;
            groups.charge(group_id, team);
            let changes = commits(&catalogue, group_id, offsets, now.wall_ms)?;
            let sizes = self.entry_sizes(&changes).map_err(error_code)?;
            let growth = sizes.iter().map(|(before, after)| after.saturating_sub(*before));
            if growth.sum::<u64>() > room {
                return Err(ErrorCode::InvalidCommitOffsetSize);
            }
            Ok(changes)
        };
        let passed = self.pass(&caller.id, |transactions, groups, now| {
            transactions.add_offsets(caller, group_id, || {
                admit(groups, now).inspect_err(|error| self.record_limit(error))
            })
        });
        self.settle(passed.await?).await
    }

    /// Passes a request to the transactions, and appends their changes. While the id's last transaction lacks markers, the request
    /// waits here, because its client would back off for longer.
    pub(in crate::coordinator) async fn pass<T>(
        &self,
        id: &TransactionalId,
        mut request: impl FnMut(&mut Transactions, &mut Groups, Now) -> Result<T, Refused>,
    ) -> Result<PendingResponse<T>, ErrorCode> {
        let deadline = Instant::now() + SYNC_TIMEOUT;
        loop {
            let finished = self.transactions.finished(id).notified();
            let passed = self.with_groups(|groups, now| self.try_pass(groups, now, &mut request))?;
            let Some(passed) = passed.map_err(error_code)? else {
                let synced = timeout_at(deadline, self.sync()).await;
                synced.map_err(|_| ErrorCode::CoordinatorNotAvailable)??;
                continue;
            };
            match passed.outcome {
                Err(Refused::Code(transactions::BUSY)) => {}
                Err(Refused::Code(error)) => {
                    self.warn_of_limit(id, error);
                    return Ok(passed);
                }
                Ok(_) | Err(Refused::StaleConnection) => return Ok(passed),
            }
            timeout_at(deadline, finished)
                .await
                .map_err(|_| transactions::BUSY)?;
        }
    }

    /// Waits until the outcome of a request holds, whichever broker coordinates next. Clients take most errors as final too.
    pub(in crate::coordinator) async fn settle<T>(&self, passed: PendingResponse<T>) -> Result<T, Refused> {
        if passed.has_batch {
            self.sync().await?;
        } else if !matches!(passed.outcome, Err(Refused::StaleConnection)) {
            self.confirm().await?;
        }
        passed.outcome
    }

    /// Waits for transactions that have got their outcome. That may not be synced yet.
    pub(in crate::coordinator) async fn next_decisions(&self) -> Result<Vec<Decision>, ErrorCode> {
        loop {
            let decisions = self.with_transactions(Transactions::take_decisions)?;
            if !decisions.is_empty() {
                return Ok(decisions);
            }
            self.transactions.decided.notified().await;
        }
    }

    /// Notes that all shards have synced the markers of a decision.
    pub(in crate::coordinator) fn finish_transaction(&self, decision: &Decision) {
        // If this fails, the next coordinator sends the markers again.
        self.with_transactions(|transactions| transactions.finish(decision))
            .ok();
        self.transactions.finished(&decision.id).notify_waiters();
    }

    /// Reads or changes the transactions. Fails once this broker is no longer the coordinator.
    pub(in crate::coordinator) fn with_transactions<T>(
        &self,
        change: impl FnOnce(&mut Transactions) -> T,
    ) -> Result<T, ErrorCode> {
        self.with_groups(|_, _| self.change_transactions(change))
    }

    /// The same for a caller that has locked the groups.
    pub(super) fn change_transactions<T>(&self, change: impl FnOnce(&mut Transactions) -> T) -> T {
        let mut transactions = self.transactions.state.lock().unwrap_or_else(fatal::poisoned);
        let before = transactions.bytes();
        let outcome = change(&mut transactions);
        if transactions.bytes() != before {
            self.table.count_loaded(before, transactions.bytes());
        }
        if transactions.has_decisions() {
            self.transactions.decided.notify_one();
        }
        outcome
    }

    /// Frees the transactions, and wakes the requests that wait.
    pub(super) fn close_transactions(&self) {
        self.change_transactions(|transactions| *transactions = Transactions::default());
        for finished in &self.transactions.finished {
            finished.notify_waiters();
        }
    }

    /// Appends the changes of the transactions, whose memory was admitted before. Returns false if the log has no space yet for all.
    pub(super) fn store_transactions(&self, groups: &mut Groups) -> Result<bool, ControlStateError> {
        self.change_transactions(|transactions| {
            while let Some(changes) = transactions.next_unstored() {
                let sizes = self.entry_sizes(changes)?;
                if !self.table.try_change(changes, u64::MAX)? {
                    return Ok(false);
                }
                for ((key, _), (before, after)) in changes.iter().zip(sizes) {
                    if let Some(key) = Key::decode(key) {
                        groups.count_entries(key.group, before, after);
                    }
                }
                transactions.mark_stored();
            }
            Ok(true)
        })
    }

    /// `None` if the log has no space yet for earlier changes.
    fn try_pass<T>(
        &self,
        groups: &mut Groups,
        now: Now,
        request: impl FnOnce(&mut Transactions, &mut Groups, Now) -> Result<T, Refused>,
    ) -> Result<Option<PendingResponse<T>>, ControlStateError> {
        if !self.store(groups)? {
            return Ok(None);
        }
        let free_bytes = self.free_bytes(groups);
        let passed = self.change_transactions(|transactions| {
            transactions.set_free_bytes(free_bytes);
            let outcome = request(transactions, groups, now);
            let has_batch = transactions.next_unstored().is_some();
            PendingResponse { outcome, has_batch }
        });
        self.store(groups)?;
        Ok(Some(passed))
    }

    /// The memory of each entry before and after its change.
    fn entry_sizes(&self, changes: &[TableChange]) -> Result<Vec<(u64, u64)>, ControlStateError> {
        self.table.read(|table| {
            let sizes = |(key, value): &TableChange| {
                let before = table.get(key).map_or(0, |former| Table::entry_bytes(key, former));
                (before, Table::entry_bytes(key, value))
            };
            changes.iter().map(sizes).collect()
        })
    }

    /// Kafka's responses have no place for a reason.
    fn warn_of_limit(&self, id: &TransactionalId, error: ErrorCode) {
        let reason = if error == transactions::NO_ROOM {
            "has to wait, because the open transactions of its client or team fill their share of the memory; end some, or raise memory_budget"
        } else if error == transactions::TOO_LARGE {
            "has more than 2 MiB of partitions and offsets; use smaller transactions"
        } else {
            return;
        };
        self.context.limits().record_refusal(Limit::KafkaGroups);
        let message = format_args!("the transaction of {} {reason}", id.name);
        self.context.warn("room for transactions", message);
    }
}
