//! [`Ack`]: the future of a record's acknowledgement. All records of a batch share one state. Dropping a future loses nothing.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};

use felix_wire::{ErrorKind, Incarnation, Offset, ShardId, Version};

use crate::error::PublishError;
use crate::lock::lock;
use crate::record::{IdReceipt, Receipt, StreamHash, VersionedReceipt};

/// Resolves when the broker has acknowledged or refused the record, or when it is clear that the outcome will stay unknown.
///
/// The record is sent whether or not this future is awaited. If it is dropped and the record fails, the client counts that in its
/// [state](crate::ClientState::dropped_records), and warns.
#[must_use = "a record is only known to be stored once its acknowledgement has been awaited"]
#[derive(Debug)]
pub struct Ack {
    batch: Arc<BatchAck>,
    /// The index of the record in its batch, or of the first of `records`.
    index: u32,
    /// The number of records that this acknowledges: one, or all of an explicit [`Batch`](crate::Batch).
    records: u32,
    /// The slot of this future's waker in the batch.
    waker: Option<u32>,
    /// Whether this future has reported to its user that the records failed.
    has_reported: AtomicBool,
}

impl Ack {
    pub(crate) fn new(batch: Arc<BatchAck>, index: u32, records: u32) -> Self {
        batch.records_of_ack.store(records, Ordering::Relaxed);
        Self {
            batch,
            index,
            records,
            waker: None,
            has_reported: AtomicBool::new(false),
        }
    }

    #[cfg(test)]
    pub(crate) fn index(&self) -> u32 {
        self.index
    }

    /// The batch that has the record now, and its index there.
    fn place(&self) -> (&BatchAck, u32) {
        let mut place = (&*self.batch, self.index);
        while let Some((batch, index)) = place.0.forwarded_to(place.1) {
            place = (batch, *index);
        }
        place
    }

    /// The result, if it has already arrived.
    pub fn try_take(&self) -> Option<Result<Receipt, PublishError>> {
        let (batch, index) = self.place();
        let receipt = batch.receipt(index)?;
        // Relaxed ordering is enough, because the flag guards no other data.
        if receipt.is_err() && !self.has_reported.swap(true, Ordering::Relaxed) {
            batch.reported(self.records);
        }
        Some(receipt)
    }
}

impl Future for Ack {
    type Output = Result<Receipt, PublishError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            if let Some(receipt) = self.try_take() {
                return Poll::Ready(receipt);
            }
            if let Some((batch, index)) = self.batch.forwarded_to(self.index).cloned() {
                self.batch = batch;
                self.index = index;
                self.waker = None;
                continue;
            }
            self.waker = Some(self.batch.wait(self.waker, cx.waker()));
            // Check again: the outcome may have arrived before the waker was registered.
            if self.batch.outcome.get().is_none() {
                return Poll::Pending;
            }
        }
    }
}

/// An [`Ack`] that also says whether the record was a duplicate. Any `Ack` converts into one.
#[must_use = "a record is only known to be stored once its acknowledgement has been awaited"]
#[derive(Debug)]
pub struct IdAck(Ack);

impl From<Ack> for IdAck {
    fn from(ack: Ack) -> Self {
        Self(ack)
    }
}

impl IdAck {
    /// The result, if it has already arrived.
    pub fn try_take(&self) -> Option<Result<IdReceipt, PublishError>> {
        Some(self.0.try_take()?.map(|receipt| self.complete(receipt)))
    }

    fn complete(&self, receipt: Receipt) -> IdReceipt {
        let (batch, _) = self.0.place();
        let outcome = batch.outcome.get();
        IdReceipt {
            duplicate: matches!(outcome, Some(Outcome::Stored(ack, _)) if ack.duplicate),
            ..receipt.into()
        }
    }
}

impl Future for IdAck {
    type Output = Result<IdReceipt, PublishError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = Pin::new(&mut self.0).poll(cx);
        polled.map_ok(|receipt| self.complete(receipt))
    }
}

/// An [`Ack`] that also gives the [`Version`] after its records. Any `Ack` or [`IdAck`] converts into one.
#[must_use = "a record is only known to be stored once its acknowledgement has been awaited"]
#[derive(Debug)]
pub struct VersionedAck(IdAck);

impl From<Ack> for VersionedAck {
    fn from(ack: Ack) -> Self {
        Self(ack.into())
    }
}

