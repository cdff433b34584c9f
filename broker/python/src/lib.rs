//! The module `felix._native`: blocking wrappers of the Rust client. The public Python interface is in `python/felix`.
//!
//! Rust threads never call Python, because such a call aborts the process while the interpreter shuts down. Instead, Python threads
//! fetch log lines and token requests from queues.

// `cargo test --all-targets` builds a test program in spite of the manifest, and that would need libpython.
#![cfg(not(test))]

mod client;
mod engine;
mod errors;
mod log;
mod publisher;
mod session;
mod subscription;

#[pyo3::pymodule]
mod _native {
    #[pymodule_export]
    use crate::{
        client::Client,
        publisher::{Ack, Publisher},
        session::{Session, TokenRequest},
        subscription::Subscription,
    };
}
