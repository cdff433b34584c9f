//! UDP and TCP sockets and lanes, and how QUIC is configured on them.

mod drops;
pub mod lanes;
pub(crate) mod mtu;
#[cfg(target_os = "linux")]
mod socket_option;
pub(crate) mod steering;
pub mod tcp;
pub mod tcp_buffers;
pub mod transport;
pub mod udp;
pub(crate) mod udp_buffers;
pub(crate) mod windows;
