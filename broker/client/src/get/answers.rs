//! Decides what a get returns, from the answers of the shards that it has asked. It is pure.

use felix_wire::{GetResponse, Growths, Nanos, ShardId};

use crate::error::SubscribeError;
use crate::key_order::Place;
use crate::layout::Layout;
use crate::record::Received;

/// What one shard knows of the key.
pub(super) struct Answer {
    pub(super) response: GetResponse,
    pub(super) found: Option<Found>,
}

/// One shard's latest record of the key.
pub(super) struct Found {
    pub(super) record: Received,
    pub(super) place: Place,
}

/// See [`Entry::after_gap`](super::Entry::after_gap). A ring also evicts records when other streams need its memory, so that is a loss.
pub(super) fn is_after_gap(answers: &[Answer], layout: &Layout) -> bool {
    let any = |test: fn(&Answer) -> bool| answers.iter().any(test);
    let may_be_evicted = !layout.has_log()
        && !any(|answer| answer.found.is_some())
        && any(|answer| answer.response.lacks_oldest);
    may_be_evicted || any(|answer| answer.response.is_after_gap)
}

/// The key's latest record, or `None` if no shard has one. Fails if that is unknown, and the value depends on it.
pub(super) fn latest(
    answers: &[Answer],
    growths: &Growths,
    path: &[ShardId],
) -> Result<Option<Received>, SubscribeError> {
    let found = Vec::from_iter(answers.iter().filter_map(|answer| answer.found.as_ref()));
    let is_replaced = |one: &Found| {
        found
            .iter()
            .any(|other| one.place.is_before(&other.place, growths, path))
    };
    let candidates = Vec::from_iter(found.iter().filter(|one| !is_replaced(one)));
    let Some(Found { record, place }) = candidates.first() else {
        // The clocks of brokers may contradict the cuts, so that each record seems replaced.
        return if found.is_empty() {
            Ok(None)
        } else {
            Err(SubscribeError::KeyWithoutOrder)
        };
    };
    let differs = |other: &Received| (other.deletes, &other.value) != (record.deletes, &record.value);
    if candidates.iter().any(|other| differs(&other.record)) {
        return Err(SubscribeError::KeyWithoutOrder);
    }
    // A deleted key has no value either way.
    if !record.deletes
        && answers
            .iter()
            .any(|answer| may_have_removed_later(&answer.response, place))
    {
        return Err(SubscribeError::KeyMayBeReplaced);
    }
    Ok(Some(record.clone()))
}

/// Whether a shard without the key may have removed a record that is later than the one at `place`.
fn may_have_removed_later(response: &GetResponse, place: &Place) -> bool {
    let is_known_older = response.removed_until > Nanos(0) && response.removed_until < place.stored;
    response.lacks_oldest && !is_known_older
}

#[cfg(test)]
mod tests {
    use felix_wire::{Incarnation, Offset, Version};

    use super::*;
    use crate::key_order::tests::{compacted, exact};
    use crate::record::ReceivedHeaders;

    /// The answer of a shard that has removed its oldest records.
    fn removed_until(time: u64) -> Answer {
        let response = GetResponse {
            version: Version {
                incarnation: Incarnation(1),
                shard: ShardId(0),
                offset: Offset(100),
            },
            has_record: false,
            is_after_gap: false,
            lacks_oldest: true,
            is_compacted: false,
            owner: None,
            removed_until: Nanos(time),
        };
        Answer {
            response,
            found: None,
        }
    }

    /// An empty value stands for a deletion.
    fn has(place: Place, value: &'static str) -> Answer {
        let record = Received {
            shard: place.shard.0,
            offset: place.offset.0,
            timestamp: Nanos(0),
            key: None,
            value: value.into(),
            deletes: value.is_empty(),
            headers: ReceivedHeaders::default(),
        };
        let mut answer = removed_until(0);
        answer.response.lacks_oldest = false;
        answer.found = Some(Found { record, place });
        answer
    }

    fn shard_of_latest<const N: usize>(answers: [Answer; N]) -> Result<Option<u32>, SubscribeError> {
        Ok(latest(&answers, &Growths::default(), &[])?.map(|record| record.shard))
    }

    #[test]
    fn records_without_an_order_fail_the_get_unless_they_agree_or_are_replaced() {
        let unordered = |value| [has(exact(0, 1), "old"), has(compacted(1, 2), value)];
        assert!(matches!(
            shard_of_latest(unordered("new")),
            Err(SubscribeError::KeyWithoutOrder)
        ));
        assert_eq!(shard_of_latest(unordered("old")).unwrap(), Some(0));
        let [one, other] = unordered("new");
        assert_eq!(
            shard_of_latest([one, other, has(exact(2, 3), "")]).unwrap(),
            Some(2)
        );
    }

    #[test]
    fn a_value_counts_only_if_it_is_later_than_all_that_other_shards_have_removed() {
        let beside = |time, value| shard_of_latest([removed_until(time), has(exact(1, 5), value)]);
        assert_eq!(beside(4, "ann").unwrap(), Some(1));
        for unknown_or_later in [0, 5, 6] {
            assert!(matches!(
                beside(unknown_or_later, "ann"),
                Err(SubscribeError::KeyMayBeReplaced)
            ));
            assert_eq!(beside(unknown_or_later, "").unwrap(), Some(1));
        }
        assert_eq!(shard_of_latest([removed_until(6)]).unwrap(), None);
    }
}