impl From<IdAck> for VersionedAck {
    fn from(ack: IdAck) -> Self {
        Self(ack)
    }
}

impl VersionedAck {
    /// The result, if it has already arrived.
    pub fn try_take(&self) -> Option<Result<VersionedReceipt, PublishError>> {
        Some(self.0.try_take()?.map(|receipt| self.complete(receipt)))
    }

    fn complete(&self, receipt: IdReceipt) -> VersionedReceipt {
        let Self(IdAck(ack)) = self;
        let incarnation = match ack.place().0.outcome.get() {
            Some(Outcome::Stored(_, incarnation)) => *incarnation,
            _ => Incarnation::default(),
        };
        VersionedReceipt {
            shard: receipt.shard,
            offset: receipt.offset,
            reached: receipt.reached,
            duplicate: receipt.duplicate,
            version: Version {
                incarnation,
                shard: ShardId(receipt.shard),
                offset: Offset(receipt.offset).plus(ack.records.into()),
            },
            stream: receipt.stream,
        }
    }
}

impl Future for VersionedAck {
    type Output = Result<VersionedReceipt, PublishError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = Pin::new(&mut self.0).poll(cx);
        polled.map_ok(|receipt| self.complete(receipt))
    }
}

/// Learns what has become of a publisher's records. It is called under the publisher's lock.
pub(crate) trait Outcomes: std::fmt::Debug + Send + Sync + std::panic::RefUnwindSafe {
    fn add_delivered(&self, records: u32);
    /// Only for the records whose failure no [`Ack`] reports.
    fn add_failed(&self, records: u64, error: &PublishError);
}

/// The failed records of one shard that no [`Ack`] has reported to its user. [`Publisher::flush`](crate::Publisher::flush)
/// reports them, so that no record fails silently. The count is never reset, because each clone of a publisher reports failures
/// independently.
#[derive(Debug, Default)]
pub(crate) struct UnreportedFailures {
    failures: Mutex<Failures>,
    /// `None` for a requester, whose callers stop waiting before their requests fail.
    tally: Option<Arc<dyn Outcomes>>,
}

#[derive(Debug, Default)]
struct Failures {
    records: u64,
    /// How often `records` was read. A failure that such a read has seen is never subtracted again.
    reads: u64,
    /// The latest error of each [`severity`], with the value of `records` after that error.
    latest: [Option<(u64, PublishError)>; 3],
    /// The highest value of `records` that any flush has reported.
    flushed: u64,
}

impl UnreportedFailures {
    pub(crate) fn new(tally: Option<Arc<dyn Outcomes>>) -> Arc<Self> {
        Arc::new(Self {
            failures: Mutex::default(),
            tally,
        })
    }

    /// The number of records that have failed so far.
    pub(crate) fn records(&self) -> u64 {
        let mut failures = lock(&self.failures);
        failures.reads += 1;
        failures.records
    }

    /// The number of records that have failed after the first `reported`, and the most severe of their errors.
    pub(crate) fn after(&self, reported: u64) -> Option<(u64, PublishError)> {
        let new = self.records().checked_sub(reported).filter(|new| *new > 0)?;
        let mut failures = lock(&self.failures);
        failures.flushed = failures.flushed.max(reported + new);
        let mut latest = failures.latest.iter().rev().flatten();
        let (_, error) = latest.find(|(records, _)| *records > reported)?;
        Some((new, error.clone()))
    }

    /// Like [`Self::after`], for the failures that no flush has reported.
    pub(crate) fn take_unflushed(&self) -> Option<(u64, PublishError)> {
        let flushed = lock(&self.failures).flushed;
        self.after(flushed)
    }

    /// Records a failure, and returns the current value of `reads`.
    fn add(&self, records: u32, error: &PublishError) -> u64 {
        let mut failures = lock(&self.failures);
        failures.records += u64::from(records);
        let after = failures.records;
        if let Some(latest) = failures.latest.get_mut(severity(error)) {
            *latest = Some((after, error.clone()));
        }
        failures.reads
    }

    /// Subtracts a failure that an [`Ack`] has reported, unless the count was read since. `reads` is what [`Self::add`] returned.
    fn remove(&self, records: u32, reads: u64) {
        let mut failures = lock(&self.failures);
        if failures.reads == reads {
            failures.records = failures.records.saturating_sub(records.into());
            let left = failures.records;
            // Otherwise an error that is already reported would be reported for later failures too.
            for (after, _) in failures.latest.iter_mut().flatten() {
                *after = left.min(*after);
            }
        }
    }
}

