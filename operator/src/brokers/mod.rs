//! What the controllers share about brokers: a cache of admin connections, a back-off, the hashes of passwords, and
//! conversions to the admin API's types.

pub(crate) mod api;
mod backoff;
mod cache;
pub(crate) mod convert;
pub(crate) mod log_conditions;
mod password_hashes;
pub(crate) mod version;
mod view;

pub(crate) use self::{
    backoff::BrokerBackoff,
    cache::{Broker, BrokerCache, CachePolicy, Lookup, SharedBroker},
    password_hashes::{PasswordHashes, PasswordSource},
    view::{ClusterView, SMALLEST_CLUSTER},
};
