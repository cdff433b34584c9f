//! Over which connection a shard is opened, and when it should be opened elsewhere.
//!
//! Any broker serves any shard, so all of this may be out of date without harm.

mod table;

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use felix_wire::{Owner, ShardId, StreamName, Term};
use futures::FutureExt;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use crate::error::ConnectError;
use crate::link::{Link, Links};
pub(crate) use table::{Followed, RouteTable};
use table::{RouteWatch, ShardRoute};

/// How long an opening may take while there is another way to the shard.
pub(crate) const SHORTCUT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a shard stays where it is after its owner has not opened it.
const STAY_TIME: Duration = Duration::from_secs(5);

/// Where a shard of a cluster is open.
#[derive(Clone)]
pub(crate) struct OpenRoute {
    leader: Owner,
    link: Weak<Link>,
    is_direct: bool,
    /// Whether a [`Change::Shortcut`] is of interest.
    pub(crate) seeks_shortcut: bool,
    suspicion: watch::Receiver<bool>,
}

/// Why a shard should be opened again.
pub(crate) enum Change {
    /// There is a better connection: to its owner if it is forwarded, or else to that owner's own address.
    Shortcut,
    /// Another broker is said to own it.
    Leader,
    /// A quorum shard has another leader, or the broker that passes it on is said to be dead or does not hear the leader. Nothing is
    /// lost by leaving at once.
    Failover,
}

/// Waits for a [`Change`].
pub(crate) type Changing = Pin<Box<dyn Future<Output = Change> + Send + Sync>>;

/// The route of one publisher or subscription to one shard.
pub(crate) struct Route {
    links: Arc<Links>,
    watched: Arc<RouteWatch>,
    attempts: Mutex<Attempts>,
}

/// What the openings so far have shown.
#[derive(Default)]
struct Attempts {
    /// Until then the connection to this owner is not used.
    stays: Option<(Instant, Option<Owner>)>,
    /// The term that was known when the latest one began.
    term: Term,
    has_opened: bool,
}

impl Route {
    pub(crate) fn new(links: &Arc<Links>, stream: &StreamName, shard: ShardId) -> Self {
        Self {
            links: links.clone(),
            watched: links.routes().entry(stream, shard),
            attempts: Mutex::default(),
        }
    }

    pub(crate) fn leader(&self) -> Option<Owner> {
        self.watched.borrow().leader.clone()
    }

    fn is_quorum(&self) -> bool {
        self.watched.borrow().quorum.is_some()
    }

    /// A broker that is cut off from its peers still serves the shards of which it has the only copy.
    fn may_use(&self, link: &Link) -> bool {
        !(link.is_suspected() && self.is_quorum())
    }

    /// The connection that was made to the owner, if it can be used.
    fn shortcut(&self) -> Option<Arc<Link>> {
        if self.stays_until().is_some() {
            return None;
        }
        self.links
            .to_leader(&self.leader()?)
            .filter(|link| self.may_use(link))
    }

    async fn any_link(&self) -> Result<Arc<Link>, ConnectError> {
        match self.leader().and_then(|leader| self.links.first_to(&leader)) {
            Some(link) if self.may_use(&link) => Ok(link),
            Some(_) | None => {
                let link = self.links.get().await?;
                let leader = self.leader().filter(|_| self.is_quorum());
                Ok(leader
                    .and_then(|leader| self.links.detour(&link, &leader))
                    .unwrap_or(link))
            }
        }
    }

    /// Makes a request that may be repeated, if possible at the owner.
    pub(crate) async fn ask<F: Future>(
        &self,
        request: impl Fn(Arc<Link>) -> F,
    ) -> Result<F::Output, ConnectError> {
        loop {
            let link = match self.shortcut() {
                Some(link) => link,
                None => self.any_link().await?,
            };
            tokio::select! {
                biased;
                answer = request(link.clone()) => return Ok(answer),
                () = self.links.until_avoided(link.suspicion()), if self.is_quorum() => {}
            }
        }
    }

    /// Lets the shard stay where it is for a while, unless it gets another owner.
    pub(crate) fn stay(&self) {
        self.stay_away_from(self.leader());
    }

    fn stay_away_from(&self, leader: Option<Owner>) {
        lock(&self.attempts).stays = Some((Instant::now() + STAY_TIME, leader));
    }

    fn stays_until(&self) -> Option<Instant> {
        let (until, leader) = lock(&self.attempts).stays.clone()?;
        (Instant::now() < until && leader == self.leader()).then_some(until)
    }

    /// Waits before the next opening. An election since the last one ends the wait.
    pub(crate) async fn pause(&self, time: Duration) {
        if !time.is_zero() {
            let (mut watched, tried) = (self.watched.subscribe(), lock(&self.attempts).term);
            timeout(time, watched.wait_for(|route| route.term > tried))
                .await
                .ok();
        }
    }

