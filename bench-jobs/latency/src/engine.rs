//! The load generator of all commands. Publishers send verifiable values; subscribers verify, count and time each delivery.
//! A system under test implements [`Sender`](publishers::Sender) and [`Consume`](subscribers::Consume), as [`felix`] does.

pub mod arrivals;
pub mod audience;
pub mod events;
pub mod felix;
pub mod keys;
pub mod load;
pub mod meter;
pub mod opening;
pub mod pace;
pub mod payload;
pub mod progress;
pub mod publishers;
pub mod schedule;
pub mod subscribers;
mod timer;
pub mod verify;

/// The loop of a publisher or subscriber of any system.
type BoxFuture<'a> = std::pin::Pin<Box<dyn Future<Output = anyhow::Result<()>> + Send + 'a>>;
