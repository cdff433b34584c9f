//! The check of a shard whose producers race with the same ids.

use std::collections::BTreeMap;

use felix_wire::{IdWindow, Offset};

use crate::{model::Shard, producer::Label};

/// More ids than a run sends.
pub(crate) const ENDLESS: IdWindow = IdWindow(1000);

impl Shard {
    /// Retention can hide records from the model, which then cannot count how far apart two are. So it gets the endless window.
    pub(crate) fn race_with_ids(&mut self, forgets: bool) {
        let window = if forgets && !self.may_have_gaps {
            IdWindow(1)
        } else {
            ENDLESS
        };
        for producer in &mut self.producers {
            producer.id_window = window;
            producer.has_ids = true;
        }
    }

    /// `stored` has every batch that was read, or acknowledged as its own.
    pub(crate) fn check_ids(&self, stored: &BTreeMap<Offset, (Label, u64)>) {
        let window = self.producers[0].id_window;
        let ids = &self.outcomes.ids;
        let mut id_at = BTreeMap::from_iter(
            stored
                .iter()
                .map(|(offset, (label, _))| (*offset, ids.get(label))),
        );
        for (offset, label) in &self.outcomes.duplicates {
            let is_hidden = self.may_have_gaps && !self.read_batches.contains_key(offset);
            assert!(
                is_hidden || id_at.contains_key(offset),
                "a receipt names a record that was never committed"
            );
            let id = Some(&ids[label]);
            assert_eq!(
                *id_at.entry(*offset).or_insert(id),
                id,
                "a receipt names another record"
            );
            assert!(
                stored.get(offset).is_none_or(|(first, _)| first != label),
                "a retry is called a duplicate"
            );
        }
        let mut last = BTreeMap::new();
        for (place, id) in id_at.into_values().flatten().enumerate() {
            let distance = last.insert(id, place).map(|before| place - before);
            assert!(
                distance.is_none_or(|distance| distance > window.ids()),
                "an id is stored twice"
            );
        }
    }
}
