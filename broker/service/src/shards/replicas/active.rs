//! The set of replicas that are not quiescent. Most ticks go only to these, and do not touch the others.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard},
};

use felix_log::ShardKey;

use crate::base::fatal;

#[derive(Default)]
pub(crate) struct ActiveReplicas(Mutex<BTreeSet<ShardKey>>);

impl ActiveReplicas {
    pub(super) fn keys(&self) -> Vec<ShardKey> {
        self.lock().iter().copied().collect()
    }

    pub(crate) fn set(&self, key: ShardKey, is_active: bool) {
        if is_active {
            self.lock().insert(key);
        } else {
            self.lock().remove(&key);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<ShardKey>> {
        self.0.lock().unwrap_or_else(fatal::poisoned)
    }
}
