//! The state of this broker on its way into the cluster, and the reason if it does not serve.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use felix_catalogue::Catalogue;
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{disk::Disk, trust};
use crate::{
    peers::{
        join_error::{JoinError, Source},
        links::Peers,
        rejection::{PeerRejection, RejectionCode},
    },
    shards::catalogue::Applied,
};

pub(crate) struct MemberStatus {
    newest: watch::Receiver<Arc<Catalogue>>,
    applied: watch::Sender<Applied>,
    peers: Arc<Peers>,
    pub(super) disk: Disk,
    pub(super) started_at: Instant,
    had_marks_at_start: bool,
    /// Whether a person has declared the data directory the newest since the start.
    pub(super) is_trusted: AtomicBool,
    /// Whether the broker has begun to shut down.
    pub(super) is_stopping: AtomicBool,
    refusal: OnceLock<Refusal>,
    /// Cancelled when `refusal` is set.
    pub(crate) refused: CancellationToken,
    join_error: Mutex<JoinError>,
}

/// Why this broker takes no further part.
struct Refusal {
    state: MemberState,
    code: RejectionCode,
    reason: String,
}

/// How far a broker is on its way into the cluster. The admin API shows these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// It is not a member yet.
    Waiting,
    /// No majority has registered its start yet.
    Starting,
    Serving,
    /// Its data directory cannot be trusted.
    Refused,
    /// It was removed and has no records, so it joins as a new broker at its next start.
    Removed,
}

impl MemberStatus {
    pub(super) fn new(
        newest: watch::Receiver<Arc<Catalogue>>,
        applied: watch::Sender<Applied>,
        peers: Arc<Peers>,
        disk: Disk,
        had_marks_at_start: bool,
    ) -> Self {
        Self {
            newest,
            applied,
            peers,
            disk,
            started_at: Instant::now(),
            had_marks_at_start,
            is_trusted: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            refusal: OnceLock::new(),
            refused: CancellationToken::new(),
            join_error: Mutex::default(),
        }
    }

    /// Reports each version of the catalogue that the live streams have reached.
    pub(super) fn watch_applied(&self) -> watch::Receiver<Applied> {
        self.applied.subscribe()
    }

    /// Whether this process has served at any time.
    pub(super) fn has_served(&self) -> bool {
        self.applied.borrow().is_serving
    }

    /// Whether peers have rejected this broker only because it has lost the file with its sync counter.
    pub(super) fn is_refused_for_lost_marks(&self) -> bool {
        self.refusal
            .get()
            .is_some_and(|refusal| self.is_due_to_lost_marks(refusal.code))
    }

    fn is_due_to_lost_marks(&self, code: RejectionCode) -> bool {
        !self.had_marks_at_start && code == RejectionCode::Restored
    }

    pub(crate) fn state(&self) -> MemberState {
        if let Some(refusal) = self.refusal.get() {
            refusal.state
        } else if self.has_served() {
            MemberState::Serving
        } else if self.newest.borrow().bootstrap_id() == 0 {
            MemberState::Waiting
        } else {
            MemberState::Starting
        }
    }

    /// Waits until a majority has accepted this broker's disk.
    pub(crate) async fn until_serving(&self) {
        let mut followed = self.watch_applied();
        while self.state() != MemberState::Serving && followed.changed().await.is_ok() {}
    }

    /// Why this broker does not serve, and what helps.
    pub(crate) fn problem(&self) -> Option<String> {
        if self.state() == MemberState::Waiting
            && let Some(name) = self.peers.peer_with_catalogue()
        {
            return Some(self.with_join_error(&format!("broker {name} has a catalogue, and has not taken this broker in yet; ask it why with GET /api/v1/cluster")));
        }
        let wait = match self.state() {
            MemberState::Serving => return None,
            MemberState::Refused if self.is_trusted.load(Relaxed) => return Some(trust::TRUSTED.to_owned()),
            MemberState::Refused | MemberState::Removed => {
                return self.refusal.get().map(|refusal| refusal.reason.clone());
            }
            MemberState::Waiting => {
                "the broker has not joined a cluster yet; check join, or found a new cluster with POST /api/v1/cluster/found"
            }
            MemberState::Starting => {
                if let Some(name) = self.older_member() {
                    return Some(PeerRejection::too_old(&name).reason);
                }
                "the broker waits for a majority of its cluster; start the other brokers"
            }
        };
        Some(self.with_join_error(wait))
    }

    /// The name of a member that runs, and is too old to be this broker's peer.
    fn older_member(&self) -> Option<String> {
        let catalogue = Arc::clone(&self.newest.borrow());
        let mut members = catalogue.members().iter();
        let (_, member) = members.find(|(node_id, _)| self.peers.is_older(**node_id))?;
        Some(member.contact.name.clone())
    }

    fn with_join_error(&self, wait: &str) -> String {
        self.join_error()
            .reason()
            .map_or_else(|| wait.to_owned(), |join_error| format!("{wait} ({join_error})"))
    }

    pub(crate) fn refuse(&self, rejection: &PeerRejection) {
        self.refusal.get_or_init(|| {
            let code = rejection.code;
            // This blocks on the disk, which does no harm because nothing is served any more.
            let (state, reason) = if code == RejectionCode::Removed && self.disk.note_removed().unwrap_or(false) {
                let reason = "the broker was removed from the cluster; stop it, or start it again with join, so that it joins as a new one";
                tracing::info!("{reason}");
                (MemberState::Removed, reason)
            } else {
                let reason = if self.is_due_to_lost_marks(code) { trust::MARKS_LOST } else { &rejection.reason };
                tracing::error!(reason, "the broker cannot be a part of its cluster, and serves nobody");
                (MemberState::Refused, reason)
            };
            Refusal { state, code, reason: reason.to_owned() }
        });
        self.refused.cancel();
    }

    pub(super) fn record_join_error(&self, source: Source, reason: String) {
        tracing::debug!(reason, "a peer cannot be used");
        self.join_error()
            .record(source, reason, self.started_at.elapsed());
    }

    pub(super) fn join_error(&self) -> MutexGuard<'_, JoinError> {
        self.join_error.lock()
    }
}
