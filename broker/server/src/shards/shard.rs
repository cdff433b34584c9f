//! A shard of the core behind a short lock, and the waking of those who wait for it.

mod attached;
mod durable;
mod mailbox;
mod names;
mod replicated;

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use felix_core::{
    Admission, Attach, AttachError, Dropped, Effect, Publish, PublisherId, Shard, ShardConfig, sync_at_once,
};
use felix_wire::{
    AckEntry, BatchHeader, ErrorCode, IncomingBatch, Nanos, Offset, OpenPublish, ProducerId, Refusal,
};
use tokio::sync::Notify;

use crate::{
    base::fatal,
    shards::{
        log::Log,
        memory_account::{Holder, MemoryAccount},
    },
};
pub(crate) use attached::Attached;
use mailbox::wake;
pub(crate) use mailbox::{Mailbox, WakeGroup};
pub(crate) use names::NamesError;
use replicated::Core;

/// Why a shard is served here no longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    /// Its life is over.
    Life,
    /// It goes on under another leader.
    Lead,
}

/// One shard, shared by its publishers and subscriptions. Nobody waits while it is locked.
#[derive(Debug)]
pub(crate) struct ShardHandle {
    state: Mutex<State>,
    /// This life of the shard.
    pub(crate) incarnation: felix_wire::Incarnation,
    /// Woken when there is more to read.
    pub(crate) readers: Notify,
    /// Woken when it has ended.
    pub(crate) over: Notify,
    /// Woken when publishers who were told to wait may go on.
    pub(crate) publishers: Notify,
    /// Woken when publishers are told to wait, for this shard or for memory.
    pub(crate) held_up: Notify,
    /// Woken when a name has changed hands or was deleted.
    holders: Notify,
    /// When the last batch was taken, in nanoseconds since 1970.
    last_published: AtomicU64,
    /// Set under the lock, and seen without it too.
    ended: OnceLock<Ended>,
    log: Log,
    memory: MemoryAccount,
}

#[derive(Debug)]
struct State {
    core: Core,
    /// The budget of the stream, beside which the ring may be made smaller for a moment.
    ring_bytes: u64,
    /// What the memory account counts for this shard.
    counted: u64,
    /// Of that, what the names take.
    counted_names: u64,
    /// Of that, what waits for the disk.
    counted_unsynced: u64,
    /// Kept for its allocation.
    effects: Vec<Effect>,
    mailboxes: HashMap<PublisherId, Arc<Mailbox>>,
}

impl State {
    /// All mailboxes, to wake their publishers once the shard is unlocked.
    fn all_mailboxes(&self) -> Vec<Arc<Mailbox>> {
        self.mailboxes.values().cloned().collect()
    }
}

impl ShardHandle {
    pub(crate) fn new(config: ShardConfig, log: Log, memory: MemoryAccount) -> Self {
        Self::with_core(Core::Own(Shard::new(config)), config, log, memory)
    }

    fn with_core(core: Core, config: ShardConfig, log: Log, memory: MemoryAccount) -> Self {
        let state = State {
            core,
            ring_bytes: config.ring_bytes,
            counted: 0,
            counted_names: 0,
            counted_unsynced: 0,
            effects: Vec::new(),
            mailboxes: HashMap::new(),
        };
        Self {
            state: Mutex::new(state),
            incarnation: config.incarnation,
            readers: Notify::new(),
            over: Notify::new(),
            publishers: Notify::new(),
            held_up: Notify::new(),
            holders: Notify::new(),
            last_published: AtomicU64::new(0),
            ended: OnceLock::new(),
            log,
            memory,
        }
    }

    /// From now on the shard gives way when memory is short. No shard may be locked meanwhile.
    pub(crate) fn register(self: &Arc<Self>) {
        self.memory.register(Arc::<Self>::downgrade(self));
    }

    /// Says whether a publisher may read its next batch. If not, it waits for [`Self::publishers`]. Once the stream has ended it may:
    /// the answer tells it so.
    pub(crate) fn ask_for_room(&self) -> Admission {
        let mut state = self.lock();
        if self.has_ended() {
            return Admission::Open;
        }
        // Only a shard that has a sync to come waits, because that sync wakes its publishers.
        if state.counted_unsynced > 0 && (self.memory.disk_is_behind() || state.core.links_are_behind()) {
            return Admission::Wait;
        }
        let room = state.core.admit();
        drop(state);
        if room == Admission::Wait {
            self.held_up.notify_waiters();
        }
        room
    }

