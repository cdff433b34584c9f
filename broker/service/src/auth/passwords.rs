//! Checks passwords, so that guessing is slow, takes little processor time, and locks nobody out.
//!
//! A password that was right before is recognized by an HMAC, and waits only for wrong ones of the same address and user name. One that
//! was just refused there is refused again at once, so clients with an old password delay nobody. Any other is hashed, one at a time.
//! Nothing here depends on whether the user exists.

use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use felix_access::User;
use felix_password::Password;
use parking_lot::Mutex;
use ring::hmac;
use rustix::time::{ClockId, clock_gettime};
use tokio::{
    sync::{Mutex as FairMutex, OwnedMutexGuard},
    task::spawn_blocking,
    time::{self, Instant},
};

/// Time from a wrong password to the next attempt with the same address and user name.
const GUESS_PAUSE: Duration = Duration::from_secs(1);
/// After a wrong password, hashing pauses for this multiple of its processor time. So guesses take at most a quarter of one core.
const IDLE_FACTOR: u32 = 3;
/// How long the attempts of an address have a lower priority after a wrong password.
const SUSPECT_FOR: Duration = Duration::from_secs(60);
/// Beyond this number, only queues with a connection or a running pause are kept.
const MAX_IDLE_QUEUES: usize = 1024;
/// Number of refused attempts that are remembered.
const MAX_REFUSED: usize = 1024;

/// An attempt takes its turn in these queues, in this order.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Queue {
    /// An address, and the hash of a user name.
    Login(IpAddr, u64),
    /// However many connections an address has, it takes one place in the next queue.
    Address(IpAddr),
    /// All addresses with a recent wrong password take one place together.
    Suspects,
    Hashing,
}

/// The end of the pause after a queue's last wrong password.
type PausedUntil = Option<Instant>;
type Turn = OwnedMutexGuard<PausedUntil>;

/// Checks the passwords of users against their hashes.
pub(crate) struct Passwords {
    queues: Mutex<HashMap<Queue, Arc<FairMutex<PausedUntil>>>>,
    hasher: RandomState,
    /// The keyed hashes of the latest refused attempts, oldest first.
    refused: Mutex<VecDeque<u64>>,
    /// By user name, the HMAC of the last right password together with its hash.
    known: Mutex<HashMap<String, hmac::Tag>>,
    /// Random, and never leaves the process.
    key: hmac::Key,
}

impl Passwords {
    /// All connections share one, so that its limits hold for the broker.
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            queues: Mutex::default(),
            hasher: RandomState::new(),
            refused: Mutex::default(),
            known: Mutex::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
        })
    }

    /// The user with this name and password, if `users` has it. An attempt counts even if its future is dropped. The future does not borrow
    /// `users`, so a client that waits keeps no old catalogue in memory.
    pub(crate) fn check(
        self: &Arc<Self>,
        users: &[User],
        address: IpAddr,
        name: &[u8],
        password: &[u8],
    ) -> impl Future<Output = Option<User>> + use<> {
        let mut known = self.known.lock();
        if known.len() > users.len() {
            known.retain(|name, _| users.iter().any(|user| user.name == *name));
        }
        let password = if users.is_empty() {
            None
        } else {
            Password::new(password).ok()
        };
        let user = users.iter().find(|user| user.name.as_bytes() == name).cloned();
        let passwords = Arc::clone(self);
        let queue = Queue::Login(address, self.hasher.hash_one(name));
        async move {
            let password = password?;
            // This includes the stored hash, because a client may get a new password before the broker does.
            let attempt = passwords
                .hasher
                .hash_one((queue, message(user.as_ref(), &password)));
            if passwords.was_refused(attempt) {
                return None;
            }
            let mut login = passwords.turn(queue).await;
            if passwords.was_refused(attempt) {
                return None;
            }
            // The pause is set before the check. A guesser could leave early, because any delay tells it that the password is wrong.
            *login = Some(Instant::now() + GUESS_PAUSE);
            if !passwords.is_known(user.as_ref(), &password)
                && !passwords.hash_in_turn(address, user.as_ref(), password).await
            {
                passwords.record_refusal(attempt);
                return None;
            }
            *login = None;
            user
        }
    }

    async fn hash_in_turn(
        self: &Arc<Self>,
        address: IpAddr,
        user: Option<&User>,
        password: Password,
    ) -> bool {
        let mut of_address = self.turn(Queue::Address(address)).await;
        let _suspects = if of_address.is_some_and(|failed| failed.elapsed() < SUSPECT_FOR) {
            Some(self.turn(Queue::Suspects).await)
        } else {
            None
        };
        let mut hashing = self.turn(Queue::Hashing).await;
        // The pods of a Deployment connect together, so another one may have had the same password hashed meanwhile.
        if self.is_known(user, &password) {
            return true;
        }
        let passwords = Arc::clone(self);
        let user = user.cloned();
        // The thread holds the turns, so that a client cannot free them by leaving.
        let hashed = spawn_blocking(move || {
            let start = processor_time_of_thread();
            if password.matches(hash_of(user.as_ref()))
                && let Some(user) = user
            {
                let tag = hmac::sign(&passwords.key, &message(Some(&user), &password));
                let mut known = passwords.known.lock();
                known.insert(user.name, tag);
                return true;
            }
            *of_address = Some(Instant::now());
            *hashing = Some(Instant::now() + IDLE_FACTOR * processor_time_of_thread().saturating_sub(start));
            false
        });
        hashed.await.unwrap_or(false)
    }

    fn was_refused(&self, attempt: u64) -> bool {
        self.refused.lock().contains(&attempt)
    }

    fn record_refusal(&self, attempt: u64) {
        let mut refused = self.refused.lock();
        if refused.len() == MAX_REFUSED {
            refused.pop_front();
        }
        refused.push_back(attempt);
    }

    fn is_known(&self, user: Option<&User>, password: &Password) -> bool {
        let known = self.known.lock();
        let tag = user.and_then(|user| known.get(&user.name));
        hmac::verify(
            &self.key,
            &message(user, password),
            tag.map_or(&[], AsRef::as_ref),
        )
        .is_ok()
    }

    /// Waits for those ahead in a queue, and for the end of its pause.
    async fn turn(&self, queue: Queue) -> Turn {
        let turn = self.queue(queue).lock_owned().await;
        if let Some(end) = turn.filter(|end| *end > Instant::now()) {
            time::sleep_until(end).await;
        }
        turn
    }

    fn queue(&self, queue: Queue) -> Arc<FairMutex<PausedUntil>> {
        let mut queues = self.queues.lock();
        if queues.len() >= MAX_IDLE_QUEUES && queues.len() == queues.capacity() {
            let now = Some(Instant::now());
            queues.retain(|_, queue| {
                Arc::strong_count(queue) > 1 || queue.try_lock().is_ok_and(|end| *end > now)
            });
        }
        Arc::clone(queues.entry(queue).or_default())
    }
}

/// On a busy machine a hash takes much wall time. A pause that grew with that time would let logins run into their timeout.
fn processor_time_of_thread() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

fn hash_of(user: Option<&User>) -> &str {
    user.map_or("", |user| &user.password_hash)
}

/// The input of the HMAC. It includes the stored hash, so the HMAC no longer matches once the user's password is changed.
fn message(user: Option<&User>, password: &Password) -> Vec<u8> {
    [hash_of(user).as_bytes(), password.as_bytes()].concat()
}

#[cfg(test)]
mod tests;
