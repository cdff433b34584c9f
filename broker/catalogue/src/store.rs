//! The interface of every store of the catalogue: compare-and-swap of the whole document, and a watch.

use std::{future::Future, pin::Pin, sync::Arc};

use tokio::sync::watch;

use crate::Catalogue;

/// The result of [`Store::compare_and_swap`].
pub type SwapFuture<'a> = Pin<Box<dyn Future<Output = Result<Arc<Catalogue>, SwapError>> + Send + 'a>>;

/// The result of [`Store::catch_up`].
pub type CatchUpFuture<'a> = Pin<Box<dyn Future<Output = Result<(), SwapError>> + Send + 'a>>;

/// Where the catalogue is stored.
pub trait Store: Send + Sync + 'static {
    /// The newest document that this store knows, and each later one.
    fn watch(&self) -> watch::Receiver<Arc<Catalogue>>;

    /// Waits until [`Self::watch`] shows every swap that was done, by any broker, before this call.
    fn catch_up(&self) -> CatchUpFuture<'_> {
        Box::pin(async { Ok(()) })
    }

    /// Replaces the document of version `expected` with `next`. The swap is durable when the future is done: it survives a crash
    /// of the process and of the machine.
    fn compare_and_swap(&self, expected: u64, next: Catalogue) -> SwapFuture<'_>;
}

/// Why a swap has failed.
#[derive(Debug, thiserror::Error)]
pub enum SwapError {
    /// Another writer was first; nothing was changed.
    #[error("the catalogue is at version {actual}, not {expected}; read it again")]
    Conflict {
        /// The version that the writer has seen.
        expected: u64,
        /// The version that the store holds.
        actual: u64,
    },
    /// Writing failed before the change took place; nothing was changed.
    #[error("writing the catalogue failed: {0}; free space or make the data directory writable")]
    Failed(#[source] std::io::Error),
    /// It is not known whether the change is durable. Unless the cause was that space or memory ran out, the store refuses
    /// further changes until it is opened again.
    #[error("it is not known whether the catalogue was written: {0}; restart the broker")]
    Unknown(String),
    /// Too few brokers respond; nothing was changed.
    #[error(
        "this broker reaches no majority of the brokers that keep the catalogue; start those that are down, and try again"
    )]
    NoMajority,
    /// The change was proposed, and may yet take place.
    #[error(
        "a majority of the brokers has not confirmed the change in time; read the catalogue again to see whether it was made"
    )]
    Unconfirmed,
}
