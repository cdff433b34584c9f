//! What every store of the catalogue offers: a swap of the whole document against a version, and a watch.

use std::{future::Future, pin::Pin, sync::Arc};

use tokio::sync::watch;

use crate::Catalogue;

/// The answer of [`Store::compare_and_swap`].
pub type SwapFuture<'a> = Pin<Box<dyn Future<Output = Result<Arc<Catalogue>, SwapError>> + Send + 'a>>;

/// The answer of [`Store::catch_up`].
pub type CatchUpFuture<'a> = Pin<Box<dyn Future<Output = Result<(), SwapError>> + Send + 'a>>;

/// Where the catalogue lives.
pub trait Store: Send + Sync + 'static {
    /// The newest document that this store knows, and each later one.
    fn watch(&self) -> watch::Receiver<Arc<Catalogue>>;

    /// Waits until [`Self::watch`] shows every swap that was done, by any broker, before this call.
    fn catch_up(&self) -> CatchUpFuture<'_> {
        Box::pin(async { Ok(()) })
    }

    /// Puts `next` in the place of the document with version `expected`. The swap is safe when the future is done: it
    /// survives a crash of the process and of the machine.
    fn compare_and_swap(&self, expected: u64, next: Catalogue) -> SwapFuture<'_>;
}

/// Why a document was not put in place.
#[derive(Debug, thiserror::Error)]
pub enum SwapError {
    /// Somebody else was first; nothing was changed.
    #[error("the catalogue is at version {actual}, not {expected}; read it again")]
    Conflict {
        /// What the writer has seen.
        expected: u64,
        /// What the store holds.
        actual: u64,
    },
    /// Writing failed before the change took place; nothing was changed.
    #[error("writing the catalogue failed: {0}; free space or make the data directory writable")]
    Failed(#[source] std::io::Error),
    /// It is not known whether the change is safe. Unless the cause was a lack of space or memory, the store refuses further
    /// changes until it is opened again.
    #[error("it is not known whether the catalogue was written: {0}; restart the broker")]
    Unknown(String),
    /// Too few brokers answer; nothing was changed.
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
