//! Owns the sessions of all clients, and checks them again when the catalogue changes and as tokens expire.

use std::{
    collections::HashMap,
    net::IpAddr,
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

use felix_access::{Credential, Invalid, Mode};
use felix_catalogue::{Catalogue, ChangeError, PutAuthentication};
use felix_wire::StreamName;
use parking_lot::Mutex;
use tokio::{sync::watch, task, time};

use super::{
    audit::Audit,
    identities::ConnectionsByIdentity,
    losses::{self, LossTable},
    passwords::Passwords,
    policy::{Action, Policies},
    providers,
    providers::UnknownKeys,
    session::Session,
};
use crate::{
    auth::metrics::AccessMetrics,
    base::{memory::ConnectionShare, settings::Settings},
    shards::catalogue::{CatalogueError, CatalogueService},
};

/// How often the machine's clock is read. No timer can wait for an expiry, because timers do not follow corrections of that clock.
pub(super) const TICK: Duration = Duration::from_secs(1);
/// Minimum time between two reviews, so that many changes of the catalogue share one.
const REVIEW_PAUSE: Duration = Duration::from_millis(100);

/// The registry of all sessions, and what they share.
pub struct Sessions {
    pub(crate) policies: Policies,
    /// The setting `allow_anonymous`.
    pub(super) allows_anonymous: bool,
    pub(super) audit: Audit,
    passwords: Arc<Passwords>,
    pub(super) unknown_keys: UnknownKeys,
    /// Long tokens take their memory from this.
    pub(super) memory: ConnectionShare,
    pub(super) by_identity: Arc<ConnectionsByIdentity>,
    pub(super) losses: Mutex<LossTable>,
    /// Keeps that table across a restart.
    pub(super) losses_file: PathBuf,
    /// Its streams have the losses of the groups. Weak, because a session must not keep the logs open.
    pub(super) catalogue: Weak<CatalogueService>,
    /// By the ID of the connection.
    by_connection: Mutex<HashMap<usize, Weak<Session>>>,
}

impl Sessions {
    pub(crate) fn new(
        settings: &Settings,
        newest: watch::Receiver<Arc<Catalogue>>,
        catalogue: &Arc<CatalogueService>,
        losses_file: PathBuf,
        memory: ConnectionShare,
        metrics: AccessMetrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            policies: Policies::new(newest),
            allows_anonymous: settings.allow_anonymous == Some(true),
            audit: Audit::new(metrics),
            passwords: Passwords::new(),
            unknown_keys: UnknownKeys::default(),
            memory,
            by_identity: Arc::default(),
            losses: Mutex::new(losses::file::read(&losses_file)),
            losses_file,
            catalogue: Arc::downgrade(catalogue),
            by_connection: Mutex::default(),
        })
    }

    /// Checks a user's password. That takes long only for a password that is new or wrong, and for those who guess.
    pub async fn check_password(&self, address: IpAddr, name: &[u8], password: &[u8]) -> Credential {
        let attempt = self
            .passwords
            .check(self.policies.current().users(), address, name, password);
        Credential::Password(attempt.await.map(Box::new))
    }

    /// Whether this token is valid, and a rule lets its owner read the stream. That is enforced in audit mode too.
    pub fn may_read(&self, token: &[u8], stream: &StreamName) -> bool {
        let policy = self.policies.current();
        let checked = policy.verifier.check(token);
        let who = checked.at(policy.now);
        who.is_ok_and(|who| policy.denial(who, stream, Action::Read).is_none())
    }

    pub(super) fn add(&self, id: usize, session: &Arc<Session>) {
        self.by_connection.lock().insert(id, Arc::downgrade(session));
    }

    pub(super) fn remove(&self, id: usize) {
        self.by_connection.lock().remove(&id);
    }

    /// The present sessions. Going through them holds no lock.
    pub(super) fn all(&self) -> impl Iterator<Item = Arc<Session>> + use<> {
        let all: Vec<_> = self.by_connection.lock().values().cloned().collect();
        all.into_iter().filter_map(|session| session.upgrade())
    }

    /// Ends the connections that would no longer be admitted, and the publishers and subscriptions that have lost their right.
    pub(crate) async fn review(&self) {
        let mut catalogue = self.policies.watch();

        loop {
            time::timeout(TICK, catalogue.changed()).await.ok();
            if self.policies.current().mode() != Mode::None || !self.allows_anonymous {
                for session in self.all() {
                    session.review();
                    task::consume_budget().await;
                }
            }
            self.audit.flush();
            time::sleep(REVIEW_PAUSE).await;
        }
    }
}

impl Sessions {
    /// Changes the authentication. The change applies to new requests once the future completes.
    pub(crate) async fn put_authentication(
        &self,
        service: &CatalogueService,
        put: PutAuthentication,
    ) -> Result<Arc<Catalogue>, CatalogueError> {
        for (index, issuer) in put.spec.issuers.iter().enumerate() {
            if issuer
                .ca_pem
                .as_deref()
                .is_some_and(|pem| providers::roots_in(pem).is_empty())
            {
                let field = format!("spec.issuers[{index}].caPem");
                let message =
                    "has no certificate in PEM; give the provider's CA, or leave it out to trust public CAs";
                return Err(ChangeError::from(Invalid::new(field, message)).into());
            }
        }
        let change = service.change(|next| {
            let former = next.mode();
            next.put_authentication(put.clone(), self.policies.now())
                .map(|()| former)
        });
        let (former, catalogue) = change.await?;
        if former != catalogue.mode() {
            Audit::log_mode_change(former, catalogue.mode());
        }
        Ok(catalogue)
    }
}
