//! The memory account as one shard sees it. The state of a quorum shard has to fit into the brokers of its followers too.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicU64, Ordering::Relaxed},
    },
};

use felix_core::MemoryPressure;

use super::{MemoryAccount, Shortages, StateBytes, StateLimits};

#[derive(Debug)]
pub(crate) struct ShardMemory {
    account: MemoryAccount,
    /// The [bytes](StateBytes::of_groups) of all shards of its stream on this broker.
    stream: Arc<AtomicU64>,
    /// The [`Shortages`] of the other brokers that have a replica of the shard.
    followers: AtomicU8,
}

impl ShardMemory {
    pub(super) const fn new(account: MemoryAccount, stream: Arc<AtomicU64>) -> Self {
        Self {
            account,
            stream,
            followers: AtomicU8::new(0),
        }
    }

    /// Records a change in the shard's state.
    pub(crate) fn change_state(&self, before: StateBytes, after: StateBytes) {
        self.account.change_state_of(&self.stream, before, after);
    }

    pub(crate) fn set_shortages_of_followers(&self, shortages: Shortages) {
        self.followers.store(shortages.0, Relaxed);
    }

    /// See [`StateLimits::control_room`].
    pub(crate) fn control_state_room(&self) -> u64 {
        self.limits().control_room()
    }

    /// Whether control state may take `bytes` more.
    pub(crate) fn fits_control_state(&self, bytes: u64) -> bool {
        bytes <= self.control_state_room()
    }

    /// See [`StateLimits::control_pressure`].
    pub(crate) fn control_pressure(&self) -> MemoryPressure {
        self.limits().control_pressure()
    }

    /// See [`StateLimits::postponed_pressure`].
    pub(crate) fn postponed_pressure(&self) -> MemoryPressure {
        self.limits().postponed_pressure()
    }

    /// See [`StateLimits::has_room_for_ids`].
    pub(crate) fn has_room_for_ids(&self) -> bool {
        self.limits().has_room_for_ids()
    }

    fn limits(&self) -> StateLimits {
        StateLimits {
            followers: Shortages(self.followers.load(Relaxed)),
            stream: Some(self.stream.load(Relaxed)),
            ..self.account.state_limits()
        }
    }
}

impl Deref for ShardMemory {
    type Target = MemoryAccount;

    fn deref(&self) -> &MemoryAccount {
        &self.account
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use felix_core::{GROUP_ENTRY_BYTES, StateSize};

    use super::*;

    const BUDGET: u64 = 10 << 20;

    fn hold(shard: &ShardMemory, control: u64, postponed: u64) {
        let size = StateSize {
            control,
            postponed,
            ..StateSize::default()
        };
        shard.change_state(StateBytes::default(), StateBytes::of_shard(size, 0));
    }

    /// Adds groups until one is refused, and returns their bytes.
    fn fill(shard: &ShardMemory) -> u64 {
        let mut bytes = 0;
        while shard.fits_control_state(GROUP_ENTRY_BYTES) {
            hold(shard, GROUP_ENTRY_BYTES, 0);
            bytes += GROUP_ENTRY_BYTES;
        }
        bytes
    }

    /// What a broker's heartbeat does to a shard of another broker that has its replicas on the brokers 2 and 3.
    fn hear(shard: &ShardMemory, sender: u64, broker: &MemoryAccount) {
        let short_peers = BTreeMap::from([(sender, broker.state_limits().own_shortages().0)]);
        shard.set_shortages_of_followers(Shortages::of_brokers(&[2, 3], &short_peers));
    }

    #[test]
    fn a_stream_that_holds_little_is_served_however_much_another_one_holds() {
        let account = MemoryAccount::new(BUDGET);
        hold(&account.for_shard_of("gone"), 0, 0);
        let large = [account.for_shard_of("large"), account.for_shard_of("large")];
        hold(&large[0], 10 * BUDGET, 10 * BUDGET);
        assert_eq!(large[1].control_state_room(), 0);
        assert_eq!(large[1].control_pressure(), MemoryPressure::Exhausted);
        assert_eq!(large[1].postponed_pressure(), MemoryPressure::Critical);

        let small = account.for_shard_of("small");
        assert_eq!(small.control_pressure(), MemoryPressure::High);
        assert_eq!(small.postponed_pressure(), MemoryPressure::High);
        assert!((BUDGET / 100..=BUDGET / 96).contains(&fill(&small)));
        assert_eq!(account.0.streams.lock().len(), 2);
    }

    #[test]
    fn many_small_streams_take_no_more_than_the_reserve_and_give_it_back() {
        let account = MemoryAccount::new(BUDGET);
        let large = account.for_shard_of("large");
        hold(&large, BUDGET, 0);
        let small = Vec::from_iter((0..100).map(|number| account.for_shard_of(&number.to_string())));
        let taken = Vec::from_iter(small.iter().map(fill));
        assert!((BUDGET / 16..BUDGET / 32 * 3).contains(&taken.iter().sum()));
        assert!(!small[99].fits_control_state(GROUP_ENTRY_BYTES));
        small[0].change_state(StateBytes::of_control(taken[0]), StateBytes::default());
        assert!(small[99].fits_control_state(GROUP_ENTRY_BYTES));
    }

    #[test]
    fn a_leader_with_free_memory_takes_no_more_than_fits_its_followers() {
        let follower = MemoryAccount::new(BUDGET);
        let durable = follower.for_shard_of("durable");
        hold(&durable, BUDGET, BUDGET);
        let leader = MemoryAccount::new(BUDGET);
        let shard = leader.for_shard_of("quorum");
        hear(&shard, 4, &follower);
        assert_eq!(shard.control_state_room(), BUDGET / 8, "broker 4 has no replica");
        assert_eq!(shard.postponed_pressure(), MemoryPressure::Low);

        hear(&shard, 3, &follower);
        assert!((BUDGET / 100..=BUDGET / 96).contains(&fill(&shard)));
        hold(&shard, 0, 2 * GROUP_ENTRY_BYTES);
        assert_eq!(shard.control_pressure(), MemoryPressure::Exhausted);
        assert_eq!(shard.postponed_pressure(), MemoryPressure::Critical);

        let others = Vec::from_iter((0..9).map(|number| follower.for_shard_of(&number.to_string())));
        others.iter().for_each(|other| hold(other, BUDGET, 0));
        let small = leader.for_shard_of("small");
        hear(&small, 3, &follower);
        assert_eq!(small.control_state_room(), 0, "the follower's reserve is used up");

        hear(&shard, 3, &MemoryAccount::new(BUDGET));
        assert_eq!(shard.control_pressure(), MemoryPressure::Low);
    }
}
