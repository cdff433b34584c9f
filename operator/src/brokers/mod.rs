//! What is known of brokers between reconciles, and the conversions to their admin API. Nothing here knows the controllers.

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
