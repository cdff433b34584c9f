//! How a move begins, and how that of a durable shard ends.

use serde::{Deserialize, Serialize};

use super::{Catalogue, ReplicaEntry, ShardRef};

/// The move of a durable shard. Its broker serves it until the move is finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Move {
    /// The key of the broker that gets it.
    pub to: u64,
    /// The version that has begun the move, which tells it from other moves.
    pub since: u64,
    /// Whether the target has nearly all, so that the shard takes nothing more until the move ends.
    pub sealed: bool,
}

impl Catalogue {
    /// How many shards have a copy that is being moved or replaced.
    pub fn moving_shards(&self) -> usize {
        self.durable_streams()
            .flat_map(|(_, entry)| &entry.shards)
            .filter(|shard| shard.is_moving())
            .count()
    }

    /// Begins to move a durable shard, or a wanted copy of a quorum shard.
    pub(super) fn begin_move(&mut self, at: &ShardRef, from: u64, to: u64) {
        self.change_shard(at, |shard, version| {
            if shard.replicas.is_none() {
                shard.moving = Some(Move {
                    to,
                    since: version,
                    sealed: false,
                });
            } else {
                let former = shard.replace_replica(
                    from,
                    ReplicaEntry {
                        id: version,
                        broker: to,
                    },
                    version,
                )?;
                shard.replicas.as_mut()?.leaving.push(former);
            }
            Some(())
        });
    }

    /// Wants a leaving copy again in the place of the new one on `target`, if one of the `targets` has such a copy.
    pub(super) fn revert_move(&mut self, at: &ShardRef, target: u64, targets: &[u64]) {
        self.change_shard(at, |shard, version| {
            let staying = *shard
                .replicas
                .as_ref()?
                .leaving
                .iter()
                .find(|replica| targets.contains(&replica.broker))?;
            // The new copy may vote already, so it goes on until the group has settled.
            let new = shard.replace_replica(target, staying, version)?;
            shard.replicas.as_mut()?.leaving.push(new);
            Some(())
        });
    }

    /// Has a durable shard stop, so that the rest of its log can be copied.
    pub fn seal_move(&mut self, at: &ShardRef, since: u64) {
        self.change_shard(at, |shard, _| {
            shard
                .moving
                .as_mut()
                .filter(|moving| moving.since == since && !moving.sealed)?
                .sealed = true;
            Some(())
        });
    }

    /// Gives a durable shard to the broker that has copied all that it took up to the end of `term`. Says whether this call did so.
    pub fn finish_move(&mut self, at: &ShardRef, since: u64, term: u32) -> bool {
        let finished = self.change_shard(at, |shard, _| {
            let moving = shard
                .moving
                .take()
                .filter(|moving| moving.since == since && moving.sealed && shard.term == term)?;
            // The folder is there. If it is not, that is a loss, which an empty one would hide.
            (shard.broker, shard.term, shard.placed) = (moving.to, term + 1, 0);
            Some(())
        });
        finished.is_some()
    }

    /// Leaves a durable shard where it is.
    pub fn cancel_move(&mut self, at: &ShardRef, since: u64) {
        self.change_shard(at, |shard, _| {
            shard.moving.take_if(|moving| moving.since == since).map(drop)
        });
    }

    /// Cancels a move that has failed. The shard of a draining broker is offered to the next broker, so that one full volume does not
    /// stop the drain.
    pub fn fail_move(&mut self, at: &ShardRef, since: u64) {
        let failed = self.shard(at).and_then(|shard| {
            Some((
                shard.broker,
                shard.moving.filter(|moving| moving.since == since)?.to,
            ))
        });
        let Some((from, refused_by)) = failed else { return };
        self.cancel_move(at, since);
        let members = self.members();
        let mut in_turn = members.range(refused_by..).chain(members.range(..refused_by));
        let next = in_turn.find(|(node_id, member)| {
            member.accepts_shards() && self.is_free_of(**node_id, &self.streams[&at.stream], at.shard)
        });
        if let Some((&to, _)) = next
            && members.get(&from).is_some_and(|member| member.draining)
        {
            self.begin_move(at, from, to);
        }
    }

    /// Cancels the moves of durable shards from and to a broker.
    pub(super) fn cancel_moves_of(&mut self, broker: u64) {
        let held = self.stored_shards().filter(|(_, shard)| shard.is_held_by(broker));
        let moves: Vec<_> = held
            .filter_map(|(at, shard)| Some((at, shard.moving?.since)))
            .collect();
        for (at, since) in moves {
            self.cancel_move(&at, since);
        }
    }
}
