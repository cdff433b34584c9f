//! Changes the catalogue, one writer at a time. A change returns when the store has it and the follower has applied it.

mod follower;

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use felix_catalogue::{Catalogue, ChangeError, Store, SwapError};
use tokio::{
    sync::{Mutex, OwnedMutexGuard, watch},
    task::JoinHandle,
    time,
};

pub use follower::Follower;
pub(crate) use follower::{Applied, ClusterMember};

use crate::{
    base::{clock::Clock, fatal::essential},
    shards::{storage::Storage, streams::LiveStreams},
};

/// Maximum number of retries of a change because another broker has changed the catalogue first.
const MAX_CONFLICTS: usize = 32;
/// Timeout for the follower of a broker with peers, which may have to wait for the disk.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The catalogue and the live streams that follow it.
pub struct CatalogueService {
    store: Arc<dyn Store>,
    newest: watch::Receiver<Arc<Catalogue>>,
    streams: Arc<LiveStreams>,
    applied: watch::Sender<Applied>,
    clock: Clock,
    /// Held from reading a version until the changed version is applied.
    changing: Arc<Mutex<()>>,
}

/// Why a change did not take place, or may not have.
#[derive(Debug, thiserror::Error)]
pub enum CatalogueError {
    /// The catalogue's rules refuse it.
    #[error(transparent)]
    Change(#[from] ChangeError),
    /// The store has failed or rejected it.
    #[error(transparent)]
    Store(#[from] SwapError),
    /// The folders of logs could not be made, read or removed.
    #[error("the logs in the data directory: {0}")]
    Logs(io::Error),
}

impl CatalogueService {
    /// Prepares to serve what the store holds. The caller has to run the follower, which reports its progress to `applied`.
    ///
    /// A broker without peers serves when this returns; its memory streams get a new incarnation, because their records are gone. A
    /// `member` of a cluster serves once a majority has registered its start.
    pub(crate) async fn start(
        store: Arc<dyn Store>,
        streams: LiveStreams,
        clock: Clock,
        applied: watch::Sender<Applied>,
        member: Option<ClusterMember>,
    ) -> Result<(Self, Follower), CatalogueError> {
        let newest = store.watch();
        let service = Self {
            store,
            newest,
            streams: Arc::new(streams),
            applied,
            clock,
            changing: Arc::default(),
        };
        let storage = service.streams.storage();
        storage
            .start(&service.current())
            .await
            .map_err(CatalogueError::Logs)?;
        storage
            .begin_offset_jump(service.current())
            .await
            .map_err(CatalogueError::Logs)?;
        let mut follower = Follower {
            newest: service.newest.clone(),
            streams: Arc::clone(&service.streams),
            applied: service.applied.clone(),
            member,
        };
        if follower.member.is_none() {
            service.register_start().await?;
            follower.apply_newest().await;
        }
        Ok((service, follower))
    }

    /// Stores the start of a broker without peers in its catalogue. No log is open yet, so offsets can still jump after a start from a
    /// volume snapshot.
    async fn register_start(&self) -> Result<(), CatalogueError> {
        let mut catalogue = self.current();
        let storage = self.streams.storage();
        let mut next = Catalogue::clone(&catalogue);
        next.raise_to_previous();
        next.restart_streams(new_incarnation);
        storage.count_offset_jumps(&mut next, 0);
        if next.version() != catalogue.version() {
            catalogue = self.store.compare_and_swap(catalogue.version(), next).await?;
        }
        storage
            .finish_offset_jump(&catalogue, 0, u64::MAX)
            .await
            .map_err(CatalogueError::Logs)
    }

    /// Waits for a change that is under way, and ends all writing to the logs; see [`felix_log::Volume::stop`].
    pub(crate) async fn stop(&self, time: Duration) {
        let _changing = self.changing.lock().await;
        let storage = Arc::clone(self.streams.storage());
        let stopping = tokio::task::spawn_blocking(move || storage.volume().map(|volume| volume.stop(time)));
        // A thread that panicked has already logged that.
        stopping.await.ok();
    }

    /// The newest version, which may not be applied yet.
    pub fn current(&self) -> Arc<Catalogue> {
        Arc::clone(&self.newest.borrow())
    }

    /// Reports each new version of the catalogue.
    pub fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.newest.clone()
    }

    /// Waits until the live streams reflect every change that any broker had made before this call.
    pub async fn catch_up(&self) -> Result<(), SwapError> {
        self.store.catch_up().await?;
        self.until_applied(self.current().version())
            .await
            .ok_or(SwapError::NoMajority)
    }

    /// Waits until the live streams reflect this version or a later one. `None` after a timeout, which only a broker with peers has.
    pub(crate) async fn until_applied(&self, version: u64) -> Option<()> {
        until_applied(&self.streams, self.applied.subscribe(), version).await
    }

    pub(crate) const fn clock(&self) -> Clock {
        self.clock
    }

    /// The live streams.
    pub fn streams(&self) -> &LiveStreams {
        &self.streams
    }

    /// Waits until there are deleted streams, removes their logs, and has the catalogue forget those whose logs are gone.
    pub(crate) async fn finish_deletions(&self) -> Result<(), CatalogueError> {
        let broker = self.streams.broker();
        let mut newest = self.newest.clone();
        if newest
            .wait_for(|catalogue| !catalogue.deleted(broker).is_empty())
            .await
            .is_err()
        {
            // The broker has left its cluster.
            return std::future::pending().await;
        }
        let catalogue = self.current();
        // After this, the streams that `catalogue` calls deleted have ended.
        self.catch_up().await?;
        let mut gone = BTreeSet::new();
        let mut outcome = Ok(());
        for incarnation in catalogue.deleted(broker) {
            match self.streams.storage().remove(incarnation).await {
                Ok(()) => {
                    gone.insert(incarnation.clone());
                }
                Err(error) => outcome = Err(CatalogueError::Logs(error)),
            }
        }
        let forgotten = self.update(|next| next.forget_deleted(broker, &gone));
        forgotten.await.and(outcome)
    }

    /// Changes the newest catalogue. `change` is called again if another broker has changed the catalogue meanwhile.
    pub(crate) async fn change<T>(
        &self,
        mut change: impl FnMut(&mut Catalogue) -> Result<T, ChangeError>,
    ) -> Result<(T, Arc<Catalogue>), CatalogueError> {
        self.catch_up().await?;
        for _ in 0..MAX_CONFLICTS {
            match self.try_change(&mut change).await {
                Err(CatalogueError::Store(SwapError::Conflict { .. })) => {}
                outcome => return outcome,
            }
        }
        self.try_change(change).await
    }

    /// Like [`Self::change`], for a change that cannot be refused.
    pub(crate) async fn update(
        &self,
        update: impl Fn(&mut Catalogue),
    ) -> Result<Arc<Catalogue>, CatalogueError> {
        let changed = self.change(|next| {
            update(next);
            Ok(())
        });
        Ok(changed.await?.1)
    }

    /// Once the store has been called, the change runs to its end even if the caller drops this future.
    async fn try_change<T>(
        &self,
        change: impl FnOnce(&mut Catalogue) -> Result<T, ChangeError>,
    ) -> Result<(T, Arc<Catalogue>), CatalogueError> {
        let changing = Arc::clone(&self.changing).lock_owned().await;
        let seen = self.current();
        let mut next = Catalogue::clone(&seen);
        let outcome = change(&mut next)?;
        if next.version() == seen.version() {
            return Ok((outcome, seen));
        }
        let swapped = self
            .spawn_swap(changing, seen, next)
            .await
            .map_err(|error| SwapError::Unknown(error.to_string()))??;
        Ok((outcome, swapped))
    }

    /// This is not generic, so that the task is compiled once and not for each kind of change.
    fn spawn_swap(
        &self,
        changing: OwnedMutexGuard<()>,
        seen: Arc<Catalogue>,
        next: Catalogue,
    ) -> JoinHandle<Result<Arc<Catalogue>, CatalogueError>> {
        let store = Arc::clone(&self.store);
        let streams = Arc::clone(&self.streams);
        let applied = self.applied.subscribe();
        tokio::spawn(essential("catalogue change", async move {
            let _changing = changing;
            let swapped = if streams.has_peers() {
                // The follower of each broker makes the folders of new shards.
                store.compare_and_swap(seen.version(), next).await?
            } else {
                swap(&*store, streams.storage(), &seen, next).await?
            };
            // After a timeout the change is still stored, so it is no failure.
            until_applied(&streams, applied, swapped.version()).await;
            Ok(swapped)
        }))
    }
}

async fn until_applied(
    streams: &LiveStreams,
    mut applied: watch::Receiver<Applied>,
    version: u64,
) -> Option<()> {
    let reached = async {
        applied
            .wait_for(|applied| applied.version >= version)
            .await
            .ok()
            .map(drop)
    };
    if streams.has_peers() {
        time::timeout(APPLY_TIMEOUT, reached).await.ok()?
    } else {
        // This follower never waits for the disk.
        reached.await
    }
}

/// Puts `next` in the place of `seen`. New durable shards get their folders first, so that a missing folder always means a loss.
async fn swap(
    store: &dyn Store,
    storage: &Arc<Storage>,
    seen: &Catalogue,
    next: Catalogue,
) -> Result<Arc<Catalogue>, CatalogueError> {
    for (name, entry) in next.durable_streams() {
        if let Some(former) = seen.streams().get(name)
            && former.spec.shards < entry.spec.shards
        {
            // If the change fails, the folders stay empty until the next attempt.
            let added = former.spec.shards.into()..entry.spec.shards.into();
            let created = storage.add_shards(&entry.incarnation, added).await;
            created.map_err(CatalogueError::Logs)?;
        }
    }
    let new = next
        .durable_streams()
        .find(|(name, _)| seen.stream_or_restore(name).is_none());
    let Some(new) = new.map(|(_, entry)| entry.clone()) else {
        return Ok(store.compare_and_swap(seen.version(), next).await?);
    };
    let refused = match storage.create(&new, |_| true).await {
        Ok(()) => match store.compare_and_swap(seen.version(), next).await {
            Err(error @ (SwapError::Conflict { .. } | SwapError::Failed(_))) => error.into(),
            may_exist => return Ok(may_exist?),
        },
        Err(error) => CatalogueError::Logs(error),
    };
    // If the empty folders cannot be removed, the next start logs their names.
    storage.remove(&new.incarnation).await.ok();
    Err(refused)
}

pub(crate) fn new_incarnation() -> String {
    felix_wire::Incarnation(rand::random()).to_string()
}

#[cfg(test)]
mod tests {
    use std::{
        future::Future,
        task::{Context, Waker},
    };

