//! What the controllers share about brokers: a cache of admin connections, a back-off, and conversions to the admin API's types.

pub(crate) mod convert;
mod known;
pub(crate) mod log_conditions;
mod silence;
mod view;

pub(crate) use self::{
    known::{Broker, Brokers, Look, Seen, SharedBroker},
    silence::Silences,
    view::{ClusterView, SMALLEST_CLUSTER},
};
