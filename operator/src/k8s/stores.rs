//! What the running controllers know of their objects, for metrics that are made at each scrape.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use kube::{Resource, core::DeserializeGuard, runtime::reflector::Store};

/// An object of ours, or what is left of one that cannot be read.
pub(crate) type Guarded<K> = DeserializeGuard<K>;

/// The stores of one kind, one for each place where a controller runs. A replica that does no work has none.
#[derive(Clone)]
pub(crate) struct Stores<K: Resource<DynamicType = ()> + 'static>(Arc<Mutex<Vec<Store<Guarded<K>>>>>);

impl<K: Resource<DynamicType = ()> + Clone> Stores<K> {
    /// From now on also has the objects of this store.
    pub(crate) fn add(&self, store: Store<Guarded<K>>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(store);
    }

    /// All objects as they are now.
    pub(crate) fn objects(&self) -> Vec<Arc<Guarded<K>>> {
        let stores = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        stores.iter().flat_map(Store::state).collect()
    }
}

impl<K: Resource<DynamicType = ()>> Default for Stores<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Resource<DynamicType = ()>> fmt::Debug for Stores<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stores").finish_non_exhaustive()
    }
}
