//! The controller of FelixStreams. It creates, updates and deletes streams through the admin API of their cluster's brokers.

mod admission;
mod adoption;
mod controller;
mod creation;
mod deletion;
mod groups;
mod growth;
mod logs;
mod lookup;
mod plan;
mod refusal;
mod responsibility;
mod rules;
mod stall;
mod status;
#[cfg(test)]
mod tests;
mod watch;

pub(crate) use watch::{check_access, run};
