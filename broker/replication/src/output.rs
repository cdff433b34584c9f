//! What a replica asks its broker to do, and the events that it reports.

use felix_core::Effect;
use felix_wire::Term;

use crate::{LogRead, Message, ReplicaId};

/// The output of one input, which the [`Driver`](crate::Driver) carries out.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// What the core asks for, without writes.
    pub(crate) effects: Vec<Effect>,
    /// These may be sent at once.
    pub(crate) messages: Vec<Message>,
    pub(crate) reads: Vec<LogRead>,
    pub(crate) events: Vec<Event>,
}

/// A change in the state of a replica or of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The replica leads, and has a new core for clients.
    StartedServing {
        /// The term in which it leads.
        term: Term,
        /// Why it was elected.
        cause: Cause,
    },
    /// The core of that term is gone, with its publishers. Batches that are not acknowledged yet get no response.
    SteppedDown {
        /// The term in which it served.
        term: Term,
    },
    /// The replica has lost records or votes, and needs a new id.
    Lost,
    /// A replica has committed batches that the leader lacks, so acknowledged records may be missing from the shard.
    Diverged {
        /// This replica, or one of its followers.
        replica: ReplicaId,
    },
}

/// Why a replica was elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The replica had known no leader since it was opened.
    Start,
    /// The former leader transferred its leadership to it.
    Transfer,
    /// The former leader was gone.
    Failover {
        /// Roughly the number of ticks for which the group had no leader.
        ticks: u32,
    },
}
