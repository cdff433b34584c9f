//! The additional state of a named subscription: its generation, and its committed offsets.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;

use felix_wire::{
    Commit, ErrorCode, ErrorFrame, ErrorKind, Frame, Generation, MAX_COMMIT_POSITIONS, Offset, Parent,
    ShardId, Subscribe, SubscribeNamed, SubscribedNamed, SubscriptionName,
};
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::opening::SubscribeParams;
use crate::backoff::Backoff;
use crate::error::SubscribeError;
use crate::lock::lock;
use crate::route::Route;

/// The state of a named subscription, shared by the readers of its shards.
pub(super) struct Named {
    name: SubscriptionName,
    confirmed: Mutex<Confirmed>,
}

/// What the broker has confirmed.
struct Confirmed {
    generation: Generation,
    /// The generation that the name had when it was last asked for; 0 if none is known.
    former_generation: Generation,
    /// The committed offset of each shard, once that has been open.
    positions: Vec<Option<Offset>>,
    /// For each shard that has been open, a committed offset that no crash can lose.
    synced: HashMap<ShardId, Offset>,
    /// The shards that know that the name has passed the cuts of their ancestors.
    passed: HashSet<ShardId>,
}

impl Named {
    pub(super) fn new(name: SubscriptionName, shards: u32) -> Self {
        let confirmed = Mutex::new(Confirmed {
            generation: Generation::NEW,
            former_generation: Generation(0),
            positions: vec![None; shards as usize],
            synced: HashMap::new(),
            passed: HashSet::new(),
        });
        Self { name, confirmed }
    }

    /// Makes room for the shards that a growth has added.
    pub(super) fn grow(&self, shards: u32) {
        lock(&self.confirmed).positions.resize(shards as usize, None);
    }

    /// The frame that opens a shard. It repeats the last commit, which a broker that crashed may have lost.
    pub(super) fn first_frame(&self, mut subscribe: Subscribe) -> Frame {
        let confirmed = lock(&self.confirmed);
        if confirmed.generation == Generation::NEW {
            // An attempt may arrive long after it was given up. With this limit it cannot take the name from a later one.
            subscribe.takeover_limit = Generation(confirmed.former_generation.0.saturating_add(1));
        }
        Frame::SubscribeNamed(SubscribeNamed {
            name: self.name.clone(),
            generation: confirmed.generation,
            committed: confirmed.positions[subscribe.shard.0 as usize],
            subscribe,
        })
    }

    /// Raises the limit of the takeover if the broker has refused it for that limit, and returns whether it has. A subscription that
    /// has got its generation never takes the name again.
    pub(super) fn raise_takeover_limit(&self, error: &ErrorFrame) -> bool {
        let mut confirmed = lock(&self.confirmed);
        let is_outdated = error.code == ErrorCode::Superseded
            && confirmed.generation == Generation::NEW
            && error.detail > confirmed.former_generation.0;
        if is_outdated {
            confirmed.former_generation = Generation(error.detail);
        }
        is_outdated
    }

    /// Whether the name existed before this subscription. The broker then refuses the first limit of the takeover.
    pub(super) fn has_existed(&self) -> bool {
        lock(&self.confirmed).former_generation > Generation(0)
    }

    /// Records that the broker has opened a shard.
    pub(super) fn opened(&self, shard: ShardId, answer: &SubscribedNamed) {
        let mut confirmed = lock(&self.confirmed);
        confirmed.generation = answer.generation;
        confirmed.positions[shard.0 as usize].get_or_insert(answer.subscribed.from);
        confirmed.synced.entry(shard).or_insert(answer.subscribed.from);
        if answer.subscribed.has_passed_cuts {
            confirmed.passed.insert(shard);
        }
    }

    /// See [`Subscribed::has_passed_cuts`](felix_wire::Subscribed::has_passed_cuts).
    pub(super) fn has_passed_cuts(&self, shard: ShardId) -> bool {
        lock(&self.confirmed).passed.contains(&shard)
    }

