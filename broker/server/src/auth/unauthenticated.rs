//! Keeps connections without an accepted token to a quarter of all places, from their first packet to their hello.
//!
//! A full lobby refuses nobody, since strangers could then keep everybody out by staying silent. A newcomer takes over the place of
//! another, from the address that has most. Among those it is drawn by lot: if the oldest had to go, a flood that is fast enough would
//! let no handshake finish.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio_util::sync::CancellationToken;

use crate::base::limiter::Permit;

/// The connections that have yet to show a token. Clones share them.
#[derive(Clone)]
pub(crate) struct Lobby {
    limit: usize,
    waiting: Arc<Mutex<Waiting>>,
}

#[derive(Default)]
struct Waiting {
    /// No list is empty.
    by_address: HashMap<IpAddr, Vec<Arc<Guest>>>,
    count: usize,
}

struct Guest {
    address: IpAddr,
    /// For a moment it is shared by the connection that has to go and the one that comes.
    place: Arc<Permit>,
    displaced: CancellationToken,
}

/// A connection's place among all, which it may lose until it calls [`Seat::keep`].
pub(crate) struct Seat {
    lobby: Lobby,
    guest: Arc<Guest>,
}

impl Lobby {
    pub(crate) fn new(connections: usize) -> Self {
        Self {
            limit: (connections / 4).max(1),
            waiting: Arc::default(),
        }
    }

    /// From here on clients have to prove their address, so that packets with a false sender displace nobody.
    pub(crate) fn is_half_full(&self) -> bool {
        self.lock().count >= self.limit.div_ceil(2)
    }

    /// Gives a newcomer a free place or that of another. `None` if accepted clients have all places.
    pub(crate) fn enter(&self, address: IpAddr, free_place: Option<Permit>) -> Option<Seat> {
        let mut waiting = self.lock();
        let place = match free_place.filter(|_| waiting.count < self.limit) {
            Some(place) => Arc::new(place),
            None => waiting.displace()?,
        };
        let seat = self.seat(address, place);
        waiting
            .by_address
            .entry(address)
            .or_default()
            .push(Arc::clone(&seat.guest));
        waiting.count += 1;
        Some(seat)
    }

    /// A seat that nobody takes away, for a broker that asks for no tokens.
    pub(crate) fn pass(&self, address: IpAddr, place: Permit) -> Seat {
        self.seat(address, Arc::new(place))
    }

    fn seat(&self, address: IpAddr, place: Arc<Permit>) -> Seat {
        let displaced = CancellationToken::new();
        Seat {
            lobby: self.clone(),
            guest: Arc::new(Guest {
                address,
                place,
                displaced,
            }),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Waiting {
    fn displace(&mut self) -> Option<Arc<Permit>> {
        let lot = |guests: &&Vec<_>| (guests.len(), rand::random::<u32>());
        let most = self.by_address.values().max_by_key(lot)?;
        let guest = Arc::clone(&most[rand::random_range(..most.len())]);
        self.remove(&guest);
        guest.displaced.cancel();
        Some(Arc::clone(&guest.place))
    }

    fn remove(&mut self, guest: &Arc<Guest>) {
        if let Some(guests) = self.by_address.get_mut(&guest.address)
            && let Some(index) = guests.iter().position(|other| Arc::ptr_eq(other, guest))
        {
            guests.swap_remove(index);
            self.count -= 1;
            if guests.is_empty() {
                self.by_address.remove(&guest.address);
            }
        }
    }
}

impl Seat {
    pub(crate) fn place(&self) -> Arc<Permit> {
        Arc::clone(&self.guest.place)
    }

    /// Waits until a newcomer has taken the place.
    pub(crate) async fn displaced(&self) {
        self.guest.displaced.cancelled().await;
    }

    /// Leaves the lobby with the place. Returns false if it was lost already.
    pub(crate) fn keep(&self) -> bool {
        self.lobby.lock().remove(&self.guest);
        !self.guest.displaced.is_cancelled()
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.lobby.lock().remove(&self.guest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limiter::Limiter;

    const GOOD: [u8; 4] = [127, 0, 0, 1];
    const STRANGE: [u8; 4] = [127, 0, 0, 2];

    #[test]
    fn a_flood_from_one_address_takes_a_quarter_and_displaces_only_itself() {
        let (lobby, places) = (Lobby::new(16), Limiter::new(16));
        let good = lobby.enter(GOOD.into(), places.enter()).unwrap();
        let flood: Vec<_> = (0..1000)
            .map(|_| lobby.enter(STRANGE.into(), places.enter()).unwrap())
            .collect();
        assert_eq!(places.count(), 4);
        assert!(good.keep());
        drop(flood);
        let waiting = lobby.lock();
        assert_eq!(
            (places.count(), waiting.count, waiting.by_address.len()),
            (1, 0, 0)
        );
    }

    #[test]
    fn the_last_place_is_taken_from_a_stranger_but_not_from_an_accepted_client() {
        let (lobby, places) = (Lobby::new(16), Limiter::new(1));
        let stranger = lobby.enter(STRANGE.into(), places.enter()).unwrap();
        let good = lobby.enter(GOOD.into(), places.enter()).unwrap();
        assert!(good.keep() && !stranger.keep());
        assert!(lobby.enter(STRANGE.into(), places.enter()).is_none());
    }
}
