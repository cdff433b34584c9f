//! What all controllers share: the context, the reconcile loop, retries, leader election, finalizers and status writes.

pub(crate) mod clock;
pub(crate) mod context;
pub(crate) mod controllers;
pub(crate) mod failure;
pub(crate) mod finalizer;
pub(crate) mod leader;
pub(crate) mod probes;
pub(crate) mod retained;
pub(crate) mod retry;
pub(crate) mod stalled;
pub(crate) mod status;
pub(crate) mod watch_pause;
