//! A UDP socket for one task, which sends and receives whole trains with as few system calls and copies as it can.
//!
//! A train is a row of datagrams of one size, of which only the last may be shorter. The kernel takes it in one piece (segmentation
//! offload) and hands it out in one piece (receive offload). A single datagram is the shortest train.

mod buffers;
#[cfg(target_os = "linux")]
mod epoll;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;
mod socket;

pub use quinn_udp::{EcnCodepoint, RecvMeta, Transmit};
pub use socket::{MAX_TRAIN_BYTES, Socket, Train};