    use felix_catalogue::{PutOutcome, PutStream, StreamSpec, SwapFuture};
    use tokio::sync::Notify;

    use super::*;
    use crate::shards::memory_account::MemoryAccount;

    /// Completes a change when `go_on` is notified, even if the caller is gone, as the file store does.
    struct Paused {
        newest: watch::Sender<Arc<Catalogue>>,
        go_on: Arc<Notify>,
    }

    impl Store for Paused {
        fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
            self.newest.subscribe()
        }

        fn compare_and_swap(&self, _expected: u64, next: Catalogue) -> SwapFuture<'_> {
            let newest = self.newest.clone();
            let go_on = Arc::clone(&self.go_on);
            let next = Arc::new(next);
            let writing = tokio::spawn(async move {
                go_on.notified().await;
                newest.send_replace(Arc::clone(&next));
                next
            });
            Box::pin(async { Ok(writing.await.unwrap()) })
        }
    }

    async fn start() -> (Arc<Paused>, CatalogueService, Follower) {
        let store = Arc::new(Paused {
            newest: watch::Sender::new(Arc::new(Catalogue::new("c"))),
            go_on: Arc::default(),
        });
        let streams = LiveStreams::new(0, MemoryAccount::new(1 << 20), Storage::unused());
        let started = CatalogueService::start(
            Arc::clone(&store) as _,
            streams,
            Clock::start(),
            watch::Sender::default(),
            None,
        );
        let (service, follower) = started.await.unwrap();
        (store, service, follower)
    }

    async fn put_orders(service: &CatalogueService) -> PutOutcome {
        let put = PutStream {
            name: "orders",
            owner: "test",
            expected_version: None,
            spec: StreamSpec::memory(),
            incarnation: &new_incarnation(),
            now_ms: 0,
        };
        service
            .change(|next| next.put_stream(put.clone()))
            .await
            .unwrap()
            .0
    }

    #[tokio::test]
    async fn a_stream_is_served_although_whoever_created_it_did_not_wait() {
        let (store, service, follower) = start().await;
        tokio::spawn(follower.run());
        let mut newest = store.watch();
        let mut dropped = Box::pin(put_orders(&service));
        let mut cx = Context::from_waker(Waker::noop());
        assert!(dropped.as_mut().poll(&mut cx).is_pending());
        drop(dropped);
        store.go_on.notify_one();
        newest.changed().await.unwrap();
        assert_eq!(put_orders(&service).await, PutOutcome::Same);
        assert!(service.streams().get("orders").is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_returns_only_after_it_is_applied() {
        let (store, service, follower) = start().await;
        store.go_on.notify_one();
        let mut put = Box::pin(put_orders(&service));
        // The paused clock jumps as soon as no task can go on.
        assert!(time::timeout(10 * APPLY_TIMEOUT, &mut put).await.is_err());
        assert!(service.current().streams().contains_key("orders"));
        tokio::spawn(follower.run());
        put.await;
        assert!(service.streams().get("orders").is_some());
    }
}
