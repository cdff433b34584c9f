//! [`Choice`]: which dead letters a redrive takes. It is pure.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use felix_client::Nanos;

use crate::letter::DeadLetter;

/// The conditions that a letter must all meet. The default takes every letter.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// It is in this shard of the dead-letter stream.
    pub shard: Option<u32>,
    /// Its offset in the dead-letter stream is in one of these ranges, if there are any.
    pub offsets: Vec<RangeInclusive<u64>>,
    /// It has one of these keys, if there are any.
    pub keys: BTreeSet<Vec<u8>>,
    /// Its reason contains this text.
    pub reason: Option<String>,
    /// Its job has failed at this time or later.
    pub since: Option<Nanos>,
    /// Its job has failed before this time.
    pub until: Option<Nanos>,
}

impl Choice {
    /// Refuses a choice that is ambiguous or empty in a dead-letter stream with this many shards.
    pub(crate) fn check(&self, stream: &str, shards: u32) -> Result<(), String> {
        if let Some(shard) = self.shard.filter(|shard| *shard >= shards) {
            let last = shards.saturating_sub(1);
            return Err(format!(
                "{stream} has no shard {shard}; choose one from 0 to {last}"
            ));
        }
        if !self.offsets.is_empty() && self.shard.is_none() && shards > 1 {
            return Err(format!(
                "each of the {shards} shards of {stream} has its own offsets; give the shard too"
            ));
        }
        if self.reason.as_deref() == Some("") {
            return Err("the reason is empty, so it would match every dead letter; give a part of it".into());
        }
        if self
            .since
            .zip(self.until)
            .is_some_and(|(since, until)| since >= until)
        {
            return Err("`since` is not before `until`, so no dead letter would match; swap them".into());
        }
        Ok(())
    }

    pub(crate) fn includes(&self, letter: &DeadLetter) -> bool {
        let record = &letter.record;
        let has_offset = self.offsets.iter().any(|range| range.contains(&record.offset));
        let has_key = record.key.as_deref().is_some_and(|key| self.keys.contains(key));
        let reason = letter.origin.reason.as_deref().unwrap_or_default();
        self.shard.is_none_or(|shard| shard == record.shard)
            && (self.offsets.is_empty() || has_offset)
            && (self.keys.is_empty() || has_key)
            && self.reason.as_ref().is_none_or(|text| reason.contains(text))
            && self.since.is_none_or(|since| letter.failed_at() >= since)
            && self.until.is_none_or(|until| letter.failed_at() < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_letter_without_a_time_has_failed_when_it_was_stored() {
        let choice = Choice {
            since: Some(Nanos(10)),
            until: Some(Nanos(20)),
            ..Choice::default()
        };
        let chosen = [9, 10, 19, 20].map(|time| choice.includes(&DeadLetter::at(0, time)));
        assert_eq!(chosen, [false, true, true, false]);

        let mut stored_late = DeadLetter::at(0, 30);
        stored_late.origin.failed_at = jiff::Timestamp::from_nanosecond(15).ok();
        assert!(choice.includes(&stored_late));
    }
}
