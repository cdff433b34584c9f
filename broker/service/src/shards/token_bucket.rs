//! The token bucket that limits the rate of publishing on one shard, and shares it among the publishers by bytes. It is pure: the
//! caller passes the time.
//!
//! While the bucket has tokens, every batch passes. What it lacks for a batch becomes a *debt* of that publisher, and so do the batches
//! that then have to wait. New tokens go to all debts in equal parts, as in fair queueing. A waiting batch passes when its debt is paid, so
//! a small one never waits for a large one.
//!
//! One batch at a time passes before it is paid for, as a *loan*. So a batch of any size passes, and in `t` seconds a shard takes at
//! most the bytes of `t` seconds, of one [`BURST`], and of one batch.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use felix_core::PublisherId;

/// A full bucket holds the bytes that the rate allows in this time.
const BURST: Duration = Duration::from_secs(1);

/// A token is a billionth of a byte, so that each nanosecond brings a whole number of them.
type Tokens = u128;
const TOKENS_PER_BYTE: Tokens = 1_000_000_000;

#[derive(Debug)]
pub(super) struct TokenBucket {
    bytes_per_second: u64,
    updated: Instant,
    /// It is 0 while there are debts.
    tokens: Tokens,
    /// The virtual time: the tokens that a publisher would have got if it had always been in debt.
    served: Tokens,
    /// For each publisher with a debt, the virtual time at which that is paid.
    debts: BTreeMap<PublisherId, Tokens>,
    /// The same debts, in the order in which they are paid.
    debts_by_end: BTreeSet<(Tokens, PublisherId)>,
    /// The virtual time at which the loan is paid.
    loan_end: Tokens,
    /// The batch of each publisher that had to wait, until the publisher has learnt that it may pass.
    queued: BTreeMap<PublisherId, Queued>,
    /// Those of them that may not pass yet, by their start.
    waiting: BTreeSet<(Tokens, PublisherId)>,
}

#[derive(Clone, Copy, Debug)]
struct Queued {
    /// The virtual times between which the batch is paid for.
    start: Tokens,
    end: Tokens,
}

/// The bucket is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimited {
    /// The limit that it has reached.
    pub bytes_per_second: u64,
}

impl TokenBucket {
    /// A full bucket.
    pub(super) const fn new(bytes_per_second: u64, now: Instant) -> Self {
        Self {
            bytes_per_second,
            updated: now,
            tokens: BURST.as_nanos() * bytes_per_second as Tokens,
            served: 0,
            debts: BTreeMap::new(),
            debts_by_end: BTreeSet::new(),
            loan_end: 0,
            queued: BTreeMap::new(),
            waiting: BTreeSet::new(),
        }
    }

    pub(super) const fn bytes_per_second(&self) -> u64 {
        self.bytes_per_second
    }

    /// Takes the tokens for a batch that does not wait. A refusal takes none.
    pub(super) fn take(
        &mut self,
        publisher: PublisherId,
        bytes: u64,
        now: Instant,
    ) -> Result<(), RateLimited> {
        self.refill(now);
        if !self.debts.is_empty() {
            let bytes_per_second = self.bytes_per_second;
            return Err(RateLimited { bytes_per_second });
        }
        let lacking = tokens_for(bytes).saturating_sub(self.tokens);
        self.tokens = self.tokens.saturating_sub(tokens_for(bytes));
        if lacking > 0 {
            self.loan_end = self.served + lacking;
            self.set_debt(publisher, self.loan_end);
        }
        Ok(())
    }

