//! Finds the share session of a request. A session ends with the connection that has opened it. Other connections of the same identity
//! may use it too, because franz-go before 1.22 acknowledges on a second one.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use felix_kafka_protocol::{
    ErrorCode, Refusal,
    messages::share_acknowledge::{CLOSING, OPENING, SessionRef},
};
use parking_lot::Mutex;
use tokio::{sync::OwnedMutexGuard, time::sleep};

use super::{check_member_id, group_name, session::ShareSession};
use crate::{client::Client, context::KafkaContext};

/// The interval at which a session without a request ends its locks, and renews its lease for isolated records.
const TICK: Duration = Duration::from_millis(500);

/// The client's identity, the group's id and the member's id.
type Key = (Option<String>, String, String);
/// It is empty once the session has ended, and while a request has it.
type Slot = tokio::sync::Mutex<Option<Box<ShareSession>>>;

/// The sessions of one broker.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<HashMap<Key, Weak<Slot>>>);

/// The session that a connection has opened last. Opening another one ends it.
#[derive(Default)]
pub(crate) struct OwnSession(Mutex<Option<Registration>>);

struct Registration {
    context: Arc<KafkaContext>,
    key: Key,
    slot: Arc<Slot>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut sessions = self.context.share_sessions.0.lock();
        // A newer connection of the member may have opened a session by now.
        if sessions
            .get(&self.key)
            .is_some_and(|slot| slot.as_ptr() == Arc::as_ptr(&self.slot))
        {
            sessions.remove(&self.key);
        }
    }
}

/// A session while one request has it. It ends unless that request [keeps](Self::keep) it, so a cancelled request leaves nothing half done.
pub(super) struct InUse {
    pub(super) session: Box<ShareSession>,
    pub(super) is_closing: bool,
    slot: OwnedMutexGuard<Option<Box<ShareSession>>>,
}

impl InUse {
    /// Opens a session, or admits a request to one.
    pub(super) async fn find(client: &Client, named: &SessionRef) -> Result<Self, Refusal> {
        if named.epoch == OPENING {
            return Self::open(client, named).await;
        }
        let mut slot = existing(client, named).ok_or_else(not_found)?.lock_owned().await;
        slot.as_mut().ok_or_else(not_found)?.locks.advance(named.epoch)?;
        Ok(Self {
            session: slot.take().ok_or_else(not_found)?,
            is_closing: named.epoch == CLOSING,
            slot,
        })
    }

    async fn open(client: &Client, named: &SessionRef) -> Result<Self, Refusal> {
        let group = group_name(&named.group_id)?;
        check_member_id(&named.member_id)?;
        // If a request still has the former session, that ends when this one takes its place in a shard.
        if let Some(former) = existing(client, named)
            && let Ok(mut former) = former.try_lock()
        {
            *former = None;
        }
        *client.share_session.0.lock() = None;
        let session = Box::new(ShareSession::new(client, group, &named.member_id)?);
        let slot = Arc::new(Slot::default());
        let guard = Arc::clone(&slot).lock_owned().await;
        let key = key_of(client, named);
        let sessions = &client.context.share_sessions;
        sessions.0.lock().insert(key.clone(), Arc::downgrade(&slot));
        tokio::spawn(run_timers(Arc::downgrade(&slot)));
        *client.share_session.0.lock() = Some(Registration {
            context: Arc::clone(&client.context),
            key,
            slot,
        });
        Ok(Self {
            session,
            is_closing: false,
            slot: guard,
        })
    }

    /// Lets the session go on, unless the request closes it. Fails if it cannot go on, and the consumer has to open another.
    pub(super) fn keep(mut self) -> Result<(), Refusal> {
        if self.session.is_void {
            return Err(not_found());
        }
        if !self.is_closing {
            *self.slot = Some(self.session);
        }
        Ok(())
    }
}

fn existing(client: &Client, named: &SessionRef) -> Option<Arc<Slot>> {
    if let Some(Registration { key, slot, .. }) = &*client.share_session.0.lock()
        && (&key.1, &key.2) == (&named.group_id, &named.member_id)
    {
        return Some(Arc::clone(slot));
    }
    let key = key_of(client, named);
    client.context.share_sessions.0.lock().get(&key)?.upgrade()
}

fn key_of(client: &Client, named: &SessionRef) -> Key {
    (
        client.session.owner(),
        named.group_id.clone(),
        named.member_id.clone(),
    )
}

fn not_found() -> Refusal {
    let message = "the broker has no such share session; open a new one";
    Refusal::new(ErrorCode::ShareSessionNotFound, message)
}

/// Completes when the session has ended.
async fn run_timers(slot: Weak<Slot>) {
    loop {
        sleep(TICK).await;
        let Some(slot) = slot.upgrade() else { return };
        let mut locked = slot.lock_owned().await;
        let Some(session) = locked.as_mut() else { return };
        session.end_expired_locks();
        if session.locks.holds_isolated() {
            let renewal = session.lease_isolation();
            drop(locked);
            // Boxed, so that the task stays small.
            Box::pin(renewal).await;
        }
    }
}
