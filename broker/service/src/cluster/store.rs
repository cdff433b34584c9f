//! Connects the catalogue to Raft: as the state machine of the Raft group, and as a [`Store`] that proposes changes to it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use felix_catalogue::{Catalogue, CatchUpFuture, Member, Store, SwapError, SwapFuture};
use felix_catalogue_raft::{Availability, Document};
use tokio::{sync::watch, time};

use super::raft_driver::RaftDriver;
use crate::peers::{links::Peers, protocol::SHORT_TIMEOUT, requests::Follow};

/// Maximum number of times that a change is proposed, since a change of the leader may lose it.
const MAX_PROPOSALS: usize = 10;
const PROPOSAL_PAUSE: Duration = Duration::from_secs(1);

/// The catalogue as Raft's state machine.
#[derive(Clone)]
pub(crate) struct CatalogueState(pub(crate) Arc<Catalogue>);

impl Document for CatalogueState {
    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(&*self.0).expect("a catalogue is valid JSON")
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok().map(Arc::new).map(Self)
    }

    fn apply(&mut self, change: &[u8]) -> bool {
        serde_json::from_slice(change)
            .map(|change| Arc::make_mut(&mut self.0).apply(change))
            .is_ok()
    }

    fn members(&self) -> BTreeMap<u64, Availability> {
        let availability = |member: &Member| {
            if member.draining {
                Availability::Leaving
            } else if member.silent {
                Availability::Silent
            } else {
                Availability::Available
            }
        };
        self.0
            .members()
            .iter()
            .map(|(node_id, member)| (*node_id, availability(member)))
            .collect()
    }

    fn failure_domains(&self) -> felix_catalogue::FailureDomains {
        self.0.failure_domains()
    }
}

/// Stores each change of the catalogue through its Raft group.
pub(super) struct RaftStore {
    pub(super) raft: Arc<RaftDriver>,
    pub(super) peers: Arc<Peers>,
}

impl Store for RaftStore {
    fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.raft.newest.clone()
    }

    fn catch_up(&self) -> CatchUpFuture<'_> {
        Box::pin(self.raft.catch_up())
    }

    fn compare_and_swap(&self, expected: u64, next: Catalogue) -> SwapFuture<'_> {
        Box::pin(async move {
            let mut swapped = Arc::clone(&self.raft.newest.borrow());
            if swapped.version() != expected {
                return Err(SwapError::Conflict {
                    expected,
                    actual: swapped.version(),
                });
            }
            let id = rand::random();
            let change = swapped.change_to(next, id);
            let bytes = serde_json::to_vec(&change).map_err(|error| SwapError::Failed(error.into()))?;
            let later = self
                .propose(bytes.into(), expected)
                .await
                .ok_or(SwapError::Unconfirmed)?;
            if later.change_of(expected).ok_or(SwapError::Unconfirmed)? != id {
                return Err(SwapError::Conflict {
                    expected,
                    actual: later.version(),
                });
            }
            Arc::make_mut(&mut swapped).apply(change);
            // Wait for the peers to apply it too, so that a new rule or stream can be used at once at any broker that responds.
            let follow = Follow {
                version: swapped.version(),
            };
            self.peers.request_all(&follow, SHORT_TIMEOUT).await;
            Ok(swapped)
        })
    }
}

impl RaftStore {
    /// Proposes a change until the catalogue has a later version than `version`, by this change or by another.
    async fn propose(&self, change: bytes::Bytes, version: u64) -> Option<Arc<Catalogue>> {
        let mut newest = self.watch();
        for _ in 0..MAX_PROPOSALS {
            self.raft.propose(change.clone());
            if let Ok(later) =
                time::timeout(PROPOSAL_PAUSE, newest.wait_for(|now| now.version() != version)).await
            {
                return later.ok().map(|later| Arc::clone(&later));
            }
        }
        None
    }
}
