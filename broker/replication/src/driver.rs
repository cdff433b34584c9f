//! Connects a replica to its broker: passes each input to the [`Replica`], and carries out its output through a [`Host`].
//!
//! The server and the simulation both use this driver. They differ only in their hosts.

mod preferred_leader;
mod quiescence;
mod tick;

use felix_core::{ClientAccess, Effect, Publish, PublisherId};
use felix_log::ReserveError;
use felix_wire::{IncomingBatch, Nanos, Offset, Term};

use crate::{
    Event, FinishedRead, LogEvent, LogRead, Message, PeerStatus, Placement, Replica, ReplicaId,
    output::Output,
};
use preferred_leader::TransferTimer;
use quiescence::Quiescence;
pub use tick::{Tick, TickSchedule};

/// What a replica needs from its broker. The methods are called under the shard's lock, so none may block or use the driver.
pub trait Host {
    /// Sends a message to a broker. The message may be lost, duplicated or reordered.
    fn send(&mut self, broker: u64, message: Message);
    /// Runs the read on a thread that may block, and passes the result to [`Driver::finish_read`].
    fn start_read(&mut self, read: LogRead);
    /// Tells all brokers that this one leads the shard in a term, or with `None` that it no longer does.
    fn set_claim(&mut self, term: Option<Term>);
    /// A quiescent replica needs only the ticks for which [`Tick::includes_quiescent`] holds.
    fn set_quiescent(&mut self, is_quiescent: bool);
    /// Reports an event of the replica `own`, for log lines and metrics.
    fn report(&mut self, own: ReplicaId, event: Event);
}

/// A replica with its host. Each method has passed the replica's messages, reads and events to the host when it returns. The caller
/// then takes [`Self::effects`].
#[derive(Debug)]
pub struct Driver<H> {
    replica: Replica,
    host: H,
    /// Kept for its allocations.
    out: Output,
    transfer_timer: TransferTimer,
    quiescence: Quiescence,
    is_closed: bool,
}

impl<H: Host> Driver<H> {
    /// Takes a replica whose log is yet to be opened.
    pub fn new(replica: Replica, mut host: H) -> Self {
        host.set_quiescent(false);
        Self {
            replica,
            host,
            out: Output::default(),
            transfer_timer: TransferTimer::new(),
            quiescence: Quiescence::default(),
            is_closed: false,
        }
    }

    /// The replica, to read its state.
    pub const fn replica(&self) -> &Replica {
        &self.replica
    }

    /// The host.
    pub const fn host(&self) -> &H {
        &self.host
    }

    /// The host, to change it.
    pub const fn host_mut(&mut self) -> &mut H {
        &mut self.host
    }

    /// The acks and wake-ups that the core has asked for. The caller drains them.
    pub const fn effects(&mut self) -> &mut Vec<Effect> {
        &mut self.out.effects
    }

