//! The sizes of the brokers' volumes, and how much of each is charged to streams. Sizes are known only while the cluster has teams.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{
    BudgetRefusal, Catalogue, REPLICATION_FACTOR, Replicas, ShardEntry, StreamEntry, budgets::mib,
    placement::Counts,
};
use crate::StreamSpec;

/// A size is recorded again when it has changed by this part. Some file systems report another size after each write.
const SIZE_TOLERANCE: u64 = 64;

/// How much of a broker's volume is promised to streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeRoom {
    /// The bytes that logs can take.
    pub usable_bytes: u64,
    /// The charges of the replicas that the broker has or is receiving.
    pub charged_bytes: u64,
}

impl VolumeRoom {
    fn new(size: u64) -> Self {
        let for_file_system = size / 16;
        // A new replica has to leave twice the log's margin free.
        let margins = 2 * (size / 32).min(64 << 20);
        // The log keeps one shared file free. Above 8 GiB that is more, and takes up to a sixteenth of the file system's part. All
        // brokers must get the same result, so this does not follow the log's sizes.
        let journal = 2 * (size / 32).min(16 << 20);
        Self {
            usable_bytes: size - for_file_system - margins - journal,
            charged_bytes: 0,
        }
    }

    pub(super) const fn free_bytes(&self) -> u64 {
        self.usable_bytes.saturating_sub(self.charged_bytes)
    }
}

/// The volumes by node id.
pub(super) type Rooms = BTreeMap<u64, VolumeRoom>;

fn charge(rooms: &mut Rooms, shard: &ShardEntry, bytes: u64) {
    for (_, room) in rooms.iter_mut().filter(|(broker, _)| shard.is_held_by(**broker)) {
        room.charged_bytes = room.charged_bytes.saturating_add(bytes);
    }
}

/// What these shards take on a broker if they have this spec.
fn charge_on(broker: u64, shards: &[ShardEntry], spec: &StreamSpec) -> u64 {
    let shards = shards.iter().take(spec.shards.into());
    let held = shards.filter(|shard| shard.is_held_by(broker)).count();
    spec.replica_charge().saturating_mul(held as u64)
}

impl Catalogue {
    /// Whether [`Self::record_volume`] would change the document.
    pub fn lacks_volume(&self, broker: u64, size: u64) -> bool {
        let known = self.volumes.get(&broker).copied().unwrap_or(0);
        let is_needed = !self.teams.teams.is_empty() && self.has_broker(broker);
        is_needed && size > 0 && known.abs_diff(size) > known / SIZE_TOLERANCE
    }

    /// Records the size of a broker's file system in bytes. 0 stands for an unknown size.
    pub fn record_volume(&mut self, broker: u64, size: u64) {
        if self.lacks_volume(broker, size) {
            self.volumes.insert(broker, size);
            self.version += 1;
        }
    }

    /// The volumes by node id. One whose size is not recorded yet counts like the smallest.
    pub fn rooms(&self) -> BTreeMap<u64, VolumeRoom> {
        let limit = self.teams.volume_bytes;
        let Some(smallest) = self.volumes.values().copied().min().or(limit) else {
            return Rooms::new();
        };
        let without_peers = self.cluster.is_none().then_some(0);
        let mut rooms = Rooms::new();
        for broker in self.members().keys().copied().chain(without_peers) {
            let size = self.volumes.get(&broker).copied().unwrap_or(smallest);
            rooms.insert(broker, VolumeRoom::new(size.min(limit.unwrap_or(size))));
        }
        for entry in self.charged_entries() {
            let bytes = entry.spec.replica_charge();
            entry
                .shards
                .iter()
                .for_each(|shard| charge(&mut rooms, shard, bytes));
        }
        rooms
    }

    /// Checks that the volumes can hold a stream that is not among this document's streams, and had another spec `before`. If its new
    /// shards do not fit where the counts of shards have placed them, they go to the brokers with the most room.
    pub(super) fn find_room(
        &self,
        entry: &mut StreamEntry,
        before: Option<&StreamSpec>,
        unreachable: &[u64],
    ) -> Result<(), BudgetRefusal> {
        let rooms = self.rooms();
        if self.check_room(&rooms, entry, before).is_ok() {
            return Ok(());
        }
        let first_new = before.map_or(0, |spec| spec.shards.into());
        self.place_by_room(rooms.clone(), entry, first_new, unreachable);
        self.check_room(&rooms, entry, before)
    }

    fn check_room(
        &self,
        rooms: &Rooms,
        entry: &StreamEntry,
        before: Option<&StreamSpec>,
    ) -> Result<(), BudgetRefusal> {
        for (&broker, room) in rooms {
            let needed = charge_on(broker, &entry.shards, &entry.spec);
            let former = before.map_or(0, |spec| charge_on(broker, &entry.shards, spec));
            if needed > former && needed > room.free_bytes() {
                let member = self.members().get(&broker);
                let name = member.map_or("the broker", |member| &member.contact.name);
                let sum = needed.saturating_add(room.charged_bytes);
                let [own, others, sum, usable] =
                    [needed, room.charged_bytes, sum, room.usable_bytes].map(mib);
                return Err(BudgetRefusal::NoRoom(format!(
                    "the volume of {name} has no room for the declared sizes: {own} for this stream + {others} for others = {sum} of {usable}"
                )));
            }
        }
        Ok(())
    }

    fn place_by_room(
        &self,
        mut rooms: Rooms,
        entry: &mut StreamEntry,
        first_new: usize,
        unreachable: &[u64],
    ) {
        let bytes = entry.spec.replica_charge();
        let (placed, new) = entry.shards.split_at_mut(first_new);
        placed.iter().for_each(|shard| charge(&mut rooms, shard, bytes));
        let stand_ins = self.stand_ins(unreachable);
        let mut brokers = Vec::from_iter(self.members().keys().copied());
        brokers.retain(|broker| {
            self.members()[broker].accepts_shards()
                && !unreachable.contains(broker)
                && !stand_ins.contains(broker)
        });
        let domains = self.failure_domains();
        let mut leaders = Counts::leaders(&*placed);
        for shard in new {
            brokers.sort_by_key(|broker| Reverse(rooms.get(broker).map(VolumeRoom::free_bytes)));
            let group = domains.choose_group(REPLICATION_FACTOR, &brokers);
            if shard.replicas.is_none() {
                shard.broker = brokers.first().copied().unwrap_or(shard.broker);
            } else if let Ok(mut chosen) = <[u64; REPLICATION_FACTOR]>::try_from(group) {
                chosen.sort_by_key(|broker| leaders.of(*broker));
                shard.broker = chosen[0];
                shard.replicas = Some(Replicas::initial(chosen, shard.placed));
            }
            leaders.add(shard.broker, 1);
            charge(&mut rooms, shard, bytes);
        }
    }
}
