//! The engine behind `latency` and `case`: publishers that send values which can be checked, subscribers that check, count and
//! time each delivery. Neither command nor target is known here: what is measured, and when, is told from outside.

pub mod arrivals;
pub mod felix;
pub mod load;
pub mod meter;
pub mod pace;
pub mod payload;
pub mod progress;
pub mod subscribers;
pub mod verify;
