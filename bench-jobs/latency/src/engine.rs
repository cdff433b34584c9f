//! The load generator behind `latency` and `case`. Publishers send verifiable values; subscribers verify, count and time each delivery.
//! The caller chooses the system under test (the target) and the period that is measured.

pub mod arrivals;
pub mod felix;
pub mod load;
pub mod meter;
pub mod pace;
pub mod payload;
pub mod progress;
pub mod subscribers;
pub mod verify;
