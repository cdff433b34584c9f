//! Gives the metrics access to the controllers' caches of objects, which they read at each scrape.

use std::{fmt, sync::Arc};

use kube::{Resource, core::DeserializeGuard, runtime::reflector::Store};
use parking_lot::Mutex;

/// One of Felix's resources, or its metadata and the error if it cannot be deserialized.
pub(crate) type Guarded<K> = DeserializeGuard<K>;

/// Reads one controller's objects.
type Source<K> = Box<dyn Fn() -> Vec<Arc<Guarded<K>>> + Send>;

/// The caches of one kind, one for each running controller. A standby operator has none.
#[derive(Clone)]
pub(crate) struct Stores<K: Resource<DynamicType = ()> + 'static>(Arc<Mutex<Vec<Source<K>>>>);

impl<K: Resource<DynamicType = ()> + Clone> Stores<K> {
    /// Adds a controller's cache.
    pub(crate) fn add(&self, store: Store<Guarded<K>>)
    where
        K: Send + Sync,
    {
        self.add_part(store, |_| true);
    }

    /// Adds a cache that also has the objects of other controllers.
    pub(crate) fn add_part(
        &self,
        store: Store<Guarded<K>>,
        is_own: impl Fn(&Guarded<K>) -> bool + Send + 'static,
    ) where
        K: Send + Sync,
    {
        self.0.lock().push(Box::new(move || {
            let mut objects = store.state();
            objects.retain(|object| is_own(object));
            objects
        }));
    }

    /// All objects as they are now.
    pub(crate) fn objects(&self) -> Vec<Arc<Guarded<K>>> {
        self.0.lock().iter().flat_map(|source| source()).collect()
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
