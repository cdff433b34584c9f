//! Programs that were written for the last release are built with today's client and broker, and do what they did.

#[path = "../broker_interface.rs"]
mod broker_interface;
#[path = "../client_interface.rs"]
mod client_interface;
#[path = "../0.7.0/rust/mod.rs"]
mod rust;