/// The severity of an error. An unknown outcome is worse than a record that is certainly not stored.
fn severity(error: &PublishError) -> usize {
    match error.kind() {
        ErrorKind::Unknown => 2,
        ErrorKind::DoNotRetry => 1,
        ErrorKind::Retry => 0,
    }
}

/// The outcome of a flush that has found these numbers of failed records, each with their most severe error.
pub(crate) fn outcome_of(failures: impl Iterator<Item = (u64, PublishError)>) -> Result<(), PublishError> {
    let all = failures.reduce(|(records, error), (more, other)| (records + more, more_severe(error, other)));
    all.map_or(Ok(()), |(records, error)| {
        let error = Box::new(error);
        Err(PublishError::NotAcknowledged { records, error })
    })
}

/// The more severe of two errors.
fn more_severe(one: PublishError, other: PublishError) -> PublishError {
    if severity(&one) >= severity(&other) {
        one
    } else {
        other
    }
}

/// The shared state of a batch's acknowledgements.
#[derive(Debug)]
pub(crate) struct BatchAck {
    stream: Option<StreamHash>,
    shard: u32,
    outcome: OnceLock<Outcome>,
    /// How many records each of its [`Ack`]s stands for.
    records_of_ack: AtomicU32,
    wakers: Mutex<Wakers>,
    unreported: Arc<UnreportedFailures>,
}

/// The outcome of a batch.
#[derive(Debug)]
enum Outcome {
    Stored(felix_wire::Ack, Incarnation),
    Failed {
        error: PublishError,
        reads: u64,
        /// The number of records whose failure is neither reported by their [`Ack`] nor counted.
        unread: AtomicU32,
    },
    /// The stream has grown. For each record, this has its new batch and its index there.
    Forwarded(Vec<(Arc<BatchAck>, u32)>),
}

/// The wakers of the waiting futures. Usually there is at most one, which needs no allocation. There are never more wakers than
/// records in the batch.
#[derive(Debug, Default)]
struct Wakers {
    first: Option<Waker>,
    others: Vec<Waker>,
}

impl BatchAck {
    pub(crate) fn new(
        stream: Option<StreamHash>,
        shard: u32,
        unreported: Arc<UnreportedFailures>,
    ) -> Arc<Self> {
        Arc::new(Self {
            stream,
            shard,
            outcome: OnceLock::new(),
            records_of_ack: AtomicU32::new(1),
            wakers: Mutex::new(Wakers::default()),
            unreported,
        })
    }

    /// The state for a batch that takes records of this one to `shard`.
    pub(crate) fn for_shard(&self, shard: u32) -> Arc<Self> {
        Self::new(self.stream, shard, self.unreported.clone())
    }

    /// Makes each record's future wait for another batch, in which it has the given index.
    pub(crate) fn forward(&self, places: Vec<(Arc<Self>, u32)>) {
        self.resolve(Outcome::Forwarded(places));
    }

    fn forwarded_to(&self, index: u32) -> Option<&(Arc<Self>, u32)> {
        let Outcome::Forwarded(places) = self.outcome.get()? else {
            return None;
        };
        places.get(index as usize)
    }

    /// Resolves all futures: the batch is stored. Each batch is resolved once.
    pub(crate) fn acknowledged(&self, ack: felix_wire::Ack, incarnation: Incarnation, records: u32) {
        if let Some(tally) = &self.unreported.tally {
            tally.add_delivered(records);
        }
        self.resolve(Outcome::Stored(ack, incarnation));
    }

    #[cfg(test)]
    pub(crate) fn stored(&self, base_offset: Offset, reached: felix_wire::Reached) {
        let ack = felix_wire::Ack {
            base_offset,
            reached,
            duplicate: false,
            ancestor: None,
        };
        self.acknowledged(ack, Incarnation(1), 1);
    }

