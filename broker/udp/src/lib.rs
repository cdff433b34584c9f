//! A UDP socket that sends and receives whole trains with as few system calls and copies as it can, and a timer for its task.
//!
//! A train is a row of datagrams of one size, of which only the last may be shorter. The kernel takes it in one piece (segmentation
//! offload) and hands it out in one piece (receive offload). A single datagram is the shortest train.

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
pub use sender::{MAX_TRAIN_BYTES, Sender};
pub use socket::{GroBatch, Socket};
