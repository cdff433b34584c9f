//! Finds the aborted records after the last record of a named subscription. They would otherwise count as its lag until the next record
//! comes, and become a gap when retention removes them.

use std::ops::Range;

use felix_core::{Delivery, is_aborted};
use felix_wire::{Offset, SubscriptionName};

pub(super) struct TrailingAborts {
    pub(super) name: SubscriptionName,
    /// The subscriber has got no record and no gap since this offset.
    empty_from: Option<Offset>,
}

impl TrailingAborts {
    pub(super) const fn new(name: SubscriptionName) -> Self {
        Self {
            name,
            empty_from: None,
        }
    }

    /// Takes the next deliveries. Returns the offsets after the last record or gap, if these have gained aborted records.
    pub(super) fn observe(&mut self, deliveries: &[Delivery]) -> Option<Range<Offset>> {
        let mut has_aborted = false;
        for delivery in deliveries {
            match delivery {
                Delivery::Batch { from, batch, .. } if batch.is_control() => {
                    self.empty_from.get_or_insert(*from);
                    has_aborted |= is_aborted(batch);
                }
                Delivery::Batch { .. } | Delivery::Gap(_) => {
                    self.empty_from = None;
                    has_aborted = false;
                }
            }
        }
        has_aborted.then_some(self.empty_from?..deliveries.last()?.end()?)
    }
}