    /// Registers a publisher, and gives it the mailbox for answers that come later.
    pub(crate) fn enter_publisher(&self, publisher: PublisherId, open: &OpenPublish) -> Arc<Mailbox> {
        let mailbox = Arc::new(Mailbox::new(publisher));
        let mut state = self.lock();
        state.mailboxes.insert(publisher, Arc::clone(&mailbox));
        state
            .core
            .open_publisher(open.producer, open.epoch, open.sent_before);
        self.count(&mut state);
        if self.has_ended() {
            mailbox.woken.notify_one();
        }
        mailbox
    }

    /// Forgets a publisher; answers for it go nowhere from now on.
    pub(crate) fn leave_publisher(&self, publisher: PublisherId, producer: ProducerId, now: Nanos) {
        let mut state = self.lock();
        state.mailboxes.remove(&publisher);
        state.core.close_publisher(producer, now);
        self.count(&mut state);
        drop(state);
        // It may be the one for whom subscriptions were too slow.
        self.publishers.notify_waiters();
    }

    /// Offers a batch. The answers for this publisher that are due are added to `out`, in the order of its batches.
    pub(crate) fn publish(
        self: &Arc<Self>,
        own: &Mailbox,
        batch: IncomingBatch,
        now: Nanos,
        out: &mut Vec<AckEntry>,
    ) -> Publish {
        let mut state = self.lock();
        if self.has_ended() {
            self.refuse_in(state, own, ErrorCode::StreamEnded.into(), out);
            return Publish::Taken;
        }
        let State { core, effects, .. } = &mut *state;
        let published = match &self.log {
            Log::Memory => {
                let published = core.publish(own.publisher, batch, now, effects);
                sync_at_once(core, effects);
                published
            }
            Log::Disk(log) => durable::publish(log, &mut state, own.publisher, batch, now),
            #[cfg(feature = "late-log")]
            Log::Late(log) => {
                let published = core.publish(own.publisher, batch, now, effects);
                log.write(self, effects);
                published
            }
        };
        self.count(&mut state);
        // A clock that was put back must not make a busy shard look idle.
        self.last_published.fetch_max(now.0, Relaxed);
        self.act(state, Some((own, out)));
        self.memory.reclaim();
        if let Publish::Wait(_) = published {
            self.held_up.notify_waiters();
        }
        published
    }

    /// Refuses a batch of this publisher, whatever the shard knows of it.
    pub(crate) fn refuse(&self, own: &Mailbox, refusal: Refusal, out: &mut Vec<AckEntry>) {
        self.refuse_in(self.lock(), own, refusal, out);
    }

    /// Answers a batch with this header that there is no room to read: refused, or stored if it is so from an earlier try.
    pub(crate) fn refuse_unread(
        &self,
        own: &Mailbox,
        header: &BatchHeader,
        refusal: Refusal,
        out: &mut Vec<AckEntry>,
    ) {
        let mut state = self.lock();
        if self.has_ended() {
            return self.refuse_in(state, own, ErrorCode::StreamEnded.into(), out);
        }
        let State { core, effects, .. } = &mut *state;
        let batch = (header.origin, header.offsets());
        core.refuse_unread(own.publisher, batch, refusal, effects);
        self.act(state, Some((own, out)));
    }

    fn refuse_in(
        &self,
        mut state: MutexGuard<'_, State>,
        own: &Mailbox,
        refusal: Refusal,
        out: &mut Vec<AckEntry>,
    ) {
        // An earlier try may have stored the batch, which only the next leader can tell.
        if self.has_stepped_down() {
            return;
        }
        let State { core, effects, .. } = &mut *state;
        core.refuse(own.publisher, refusal, effects);
        self.act(state, Some((own, out)));
    }

    /// Attaches a subscription until the guard is dropped.
    pub(crate) fn attach(self: &Arc<Self>, attach: Attach) -> Result<(Attached, Offset), AttachError> {
        let (cursor, from) = self.lock().core.attach(attach)?;
        Ok((
            Attached {
                shard: Arc::clone(self),
                cursor,
            },
            from,
        ))
    }

    /// Changes the budget of the ring, in bytes.
    pub(crate) fn resize(&self, ring_bytes: u64) {
        let mut state = self.lock();
        state.ring_bytes = ring_bytes;
        state.core.set_ring_bytes(ring_bytes);
        self.count(&mut state);
        let publishers = state.all_mailboxes();
        drop(state);
        wake(&publishers);
    }

    /// The stream's life is over: memory is given back, and whoever waits for the shard is woken to see it.
    pub(crate) fn end(&self) {
        self.end_in(self.lock(), Ended::Life);
    }

    /// Takes no more batches or commits. Clients open the shard again, and send again what was not answered.
    pub(crate) fn step_down(&self) {
        self.end_in(self.lock(), Ended::Lead);
    }

