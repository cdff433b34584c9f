//! Decides on which connection a shard is opened, and when it should move to another one. A *shortcut* is a direct connection to
//! the shard's leader, which avoids forwarding.
//!
//! Any broker forwards requests for any shard, so routes are only hints, and may be out of date without harm. A broker that has no
//! room to forward *redirects* the client: it announces the leaders, and refuses with `NotLeader`.

mod table;

use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use felix_wire::{Metadata, Owner, ShardId, StreamName, Term};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::error::ConnectError;
use crate::link::{Link, Links};
use crate::lock::lock;
pub(crate) use table::{FollowedStreams, RouteTable};
use table::{RouteWatch, ShardRoute};

/// Timeout for opening a shard while there is another route to it.
pub(crate) const SHORTCUT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a shard stays on its current connection after opening it at its leader has failed.
const STAY_TIME: Duration = Duration::from_secs(5);

/// How long a first opening that was redirected waits for the connection to the leader.
const REDIRECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Why an attempt to open a shard has failed.
pub(crate) trait OpenError: From<ConnectError> {
    /// Whether the broker has answered `NotLeader`.
    fn is_not_leader(&self) -> bool;
}

/// The route on which a shard is open.
#[derive(Clone)]
pub(crate) struct OpenRoute {
    /// A broker without peers names no leader.
    leader: Option<Owner>,
    link: Weak<Link>,
    is_direct: bool,
    /// While this is set, the replacement of the connection is reported as a [`Change::Shortcut`].
    pub(crate) replacement: Option<CancellationToken>,
    /// Whether a shorter way to the leader should be reported as one.
    pub(crate) seeks_shortcut: bool,
    suspicion: watch::Receiver<bool>,
}

/// Why a shard should be opened again.
pub(crate) enum Change {
    /// There is a better connection: one to the leader if the shard is forwarded, one to the leader's own address, or a replacement.
    Shortcut,
    /// Another broker is reported to lead the shard.
    Leader,
    /// A quorum shard has another leader, or the forwarding broker is reported dead or does not reach the leader. Nothing is lost
    /// by leaving at once.
    Failover,
}

/// A future that waits for a [`Change`].
pub(crate) type ChangeFuture = Pin<Box<dyn Future<Output = Change> + Send + Sync>>;

/// The route of one publisher, subscription or member to one shard.
pub(crate) struct Route {
    links: Arc<Links>,
    watched: Arc<RouteWatch>,
    attempts: Mutex<Attempts>,
}

/// What the attempts to open the shard have shown so far.
#[derive(Default)]
struct Attempts {
    /// Until this time, the direct connection to this leader is not used.
    stays: Option<(Instant, Option<Owner>)>,
    /// The term that was known when the latest attempt began.
    term: Term,
    has_opened: bool,
}

impl Route {
    /// The routes to all shards of a stream, in their order. The client follows the stream's leaders while they exist. Publishers,
    /// subscriptions and members all use this constructor, so that they follow a failover.
    pub(crate) fn to_shards(links: &Arc<Links>, metadata: &Metadata) -> Vec<Self> {
        let route = |shard| Self::to_shard(links, &metadata.stream, ShardId(shard));
        let routes = (0..metadata.shards).map(route).collect();
        links.follow(metadata);
        routes
    }

