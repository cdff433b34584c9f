//! The direct connections to the leaders of shards, in addition to the first link. Any broker forwards while it has room, so they
//! are made in the background, and no failure here reaches the user.
//!
//! The broker behind the configured address gets a direct connection too, unless that address is its own. A load balancer may
//! move a flow to another broker at any time, and the connection then falls silent.
//!
//! When a broker comes back, the first link, the standby and a direct connection may all be made to its own address. Only one is
//! kept, because a crowd would otherwise fill that broker with duplicates.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use felix_wire::Owner;
use futures::FutureExt;
use tokio::time::{Instant, timeout_at};

use super::{Connected, Connector, Link, Links, Slot};
use crate::backoff::Backoff;
use crate::connect::{Dialer, MAX_ADDRESSES};
use crate::error::ConnectError;

/// Maximum number of leaders that a client is connected to or tries to reach. A cluster has at most nine brokers, but their
/// addresses may change. Each configured address may be tried too.
const MAX_LEADER_LINKS: usize = 16 + MAX_ADDRESSES;

/// The pauses between attempts are the usual backoff times this factor, up to a minute. A client outside the cluster never
/// succeeds.
const BACKOFF_FACTOR: u32 = 30;

/// Longer than any attempt takes. An attempt that has not ended by then was dropped with its runtime.
const LONGEST_ATTEMPT: Duration = Duration::from_secs(60);

/// The direct connections, and when the next attempts are due. It is pure: the caller passes in the time.
#[derive(Default)]
pub(super) struct LeaderLinks(HashMap<Owner, Entry>);

struct Entry {
    link: Option<Arc<Link>>,
    failures: Backoff,
    next_attempt: Instant,
    /// When the next attempt is due for a client that is not forwarded. `None` during an attempt.
    next_urgent_attempt: Option<Instant>,
}

impl Entry {
    fn new(now: Instant) -> Self {
        Self {
            link: None,
            failures: Backoff::default(),
            next_attempt: now,
            next_urgent_attempt: Some(now),
        }
    }

    fn usable(&self) -> Option<&Arc<Link>> {
        self.link.as_ref().filter(|link| link.is_usable())
    }
}

impl LeaderLinks {
    pub(super) fn usable(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.0.values().filter_map(Entry::usable)
    }

    pub(super) fn links_mut(&mut self) -> impl Iterator<Item = &mut Arc<Link>> {
        self.0.values_mut().filter_map(|entry| entry.link.as_mut())
    }

    pub(super) fn take_all(&mut self) -> Vec<Arc<Link>> {
        self.0.drain().filter_map(|(_, entry)| entry.link).collect()
    }

    /// If a connection goes to the same broker at the same address as the `new` one, this removes it and closes one of the two.
    /// Returns the one to keep.
    pub(super) fn deduplicate(&mut self, new: Arc<Link>) -> Arc<Link> {
        let is_duplicate = |other: &mut Arc<Link>| {
            other.is_usable()
                && other.welcome.broker_id == new.welcome.broker_id
                && other.dialer.address == new.dialer.address
        };
        let mut entries = self.0.values_mut();
        match entries.find_map(|entry| entry.link.take_if(is_duplicate)) {
            Some(earlier) if earlier.is_suspected() => earlier.close(),
            Some(earlier) => {
                new.close();
                return earlier;
            }
            None => {}
        }
        new
    }

    /// Allows the caller to make an attempt, or returns when to ask again.
    pub(super) fn begin_attempt(&mut self, leader: &Owner, now: Instant) -> Result<(), Instant> {
        if self.0.len() >= MAX_LEADER_LINKS && !self.0.contains_key(leader) {
            self.0
                .retain(|_, entry| entry.usable().is_some() || entry.next_attempt > now);
            if self.0.len() >= MAX_LEADER_LINKS {
                return Err(now + LONGEST_ATTEMPT);
            }
        }
        let entry = self.0.entry(leader.clone()).or_insert_with(|| Entry::new(now));
        if entry.next_attempt > now {
            return Err(entry.next_attempt);
        }
        entry.next_attempt = now + LONGEST_ATTEMPT;
        entry.next_urgent_attempt = None;
        Ok(())
    }

    /// Shortens the present pause to the usual backoff.
    fn hurry(&mut self, leader: &Owner) {
        if let Some(entry) = self.0.get_mut(leader)
            && let Some(due) = entry.next_urgent_attempt
        {
            entry.next_attempt = due;
        }
    }

    fn is_attempting(&self, leader: &Owner) -> bool {
        let entry = self.0.get(leader);
        entry.is_some_and(|entry| entry.next_urgent_attempt.is_none())
    }

