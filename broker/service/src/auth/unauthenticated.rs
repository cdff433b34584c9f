//! Limits unauthenticated connections, from their first packet to their `Hello`, to a quarter of all connection permits.
//!
//! At that limit nobody is refused, because an attacker could then lock everybody out with silent connections. Instead a new connection
//! displaces another one and takes its permit. The victim is a random connection of the address that has the most: if it were the oldest,
//! a fast flood would let no handshake finish.

use std::{collections::HashMap, net::IpAddr, sync::Arc};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::base::{memory::shares, pool::Permit};

/// The connections that have not sent a token yet. Clones share them.
#[derive(Clone)]
pub struct UnauthenticatedConnections {
    limit: usize,
    waiting: Arc<Mutex<Waiting>>,
}

/// The clients that other brokers relay to this one, and that have not logged in yet. Their limit changes with the number of brokers, so
/// [`Admission::move_to`] is given it.
#[derive(Default)]
pub struct RelayedLogins(Arc<Mutex<Waiting>>);

#[derive(Default)]
struct Waiting {
    /// No list is empty.
    by_address: HashMap<IpAddr, Vec<Arc<Entry>>>,
    count: usize,
}

struct Entry {
    address: IpAddr,
    /// For a moment the displaced connection and the new one share it.
    permit: Arc<Permit>,
    displaced: CancellationToken,
}

/// A connection's hold on its permit. It can be displaced until it calls [`Admission::keep`].
pub struct Admission {
    waiting: Arc<Mutex<Waiting>>,
    entry: Arc<Entry>,
}

impl UnauthenticatedConnections {
    /// For a listener that may have this many connections in all.
    pub fn new(connections: usize) -> Self {
        Self::at_most(shares::UNAUTHENTICATED.of_usize(connections).max(1))
    }

    pub(crate) fn at_most(limit: usize) -> Self {
        Self {
            limit,
            waiting: Arc::default(),
        }
    }

    /// How many there are now.
    pub fn count(&self) -> usize {
        self.waiting.lock().count
    }

    /// From this point on, clients must validate their address, so that spoofed packets displace nobody.
    pub fn is_half_full(&self) -> bool {
        self.waiting.lock().count >= self.limit.div_ceil(2)
    }

    /// Gives a new connection a free permit, or that of a displaced one. `None` if authenticated clients hold all permits.
    pub fn admit(&self, address: IpAddr, free_permit: Option<Permit>) -> Option<Admission> {
        let mut waiting = self.waiting.lock();
        let permit = match free_permit {
            Some(permit) if waiting.count < self.limit => Arc::new(permit),
            Some(_) | None => waiting.evict()?,
        };
        let admission = Admission::new(&self.waiting, address, permit);
        waiting.insert(&admission.entry);
        Some(admission)
    }

    /// An admission that cannot be displaced, for connections that need no token.
    pub fn exempt(&self, address: IpAddr, permit: Permit) -> Admission {
        Admission::new(&self.waiting, address, Arc::new(permit))
    }
}

impl Waiting {
    fn insert(&mut self, entry: &Arc<Entry>) {
        let entries = self.by_address.entry(entry.address).or_default();
        entries.push(Arc::clone(entry));
        self.count += 1;
    }

    fn evict(&mut self) -> Option<Arc<Permit>> {
        let rank = |entries: &&Vec<_>| (entries.len(), rand::random::<u32>());
        let most = self.by_address.values().max_by_key(rank)?;
        let entry = Arc::clone(&most[rand::random_range(..most.len())]);
        self.remove(&entry);
        entry.displaced.cancel();
        Some(Arc::clone(&entry.permit))
    }

    fn remove(&mut self, entry: &Arc<Entry>) {
        if let Some(entries) = self.by_address.get_mut(&entry.address)
            && let Some(index) = entries.iter().position(|other| Arc::ptr_eq(other, entry))
        {
            entries.swap_remove(index);
            self.count -= 1;
            if entries.is_empty() {
                self.by_address.remove(&entry.address);
            }
        }
    }
}

impl Admission {
    fn new(waiting: &Arc<Mutex<Waiting>>, address: IpAddr, permit: Arc<Permit>) -> Self {
        let displaced = CancellationToken::new();
        Self {
            waiting: Arc::clone(waiting),
            entry: Arc::new(Entry {
                address,
                permit,
                displaced,
            }),
        }
    }

    /// The connection's permit.
    pub fn permit(&self) -> Arc<Permit> {
        Arc::clone(&self.entry.permit)
    }

    /// Moves a connection that still waits to `relayed`, because it turns out to come from `address` through a relay. If `limit`
    /// connections wait there already, it displaces one of them.
    pub fn move_to(&mut self, relayed: &RelayedLogins, limit: usize, address: IpAddr) {
        if !self.keep() {
            return;
        }
        *self = Self::new(&relayed.0, address, self.permit());
        let mut waiting = relayed.0.lock();
        if waiting.count >= limit {
            waiting.evict();
        }
        waiting.insert(&self.entry);
    }

    /// Waits until a new connection has taken the permit.
    pub async fn displaced(&self) {
        self.entry.displaced.cancelled().await;
    }

    /// Makes the permit permanent, once the client is authenticated. Returns false if it was displaced already.
    pub fn keep(&self) -> bool {
        self.waiting.lock().remove(&self.entry);
        !self.entry.displaced.is_cancelled()
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.waiting.lock().remove(&self.entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::pool::Pool;

    const GOOD: [u8; 4] = [127, 0, 0, 1];
    const FLOODER: [u8; 4] = [127, 0, 0, 2];

    #[test]
    fn a_flood_through_a_relay_does_not_displace_its_other_clients() {
        let permits = Pool::new(200);
        let direct = UnauthenticatedConnections::at_most(4);
        let relayed = RelayedLogins::default();
        let connect = |client: [u8; 4]| {
            let admitted = direct.admit([127, 0, 0, 3].into(), permits.try_acquire());
            let mut admission = admitted.unwrap();
            admission.move_to(&relayed, 3, client.into());
            admission
        };
        let good = connect(GOOD);
        let _flood = Vec::from_iter((0..100).map(|_| connect(FLOODER)));
        assert_eq!((direct.count(), relayed.0.lock().count), (0, 3));
        assert!(good.keep());
    }

    #[test]
    fn a_flood_from_one_address_takes_a_quarter_and_displaces_only_itself() {
        let unauthenticated = UnauthenticatedConnections::new(16);
        let permits = Pool::new(16);
        let good = unauthenticated.admit(GOOD.into(), permits.try_acquire()).unwrap();
        let flood: Vec<_> = (0..1000)
            .map(|_| {
                unauthenticated
                    .admit(FLOODER.into(), permits.try_acquire())
                    .unwrap()
            })
            .collect();
        assert_eq!(permits.count(), 4);
        assert!(good.keep());
        drop(flood);
        let waiting = unauthenticated.waiting.lock();
        assert_eq!(
            (permits.count(), waiting.count, waiting.by_address.len()),
            (1, 0, 0)
        );
    }

    #[test]
    fn the_last_permit_is_taken_from_an_anonymous_client_but_not_from_an_accepted_client() {
        let unauthenticated = UnauthenticatedConnections::new(16);
        let permits = Pool::new(1);
        let anonymous = unauthenticated
            .admit(FLOODER.into(), permits.try_acquire())
            .unwrap();
        let good = unauthenticated.admit(GOOD.into(), permits.try_acquire()).unwrap();
        assert!(good.keep() && !anonymous.keep());
        assert!(
            unauthenticated
                .admit(FLOODER.into(), permits.try_acquire())
                .is_none()
        );
    }
}
