//! FelixStream: a stream at the broker that is as its object says.

mod controller;
mod deletion;
mod dereference;
mod logs;
mod plan;
mod rules;
mod status;
#[cfg(test)]
mod tests;
mod watch;

pub(crate) use watch::{check_access, run};
