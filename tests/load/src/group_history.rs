//! The history of one consumer group: what its members began and handled, and the check that no record was skipped, repeated without
//! a reason or taken out of order. It has no clock and no IO.

use std::collections::{BTreeMap, BTreeSet};

/// The shard and the offset of a record.
pub type Place = (u32, u64);

/// A violated guarantee of a group.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupFault {
    /// No member has handled a record that the broker acknowledged.
    #[error("{0:?} was never handled")]
    Skipped(Place),
    /// A record was handled again, although its member was not lost.
    #[error("{0:?} was handled by {1:?}, of which more than one was never lost")]
    Repeated(Place, Vec<String>),
    /// More records of a lost member came again than it can have held.
    #[error("{1} records of {0} were handled again, which is more than it held")]
    TooManyRepeats(String, usize),
    /// In an ordered group, a record was handed out while an earlier one of its shard was not handled yet.
    #[error("{0:?} was handed out before offset {1} was handled")]
    OutOfOrder(Place, u64),
}

/// What happened to one record. Times are the numbers of events.
#[derive(Debug, Default)]
struct RecordHistory {
    first_begun: Option<usize>,
    first_handled: Option<usize>,
    members: Vec<String>,
}

/// The events of all members. [`Self::check_order`] needs them in the order in which they happened.
#[derive(Debug, Default)]
pub struct GroupHistory {
    records: BTreeMap<Place, RecordHistory>,
    events: usize,
    /// For each member that may have been lost, how many of its records may be handled again.
    allowed_repeats: BTreeMap<String, usize>,
    members: BTreeSet<String>,
}

impl GroupHistory {
    /// Notes that a record was handed to a member's program.
    pub fn begin(&mut self, place: Place) {
        self.events += 1;
        let record = self.records.entry(place).or_default();
        record.first_begun.get_or_insert(self.events);
    }

    /// Notes that a member has handled a record, and is about to acknowledge it.
    pub fn handle(&mut self, member: &str, place: Place) {
        self.events += 1;
        let record = self.records.entry(place).or_default();
        record.first_handled.get_or_insert(self.events);
        record.members.push(member.to_owned());
        self.members.insert(member.to_owned());
    }

    /// Notes that a member may be lost, so that this many more of the records that it handled may come again.
    pub fn allow_repeats(&mut self, member: &str, records: usize) {
        let allowed = self.allowed_repeats.entry(member.to_owned()).or_default();
        *allowed = allowed.saturating_add(records);
    }

    /// Whether this member has handled a record.
    pub fn has_member(&self, member: &str) -> bool {
        self.members.contains(member)
    }

    /// Those of these records that no member has handled.
    pub fn unhandled(&self, published: &[Place]) -> impl Iterator<Item = Place> {
        published.iter().copied().filter(|place| {
            self.records
                .get(place)
                .is_none_or(|record| record.members.is_empty())
        })
    }

    /// The first of these records that no member has handled.
    pub fn first_unhandled(&self, published: &[Place]) -> Option<Place> {
        self.unhandled(published).next()
    }

    /// Checks that all these records were handled, and that only lost members caused repeats. Returns the number of repeats.
    ///
    /// # Errors
    /// The first fault.
    pub fn check(&self, published: &[Place]) -> Result<usize, GroupFault> {
        if let Some(place) = self.first_unhandled(published) {
            return Err(GroupFault::Skipped(place));
        }
        let mut repeats = BTreeMap::<&String, usize>::new();
        for (place, RecordHistory { members, .. }) in &self.records {
            let (mut lost, kept): (Vec<_>, Vec<_>) = members
                .iter()
                .partition(|member| self.allowed_repeats.contains_key(*member));
            match kept.len() {
                // One handling is the one that counts.
                0 => drop(lost.pop()),
                1 => {}
                _ => return Err(GroupFault::Repeated(*place, members.clone())),
            }
            for member in lost {
                *repeats.entry(member).or_default() += 1;
            }
        }
        match repeats
            .iter()
            .find(|(member, count)| **count > self.allowed_repeats[**member])
        {
            Some((member, count)) => Err(GroupFault::TooManyRepeats((*member).clone(), *count)),
            None => Ok(repeats.values().sum()),
        }
    }

    /// Checks that no record was handed out before its predecessor in the shard was handled. So two members work on a shard at once
    /// only if one of them repeats a record, which [`Self::check`] judges.
    ///
    /// # Errors
    /// The first fault.
    pub fn check_order(&self) -> Result<(), GroupFault> {
        for ((before, earlier), (place, record)) in self.records.iter().zip(self.records.iter().skip(1)) {
            let is_in_order = earlier.first_handled.is_some() && earlier.first_handled < record.first_begun;
            if before.0 == place.0 && !is_in_order {
                return Err(GroupFault::OutOfOrder(*place, before.1));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUBLISHED: [Place; 2] = [(0, 0), (0, 2)];

    /// The member `lost` may cause one repeat.
    fn history(handled: &[(&str, u64)]) -> GroupHistory {
        let mut history = GroupHistory::default();
        history.allow_repeats("lost", 1);
        for (member, offset) in handled {
            history.begin((0, *offset));
            history.handle(member, (0, *offset));
        }
        history
    }

    #[test]
    fn only_what_a_lost_member_held_may_repeat() {
        let check = |handled| history(handled).check(&PUBLISHED);
        assert_eq!(check(&[("a", 0), ("lost", 2)]), Ok(0));
        assert_eq!(check(&[("lost", 0), ("a", 0), ("b", 2)]), Ok(1));
        assert_eq!(check(&[("a", 0)]), Err(GroupFault::Skipped((0, 2))));
        assert_eq!(
            check(&[("a", 0), ("b", 2), ("a", 2)]),
            Err(GroupFault::Repeated((0, 2), vec!["b".into(), "a".into()]))
        );
        assert_eq!(
            check(&[("lost", 0), ("lost", 2), ("a", 0), ("lost", 2)]),
            Err(GroupFault::TooManyRepeats("lost".into(), 2))
        );
    }

    #[test]
    fn swapped_and_overlapping_jobs_are_out_of_order() {
        let fault = Err(GroupFault::OutOfOrder((0, 2), 0));
        assert_eq!(
            history(&[("lost", 0), ("lost", 2), ("a", 0)]).check_order(),
            Ok(())
        );
        assert_eq!(history(&[("a", 2), ("a", 0)]).check_order(), fault);
        let mut overlapping = GroupHistory::default();
        PUBLISHED.into_iter().for_each(|place| overlapping.begin(place));
        assert_eq!(overlapping.check_order(), fault);
        PUBLISHED
            .into_iter()
            .for_each(|place| overlapping.handle("a", place));
        assert_eq!(overlapping.check_order(), fault);
    }
}
