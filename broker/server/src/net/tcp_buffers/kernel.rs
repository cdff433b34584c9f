//! Sets the sizes of a TCP socket's buffers, and asks the kernel what they hold. Sizes include the kernel's bookkeeping.
//!
//! Errors are ignored, because sandboxes may lack an option, and a connection works without. Only Linux has control groups, so other
//! systems keep their own sizes.

use std::os::fd::AsFd;

use socket2::SockRef;

use crate::base::memory::SMALL_BUFFER_BYTES;
pub(super) use system::{END_OF_PACKET, disconnect, lower_window, queued, resize, size_for_two_segments};

/// The kernel adds bytes to a packet until it has this size, even if the send buffer is full.
const PACKET_BYTES: usize = 64 << 10;

/// One of the two buffers of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Receive,
    Send,
}

/// The most bytes that one write may have for a send buffer of this size, if it is too small for a whole packet beyond its limit.
pub(super) fn max_write(size: usize) -> Option<usize> {
    Some(size / 4).filter(|bytes| *bytes < PACKET_BYTES)
}

/// Gives a connected socket small buffers.
pub(crate) fn begin_small(socket: &impl AsFd) {
    let socket = SockRef::from(socket);
    resize(&socket, Direction::Receive, SMALL_BUFFER_BYTES);
    resize(&socket, Direction::Send, SMALL_BUFFER_BYTES);
    system::limit_unsent(&socket);
}

/// Makes a socket that will listen or connect offer no more than a small buffer holds. TCP cannot take back a window, so the kernel
/// would have to drop packets.
pub(crate) fn offer_small_window(socket: &impl AsFd) {
    let socket = SockRef::from(socket);
    // With a locked size, the handshake would fix a window scale that allows no more than 64 KiB.
    if system::unlock(&socket, Direction::Receive) {
        socket.set_recv_buffer_size(SMALL_BUFFER_BYTES / 2).ok();
        system::unlock(&socket, Direction::Receive);
    }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "no library has these socket options")]
mod system {
    use std::{fs, os::fd::AsRawFd, sync::LazyLock};

    use libc::c_int;
    use socket2::Socket;

    use super::{Direction, PACKET_BYTES, max_write};
    use crate::net::socket_option;

    /// The flag of a write after which the kernel begins a new packet.
    pub(in super::super) const END_OF_PACKET: c_int = libc::MSG_EOR;
    /// Says which buffers the kernel must not size by itself. Linux has it since 5.14.
    const SO_BUF_LOCK: c_int = 72;

    /// Sets a buffer to at most `size` bytes.
    pub(in super::super) fn resize(socket: &Socket, direction: Direction, size: usize) {
        // The kernel doubles what it is asked for.
        let (asked, granted) = match direction {
            Direction::Receive => {
                socket.set_recv_buffer_size(size / 2).ok();
                // The window would otherwise stay that of the first size.
                set(socket, libc::IPPROTO_TCP, libc::TCP_WINDOW_CLAMP, size);
                (size, socket.recv_buffer_size())
            }
            Direction::Send => {
                let asked = size - max_write(size).unwrap_or(PACKET_BYTES);
                socket.set_send_buffer_size(asked / 2).ok();
                (asked, socket.send_buffer_size())
            }
        };
        // On many nodes, rmem_max and wmem_max grant a program far less than the kernel takes by itself.
        let is_capped = granted.is_ok_and(|granted| granted < asked / 2);
        if is_capped && size >= largest_by_itself(direction) {
            unlock(socket, direction);
        }
    }

    /// Makes all later windows fit into a receive buffer of `size` bytes, and leaves the buffer as it is.
    pub(in super::super) fn lower_window(socket: &Socket, size: usize) {
        set(socket, libc::IPPROTO_TCP, libc::TCP_WINDOW_CLAMP, size / 2);
    }

    /// The size of a receive buffer whose window holds two of the largest segments that the client may send.
    pub(in super::super) fn size_for_two_segments(socket: &Socket) -> usize {
        const ADVERTISED_MSS: usize = std::mem::offset_of!(libc::tcp_info, tcpi_advmss) / size_of::<u32>();
        let info: [u32; ADVERTISED_MSS + 1] =
            socket_option::get(socket, libc::IPPROTO_TCP, libc::TCP_INFO).unwrap_or_default();
        // The kernel's bookkeeping may take half of a buffer.
        4 * info[ADVERTISED_MSS] as usize
    }

    /// The size up to which the kernel enlarges a buffer that is not locked.
    fn largest_by_itself(direction: Direction) -> usize {
        static SIZES: LazyLock<[usize; 2]> = LazyLock::new(|| {
            ["tcp_rmem", "tcp_wmem"].map(|name| {
                let text = fs::read_to_string(format!("/proc/sys/net/ipv4/{name}")).unwrap_or_default();
                let last = text.split_whitespace().last();
                last.and_then(|size| size.parse().ok()).unwrap_or(usize::MAX)
            })
        });
        SIZES[direction as usize]
    }

    /// Lets the kernel size a buffer until the next [`resize`]. Returns whether it can.
    pub(super) fn unlock(socket: &Socket, direction: Direction) -> bool {
        let bit = match direction {
            Direction::Receive => 2,
            Direction::Send => 1,
        };
        socket_option::get(socket, libc::SOL_SOCKET, SO_BUF_LOCK)
            .is_ok_and(|[locks]| set(socket, libc::SOL_SOCKET, SO_BUF_LOCK, (locks & !bit) as usize))
    }

    /// Keeps a client that reads nothing from filling a large buffer, and so from making it look busy.
    pub(super) fn limit_unsent(socket: &Socket) {
        socket
            .set_tcp_notsent_lowat(felix_quic::tcp::MAX_UNSENT_BYTES)
            .ok();
    }

    /// The memory that a buffer takes at present, in bytes.
    pub(in super::super) fn queued(socket: &Socket, direction: Direction) -> usize {
        const SENDING: usize = libc::SK_MEMINFO_WMEM_QUEUED as usize;
        let values: [u32; SENDING + 1] =
            socket_option::get(socket, libc::SOL_SOCKET, libc::SO_MEMINFO).unwrap_or_default();
        match direction {
            Direction::Receive => values[libc::SK_MEMINFO_RMEM_ALLOC as usize] as usize,
            Direction::Send => values[SENDING] as usize,
        }
    }

    /// Resets the connection, and frees both buffers at once.
    pub(in super::super) fn disconnect(socket: &Socket) {
        rustix::net::connect_unspec(socket).ok();
    }

    fn set(socket: &Socket, level: c_int, name: c_int, value: usize) -> bool {
        let value = c_int::try_from(value).unwrap_or(c_int::MAX);
        let length = size_of_val(&value) as libc::socklen_t;
        // SAFETY: the descriptor is that of a live socket, and the kernel reads `length` bytes, which `value` has.
        unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const value).cast(), length) == 0 }
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use socket2::Socket;

    use super::Direction;

    pub(in super::super) const END_OF_PACKET: i32 = 0;

    pub(in super::super) fn resize(_: &Socket, _: Direction, _: usize) {}

    pub(in super::super) fn lower_window(_: &Socket, _: usize) {}

    pub(in super::super) fn size_for_two_segments(_: &Socket) -> usize {
        0
    }

    pub(super) fn unlock(_: &Socket, _: Direction) -> bool {
        false
    }

    pub(super) fn limit_unsent(_: &Socket) {}

    pub(in super::super) fn disconnect(_: &Socket) {}

    pub(in super::super) fn queued(_: &Socket, _: Direction) -> usize {
        0
    }
}
