//! The catalogue of a cluster as a [`Store`], and as the document of its group.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use felix_catalogue::{Catalogue, CatchUpFuture, Member, Store, SwapError, SwapFuture};
use felix_catalogue_raft::{Availability, Document};
use tokio::{sync::watch, time};

use super::raft_driver::RaftDriver;
use crate::peers::{
    links::Peers,
    protocol::{Request, SHORT_TIMEOUT},
};

/// A proposal is repeated so often, since a change of the leader may lose it.
const PROPOSALS: usize = 10;
const PROPOSAL_PAUSE: Duration = Duration::from_secs(1);

/// One broker's copy of the catalogue.
#[derive(Clone)]
pub(crate) struct Replica(pub(crate) Arc<Catalogue>);

impl Document for Replica {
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
        let presence = |member: &Member| {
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
            .map(|(key, member)| (*key, presence(member)))
            .collect()
    }
}

/// Stores each change of the catalogue through its Raft group.
pub(super) struct RaftStore {
    pub(super) keeper: Arc<RaftDriver>,
    pub(super) peers: Arc<Peers>,
}

impl Store for RaftStore {
    fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.keeper.newest.clone()
    }

    fn catch_up(&self) -> CatchUpFuture<'_> {
        Box::pin(self.keeper.catch_up())
    }

    fn compare_and_swap(&self, expected: u64, next: Catalogue) -> SwapFuture<'_> {
        Box::pin(async move {
            let mut swapped = Arc::clone(&self.keeper.newest.borrow());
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
            // Whoever has made a rule or a stream may use it at once, at any broker that answers.
            let follow = Request::Follow {
                version: swapped.version(),
            };
            self.peers.request_all::<()>(&follow, SHORT_TIMEOUT).await;
            Ok(swapped)
        })
    }
}

impl RaftStore {
    /// Proposes a change until the catalogue has left the version that it is meant for.
    async fn propose(&self, change: bytes::Bytes, version: u64) -> Option<Arc<Catalogue>> {
        let mut newest = self.watch();
        for _ in 0..PROPOSALS {
            self.keeper.propose(change.clone());
            if let Ok(later) =
                time::timeout(PROPOSAL_PAUSE, newest.wait_for(|now| now.version() != version)).await
            {
                return later.ok().map(|later| Arc::clone(&later));
            }
        }
        None
    }
}
