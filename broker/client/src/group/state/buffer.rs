//! [`Buffer`]: the records that a member has received and its program has not begun, in the order of their arrival.

use std::{collections::VecDeque, time::Instant};

use felix_wire::Nanos;

use super::order::KeyHash;
use crate::record::Received;

/// A record that the program has not begun.
#[derive(Clone, Debug)]
pub(in crate::group) struct Prefetched {
    pub(in crate::group) record: Received,
    /// The append time of its batch, from which retention counts.
    pub(in crate::group) stored_at: Nanos,
    pub(in crate::group) attempt: u32,
    /// For a request, how long its requester still waited when it was dispatched. Otherwise 0.
    pub(in crate::group) expires_in_ms: u32,
    pub(in crate::group) key_hash: Option<KeyHash>,
    /// In an ordered group, the time of a scheduled record that has come early.
    pub(in crate::group) due_at: Option<Instant>,
}

/// What is left of one `jobs` frame.
pub(super) struct Delivery {
    pub(super) shard: usize,
    pub(super) arrived: Instant,
    pub(super) is_isolated: bool,
    /// The size of the whole frame, which stays in memory as long as any of its records.
    pub(super) bytes: u64,
    pub(super) records: VecDeque<Prefetched>,
}

/// The prefetched records of all shards.
#[derive(Default)]
pub(super) struct Buffer {
    /// None of them is empty.
    deliveries: VecDeque<Delivery>,
    records: usize,
    bytes: u64,
}

impl Buffer {
    pub(super) fn records(&self) -> usize {
        self.records
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn deliveries(&self) -> impl Iterator<Item = &Delivery> {
        self.deliveries.iter()
    }

    /// Whether the records are isolated. Such records are never kept together with others.
    pub(super) fn has_isolated(&self) -> bool {
        self.deliveries.front().is_some_and(|first| first.is_isolated)
    }

    pub(super) fn push(&mut self, delivery: Delivery) {
        if delivery.records.is_empty() {
            return;
        }
        self.records += delivery.records.len();
        self.bytes += delivery.bytes;
        self.deliveries.push_back(delivery);
    }

    /// Takes a record of a delivery. Also returns whether it was the only one left.
    pub(super) fn pop(&mut self, index: usize, record: usize) -> Option<(Prefetched, bool)> {
        let prefetched = self.deliveries.get_mut(index)?.records.remove(record)?;
        Some((prefetched, self.taken_from(index)))
    }

    /// Takes the record that would be begun last.
    pub(super) fn pop_newest(&mut self) -> Option<Prefetched> {
        let prefetched = self.deliveries.back_mut()?.records.pop_back()?;
        self.taken_from(self.deliveries.len() - 1);
        Some(prefetched)
    }

    /// Accounts for a record that was taken from a delivery. Returns whether it was the last.
    fn taken_from(&mut self, index: usize) -> bool {
        self.records -= 1;
        let is_empty = self.deliveries[index].records.is_empty();
        if is_empty && let Some(delivery) = self.deliveries.remove(index) {
            self.bytes -= delivery.bytes;
        }
        is_empty
    }

    /// Takes all records of the chosen deliveries.
    pub(super) fn remove_where(&mut self, is_chosen: impl Fn(&Delivery) -> bool) -> Vec<Prefetched> {
        let mut removed = Vec::new();
        self.deliveries.retain_mut(|delivery| {
            let is_removed = is_chosen(delivery);
            if is_removed {
                self.bytes -= delivery.bytes;
                removed.extend(delivery.records.drain(..));
            }
            !is_removed
        });
        self.records -= removed.len();
        removed
    }
}
