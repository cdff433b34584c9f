//! Which broker owns each shard in use, over which connection a shard is opened, and when it should be opened elsewhere.
//!
//! Any broker serves any shard, so all of this may be out of date without harm.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use felix_wire::{Owner, Routes, ShardId, StreamName};
use futures::FutureExt;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use crate::error::ConnectError;
use crate::link::{Link, Links};

/// How long an opening may take while there is another way to the shard.
pub(crate) const SHORTCUT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a shard stays where it is after its owner has not opened it.
const STAY: Duration = Duration::from_secs(5);

/// The owner that was named last.
type Named = watch::Sender<Option<Owner>>;

/// The owners of the shards that a client's publishers and subscriptions use.
#[derive(Default)]
pub(crate) struct RouteTable(Mutex<HashMap<(StreamName, ShardId), Weak<Named>>>);

impl RouteTable {
    fn entry(&self, stream: &StreamName, shard: ShardId) -> Arc<Named> {
        let mut table = lock(&self.0);
        if table.len() == table.capacity() {
            table.retain(|_, named| named.strong_count() > 0);
        }
        let entry = table.entry((stream.clone(), shard)).or_default();
        let named = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&named);
        named
    }

    /// Takes what a broker has pushed, for the shards that are in use.
    pub(crate) fn update(&self, routes: &Routes) {
        let table = lock(&self.0);
        for shard in &routes.shards {
            if let Some(named) = table
                .get(&(routes.stream.clone(), *shard))
                .and_then(Weak::upgrade)
            {
                named.send_replace(Some(routes.owner.clone()));
            }
        }
    }
}

/// Where a shard of a cluster is open.
#[derive(Clone)]
pub(crate) struct Way {
    owner: Owner,
    is_direct: bool,
}

/// Why a shard should be opened again.
pub(crate) enum Change {
    /// It is passed on, and there is a connection to its owner.
    Shortcut,
    /// Another broker is said to own it.
    Owner,
}

/// Waits for a [`Change`].
pub(crate) type Changing = Pin<Box<dyn Future<Output = Change> + Send + Sync>>;

/// The route of one publisher or subscription to one shard.
pub(crate) struct Route {
    links: Arc<Links>,
    named: Arc<Named>,
    /// Until then the connection to the owner is not used.
    stays_until: Mutex<Option<Instant>>,
}

impl Route {
    pub(crate) fn new(links: &Arc<Links>, stream: &StreamName, shard: ShardId) -> Self {
        Self {
            links: links.clone(),
            named: links.routes().entry(stream, shard),
            stays_until: Mutex::new(None),
        }
    }

    pub(crate) fn owner(&self) -> Option<Owner> {
        self.named.borrow().clone()
    }

    /// The connection that was made to the owner, if it can be used.
    pub(crate) fn shortcut(&self) -> Option<Arc<Link>> {
        if lock(&self.stays_until).is_some_and(|until| Instant::now() < until) {
            return None;
        }
        self.links.to_owner(&self.owner()?)
    }

    /// Lets the shard stay where it is for a while.
    pub(crate) fn stay(&self) {
        *lock(&self.stays_until) = Some(Instant::now() + STAY);
    }

    /// Opens the shard at its owner, or else at any broker, whose refusal then counts. `attempt` also returns the owner that the
    /// answer has named.
    pub(crate) async fn open<T, E, F>(&self, attempt: impl Fn(Arc<Link>) -> F) -> Result<(T, Option<Way>), E>
    where
        E: From<ConnectError>,
        F: Future<Output = Result<(T, Option<Owner>), E>>,
    {
        let before = self.owner();
        if let Some(link) = self.shortcut() {
            if let Ok(Ok((opened, owner))) = timeout(SHORTCUT_TIMEOUT, attempt(link.clone())).await {
                return Ok((opened, self.opened(&link, before.as_ref(), owner)));
            }
            self.stay();
        }
        let link = self.links.get().await?;
        let (opened, owner) = attempt(link.clone()).await.inspect_err(|_| {
            // This broker may be unable to pass the shard on. One poll begins an attempt at the owner, if one is due.
            if let Some(owner) = self.owner() {
                self.links.reach(&owner).now_or_never();
            }
        })?;
        Ok((opened, self.opened(&link, before.as_ref(), owner)))
    }

    fn opened(&self, link: &Link, before: Option<&Owner>, owner: Option<Owner>) -> Option<Way> {
        self.named.send_if_modified(|named| {
            // What was pushed during the opening may be newer than its answer.
            let is_news = named.as_ref() == before && *named != owner;
            if is_news {
                named.clone_from(&owner);
            }
            is_news
        });
        owner.map(|owner| Way {
            is_direct: link.leads_to(&owner),
            owner,
        })
    }

    /// Waits until there is a better way. Meanwhile the client tries to connect to the owner of a shard that is passed on.
    pub(crate) fn change(&self, way: Way) -> Changing {
        let (links, mut named) = (self.links.clone(), self.named.subscribe());
        let stays_until = *lock(&self.stays_until);
        Box::pin(async move {
            if let Some(until) = stays_until {
                sleep_until(until).await;
            }
            tokio::select! {
                biased;
                _ = named.wait_for(|named| named.as_ref() != Some(&way.owner)) => Change::Owner,
                () = links.reach(&way.owner), if !way.is_direct => Change::Shortcut,
            }
        })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