    /// Commits the offsets that have advanced, and those of the `released` shards. Each leader gets its own commit, so that an
    /// unavailable one does not block the others.
    pub(super) async fn commit(
        &self,
        params: &SubscribeParams,
        reached: &[(ShardId, Offset)],
        released: &[ShardId],
    ) -> Result<(), SubscribeError> {
        let mut positions = reached.to_vec();
        positions.retain(|(shard, offset)| {
            lock(&self.confirmed).positions[shard.0 as usize] < Some(*offset) || released.contains(shard)
        });
        let mut by_leader = HashMap::<_, Vec<_>>::new();
        for (shard, offset) in positions {
            by_leader
                .entry(params.route(shard).leader())
                .or_default()
                .push((shard, offset));
        }
        let mut commits: FuturesUnordered<_> = by_leader
            .values()
            .map(|some| async move {
                self.commit_cuts(params, some, reached).await?;
                self.commit_some(params, some).await
            })
            .collect();
        let mut outcome = Ok(());
        while let Some(committed) = commits.next().await {
            match committed {
                Err(error) if error.kind() == ErrorKind::DoNotRetry => return Err(error),
                other => outcome = outcome.and(other),
            }
        }
        outcome
    }

    /// Commits the cuts that the ancestors of these shards have `reached`. The broker syncs such a commit before it responds. If a
    /// crash lost only an ancestor's commit, the next subscriber would repeat a key's older records without its newer ones.
    async fn commit_cuts(
        &self,
        params: &SubscribeParams,
        positions: &[(ShardId, Offset)],
        reached: &[(ShardId, Offset)],
    ) -> Result<(), SubscribeError> {
        for &(added, _) in positions {
            for Parent { shard, cut } in params.layout.growths.ancestors(added) {
                let Some(cut) = cut else { continue };
                let is_due = lock(&self.confirmed)
                    .synced
                    .get(&shard)
                    .is_some_and(|synced| *synced < cut);
                if is_due && reached.iter().any(|&(other, next)| other == shard && next >= cut) {
                    self.commit_some(params, &[(shard, cut)]).await?;
                    lock(&self.confirmed)
                        .synced
                        .entry(shard)
                        .and_modify(|synced| *synced = cut.max(*synced));
                }
            }
        }
        Ok(())
    }

    async fn commit_some(
        &self,
        params: &SubscribeParams,
        positions: &[(ShardId, Offset)],
    ) -> Result<(), SubscribeError> {
        let generation = lock(&self.confirmed).generation;
        for some in positions.chunks(MAX_COMMIT_POSITIONS) {
            let commit = Commit {
                stream: params.stream.clone(),
                incarnation: params.incarnation,
                name: self.name.clone(),
                generation,
                positions: some.to_vec(),
            };
            send(params, params.route(some[0].0), &commit).await?;
            let mut confirmed = lock(&self.confirmed);
            for (shard, offset) in some {
                let position = &mut confirmed.positions[shard.0 as usize];
                *position = Some(*offset).max(*position);
                confirmed.passed.insert(*shard);
            }
        }
        Ok(())
    }
}

/// Retries a commit until the broker accepts it, an error is final, or the delivery timeout expires.
async fn send(params: &SubscribeParams, route: &Route, commit: &Commit) -> Result<(), SubscribeError> {
    let mut last = None;
    let attempts = async {
        let mut failures = Backoff::default();
        loop {
            let answer = route.ask(|link| async move { link.commit(commit.clone()).await });
            match answer.await? {
                Err(error) if error.kind() == ErrorKind::Retry => last = Some(error),
                answered => return answered,
            }
            tokio::time::sleep(failures.next_pause()).await;
        }
    };
    let sent = tokio::time::timeout(params.delivery_timeout, attempts).await;
    sent.unwrap_or_else(|_| {
        Err(last.unwrap_or_else(|| params.links.timed_out(params.delivery_timeout).into()))
    })
}
