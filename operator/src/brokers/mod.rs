//! What is known of brokers between reconciles, and how they write their streams. Nothing here knows the controllers.

mod document;
mod known;
pub(crate) mod log_conditions;
mod silence;
mod view;

pub(crate) use self::{
    document::{HeldStream, PutStream, StreamAnswer, StreamSettings, StreamStorage, StreamsAnswer},
    known::{Broker, Brokers, Look, Seen, SharedBroker},
    silence::Silences,
    view::{ClusterView, MayStop, Member, MemberState, SMALLEST_CLUSTER},
};