    /// Takes the tokens for a batch, or queues it and estimates how long it has to wait. The publisher repeats the call until it
    /// succeeds, or calls [`Self::leave`]. No other publisher waits for that.
    pub(super) fn take_or_queue(
        &mut self,
        publisher: PublisherId,
        bytes: u64,
        now: Instant,
    ) -> Result<(), Duration> {
        self.refill(now);
        let batch = match self.queued.get(&publisher).copied() {
            Some(batch) => batch,
            None if self.take(publisher, bytes, now).is_ok() => return Ok(()),
            None => self.queue(publisher, bytes),
        };
        let entry = (batch.start, publisher);
        if !self.waiting.contains(&entry) {
            self.queued.remove(&publisher);
            return Ok(());
        }
        let gets_next_loan = self.waiting.first() == Some(&entry);
        let passes_at = batch.end.min(if gets_next_loan {
            self.loan_end
        } else {
            Tokens::MAX
        });
        let tokens = passes_at.saturating_sub(self.served) * self.debts.len() as Tokens;
        let nanos = tokens.div_ceil(self.bytes_per_second.max(1).into());
        Err(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }

    /// Returns the tokens of a batch that was not stored.
    pub(super) fn refund(&mut self, bytes: u64) {
        self.add(tokens_for(bytes));
    }

    /// Forgets the queued batch of a publisher, if it has one, and returns the tokens that were taken for it.
    pub(super) fn leave(&mut self, publisher: PublisherId) {
        let Some(Queued { start, end }) = self.queued.remove(&publisher) else {
            return;
        };
        if self.waiting.remove(&(start, publisher)) {
            self.set_debt(publisher, start);
            self.add(self.served.saturating_sub(start));
        } else {
            self.add(end - start);
        }
    }

    fn queue(&mut self, publisher: PublisherId, bytes: u64) -> Queued {
        let start = self.debts.get(&publisher).copied().unwrap_or(self.served);
        // Even an empty frame has to leave a debt, whose end lets it pass.
        let end = start + tokens_for(bytes.max(1));
        self.set_debt(publisher, end);
        self.waiting.insert((start, publisher));
        self.queued.insert(publisher, Queued { start, end });
        Queued { start, end }
    }

    /// Sets the virtual time at which a publisher's debt is paid. One that has passed leaves no debt.
    fn set_debt(&mut self, publisher: PublisherId, end: Tokens) {
        if let Some(former) = self.debts.remove(&publisher) {
            self.debts_by_end.remove(&(former, publisher));
        }
        if end > self.served {
            self.debts.insert(publisher, end);
            self.debts_by_end.insert((end, publisher));
        }
    }

    fn refill(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.updated);
        self.updated = self.updated.max(now);
        self.add(elapsed.as_nanos().saturating_mul(self.bytes_per_second.into()));
    }

    /// Divides tokens among the debts, saves the rest, and lets the batches pass whose turn has come.
    fn add(&mut self, mut tokens: Tokens) {
        while let Some(&(end, publisher)) = self.debts_by_end.first() {
            let debts = self.debts.len() as Tokens;
            let part = (tokens / debts).min(end - self.served);
            self.served += part;
            tokens -= part * debts;
            if self.served < end {
                return self.lend();
            }
            self.set_debt(publisher, end);
            if let Some(batch) = self.queued.get(&publisher) {
                self.waiting.remove(&(batch.start, publisher));
            }
        }
        let capacity = BURST.as_nanos() * Tokens::from(self.bytes_per_second);
        self.tokens = self.tokens.saturating_add(tokens).min(capacity);
    }

    /// If the last loan is paid, gives the next to the batch with the earliest start.
    fn lend(&mut self) {
        if self.served >= self.loan_end
            && let Some((_, publisher)) = self.waiting.pop_first()
            && let Some(batch) = self.queued.get(&publisher)
        {
            self.loan_end = batch.end;
        }
    }
}

