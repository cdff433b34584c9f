//! A shard whose core belongs to a copy of a quorum shard. Such a handle serves clients for one term at most.

use std::{
    ops::{Deref, DerefMut},
    sync::{Arc, MutexGuard},
};

use felix_core::{Effect, Shard};
use felix_log::ShardLog;
use felix_wire::Nanos;

use super::{Ended, ShardHandle, State};
use crate::{
    peers::replication::TICK,
    shards::{log::Log, memory_account::MemoryAccount, replicas::Member},
};

/// Within so many ticks a leader that was replaced hears of it, or finds that it has no majority.
const DOUBTFUL_TICKS: u32 = 18;

/// Who owns the core.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "most shards own theirs, and need no pointer to it"
)]
pub(super) enum Core {
    Own(Shard),
    OfCopy(Box<Member>),
}

impl Core {
    /// A copy also remembers producers while it follows.
    pub(super) fn held_bytes(&self) -> u64 {
        match self {
            Self::Own(core) => core.held_bytes(),
            Self::OfCopy(member) => member.replica.held_bytes(),
        }
    }

    /// Whether further batches would only fill the outboxes for all followers, which then drop them.
    pub(super) fn links_are_behind(&self) -> bool {
        match self {
            Self::Own(_) => false,
            Self::OfCopy(member) => !member.any_link_keeps_up(),
        }
    }

    pub(super) fn forget_producers(&mut self, gone_before: Nanos, bytes: u64) {
        match self {
            Self::Own(core) => core.forget_producers(gone_before, bytes),
            Self::OfCopy(member) => member.replica.forget_producers(gone_before, bytes),
        }
    }
}

impl Deref for Core {
    type Target = Shard;

    fn deref(&self) -> &Shard {
        match self {
            Self::Own(core) => core,
            Self::OfCopy(member) => member.replica.core(),
        }
    }
}

impl DerefMut for Core {
    fn deref_mut(&mut self) -> &mut Shard {
        match self {
            Self::Own(core) => core,
            Self::OfCopy(member) => member.replica.core_mut(),
        }
    }
}

impl State {
    /// Takes the effects of a copy, and has it do the rest. Returns whether its term is over.
    pub(super) fn hear_copy(&mut self) -> bool {
        let Core::OfCopy(member) = &mut self.core else {
            return false;
        };
        self.effects.append(&mut member.out.effects);
        member.carry_out()
    }
}

impl ShardHandle {
    pub(crate) fn of_copy(mut member: Box<Member>, log: Arc<ShardLog>, memory: MemoryAccount) -> Self {
        let config = member.config;
        member.replica.core_mut().set_ring_bytes(config.ring_bytes);
        Self::with_core(Core::OfCopy(member), config, Log::Disk(log), memory)
    }

    /// Gives the copy an input and acts on it. Returns the input if the copy has left this handle.
    pub(crate) fn with_member<T, F: FnOnce(&mut Member) -> T>(&self, input: F) -> Result<T, F> {
        let mut state = self.lock();
        let Core::OfCopy(member) = &mut state.core else {
            return Err(input);
        };
        let outcome = input(member);
        if !member.out.events.is_empty() {
            self.count_names(&mut state);
        }
        let unsynced = state.counted_unsynced;
        self.count(&mut state);
        let has_committed = state.counted_unsynced < unsynced;
        if has_committed {
            // They may wait because too much is not yet safe in all shards together, of which the core knows nothing.
            state.effects.push(Effect::WakePublishers);
        }
        self.act(state, None);
        if has_committed {
            self.memory.expect_more();
            self.memory.reclaim();
        }
        Ok(outcome)
    }

    /// Lets the copy move on, and leaves the clients of this handle an empty shard that has ended.
    pub(super) fn end_term(&self, mut state: MutexGuard<'_, State>) {
        let Core::OfCopy(member) = &state.core else { return };
        let empty = Core::Own(Shard::new(member.config));
        let Core::OfCopy(member) = std::mem::replace(&mut state.core, empty) else {
            return;
        };
        let next = member.move_on();
        self.count_names(&mut state);
        self.end_in(state, Ended::Lead);
        if let Some(next) = next {
            next.register();
        }
    }

    /// Whether another broker leads the shard by now. A copy takes a moment to be sure that none does.
    pub(crate) async fn turns_out_replaced(&self) -> bool {
        // A pause of the process counts as one tick, as it does for the copy.
        for _ in 0..DOUBTFUL_TICKS {
            if matches!(self.lock().core, Core::Own(_)) {
                break;
            }
            tokio::time::sleep(TICK).await;
        }
        // The target of a move may have heard of its end first.
        self.has_stepped_down() || self.disk_log().is_some_and(|log| log.is_sealed())
    }
}
