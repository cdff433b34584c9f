//! The module `felix._native`: the client's calls, made blocking. What Python programs see of it is in `python/felix`.
//!
//! No thread of Rust's ever calls Python, because an interpreter that ends would abort the process in such a call. Threads of Python's
//! fetch log lines and requests for tokens instead.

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