    fn end_in(&self, mut state: MutexGuard<'_, State>, reason: Ended) {
        self.ended.get_or_init(|| reason);
        state.core.set_ring_bytes(0);
        self.count(&mut state);
        let publishers = state.all_mailboxes();
        drop(state);
        wake(&publishers);
        self.readers.notify_waiters();
        self.over.notify_waiters();
        self.holders.notify_waiters();
        self.publishers.notify_waiters();
    }

    /// Fails once the shard has ended here.
    pub(crate) fn check_served(&self) -> Result<(), Ended> {
        self.ended.get().copied().map_or(Ok(()), Err)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.check_served().is_err()
    }

    pub(crate) fn has_stepped_down(&self) -> bool {
        self.check_served() == Err(Ended::Lead)
    }

    /// Records dropped under each policy so far, those not yet told included.
    pub(crate) fn dropped(&self) -> Dropped {
        self.lock().core.dropped()
    }

    /// The offset behind the last record that subscriptions can get.
    pub(crate) fn tail(&self) -> Offset {
        self.lock().core.tail()
    }

    /// Tells the memory account what the shard holds now.
    fn count(&self, state: &mut State) {
        let held = state.core.held_bytes();
        let before = std::mem::replace(&mut state.counted, held);
        if before != held {
            self.memory.change(before, held);
        }
        let unsynced = state.core.unsynced_bytes();
        if self.disk_log().is_some() && unsynced != state.counted_unsynced {
            self.memory
                .change_unsynced(std::mem::replace(&mut state.counted_unsynced, unsynced), unsynced);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(fatal::poisoned)
    }

    /// Does what the core asked for. Answers are handed on while the shard is locked, so that they keep their order. Who waits is
    /// woken afterwards.
    fn act(&self, mut state: MutexGuard<'_, State>, own: Option<(&Mailbox, &mut Vec<AckEntry>)>) {
        let (mut wake_readers, mut wake_publishers) = (false, false);
        let mut answered = Vec::new();
        let term_is_over = state.hear_copy();
        let mut own = own;
        if let Some((mailbox, out)) = &mut own {
            // What was released earlier comes first.
            mailbox.empty_into(out);
        }
        let State {
            effects, mailboxes, ..
        } = &mut *state;
        for effect in effects.drain(..) {
            match effect {
                Effect::Ack { publisher, entry } => match &mut own {
                    Some((mailbox, out)) if mailbox.publisher == publisher => out.push(entry),
                    Some(_) | None => {
                        if let Some(mailbox) = mailboxes.get(&publisher)
                            && mailbox.put(entry)
                        {
                            answered.push(Arc::clone(mailbox));
                        }
                    }
                },
                Effect::WakeReaders => wake_readers = true,
                Effect::WakePublishers => wake_publishers = true,
                // The log has taken these.
                Effect::Write(_) => {}
            }
        }
        if term_is_over {
            return self.end_term(state);
        }
        drop(state);
        wake(&answered);
        if wake_readers {
            self.readers.notify_waiters();
        }
        if wake_publishers {
            self.publishers.notify_waiters();
        }
    }
}

impl Holder for ShardHandle {
    fn shrink_ring(&self, bytes: u64) {
        let mut state = self.lock();
        let keep = state.core.ring_bytes().saturating_sub(bytes);
        let budget = state.ring_bytes;
        state.core.set_ring_bytes(keep);
        state.core.set_ring_bytes(budget);
        self.count(&mut state);
    }

    fn forget_producers(&self, gone_before: Nanos, bytes: u64) {
        let mut state = self.lock();
        state.core.forget_producers(gone_before, bytes);
        self.count(&mut state);
    }

    fn give_way(&self, bytes: u64) {
        let mut state = self.lock();
        let before = state.core.dropped();
        state.core.release_memory(bytes);
        let gap_is_due = state.core.dropped() != before;
        self.count(&mut state);
        drop(state);
        if gap_is_due {
            self.readers.notify_waiters();
        }
    }

    fn last_published(&self) -> Nanos {
        Nanos(self.last_published.load(Relaxed))
    }

    fn bytes_beside_ring(&self) -> u64 {
        let state = self.lock();
        state.core.held_bytes() - state.core.ring_bytes()
    }

    fn hear_that_publishers_wait(&self) {
        self.held_up.notify_waiters();
    }
}

impl Drop for ShardHandle {
    fn drop(&mut self) {
        let bytes = self.lock().counted;
        self.memory.change(bytes, 0);
        self.memory.change_unsynced(self.lock().counted_unsynced, 0);
        self.memory.change_names(self.lock().counted_names, 0);
    }
}

#[cfg(test)]
pub(crate) mod tests;
