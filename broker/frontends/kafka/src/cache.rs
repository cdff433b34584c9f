//! What a connection keeps between its requests: checked rights, and publishers. It works without them, only more slowly. So it keeps
//! them only in spare memory, and drops them when others need that.

use std::{collections::HashMap, hash::Hash, sync::Arc};

use felix_broker_service::{
    BrokerContext,
    memory::{IdleHolder, Permit},
};
use parking_lot::Mutex;

pub(super) struct Cache<K, V> {
    /// The number of entries that the connection's own memory covers.
    own: usize,
    entry_bytes: usize,
    entries: Arc<SharedEntries<K, V>>,
}

/// The pool holds these weakly, and empties them when it needs their memory.
struct SharedEntries<K, V>(Mutex<Entries<K, V>>);

struct Entries<K, V> {
    values: HashMap<K, Arc<V>>,
    loans: Vec<Permit>,
}

impl<K, V> Default for Entries<K, V> {
    fn default() -> Self {
        Self {
            values: HashMap::new(),
            loans: Vec::new(),
        }
    }
}

impl<K: Eq + Hash + Send + 'static, V: Send + Sync + 'static> Cache<K, V> {
    pub(super) fn new(own: usize, entry_bytes: usize) -> Self {
        Self {
            own,
            entry_bytes,
            entries: Arc::new(SharedEntries(Mutex::default())),
        }
    }

    pub(super) fn get(&self, key: &K) -> Option<Arc<V>> {
        self.entries.0.lock().values.get(key).cloned()
    }

    /// Keeps a value if there is memory for it. Now and then it drops the values that are not `is_alive`.
    pub(super) fn offer(&self, broker: &BrokerContext, key: K, value: Arc<V>, is_alive: impl Fn(&V) -> bool) {
        let Entries { values, loans } = &mut *self.entries.0.lock();
        values.remove(&key);
        if values.len() == values.capacity() {
            values.retain(|_, value| is_alive(value));
        }
        if values.len() >= self.own + loans.len() {
            let share = broker.connection_share();
            let Some(permit) = share.try_for_cache(self.entry_bytes) else {
                return;
            };
            if loans.is_empty() {
                let idler = Arc::downgrade(&self.entries);
                share.idlers.add_first(idler);
            }
            loans.push(permit);
        }
        values.insert(key, value);
    }
}

impl<K: Send, V: Send + Sync> IdleHolder for SharedEntries<K, V> {
    /// A value that a request uses lives until that request is answered.
    fn give_back(&self) -> bool {
        let entries = std::mem::take(&mut *self.0.lock());
        drop(entries);
        true
    }
}
