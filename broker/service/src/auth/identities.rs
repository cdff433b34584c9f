//! Counts the connections of each identity at this broker, for the limit `connectionsPerIdentity`.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

/// Only identities with a connection have an entry.
#[derive(Debug, Default)]
pub(super) struct ConnectionsByIdentity(Mutex<HashMap<Arc<str>, u32>>);

/// Counts a connection for its identity until this is dropped.
#[derive(Debug)]
pub(super) struct IdentityPermit {
    counts: Arc<ConnectionsByIdentity>,
    identity: Arc<str>,
}

impl ConnectionsByIdentity {
    /// Counts one more connection, unless the identity has `limit` of them already.
    pub(super) fn try_acquire(
        self: &Arc<Self>,
        identity: &str,
        limit: Option<u32>,
    ) -> Option<IdentityPermit> {
        let mut counts = self.0.lock();
        let (identity, count) = counts.get_key_value(identity).map_or_else(
            || (identity.into(), 0),
            |(identity, count)| (Arc::clone(identity), *count),
        );
        if limit.is_some_and(|limit| count >= limit) {
            return None;
        }
        counts.insert(Arc::clone(&identity), count + 1);
        Some(IdentityPermit {
            counts: Arc::clone(self),
            identity,
        })
    }
}

impl Drop for IdentityPermit {
    fn drop(&mut self) {
        let mut counts = self.counts.0.lock();
        match counts.get_mut(&self.identity) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => {
                counts.remove(&self.identity);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_identity_has_its_own_count_and_leaves_nothing_behind() {
        let counts = Arc::<ConnectionsByIdentity>::default();
        let mut held = vec![counts.try_acquire("a", None), counts.try_acquire("a", Some(2))];
        assert!(held.iter().all(Option::is_some));
        assert!(counts.try_acquire("a", Some(2)).is_none());
        assert!(counts.try_acquire("b", Some(1)).is_some());
        held.pop();
        assert!(counts.try_acquire("a", Some(1)).is_none());
        assert!(counts.try_acquire("a", Some(2)).is_some());
        held.clear();
        assert!(counts.0.lock().is_empty());
    }
}