    /// Resolves all futures: the batch, which has `records` records, has failed. Only the caller and the [`Ack`]s may refer to it.
    pub(crate) fn failed(self: &Arc<Self>, error: PublishError, records: u32) {
        let reads = self.unreported.add(records, &error);
        // This is read first. An `Ack` that is dropped meanwhile then counts with the batch's end, and never twice.
        let acks = u32::try_from(Arc::strong_count(self) - 1).unwrap_or(u32::MAX);
        let awaited = acks.saturating_mul(self.records_of_ack.load(Ordering::Relaxed));
        let unread = records.into();
        self.resolve(Outcome::Failed { error, reads, unread });
        self.count_unread(records.saturating_sub(awaited));
    }

    /// Records that an [`Ack`] has reported the failure of `records` records to its user.
    fn reported(&self, records: u32) {
        if let Some(Outcome::Failed { reads, unread, .. }) = self.outcome.get() {
            take(unread, records);
            self.unreported.remove(records, *reads);
        }
    }

    /// If the batch has failed, counts up to this many of its records as those whose failure nobody will read.
    #[inline]
    fn count_unread(&self, records: u32) {
        if let Some(Outcome::Failed { error, unread, .. }) = self.outcome.get()
            && let Some(tally) = &self.unreported.tally
        {
            tally.add_failed(take(unread, records).into(), error);
        }
    }

    fn resolve(&self, outcome: Outcome) {
        if self.outcome.set(outcome).is_err() {
            return;
        }
        let wakers = std::mem::take(&mut *lock(&self.wakers));
        wakers
            .first
            .into_iter()
            .chain(wakers.others)
            .for_each(Waker::wake);
    }

    fn receipt(&self, index: u32) -> Option<Result<Receipt, PublishError>> {
        match self.outcome.get()? {
            Outcome::Stored(ack, _) => Some(Ok(Receipt {
                shard: ack.ancestor.map_or(self.shard, u32::from),
                offset: ack.base_offset.plus(index.into()).0,
                reached: ack.reached,
                stream: self.stream,
            })),
            Outcome::Failed { error, .. } => Some(Err(error.clone())),
            Outcome::Forwarded(_) => None,
        }
    }

    /// Registers a waker in the given slot, or in a new one. Returns the slot.
    fn wait(&self, slot: Option<u32>, waker: &Waker) -> u32 {
        let mut wakers = lock(&self.wakers);
        match slot {
            Some(0) => wakers
                .first
                .get_or_insert_with(|| waker.clone())
                .clone_from(waker),
            Some(slot) => match wakers.others.get_mut(slot as usize - 1) {
                Some(known) => known.clone_from(waker),
                // The batch is already resolved, so make the caller poll again.
                None => waker.wake_by_ref(),
            },
            None if wakers.first.is_none() => {
                wakers.first = Some(waker.clone());
                return 0;
            }
            None => {
                wakers.others.push(waker.clone());
                // The conversion cannot fail, because a batch has fewer than `u32::MAX` records.
                return u32::try_from(wakers.others.len()).unwrap_or(u32::MAX);
            }
        }
        slot.unwrap_or_default()
    }
}

/// Subtracts as much of `wanted` as there is, and returns that.
fn take(count: &AtomicU32, wanted: u32) -> u32 {
    let before = count.update(Ordering::Relaxed, Ordering::Relaxed, |left| {
        left.saturating_sub(wanted)
    });
    before.min(wanted)
}

impl Drop for Ack {
    fn drop(&mut self) {
        if !*self.has_reported.get_mut() {
            self.place().0.count_unread(self.records);
        }
    }
}

