//! What measurements need from the operating system: child processes, signals, a folder on a disk, a network namespace, and HTTP requests.

pub(crate) mod child;
pub(crate) mod direct_io;
pub(crate) mod disk;
pub(crate) mod http;
pub(crate) mod loopback;
pub(crate) mod page_cache;
pub(crate) mod role;
pub(crate) mod signals;
