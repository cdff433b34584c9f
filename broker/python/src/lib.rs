//! The module `felix._native`: wrappers of the Rust client. The public Python interface is in `python/felix`.
//!
//! Rust threads never call Python, because such a call aborts the process while the interpreter shuts down. Instead, Python threads
//! fetch log lines and token requests from queues, and event loops watch a socket.

// `cargo test --all-targets` builds a test program in spite of the manifest, and that would need libpython.
#![cfg(not(test))]

mod admin;
mod client;
mod delivery;
mod engine;
mod errors;
mod fire_and_forget;
mod job;
mod log;
mod member;
mod operation;
mod publisher;
mod redrive;
mod requester;
mod session;
mod shard_change;
mod shared;
mod state;
mod subscription;
mod table;
#[cfg(unix)]
mod wakeups;

// No test covers free-threaded Python, so that keeps its GIL.
#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[cfg(unix)]
    #[pymodule_export]
    use crate::wakeups::Wakeups;
    #[pymodule_export]
    use crate::{
        admin::Admin,
        client::Client,
        fire_and_forget::FireAndForget,
        job::Job,
        member::Member,
        operation::{Operation, Waker},
        publisher::{Ack, Publisher},
        requester::Requester,
        session::{Session, TokenRequest},
        shard_change::ShardChange,
        state::StateChanges,
        subscription::Subscription,
        table::{Changes, Table},
    };
}
