//! What a copy asks its broker to do.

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

/// A change that the broker has to act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// It leads, and has a new core for clients.
    StartedServing {
        /// Its term.
        term: Term,
        /// Why it was elected.
        cause: Cause,
    },
    /// That core is gone, with its publishers. Batches that have no answer yet get none.
    SteppedDown {
        /// The term in which it served.
        term: Term,
    },
    /// It needs a new id.
    Lost,
    /// A copy has committed batches that the leader lacks, so acknowledged records may be missing from the shard.
    Diverged {
        /// This copy, or one of its followers.
        replica: ReplicaId,
    },
}

/// Why a copy was elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It had known no leader since it was opened.
    Start,
    /// The former leader chose it.
    Transfer,
    /// The former leader was gone.
    Failover {
        /// For about so long.
        ticks: u32,
    },
}