const fn tokens_for(bytes: u64) -> Tokens {
    bytes as Tokens * TOKENS_PER_BYTE
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: u64 = 100_000;
    const ONE: PublisherId = PublisherId(1);
    const OTHER: PublisherId = PublisherId(2);

    /// Publishers send batches of these sizes without a pause, for 100 s. Returns the bytes that each got through.
    fn flood(batches: &[u64]) -> Vec<u64> {
        let start = Instant::now();
        // A pause saves up no more than the burst.
        let mut bucket = TokenBucket::new(RATE, start);
        let began = start + Duration::from_secs(3600);
        let mut taken = vec![0; batches.len()];
        let mut calls: BTreeSet<_> = (0..batches.len()).map(|index| (began, index)).collect();
        while let Some((now, index)) = calls.pop_first()
            && now <= began + Duration::from_secs(100)
        {
            let outcome = bucket.take_or_queue(PublisherId(index as u64), batches[index], now);
            taken[index] += outcome.map_or(0, |()| batches[index]);
            let pause = outcome.err().unwrap_or_default();
            calls.insert((now + pause.min(Duration::from_millis(250)), index));
        }
        taken
    }

    #[test]
    fn a_flood_gets_the_rate_whatever_the_size_of_its_batches() {
        for batch in [700, 4096, RATE, 7 * RATE] {
            let taken = flood(&[batch])[0];
            let allowed = 101 * RATE..=101 * RATE + batch;
            assert!(allowed.contains(&taken), "{taken} with batches of {batch}");
        }
    }

    #[test]
    fn floods_get_equal_bytes_whatever_the_size_of_their_batches() {
        let largest = 3 * RATE;
        let taken = flood(&[largest, 700, 4096, RATE, largest]);
        assert!(taken.iter().sum::<u64>() <= 101 * RATE + largest, "{taken:?}");
        let share = 100 * RATE / 5;
        assert!(
            taken.iter().all(|bytes| bytes.abs_diff(share) <= largest + RATE),
            "{taken:?}"
        );
    }

    #[test]
    fn a_small_batch_waits_only_for_its_own_bytes() {
        let now = Instant::now();
        let mut bucket = TokenBucket::new(1000, now);
        assert_eq!(bucket.take(ONE, 1 << 20, now), Ok(()));
        // These two never ask again.
        for publisher in [ONE, OTHER] {
            assert!(bucket.take_or_queue(publisher, 1 << 20, now).is_err());
        }
        let wait = bucket.take_or_queue(PublisherId(3), 100, now).unwrap_err();
        assert_eq!(wait, Duration::from_millis(300), "at a third of the rate");
        assert_eq!(bucket.take_or_queue(PublisherId(3), 100, now + wait), Ok(()));
    }

    #[test]
    fn a_large_batch_gets_the_next_loan_beside_a_flood_of_small_ones() {
        let now = Instant::now();
        let mut bucket = TokenBucket::new(1000, now);
        assert_eq!(bucket.take(ONE, 1100, now), Ok(()));
        assert!(bucket.take_or_queue(ONE, 100, now).is_err());
        let wait = bucket.take_or_queue(OTHER, 1 << 20, now).unwrap_err();
        assert_eq!(wait, Duration::from_millis(200));
        assert_eq!(bucket.take_or_queue(OTHER, 1 << 20, now + wait), Ok(()));
    }

    #[test]
    fn refusals_and_batches_that_are_not_stored_cost_nothing() {
        let now = Instant::now();
        let mut bucket = TokenBucket::new(1000, now);
        let limited = Err(RateLimited {
            bytes_per_second: 1000,
        });
        assert_eq!(
            [3000, 500, 500].map(|bytes| bucket.take(ONE, bytes, now)),
            [Ok(()), limited, limited]
        );
        bucket.refund(3000);
        assert_eq!(
            [3000, 1].map(|bytes| bucket.take(ONE, bytes, now)),
            [Ok(()), limited]
        );
    }

    #[test]
    fn a_publisher_that_leaves_keeps_its_loan_and_returns_the_rest() {
        let start = Instant::now();
        let second = |seconds| start + Duration::from_secs(seconds);
        // The other's batch still waits after 2 s, and has got the loan after 4 s.
        for leaves_at in [2, 4] {
            let mut bucket = TokenBucket::new(1000, start);
            assert_eq!(bucket.take(ONE, 3000, start), Ok(()));
            for publisher in [ONE, OTHER] {
                assert!(bucket.take_or_queue(publisher, 9000, start).is_err());
            }
            bucket.leave(ONE);
            assert!(bucket.take(ONE, 1, second(1)).is_err());
            bucket.refill(second(leaves_at));
            bucket.leave(OTHER);
            assert!(bucket.queued.is_empty() && bucket.waiting.is_empty() && bucket.debts.is_empty());
            assert_eq!(bucket.tokens, tokens_for(if leaves_at == 2 { 0 } else { 1000 }));
        }
    }
}
