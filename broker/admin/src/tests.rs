//! Tests of the client against a fake broker, and of the types against the JSON of released brokers.

mod client;
mod types;