    /// Opens the shard at its owner, or else at any broker, whose refusal then counts. `attempt` also returns the owner that the
    /// answer has named.
    pub(crate) async fn open<T, E, F>(
        &self,
        attempt: impl Fn(Arc<Link>) -> F,
    ) -> Result<(T, Option<OpenRoute>), E>
    where
        E: From<ConnectError>,
        F: Future<Output = Result<(T, Option<Owner>), E>>,
    {
        loop {
            let before = self.watched.borrow().clone();
            lock(&self.attempts).term = before.term;
            let (link, is_shortcut) = match self.shortcut() {
                Some(link) => (link, true),
                None => (self.any_link().await?, false),
            };
            let outcome = tokio::select! {
                biased;
                outcome = attempt(link.clone()) => Some(outcome),
                () = self.until_outdated(&link, &before), if before.quorum.is_some() => continue,
                () = sleep_until(Instant::now() + SHORTCUT_TIMEOUT), if is_shortcut => None,
            };
            match outcome {
                Some(Ok((opened, leader))) => return Ok((opened, self.opened(&link, &before, leader))),
                Some(Err(error)) if !is_shortcut => {
                    // This broker may be unable to pass the shard on. One poll begins an attempt at the owner, if one is due.
                    if let Some(leader) = self.leader() {
                        self.links.reach(&leader).now_or_never();
                    }
                    return Err(error);
                }
                Some(Err(_)) | None => self.stay_away_from(before.leader),
            }
        }
    }

    /// Ends when the opening of a quorum shard had better be made on another connection.
    async fn until_outdated(&self, link: &Arc<Link>, before: &ShardRoute) {
        let elected = async {
            let is_elsewhere =
                |route: &ShardRoute| route.leader.as_ref().is_some_and(|leader| !link.leads_to(leader));
            self.watched
                .subscribe()
                .wait_for(|route| route.term > before.term && is_elsewhere(route))
                .await
                .ok();
        };
        // A first opening may take a name. It is not given up at a living broker, where it could overtake its repetition.
        let (has_opened, used) = (lock(&self.attempts).has_opened, Arc::downgrade(link));
        tokio::select! {
            () = elected, if has_opened => {}
            () = self.links.until_detour(&used, before.leader.as_ref()), if has_opened => {}
            () = self.links.until_avoided(link.suspicion()) => {}
        }
    }

    fn opened(&self, link: &Arc<Link>, before: &ShardRoute, leader: Option<Owner>) -> Option<OpenRoute> {
        lock(&self.attempts).has_opened = true;
        self.watched.send_if_modified(|route| {
            // What was pushed during the opening may be newer than its answer.
            let has_changed =
                (&route.leader, route.term) == (&before.leader, before.term) && route.leader != leader;
            if has_changed {
                route.leader.clone_from(&leader);
                route.is_elected = false;
            }
            has_changed
        });
        leader.map(|leader| OpenRoute {
            link: Arc::downgrade(link),
            is_direct: link.leads_to(&leader),
            seeks_shortcut: !link.is_at(&leader),
            suspicion: link.suspicion(),
            leader,
        })
    }

    /// Waits until there is a better way. Meanwhile the client tries to connect to the own address of the shard's owner.
    pub(crate) fn change(&self, open_route: OpenRoute) -> Changing {
        let (links, mut watched) = (self.links.clone(), self.watched.subscribe());
        let (stays_until, is_quorum) = (self.stays_until(), self.is_quorum());
        Box::pin(async move {
            let stay = || async {
                if let Some(until) = stays_until {
                    sleep_until(until).await;
                }
            };
            // Brokers tell of the successor of a leader that they have named. Until then it may only be cut off from one of them.
            let mut elected = watched.clone();
            let dead = async {
                let is_announced = |route: &ShardRoute| open_route.is_direct && route.is_elected;
                while elected.wait_for(|route| !is_announced(route)).await.is_ok() {
                    links.until_avoided(open_route.suspicion.clone()).await;
                    if !is_announced(&elected.borrow()) {
                        break;
                    }
                }
            };
            let shortcut = async {
                stay().await;
                if open_route.is_direct {
                    links.reach_own_address(&open_route.leader).await;
                } else {
                    links.reach(&open_route.leader).await;
                }
            };
            if !is_quorum {
                stay().await;
            }
            tokio::select! {
                biased;
                _ = watched.wait_for(|route| route.leader.as_ref() != Some(&open_route.leader)) => {
                    if is_quorum { Change::Failover } else { Change::Leader }
                }
                () = dead, if is_quorum => Change::Failover,
                () = links.until_detour(&open_route.link, Some(&open_route.leader)), if is_quorum && !open_route.is_direct => Change::Failover,
                () = shortcut, if open_route.seeks_shortcut => Change::Shortcut,
            }
        })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
