//! Carries out what a replica asks of its broker: messages to peers, reads for followers, claims to lead, log lines and metrics.

use std::{
    fmt,
    sync::{Arc, Weak},
};

use felix_catalogue::ShardRef;
use felix_log::ShardKey;
use felix_replication::{Cause, Event, Host, LogRead, Message, ReplicaId};
use felix_wire::Term;

use crate::{
    peers::replication::TICK,
    shards::{
        replicas::{ActiveReplicas, ReplicaContext},
        slot::ShardSlot,
    },
};

pub(crate) struct BrokerHost {
    pub(crate) key: ShardKey,
    pub(crate) name: ShardRef,
    pub(crate) context: Arc<ReplicaContext>,
    pub(crate) active: Arc<ActiveReplicas>,
    /// The slot that gets the finished reads.
    pub(crate) slot: Weak<ShardSlot>,
    /// The flow that carries the shard's data. It is chosen when the replica first leads, so that the shards which a broker leads are
    /// spread evenly over its threads.
    pub(crate) flow: Option<usize>,
}

impl Host for BrokerHost {
    /// The message is dropped if there is no link, or if its outbox is full. The Raft group repeats what matters.
    fn send(&mut self, broker: u64, message: Message) {
        let replication = &self.context.replication;
        if message.accepts_batches() {
            replication.send_response(broker, |head| {
                message.encode(head);
            });
        } else if message.is_urgent() {
            replication.send_urgent(broker, |head| {
                message.encode(head);
            });
        } else {
            let flow = *self.flow.get_or_insert_with(|| replication.next_flow());
            replication.send_data(broker, flow, |head| {
                message.encode(head).iter().map(|batch| batch.bytes().clone())
            });
        }
    }

    fn start_read(&mut self, read: LogRead) {
        self.context.reads.start(read, self.slot.clone());
    }

    fn set_claim(&mut self, term: Option<Term>) {
        match term {
            Some(term) => self.context.replication.claim(self.key, term),
            None => self.context.replication.release(self.key),
        }
    }

    fn set_quiescent(&mut self, is_quiescent: bool) {
        self.active.set(self.key, !is_quiescent);
    }

    fn report(&mut self, own: ReplicaId, event: Event) {
        match event {
            Event::StartedServing { term, cause } => {
                tracing::debug!(shard = %self.name, term = term.0, ?cause, "this broker leads");
                self.count_new_leader(cause);
            }
            Event::SteppedDown { term } => {
                tracing::debug!(shard = %self.name, term = term.0, "this broker steps down");
            }
            Event::Diverged { replica } => {
                let whose = if replica == own {
                    "this broker's replica"
                } else {
                    "the replica of a follower"
                };
                tracing::error!(
                    shard = %self.name, folder = %self.key, replica = replica.0,
                    "{whose} has committed records that the leader lacks, and no longer counts; stop its broker, copy the whole folder logs to keep them, and then remove the shard's folder"
                );
            }
            Event::Lost => {
                tracing::warn!(shard = %self.name, "this broker's replica has lost records or votes; it will be rebuilt from the other replicas");
            }
        }
    }
}

impl BrokerHost {
    fn count_new_leader(&self, cause: Cause) {
        let metrics = &self.context.metrics;
        match cause {
            Cause::Start => {}
            Cause::Transfer => {
                metrics.leader_transfers.inc();
            }
            Cause::Failover { ticks } => {
                metrics.failovers.inc();
                metrics
                    .failover_seconds
                    .observe(u64::from(ticks) * TICK.as_nanos() as u64);
            }
        }
    }
}

impl fmt::Debug for BrokerHost {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "host of {}", self.name)
    }
}
