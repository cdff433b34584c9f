//! The paths of the routes, with names percent-encoded.
//!
//! With [`Client::get`](crate::Client::get) they give a response as plain JSON, including the fields of newer brokers.

use std::fmt::Display;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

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
