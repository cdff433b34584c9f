//! The limits of the state that a broker cannot reclaim: groups, named subscriptions, postponed jobs and ids. Pure.
//!
//! Each replica of a quorum shard has the shard's state, and the leader has it twice. So the limits count it twice in every replica,
//! and no failover can exceed them. "State that stays in memory" in `docs/internals/memory.md` has the table.
//!
//! No limit can keep a stream from exceeding it a little, and an upgrade may bring any amount of state. So a *reserve* lies beside the
//! limits. Only the first bytes of each stream count towards it, and it serves the streams that have no more than those.

use std::collections::BTreeMap;

use felix_core::{MemoryPressure, StateSize};

use crate::base::memory::shares;

/// What the shards have of each kind of state, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateBytes {
    /// The memory that all copies of all kinds take now.
    pub(crate) held: u64,
    /// The control state (named subscriptions and groups) of the shards that this broker leads, counted once.
    pub(crate) led_control: u64,
    /// The control state, if this broker led every shard that it has.
    pub(crate) control: u64,
    /// The same for postponed jobs.
    pub(crate) postponed: u64,
    /// The same for ids, once their windows are full.
    pub(crate) windows: u64,
    /// The memory that ids take now.
    pub(crate) ids: u64,
}

impl StateBytes {
    /// The state of a memory or durable shard, whose full window of ids takes `window` bytes.
    pub(crate) const fn of_shard(core: StateSize, window: u64) -> Self {
        Self {
            held: core.control + core.postponed + core.ids,
            led_control: core.control,
            control: core.control,
            postponed: core.postponed,
            windows: window,
            ids: core.ids,
        }
    }

    /// The state of a quorum shard's replica. The `core` of a follower is empty.
    pub(crate) fn of_replica(core: StateSize, replicated: StateSize, window: u64) -> Self {
        // Jobs are replicated up to a second after they were postponed. The other two brokers may have taken as many meanwhile.
        let unreplicated = core.postponed.saturating_sub(replicated.postponed);
        Self {
            held: Self::of_shard(core, 0).held + Self::of_shard(replicated, 0).held,
            led_control: core.control,
            control: 2 * core.control.max(replicated.control),
            postponed: 2 * (replicated.postponed + 3 * unreplicated),
            windows: 2 * window,
            ids: core.ids + replicated.ids,
        }
    }

    /// Control state that only this broker has.
    pub(crate) const fn of_control(control: u64) -> Self {
        let size = StateSize {
            control,
            postponed: 0,
            ids: 0,
            producers: 0,
        };
        Self::of_shard(size, 0)
    }

    /// What counts towards the reserve.
    pub(super) const fn of_groups(self) -> u64 {
        self.control + self.postponed
    }

    pub(super) const fn to_array(self) -> [u64; 6] {
        [
            self.held,
            self.led_control,
            self.control,
            self.postponed,
            self.windows,
            self.ids,
        ]
    }

    pub(super) const fn from_array([held, led_control, control, postponed, windows, ids]: [u64; 6]) -> Self {
        Self {
            held,
            led_control,
            control,
            postponed,
            windows,
            ids,
        }
    }
}

/// The limits that a broker has reached, as bits. Heartbeats carry them, because a follower cannot refuse what its leader has taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shortages(pub(crate) u8);

impl Shortages {
    const CONTROL_IS_SHORT: u8 = 1;
    const CONTROL_IS_FULL: u8 = 2;
    const POSTPONED_IS_SHORT: u8 = 4;
    const POSTPONED_IS_FULL: u8 = 8;
    const CONTROL_IS_NEARLY_FULL: u8 = 16;
    const RESERVE_IS_FULL: u8 = 32;

    /// What any of these brokers lacks. `short_peers` has the bits of those that lack anything.
    pub(crate) fn of_brokers(brokers: &[u64], short_peers: &BTreeMap<u64, u8>) -> Self {
        let each = brokers.iter().filter_map(|broker| short_peers.get(broker));
        Self(each.fold(0, |all, bits| all | bits))
    }

    const fn has(self, bit: u8) -> bool {
        self.0 & bit != 0
    }
}

/// The size to which the largest of `sizes` have to shrink, so that all together take at most `total`.
pub(super) fn fair_share(mut sizes: Vec<u64>, mut total: u64) -> u64 {
    sizes.sort_unstable();
    for (index, &size) in sizes.iter().enumerate() {
        let share = total / (sizes.len() - index) as u64;
        if size > share {
            return share;
        }
        total -= size;
    }
    u64::MAX
}

/// Decides which state may grow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateLimits {
    /// The share `rings` of the memory budget.
    pub(super) budget: u64,
    /// The sum over all shards of this broker.
    pub(super) state: StateBytes,
    /// What the other brokers with a replica of the shard lack.
    pub(super) followers: Shortages,
    /// The sum over all streams of what each counts towards the reserve.
    pub(super) reserved: u64,
    /// The [bytes](StateBytes::of_groups) of the shard's stream on this broker. `None` for the broker as a whole.
    pub(super) stream: Option<u64>,
}

impl StateLimits {
    /// What the state leaves of its ceiling at the moment.
    pub(crate) const fn unused_bytes(&self) -> u64 {
        shares::STATE.of(self.budget).saturating_sub(self.state.held)
    }

    /// How many more bytes the control state of a shard may take.
    pub(crate) fn control_room(&self) -> u64 {
        // In a quorum shard each byte counts twice.
        self.room_within_limits().max(self.room_in_reserve() / 2)
    }

