//! What a slot's lock protects, and the steps that follow each change of the backend.

use std::{
    collections::{BTreeMap, HashMap},
    mem,
    sync::{Arc, OnceLock},
};

use felix_admin::PublishedBytes;
use felix_core::{ConsumerId, Effect, FilterId, ID_BYTES, PublisherId};
use felix_wire::SubscriptionName;
use tokio::sync::Notify;

use super::{Caller, Credit, CreditSignals, Ended, Leadership};
use crate::shards::{
    backend::Backend,
    disk_reads::ReadState,
    mailbox::Mailbox,
    memory_account::{ShardMemory, StateBytes},
    token_bucket::TokenBucket,
};

#[derive(Debug)]
pub(super) struct State {
    pub(super) backend: Backend,
    /// The term that the backend serves, if any.
    pub(super) leadership: Option<Arc<Leadership>>,
    /// The mailbox of each publisher of the served term.
    pub(super) mailboxes: HashMap<PublisherId, Arc<Mailbox>>,
    /// What each subscription with a key filter waits for while it is parked.
    pub(super) filters: BTreeMap<FilterId, Arc<Notify>>,
    /// What the task of each member of a group waits for.
    pub(super) members: BTreeMap<ConsumerId, Arc<Notify>>,
    /// For each group that reads the log, the reader that its members' tasks pass on.
    pub(super) group_readers: BTreeMap<SubscriptionName, ReadState>,
    /// The size of the ring in the stream's spec. The core's own is smaller while memory is reclaimed, and after the end.
    pub(super) ring_bytes: u64,
    /// `None` unless the stream has a rate limit.
    pub(super) bucket: Option<TokenBucket>,
    /// The credit of publishers. Each term of a compacted shard begins with a new one. It is `None` while the shard cannot be compacted.
    pub(super) credit: Option<Credit>,
    /// `None` unless the shard is compacted.
    credit_signals: Option<Arc<CreditSignals>>,
    pub(super) counted: Counted,
    /// The batches that the served term has appended for publishers since the last change of the spec.
    pub(super) published: PublishedBytes,
}

/// The bytes that the memory account has for this shard.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counted {
    /// Batches and producers, which can be freed sooner or later.
    pub(super) records: u64,
    pub(super) state: StateBytes,
    /// The part of `records` that waits for a sync, or for a Raft commit.
    unsynced: u64,
}

/// Who has to be woken once the slot is unlocked.
#[derive(Default)]
pub(super) struct WakeUps {
    pub(super) mailboxes: Vec<Arc<Mailbox>>,
    /// Subscriptions with a filter, and members of groups.
    pub(super) tasks: Vec<Arc<Notify>>,
    pub(super) readers: bool,
    pub(super) publishers: bool,
    pub(super) has_ended: bool,
}

impl State {
    pub(super) fn new(backend: Backend, credit_signals: Option<Arc<CreditSignals>>) -> Self {
        let mut state = Self {
            ring_bytes: backend.core().config().ring_bytes,
            backend,
            leadership: None,
            mailboxes: HashMap::new(),
            filters: BTreeMap::new(),
            members: BTreeMap::new(),
            group_readers: BTreeMap::new(),
            bucket: None,
            credit: None,
            credit_signals,
            counted: Counted::default(),
            published: PublishedBytes::default(),
        };
        state.follow_term(&mut WakeUps::default());
        state
    }

    /// Passes the core's acks and answers to the caller or to the mailboxes, and notes who has to be woken.
    pub(super) fn deliver_effects(&mut self, mut caller: Option<Caller<'_>>, wake_ups: &mut WakeUps) {
        if let Some((mailbox, out)) = &mut caller {
            // The acks in its mailbox are older.
            mailbox.empty_into(out);
        }
        for effect in self.backend.effects().drain(..) {
            match effect {
                Effect::Ack { publisher, entry } => match &mut caller {
                    Some((mailbox, out)) if mailbox.publisher == publisher => out.push(entry),
                    Some(_) | None => {
                        if let Some(mailbox) = self.mailboxes.get(&publisher)
                            && mailbox.put(entry)
                        {
                            wake_ups.mailboxes.push(Arc::clone(mailbox));
                        }
                    }
                },
                Effect::Answer { requester, answer } => {
                    if let Some(mailbox) = self.mailboxes.get(&requester)
                        && let Some(replies) = mailbox.replies()
                        && replies.put(answer)
                    {
                        wake_ups.mailboxes.push(Arc::clone(mailbox));
                    }
                }
                Effect::WakeReaders => wake_ups.readers = true,
                Effect::WakeFilter(id) => wake_ups.tasks.extend(self.filters.get(&id).cloned()),
                Effect::WakeMember(id) => wake_ups.tasks.extend(self.members.get(&id).cloned()),
                Effect::WakePublishers => wake_ups.publishers = true,
                // The backend has taken these.
                Effect::Write(_) => {}
            }
        }
    }

    /// If the backend's term has changed, locks out the clients of the old term, and admits those of the new one.
    pub(super) fn follow_term(&mut self, wake_ups: &mut WakeUps) {
        let term = self.backend.serving_term();
        if term == self.leadership.as_ref().map(|leadership| leadership.term) {
            return;
        }
        self.end(Ended::Term, wake_ups);
        self.mailboxes = HashMap::new();
        self.filters.clear();
        self.members.clear();
        self.group_readers.clear();
        self.published = PublishedBytes::default();
        self.credit = self.credit_signals.as_ref().map(Credit::new);
        self.leadership = term.map(|term| {
            self.backend.client_access().set_ring_bytes(self.ring_bytes);
            let ended = OnceLock::new();
            Arc::new(Leadership { term, ended })
        });
    }

    /// Tells the clients of the present term that the shard has ended for them. The first reason stays.
    pub(super) fn end(&self, reason: Ended, wake_ups: &mut WakeUps) {
        if let Some(leadership) = &self.leadership {
            leadership.ended.get_or_init(|| reason);
            wake_ups.mailboxes.extend(self.mailboxes.values().cloned());
            wake_ups
                .tasks
                .extend(self.filters.values().chain(self.members.values()).cloned());
            wake_ups.has_ended = true;
        }
    }

    /// Tells the memory account what the shard holds now. Returns whether fewer bytes wait for a sync than before.
    pub(super) fn count(&mut self, memory: &ShardMemory) -> bool {
        let core = self.backend.core();
        let window = core.config().limits.id_window.ids() as u64 * ID_BYTES;
        let state = match self.backend.replicated_size() {
            Some(replicated) => StateBytes::of_replica(core.state_size(), replicated, window),
            None => StateBytes::of_shard(core.state_size(), window),
        };
        let now = Counted {
            records: self.backend.held_bytes() - state.held,
            state,
            unsynced: core.unsynced_bytes(),
        };
        self.set_counted(now, memory).unsynced > now.unsynced
    }

    /// Takes all of the shard's bytes out of the memory account.
    pub(super) fn uncount(&mut self, memory: &ShardMemory) {
        self.set_counted(Counted::default(), memory);
    }

    /// Returns what was counted before. All shards share the account's counters, so only those that change are touched.
    fn set_counted(&mut self, now: Counted, memory: &ShardMemory) -> Counted {
        let before = mem::replace(&mut self.counted, now);
        if before.records != now.records {
            memory.change(before.records, now.records);
        }
        if before.state != now.state {
            memory.change_state(before.state, now.state);
        }
        if before.unsynced != now.unsynced {
            memory.change_unsynced(before.unsynced, now.unsynced);
        }
        before
    }
}