    /// The core of the present term, for the operations that append no batch.
    pub const fn client_access(&mut self) -> ClientAccess<'_> {
        self.replica.client_access(&mut self.out)
    }

    /// Offers a batch to the core, and replicates it. The batch has to wait while the log has no space yet, during a leader transfer,
    /// and if the replica does not serve.
    pub fn publish(&mut self, publisher: PublisherId, batch: IncomingBatch, now: Nanos) -> Publish {
        if self.is_closed {
            return Publish::Wait(batch);
        }
        self.run(|replica, out| replica.publish(publisher, batch, now, out))
    }

    /// Appends and replicates a control batch that the core has just prepared.
    pub fn append_control(&mut self, batch: IncomingBatch, now: Nanos) -> Result<(), ReserveError> {
        self.input(|replica, out| replica.append_control(batch, now, out))
            .unwrap_or(Err(ReserveError::Pending))
    }

    /// Takes a message from a broker. It is dropped unless the placement has its sender on that broker.
    pub fn receive(&mut self, broker: u64, message: Message) {
        if self.replica.placement().broker_of(message.sender()) == Some(broker) {
            self.input(|replica, out| replica.receive(message, out));
        }
    }

    /// Takes the result of a read that [`Host::start_read`] has started.
    pub fn finish_read(&mut self, read: FinishedRead) {
        self.input(|replica, out| replica.finish_read(read, out));
    }

    /// Takes an event of the replica's log.
    pub fn on_log_event(&mut self, event: LogEvent<'_>) {
        self.input(|replica, out| replica.on_log_event(event, out));
    }

    /// Whether retention may remove the batches below `offset` now.
    pub fn may_remove_below(&mut self, offset: Offset) -> bool {
        self.input(|replica, _| replica.may_remove_below(offset)) == Some(true)
    }

    /// Takes a changed placement from the catalogue.
    pub fn place(&mut self, placement: Placement) {
        self.input(|replica, out| replica.place(placement, out));
    }

    /// Starts a leader transfer to the replica `to`, or to any. Returns whether one is under way, which needs a replica that has caught
    /// up. The transfer is abandoned after 3 s.
    pub fn transfer_leadership(&mut self, to: Option<ReplicaId>) -> bool {
        self.input(|replica, out| replica.transfer_leadership(to, out)) == Some(true)
    }

    /// The broker is about to stop. The replica transfers its leadership as soon as it can and leaves elections to the others, but
    /// still follows and votes.
    pub fn retire(&mut self) {
        self.input(Replica::retire);
    }

    /// See [`felix_core::Shard::forget_producers`]. The core and the replicated state each keep about `keep` bytes of producers.
    pub fn forget_producers(&mut self, gone_before: Nanos, bytes: u64, keep: u64) {
        self.replica.forget_producers(gone_before, bytes, keep);
    }

    /// To be called every 100 ms. `peer` gives the status of a broker, or `None` if that is silent or unknown.
    pub fn tick(&mut self, tick: &mut Tick, peer: impl Fn(u64) -> Option<PeerStatus>) {
        if self.is_closed {
            return;
        }
        self.replica.tick(tick.now, &peer, &mut self.out);
        let placement = self.replica.placement();
        let target = self
            .replica
            .serving_term()
            .and_then(|_| placement.transfer_target());
        if let Some(target) = target {
            let is_alive = placement.broker_of(target).and_then(peer).is_some();
            self.transfer_timer
                .tick(is_alive, &mut tick.transfer_permits, || {
                    self.replica.transfer_leadership(Some(target), &mut self.out)
                });
        }
        // A leader that is not the preferred one needs every tick for its transfer timer.
        if target.is_none() && self.replica.is_idle() {
            if self.quiescence.count_idle_tick() {
                self.host.set_quiescent(true);
            }
        } else {
            self.wake();
        }
        self.flush();
    }

    /// Leaves the Raft group, and ends the term if the replica serves. All later inputs are ignored. The files stay.
    pub fn close(&mut self) {
        if self.input(Replica::close).is_some() {
            self.is_closed = true;
            self.host.set_quiescent(true);
        }
    }

    /// Whether [`Self::close`] was called.
    pub const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Runs an input other than a tick, unless the driver is closed.
    fn input<T>(&mut self, input: impl FnOnce(&mut Replica, &mut Output) -> T) -> Option<T> {
        (!self.is_closed).then(|| self.run(input))
    }

    fn run<T>(&mut self, input: impl FnOnce(&mut Replica, &mut Output) -> T) -> T {
        self.wake();
        let outcome = input(&mut self.replica, &mut self.out);
        self.flush();
        outcome
    }

    fn wake(&mut self) {
        if self.quiescence.wake() {
            self.host.set_quiescent(false);
        }
    }

    /// Passes the output to the host. This happens under the caller's lock, so messages keep their order.
    fn flush(&mut self) {
        let placement = self.replica.placement();
        for message in self.out.messages.drain(..) {
            if let Some(broker) = placement.broker_of(message.receiver()) {
                self.host.send(broker, message);
            }
        }
        for read in self.out.reads.drain(..) {
            self.host.start_read(read);
        }
        for event in self.out.events.drain(..) {
            self.host.report(placement.id, event);
            match event {
                Event::StartedServing { term, .. } => {
                    self.transfer_timer = TransferTimer::new();
                    self.host.set_claim(Some(term));
                }
                Event::SteppedDown { .. } => self.host.set_claim(None),
                Event::Lost | Event::Diverged { .. } => {}
            }
        }
    }
}