    fn end_attempt(&mut self, leader: &Owner, link: Option<Arc<Link>>, now: Instant) {
        let Some(entry) = self.0.get_mut(leader) else {
            return;
        };
        if link.is_some() {
            entry.failures.reset();
        }
        let pause = entry.failures.next_pause();
        entry.next_attempt = now + pause * BACKOFF_FACTOR;
        entry.next_urgent_attempt = Some(now + pause);
        if let Some(link) = link {
            // Store the link under the id from the welcome, because an attempt at whichever broker responds had no id.
            let reached = Owner {
                broker_id: link.welcome.broker_id.clone(),
                ..leader.clone()
            };
            self.0.entry(reached).or_insert_with(|| Entry::new(now)).link = Some(link);
        }
    }
}

impl Slot {
    /// The direct connection to the broker that the first link leads to, if it is established.
    pub(super) fn own_of_first(&self) -> Option<&Arc<Link>> {
        let first = self.link.as_ref()?;
        let mut entries = self.leaders.0.iter();
        entries.find_map(|(leader, entry)| {
            entry
                .usable()
                .filter(|link| first.leads_to(leader) && link.dialer.address != first.dialer.address)
        })
    }

    /// The connection for requests. It is never a suspected one.
    pub(super) fn preferred(&self) -> Option<&Arc<Link>> {
        self.trusted()
            .find(|link| Arc::as_ptr(link) == self.responsive.as_ptr())
            .or_else(|| self.own_of_first().filter(|link| !link.is_suspected()))
            .or_else(|| self.trusted().next())
    }
}

impl Links {
    /// The direct connection to this leader, if it is established.
    pub(crate) fn to_leader(&self, leader: &Owner) -> Option<Arc<Link>> {
        self.connector.to_leader(leader)
    }

    /// The first link, if it is established and leads to this leader.
    pub(crate) fn first_to(&self, leader: &Owner) -> Option<Arc<Link>> {
        self.connector.first_to(leader)
    }

    /// Waits until a connection that is not suspected leads to this leader. Attempts are made only while somebody waits here.
    pub(crate) async fn reach(&self, leader: &Owner) {
        let find = || self.to_leader(leader).or_else(|| self.first_to(leader));
        self.connector.connect_until(leader, find).await;
    }

    /// Begins an attempt to reach this leader, if one is due. If the client has no other way there, the pauses between attempts
    /// are short.
    pub(crate) fn begin_to_reach(&self, leader: &Owner, is_only_way: bool) {
        if is_only_way {
            self.connector.lock().leaders.hurry(leader);
        }
        self.reach(leader).now_or_never();
    }

    /// Waits until no attempt to reach this leader is under way.
    pub(crate) async fn until_attempt_ends(&self, leader: &Owner) {
        loop {
            let changed = self.connector.changed.notified();
            if !self.connector.lock().leaders.is_attempting(leader) {
                return;
            }
            changed.await;
        }
    }

    /// Like [`Self::reach`], for a connection to the leader's own address.
    pub(crate) async fn reach_own_address(&self, leader: &Owner) {
        self.connector.reach_own_address(leader).await;
    }
}

impl Connector {
    fn to_leader(&self, leader: &Owner) -> Option<Arc<Link>> {
        let slot = self.lock();
        let find = |leader: &Owner| slot.leaders.0.get(leader)?.usable().cloned();
        find(leader).or_else(|| {
            self.behind_configured_addresses(&leader.broker_id)
                .find_map(|broker| find(&broker))
        })
    }

    fn first_to(&self, leader: &Owner) -> Option<Arc<Link>> {
        let first = self.lock().link.clone();
        first.filter(|link| link.is_usable() && link.leads_to(leader))
    }

    pub(super) async fn reach_own_address(self: &Arc<Self>, leader: &Owner) {
        let find = || {
            let link = self.to_leader(leader).or_else(|| self.first_to(leader));
            link.filter(|link| link.is_at(leader))
        };
        self.connect_until(leader, find).await;
    }

    /// Marks all connections to a broker that has announced its shutdown. Those whose flow was moved may not receive the
    /// announcement.
    pub(super) fn record_leaving(&self, broker_id: &str) {
        for link in self.lock().usable() {
            if link.welcome.broker_id == broker_id {
                link.leaving.store(true, Ordering::Relaxed);
            }
        }
        self.changed.notify_waiters();
    }

    /// Tries the leader's address until `find` returns a connection that is not suspected.
    async fn connect_until(self: &Arc<Self>, leader: &Owner, find: impl Fn() -> Option<Arc<Link>>) {
        while !self.closed.is_cancelled() {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(link) = find() {
                if !link.is_suspected() {
                    return;
                }
                changed.await;
                continue;
            }
            let begun = self.lock().leaders.begin_attempt(leader, Instant::now());
            match begun {
                Ok(()) => drop(tokio::spawn(self.clone().connect_to(leader.clone()))),
                Err(later) => drop(timeout_at(later, changed).await),
            }
        }
        std::future::pending().await
    }