    /// A route that knows what the client's other routes to this shard know.
    pub(crate) fn to_shard(links: &Arc<Links>, stream: &StreamName, shard: ShardId) -> Self {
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

    /// A suspected link is avoided only for quorum shards. A broker that is cut off from its peers still serves the shards of
    /// which it has the only replica.
    fn may_use(&self, link: &Link) -> bool {
        !(link.is_suspected() && self.is_quorum())
    }

    /// The direct connection to the leader, if it can be used.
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
            _ => {
                let link = self.links.get().await?;
                if self.is_quorum()
                    && let Some(leader) = self.leader()
                    && let Some(detour) = self.links.detour(&link, &leader)
                {
                    return Ok(detour);
                }
                Ok(link)
            }
        }
    }

    /// Makes an idempotent request, at the leader if possible.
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

    /// Keeps the shard on its current connection for a while, unless it gets another leader.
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

    /// Waits before the next attempt to open. An election since the last attempt ends the wait.
    pub(crate) async fn pause(&self, time: Duration) {
        if !time.is_zero() {
            let mut watched = self.watched.subscribe();
            let tried = lock(&self.attempts).term;
            timeout(time, watched.wait_for(|route| route.term > tried))
                .await
                .ok();
        }
    }

    /// Opens the shard at its leader, or else at any broker. Only a refusal in the second case is returned. `attempt` also
    /// returns the leader that the response has named.
    pub(crate) async fn open<T, E, F>(&self, attempt: impl Fn(Arc<Link>) -> F) -> Result<(T, OpenRoute), E>
    where
        E: OpenError,
        F: Future<Output = Result<(T, Option<Owner>), E>>,
    {
        loop {
            let mut updates = self.watched.subscribe();
            let before = updates.borrow_and_update().clone();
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
                    let Some(leader) = self.leader() else {
                        return Err(error);
                    };
                    // This broker may be unable to forward to the shard.
                    self.links.begin_to_reach(&leader, error.is_not_leader());
                    let is_redirect = error.is_not_leader() && updates.has_changed().unwrap_or(false);
                    if !is_redirect || !self.follow_redirect(&leader).await {
                        return Err(error);
                    }
                }
                Some(Err(_)) | None => self.stay_away_from(before.leader),
            }
        }
    }

    /// Returns whether the shard can now be opened at its leader. A first opening waits for that connection, because its caller
    /// would take the refusal for a shard without a leader, and begin without it. Later ones do not wait, since forwarding may
    /// work again sooner.
    async fn follow_redirect(&self, leader: &Owner) -> bool {
        let has_opened = lock(&self.attempts).has_opened;
        if !has_opened {
            let mut watched = self.watched.subscribe();
            tokio::select! {
                _ = timeout(REDIRECT_TIMEOUT, self.links.until_attempt_ends(leader)) => {}
                _ = watched.wait_for(|route| route.leader.as_ref() != Some(leader)) => {}
            }
        }
        self.shortcut().is_some()
    }

    /// Returns when an attempt to open a quorum shard should be repeated on another connection.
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
        // The first attempt may take over a named subscription. So it is not abandoned at a live broker, where it may still
        // take effect.
        let has_opened = lock(&self.attempts).has_opened;
        let used = Arc::downgrade(link);
        tokio::select! {
            () = elected, if has_opened => {}
            () = self.links.until_detour(&used, before.leader.as_ref()), if has_opened => {}
            () = self.links.until_avoided(link.suspicion()) => {}
        }
    }

    fn opened(&self, link: &Arc<Link>, before: &ShardRoute, leader: Option<Owner>) -> OpenRoute {
        lock(&self.attempts).has_opened = true;
        self.watched.send_if_modified(|route| {
            // A leader that was pushed during the attempt may be newer than the one in the response.
            let has_changed =
                route.leader == before.leader && route.term == before.term && route.leader != leader;
            if has_changed {
                route.leader.clone_from(&leader);
                route.is_elected = false;
            }
            has_changed
        });
        let is_shortest = leader.as_ref().is_none_or(|leader| link.is_at(leader));
        OpenRoute {
            link: Arc::downgrade(link),
            is_direct: leader.as_ref().is_none_or(|leader| link.leads_to(leader)),
            replacement: Some(link.replacement()),
            seeks_shortcut: !is_shortest,
            suspicion: link.suspicion(),
            leader,
        }
    }

    /// Waits until the connection with this [`OpenRoute::replacement`] is replaced, and the shard may move.
    pub(crate) fn until_replaced(&self, replacement: Option<CancellationToken>) -> ChangeFuture {
        let stays_until = self.stays_until();
        Box::pin(async move {
            match replacement {
                Some(replacement) => replacement.cancelled().await,
                None => std::future::pending().await,
            }
            if let Some(until) = stays_until {
                sleep_until(until).await;
            }
            Change::Shortcut
        })
    }

    /// Waits until there is a better route. Meanwhile the client tries to connect to the own address of the shard's leader.
    pub(crate) fn change(&self, open_route: OpenRoute) -> ChangeFuture {
        let replaced = self.until_replaced(open_route.replacement.clone());
        if open_route.leader.is_none() {
            return replaced;
        }
        let links = self.links.clone();
        let mut watched = self.watched.subscribe();
        let stays_until = self.stays_until();
        let is_quorum = self.is_quorum();
        Box::pin(async move {
            let stay = || async {
                if let Some(until) = stays_until {
                    sleep_until(until).await;
                }
            };
            // Do not leave a suspected leader that brokers have announced, because they will also announce its successor. Until
            // then it may only be cut off from one of them.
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
                match &open_route.leader {
                    Some(leader) if open_route.is_direct => links.reach_own_address(leader).await,
                    Some(leader) => links.reach(leader).await,
                    None => std::future::pending().await,
                }
            };
            if !is_quorum {
                stay().await;
            }
            tokio::select! {
                biased;
                _ = watched.wait_for(|route| route.leader != open_route.leader) => {
                    if is_quorum { Change::Failover } else { Change::Leader }
                }
                () = dead, if is_quorum => Change::Failover,
                () = links.until_detour(&open_route.link, open_route.leader.as_ref()), if is_quorum && !open_route.is_direct => Change::Failover,
                () = shortcut, if open_route.seeks_shortcut => Change::Shortcut,
                change = replaced => change,
            }
        })
    }
}
