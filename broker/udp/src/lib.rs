//! A UDP socket that sends and receives batches of datagrams with as few system calls and copies as it can, and a timer for its
//! task.
//!
//! A batch is a row of datagrams of one size, of which only the last may be shorter. The kernel takes it in one piece (generic
//! segmentation offload, GSO) and returns it in one piece (generic receive offload, GRO). A single datagram is the smallest batch.

#[cfg(target_os = "linux")]
mod alarm;
mod buffers;
#[cfg(target_os = "linux")]
mod epoll;
#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(test, allow(unreachable_pub, reason = "on Linux only the tests use it"))]
mod portable;
mod sender;
mod socket;

#[cfg(target_os = "linux")]
pub use alarm::Alarm;
#[cfg(not(target_os = "linux"))]
pub use portable::Alarm;
pub use quinn_udp::{EcnCodepoint, RecvMeta, Transmit};
pub use sender::{MAX_GSO_BYTES, Sender};
pub use socket::{GroBatch, Socket};
