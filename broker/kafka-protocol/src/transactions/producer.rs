//! The producer of one transactional id: its epochs, the numbers of its transactions, and the rules against its late requests.
//!
//! Kafka's requests do not say which transaction they belong to. But a client that gives a request up leaves its connection. So a request is
//! late if its connection is older than one that the producer has used since.

use std::time::Duration;

use super::{
    BUSY, Caller, Entry, Init, Outcome, ProducerIdAndEpoch, ProducerIds, Refused, State, UNKNOWN_OUTCOME,
};
use crate::{ErrorCode, groups::Now};

/// The highest epoch that a client gets. The next one is left for fencing it.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// The requests that a client sends on one connection at a time.
#[derive(Debug, Clone, Copy)]
pub(super) enum Channel {
    /// Those for the coordinator of transactions.
    Transactions,
    /// TxnOffsetCommit, which is meant for the coordinator of the group.
    Offsets,
}

/// Whether a TxnOffsetCommit of an aborted transaction may still arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LateOffsets {
    Impossible,
    Possible,
    /// A retry on this connection is not late.
    RefusedOn(u64),
}

/// An entry with what only this coordinator knows about it.
#[derive(Debug, Clone)]
pub(super) struct Producer {
    pub(super) entry: Entry,
    /// Whether no offsets have followed the last AddOffsetsToTxn. A new coordinator has to assume so.
    pub(super) awaits_offsets: bool,
    /// Equals [`Entry::committed_by`] once that instance has tried to begin another transaction.
    refused: Option<ProducerIdAndEpoch>,
    /// By [`Channel`], the number of the oldest connection whose requests cannot be late.
    current_connections: [u64; 2],
    late_offsets: LateOffsets,
    /// The number of the first transaction that this coordinator begins.
    first_number: u64,
    /// When the open transaction times out, by the monotonic clock.
    deadline: Duration,
}

impl Producer {
    /// The producer may have used another coordinator since it opened a connection below `next_connection`.
    pub(super) fn new(entry: Entry, next_connection: u64, now: Now) -> Self {
        let age = millis(now.wall_ms.saturating_sub(entry.used_at_ms));
        Self {
            current_connections: [next_connection; 2],
            late_offsets: LateOffsets::Impossible,
            first_number: first_number(entry.number, now),
            deadline: now.session + millis(entry.timeout_ms.into()).saturating_sub(age),
            awaits_offsets: entry.state == State::Ongoing && !entry.groups.is_empty(),
            refused: None,
            entry,
        }
    }

    /// Whether no other transaction can get the number of the open one, even if its entry is never synced. That holds once the
    /// number before it is synced, because each coordinator skips one.
    pub(super) const fn has_reserved_number(&self) -> bool {
        self.entry.number > self.first_number
    }

    /// Whether a former coordinator has begun the last transaction.
    pub(super) const fn is_inherited(&self) -> bool {
        self.entry.number < self.first_number
    }

    pub(super) fn has_timed_out(&self, now: Now) -> bool {
        self.entry.state == State::Ongoing && now.session >= self.deadline
    }

    /// `None` unless `instance` is a former one whose last transaction may have been committed.
    pub(super) fn answer_former_commit(&self, instance: ProducerIdAndEpoch) -> Option<Result<(), ErrorCode>> {
        let latest = self.entry.committed_by?;
        if instance == latest && self.refused != Some(instance) {
            return Some(Ok(()));
        }
        (instance.producer_id == latest.producer_id && instance.epoch <= latest.epoch)
            .then_some(Err(UNKNOWN_OUTCOME))
    }

    pub(super) fn admit(&mut self, caller: &Caller, channel: Channel) -> Result<(), Refused> {
        if self.entry.committed_by == Some(caller.instance) {
            self.refused = Some(caller.instance);
        }
        if caller.instance.producer_id != self.entry.instance.producer_id {
            return Err(ErrorCode::InvalidProducerIdMapping.into());
        }
        if caller.instance.epoch != self.entry.instance.epoch || caller.instance.epoch > LAST_EPOCH {
            return Err(ErrorCode::ProducerFenced.into());
        }
        self.use_connection(caller.connection, channel)
    }

    /// Refuses a late request.
    pub(super) const fn use_connection(&mut self, connection: u64, channel: Channel) -> Result<(), Refused> {
        let current = &mut self.current_connections[channel as usize];
        if connection < *current {
            return Err(Refused::StaleConnection);
        }
        *current = connection;
        Ok(())
    }

