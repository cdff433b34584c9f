//! The memory account as one shard sees it. The state of a quorum shard has to fit into the brokers of its followers too.

use std::{
    ops::Deref,
    sync::atomic::{AtomicU8, Ordering::Relaxed},
};

use felix_core::MemoryPressure;

use super::{MemoryAccount, Shortages, StateLimits};

#[derive(Debug)]
pub(crate) struct ShardMemory {
    account: MemoryAccount,
    /// The [`Shortages`] of the other brokers that have a replica of the shard.
    followers: AtomicU8,
}

impl ShardMemory {
    pub(crate) const fn new(account: MemoryAccount) -> Self {
        Self {
            account,
            followers: AtomicU8::new(0),
        }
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