    pub(super) async fn connect_to(self: Arc<Self>, leader: Owner) {
        let Some(connected) = self.closed.run_until_cancelled(self.attempt_at(&leader)).await else {
            return;
        };
        if let Err(error) = &connected {
            tracing::debug!(%error, "a broker is not reached at its own address; its shards stay on another connection");
        }
        let mut slot = self.lock();
        let mut link = connected.ok().map(|link| slot.leaders.deduplicate(link));
        let first = slot.link.as_ref().filter(|first| first.is_usable());
        let first_is_there = first.is_some_and(|first| first.is_at(&leader));
        if let Some(duplicate) = link.take_if(|_| first_is_there) {
            duplicate.close();
        }
        // If the client was closed meanwhile, there is no entry, and the connection is dropped.
        slot.leaders.end_attempt(&leader, link, Instant::now());
        drop(slot);
        self.changed.notify_waiters();
    }

    /// The dialer for a leader. If the leader announces no TLS name, the dialer takes the name that is configured for
    /// the leader's address, or else the name of the first link.
    fn dialer_for(&self, leader: &Owner) -> Result<Dialer, ConnectError> {
        let configured = |address: &str| self.dialers.iter().find(|dialer| dialer.address == address);
        let dialer =
            configured(&leader.address).or_else(|| configured(&self.lock().link.as_ref()?.dialer.address));
        dialer.ok_or(ConnectError::Closed)?.for_leader(leader)
    }

    async fn attempt_at(self: &Arc<Self>, leader: &Owner) -> Connected {
        let taken: Vec<_> = self
            .lock()
            .usable()
            .map(|link| link.connection.remote_address())
            .collect();
        let dialers = [self.dialer_for(leader)?];
        let link = self
            .attempt(&dialers, |address| !taken.contains(&address))
            .await?;
        let is_wanted = if leader.broker_id.is_empty() {
            self.lock()
                .usable()
                .all(|other| other.welcome.broker_id != link.welcome.broker_id)
        } else {
            link.leads_to(leader)
        };
        // Check the cluster id: in the client's network, the address may belong to somebody else.
        let is_of_cluster = |first: &Arc<Link>| first.welcome.cluster_id == link.welcome.cluster_id;
        if is_wanted && self.lock().link.as_ref().is_some_and(is_of_cluster) {
            return Ok(link);
        }
        link.close();
        Err(ConnectError::Lost {
            address: leader.address.clone(),
            reason: "another broker answers there".into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leader(number: usize) -> Owner {
        Owner {
            broker_id: number.to_string(),
            address: String::new(),
            server_name: String::new(),
        }
    }

    #[test]
    fn an_leader_is_tried_once_at_a_time_and_with_backoff() {
        let mut leaders = LeaderLinks::default();
        let mut now = Instant::now();
        let pauses = [(); 10].map(|()| {
            leaders.begin_attempt(&leader(0), now).unwrap();
            leaders.begin_attempt(&leader(0), now).unwrap_err();
            leaders.end_attempt(&leader(0), None, now);
            let next = leaders.begin_attempt(&leader(0), now).unwrap_err();
            next - std::mem::replace(&mut now, next)
        });
        assert!(
            pauses[..7].iter().step_by(2).is_sorted() && pauses[0] < Duration::from_secs(1),
            "{pauses:?}"
        );
        assert!((30..=60).contains(&pauses[9].as_secs()), "{pauses:?}");
    }

    #[test]
    fn a_client_that_is_not_forwarded_pauses_briefly_and_makes_one_attempt_at_a_time() {
        let mut leaders = LeaderLinks::default();
        let mut now = Instant::now();
        for _ in 0..20 {
            leaders.begin_attempt(&leader(0), now).unwrap();
            leaders.hurry(&leader(0));
            assert!(leaders.is_attempting(&leader(0)));
            leaders.begin_attempt(&leader(0), now).unwrap_err();
            leaders.end_attempt(&leader(0), None, now);
            leaders.hurry(&leader(0));
            assert!(!leaders.is_attempting(&leader(0)));
            let next = leaders.begin_attempt(&leader(0), now).unwrap_err();
            assert!(next - now <= Duration::from_secs(2));
            now = next;
        }
    }

    #[test]
    fn leaders_are_limited_and_those_that_were_not_reached_are_evicted() {
        let mut leaders = LeaderLinks::default();
        let now = Instant::now();
        let tried = (0..100).filter(|number| leaders.begin_attempt(&leader(*number), now).is_ok());
        assert_eq!(tried.count(), MAX_LEADER_LINKS);
        leaders.end_attempt(&leader(0), None, now);
        let later = now + Duration::from_secs(1);
        leaders.begin_attempt(&leader(100), later).unwrap();
        leaders.begin_attempt(&leader(101), later).unwrap_err();
    }
}