    /// A late InitProducerId that names no epoch would fence its own sender.
    pub(super) const fn is_late_init(&self, request: &Init) -> bool {
        request.current.is_none()
            && request.connection < self.current_connections[Channel::Transactions as usize]
    }

    pub(super) const fn note_init(&mut self, request: &Init) {
        self.current_connections[Channel::Transactions as usize] = request.connection;
    }

    /// Whether the sender was already given the present epoch. Fails if another client has replaced it.
    pub(super) fn is_repeated_init(&self, request: &Init) -> Result<bool, ErrorCode> {
        let Some(current) = request.current else {
            return Ok(false);
        };
        if current == self.entry.instance || self.entry.awaits_abort_by(current) {
            return Ok(false);
        }
        if self.entry.heir != Some(current) {
            return Err(ErrorCode::ProducerFenced);
        }
        Ok(true)
    }

    /// Gives the id, which has no unfinished transaction, to the sender of `request`.
    pub(super) fn restart(&mut self, request: &Init, unused: ProducerIds, now: Now) {
        if self.entry.state == State::CompleteCommit {
            self.entry.committed_by = Some(self.entry.instance);
        }
        self.raise_epoch(request.current);
        // No request with the new epoch is on its way.
        self.current_connections = [0; 2];
        self.late_offsets = LateOffsets::Impossible;
        self.awaits_offsets = false;
        self.note_init(request);
        let entry = &mut self.entry;
        if entry.instance.epoch > LAST_EPOCH {
            entry.producer = unused.in_shards;
            entry.instance = ProducerIdAndEpoch {
                producer_id: unused.kafka,
                epoch: 0,
            };
        }
        entry.account = request.account.clone();
        entry.timeout_ms = request.timeout_ms;
        entry.used_at_ms = now.wall_ms;
        entry.state = State::Empty;
    }

    pub(super) const fn raise_epoch(&mut self, heir: Option<ProducerIdAndEpoch>) {
        self.entry.instance.epoch = self.entry.instance.epoch.saturating_add(1);
        self.entry.heir = heir;
        self.entry.has_aborted = false;
    }

    /// The producer has ended its transaction.
    pub(super) fn note_end(&mut self, outcome: Outcome) {
        self.awaits_offsets = false;
        if outcome == Outcome::Abort {
            self.entry.has_aborted = true;
            self.late_offsets = LateOffsets::Possible;
        }
    }

    /// Also fences the epochs that the table has lost, any of which may have committed. Returns false if that was done before.
    pub(super) fn fence_all_epochs(&mut self) -> bool {
        let entry = &mut self.entry;
        entry.instance.epoch = LAST_EPOCH + 1;
        entry.heir = None;
        entry.committed_by.replace(entry.instance) != Some(entry.instance)
    }

    /// Opens a transaction, unless one is open.
    pub(super) fn begin(&mut self, now: Now) -> Result<(), ErrorCode> {
        let entry = &mut self.entry;
        match entry.state {
            State::Ongoing => {}
            State::PrepareCommit | State::PrepareAbort => return Err(BUSY),
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                entry.state = State::Ongoing;
                entry.number = self.first_number.max(entry.number + 1);
                entry.used_at_ms = now.wall_ms;
                self.deadline = now.session + millis(entry.timeout_ms.into());
            }
        }
        Ok(())
    }

    /// A client may give up a TxnOffsetCommit and abort, so its offsets may arrive first in a later transaction. After an abort, the
    /// client therefore has to retry its first offsets, unless they follow its other requests on their connection.
    pub(super) fn refuse_late_offsets(&mut self, connection: u64) -> Result<(), ErrorCode> {
        let is_in_order = connection == self.current_connections[Channel::Transactions as usize];
        let is_retry = self.late_offsets == LateOffsets::RefusedOn(connection);
        if is_in_order || is_retry || self.late_offsets == LateOffsets::Impossible {
            self.late_offsets = LateOffsets::Impossible;
            return Ok(());
        }
        self.late_offsets = LateOffsets::RefusedOn(connection);
        Err(ErrorCode::CoordinatorLoadInProgress)
    }
}

/// A number that no shard has seen. A former coordinator may have used the next one without having stored it. A table that is damaged, or
/// comes from a volume snapshot, may lack many more, but no producer has begun one transaction in each microsecond.
fn first_number(stored: u64, now: Now) -> u64 {
    stored
        .saturating_add(2)
        .max(millis(now.wall_ms).as_micros() as u64)
}

/// Zero for a negative number, which a clock that was set back can cause.
fn millis(number: i64) -> Duration {
    Duration::from_millis(number.try_into().unwrap_or(0))
}