impl Drop for BatchAck {
    fn drop(&mut self) {
        self.count_unread(u32::MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use felix_wire::Reached;

    use super::*;

    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn poll(ack: &mut Ack, waker: &Waker) -> Poll<Result<Receipt, PublishError>> {
        Pin::new(ack).poll(&mut Context::from_waker(waker))
    }

    #[test]
    fn every_waiting_record_is_woken_once_and_gets_its_own_offset() {
        let counts: Vec<_> = (0..3).map(|_| Arc::new(Count(AtomicUsize::new(0)))).collect();
        let wakers: Vec<Waker> = counts.iter().map(|count| Waker::from(count.clone())).collect();
        let batch = BatchAck::new(None, 4, Arc::default());
        let mut acks: Vec<_> = (0..3).map(|index| Ack::new(batch.clone(), index, 1)).collect();
        for (ack, waker) in acks.iter_mut().zip(&wakers) {
            assert!(poll(ack, waker).is_pending());
            assert!(poll(ack, waker).is_pending(), "polling twice registers once");
        }
        batch.stored(Offset(100), Reached::InMemory);
        assert!(counts.iter().all(|count| count.0.load(Ordering::SeqCst) == 1));
        for (index, (ack, waker)) in acks.iter_mut().zip(&wakers).enumerate() {
            let Poll::Ready(Ok(receipt)) = poll(ack, waker) else {
                panic!("not acknowledged")
            };
            assert_eq!((receipt.shard, receipt.offset), (4, 100 + index as u64));
        }
    }

    #[test]
    fn a_moved_future_wakes_its_new_task() {
        let old = Arc::new(Count(AtomicUsize::new(0)));
        let new = Arc::new(Count(AtomicUsize::new(0)));
        let batch = BatchAck::new(None, 0, Arc::default());
        let mut acks = [Ack::new(batch.clone(), 0, 1), Ack::new(batch.clone(), 1, 1)];
        for ack in &mut acks {
            assert!(poll(ack, &old.clone().into()).is_pending());
            assert!(poll(ack, &new.clone().into()).is_pending());
        }
        batch.failed(PublishError::Closed, 2);
        assert_eq!(
            (old.0.load(Ordering::SeqCst), new.0.load(Ordering::SeqCst)),
            (0, 2)
        );
    }

    #[test]
    fn a_dropped_future_leaves_the_others_alone() {
        let batch = BatchAck::new(None, 0, Arc::default());
        let mut kept = Ack::new(batch.clone(), 1, 1);
        let mut dropped = Ack::new(batch.clone(), 0, 1);
        assert!(poll(&mut dropped, Waker::noop()).is_pending());
        assert!(poll(&mut kept, Waker::noop()).is_pending());
        drop(dropped);
        batch.stored(Offset(7), Reached::InMemory);
        assert!(matches!(
            poll(&mut kept, Waker::noop()),
            Poll::Ready(Ok(Receipt { offset: 8, .. }))
        ));
        assert!(kept.try_take().unwrap().is_ok());
    }

    #[test]
    fn a_failure_is_reported_once_by_the_ack_or_by_the_next_flush() {
        let unreported = Arc::new(UnreportedFailures::default());
        let fail = |records| {
            let batch = BatchAck::new(None, 0, unreported.clone());
            batch.failed(PublishError::Closed, records);
            batch
        };
        let seen = Cell::new(0);
        let reported = || {
            let new = unreported.after(seen.get()).map(|(records, _)| records);
            seen.set(unreported.records());
            new
        };
        let batch = fail(3);
        let ack = Ack::new(batch.clone(), 1, 1);
        assert!(ack.try_take().unwrap().is_err());
        assert!(ack.try_take().unwrap().is_err(), "asking twice counts once");
        assert_eq!(reported(), Some(2));
        assert_eq!(reported(), None);
        fail(5);
        // The previous flush has reported this failure, so the ack must not subtract from the new ones.
        assert!(Ack::new(batch, 0, 1).try_take().unwrap().is_err());
        assert_eq!(reported(), Some(5));
        assert!(Ack::new(fail(100), 0, 100).try_take().unwrap().is_err());
        assert_eq!(reported(), None);
    }

    #[test]
    fn of_several_errors_the_most_severe_is_reported() {
        let unknown = PublishError::NewIncarnation;
        let not_sent = PublishError::NotSent {
            reason: String::new(),
        };
        for errors in [[&unknown, &not_sent], [&not_sent, &unknown]] {
            let unreported = UnreportedFailures::default();
            for error in errors {
                unreported.add(1, error);
            }
            let (records, error) = unreported.after(0).unwrap();
            assert_eq!((records, error.kind()), (2, ErrorKind::Unknown));
        }
        let unreported = UnreportedFailures::default();
        unreported.add(1, &unknown);
        let reported = unreported.records();
        unreported.add(1, &not_sent);
        let (records, error) = unreported.after(reported).unwrap();
        assert_eq!(
            (records, error.kind()),
            (1, not_sent.kind()),
            "only new ones count"
        );
        let unreported = UnreportedFailures::default();
        let reads = unreported.add(3, &unknown);
        unreported.remove(3, reads);
        assert!(unreported.after(0).is_none());
        unreported.add(1, &not_sent);
        let (_, error) = unreported.after(0).unwrap();
        assert_eq!(error.kind(), not_sent.kind(), "an ack has reported the other one");
    }
}
