//! The paths of the routes, with names percent-encoded.
//!
//! With [`Client::get`](crate::Client::get) they give a response as plain JSON, including the fields of newer brokers.

use std::fmt::Display;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{JobFilter, JobQuery};

/// The broker that responds.
pub const BROKER: &str = "/api/v1/broker";
/// Its cluster.
pub const CLUSTER: &str = "/api/v1/cluster";
/// What its brokers have free.
pub const ROOM: &str = "/api/v1/room";
/// All streams.
pub const STREAMS: &str = "/api/v1/streams";
/// The connected clients.
pub const CLIENTS: &str = "/api/v1/clients";
/// The configuration of authentication.
pub const AUTHENTICATION: &str = "/api/v1/authentication";
/// The limits of the cluster.
pub const LIMITS: &str = "/api/v1/limits";
/// The teams of the cluster.
pub const TEAMS: &str = "/api/v1/teams";
/// The unfinished transactions.
pub const TRANSACTIONS: &str = "/api/v1/transactions";

/// Everything but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// One stream.
pub fn stream(name: &str) -> String {
    format!("{STREAMS}/{}", encode(name))
}

/// The shards of a stream.
pub fn shards(name: &str) -> String {
    stream(name) + "/shards"
}

/// The named subscriptions of a stream.
pub fn subscriptions(name: &str) -> String {
    stream(name) + "/subscriptions"
}

/// The consumer groups of a stream.
pub fn groups(name: &str) -> String {
    stream(name) + "/groups"
}

/// The unfinished jobs of a group, without a query.
pub fn all_jobs(name: &str, group: &str) -> String {
    format!("{}/{}/jobs", groups(name), encode(group))
}

/// Those of them that a query asks for.
pub fn jobs(name: &str, group: &str, query: &JobQuery) -> String {
    let only = query.only.map(|only| match only {
        JobFilter::Failed => "failed",
        JobFilter::Running => "running",
    });
    let parameters = [
        query.key.as_ref().map(|key| format!("key={}", encode(key))),
        query.exact.then(|| "exact=true".to_owned()),
        only.map(|only| format!("only={only}")),
        query.shard.map(|shard| format!("shard={shard}")),
        query.from.map(|from| format!("from={from}")),
        query.limit.map(|limit| format!("limit={limit}")),
    ];
    let parameters = Vec::from_iter(parameters.into_iter().flatten());
    format!("{}?{}", all_jobs(name, group), parameters.join("&"))
}

/// One consumer group of a stream.
pub(crate) fn group(stream: &str, name: &str) -> String {
    format!("{}/{}", groups(stream), encode(name))
}

/// The restore of a stream.
pub(crate) fn restore(name: &str) -> String {
    format!("/api/v1/restores/{}", encode(name))
}

/// One member of the cluster.
pub(crate) fn member(id: &str) -> String {
    format!("{CLUSTER}/brokers/{}", encode(id))
}

pub(crate) fn encode(text: &str) -> impl Display {
    utf8_percent_encode(text, RESERVED)
}