    fn room_in_reserve(&self) -> u64 {
        if self.followers.has(Shortages::RESERVE_IS_FULL) {
            return 0;
        }
        let of_stream = self.stream.map_or(0, |bytes| {
            shares::RESERVE_OF_ONE.of(self.budget).saturating_sub(bytes)
        });
        of_stream.min(self.reserve().saturating_sub(self.reserved))
    }

    fn room_within_limits(&self) -> u64 {
        if self.followers.has(Shortages::CONTROL_IS_FULL) {
            return 0;
        }
        let as_leader = self.led_control_limit().saturating_sub(self.state.led_control);
        as_leader.min(self.control_limit().saturating_sub(self.state.control) / 2)
    }

    /// Whether groups have to take few records at a time, so that memory is left for new members and names.
    pub(crate) fn is_short_for_groups(&self) -> bool {
        self.state.led_control > shares::LED_CONTROL_SHORT.of(self.led_control_limit())
            || self.lacks(Shortages::CONTROL_IS_SHORT)
    }

    /// Whether postponed jobs have used up their part.
    pub(crate) fn is_short_for_postponing(&self) -> bool {
        self.lacks(Shortages::POSTPONED_IS_SHORT)
    }

    /// Decides how many records a group takes at a time. The last of the memory is left for new members and names.
    pub(crate) fn control_pressure(&self) -> MemoryPressure {
        let nearly_full = shares::LED_CONTROL_SHORT.halfway_to_whole();
        if !self.is_short_for_groups() {
            MemoryPressure::Low
        } else if self.room_in_reserve() > 0 {
            MemoryPressure::High
        } else if self.lacks(Shortages::CONTROL_IS_FULL) {
            MemoryPressure::Exhausted
        } else if self.state.led_control > nearly_full.of(self.led_control_limit())
            || self.lacks(Shortages::CONTROL_IS_NEARLY_FULL)
        {
            MemoryPressure::Critical
        } else {
            MemoryPressure::High
        }
    }

    /// Decides how many jobs a group may postpone.
    pub(crate) fn postponed_pressure(&self) -> MemoryPressure {
        if self.lacks(Shortages::POSTPONED_IS_FULL) && self.room_in_reserve() == 0 {
            MemoryPressure::Critical
        } else if self.is_short_for_postponing() {
            MemoryPressure::High
        } else {
            MemoryPressure::Low
        }
    }

    /// Whether a shard that this broker leads may remember one more id. It may take twice the average of
    /// [`Self::average_for_windows`], because it may lead more shards than other brokers.
    pub(crate) const fn has_room_for_ids(&self) -> bool {
        self.state.ids < 2 * self.average_for_windows()
    }

    /// Bytes that the windows of all streams may ask of each broker, on average.
    pub(crate) const fn average_for_windows(&self) -> u64 {
        shares::AVERAGE_IDS.of(self.budget)
    }

    /// By how many bytes the windows on this broker may grow beside the other state that it has now.
    pub(crate) const fn room_for_windows(&self) -> u64 {
        let left = shares::STATE
            .of(self.budget)
            .saturating_sub(self.state.control + self.state.postponed);
        if left >= self.most_for_ids() {
            return u64::MAX;
        }
        left.saturating_sub(self.state.windows)
    }

    /// What the leaders of this broker's replicas have to know.
    pub(crate) fn own_shortages(&self) -> Shortages {
        let mut bits = 0;
        if self.state.control > shares::CONTROL_SHORT.of(self.control_limit()) {
            bits |= Shortages::CONTROL_IS_SHORT;
        }
        if self.state.control > shares::CONTROL_SHORT.halfway_to_whole().of(self.control_limit()) {
            bits |= Shortages::CONTROL_IS_NEARLY_FULL;
        }
        if self.state.control >= self.control_limit() {
            bits |= Shortages::CONTROL_IS_FULL;
        }
        if self.state.postponed >= self.postponed_part() {
            bits |= Shortages::POSTPONED_IS_SHORT;
        }
        if self.state.postponed
            >= self.most_for_postponed(self.beside_reserve().saturating_sub(self.state.control))
        {
            bits |= Shortages::POSTPONED_IS_FULL;
        }
        if self.reserved >= self.reserve() {
            bits |= Shortages::RESERVE_IS_FULL;
        }
        Shortages(bits)
    }

    fn lacks(&self, bit: u8) -> bool {
        self.followers.has(bit) || self.own_shortages().has(bit)
    }

    const fn led_control_limit(&self) -> u64 {
        shares::LED_CONTROL.of(self.budget)
    }

    fn control_limit(&self) -> u64 {
        self.beside_reserve() - self.most_for_postponed(self.state.postponed)
    }

    /// Beyond this part, each group may have only few postponed jobs.
    fn postponed_part(&self) -> u64 {
        shares::POSTPONED.of(self.beside_ids())
    }

    /// Limits the bytes of postponed jobs. Beyond their own part they may take some of what control state does not use, but never all of
    /// it.
    fn most_for_postponed(&self, bytes: u64) -> u64 {
        bytes.clamp(
            self.postponed_part(),
            shares::MOST_POSTPONED.of(self.beside_ids()),
        )
    }

    fn reserve(&self) -> u64 {
        shares::STATE_RESERVE.of(self.beside_ids())
    }

    /// What the limits of control state and of postponed jobs share.
    fn beside_reserve(&self) -> u64 {
        self.beside_ids() - self.reserve()
    }

    /// What is left for other state beside the ids. Ids have priority, because the broker has promised to keep each window that it has
    /// accepted.
    fn beside_ids(&self) -> u64 {
        shares::STATE.of(self.budget) - self.state.windows.min(self.most_for_ids())
    }

    const fn most_for_ids(&self) -> u64 {
        shares::most_ids(self.budget)
    }
}

#[cfg(test)]
mod tests;
