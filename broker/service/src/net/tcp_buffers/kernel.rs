//! Sets the sizes of a TCP socket's buffers, and asks the kernel what they hold. Sizes include the kernel's bookkeeping.
//!
//! Errors are ignored, because sandboxes may lack an option, and a connection works without. Only Linux has control groups, so other
//! systems keep their own sizes.
//!
//! `rmem_max` and `wmem_max` *cap* what a program can ask for, usually at 416 KiB. TCP's own limits, `tcp_rmem` and `tcp_wmem`, are far
//! higher, but apply only while a buffer is not locked.

use std::os::fd::AsFd;

use socket2::SockRef;

use crate::base::memory::SMALL_BUFFER_BYTES;
pub(super) use system::{
    END_OF_PACKET, disconnect, lower_window, queued, resize, send_room, size_for_two_segments,
};

/// The kernel adds bytes to a packet until it has this size, even if the send buffer is full.
const PACKET_BYTES: usize = 64 << 10;

/// One of the two buffers of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Receive,
    Send,
}

/// What the kernel has made of a request for a size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Granted {
    /// At most the requested size.
    pub(super) size: usize,
    /// The kernel may enlarge this send buffer beyond its size, so writes have to keep to its [`send_room`].
    pub(super) is_unlocked: bool,
}

impl Granted {
    const fn locked(size: usize) -> Self {
        Self {
            size,
            is_unlocked: false,
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
thread_local! {
    /// Stands for `rmem_max` and `wmem_max`, which belong to the whole machine.
    pub(super) static CAP: std::cell::Cell<usize> = const { std::cell::Cell::new(usize::MAX) };
}

/// The most bytes that one write may have for a send buffer of this size, if it is too small for a whole packet beyond its limit.
pub(super) fn max_write(size: usize) -> Option<usize> {
    Some(size / 4).filter(|bytes| *bytes < PACKET_BYTES)
}

/// Gives a connected socket small buffers.
pub fn begin_small(socket: &impl AsFd) {
    let socket = SockRef::from(socket);
    resize(&socket, Direction::Receive, SMALL_BUFFER_BYTES);
    resize(&socket, Direction::Send, SMALL_BUFFER_BYTES);
    system::limit_unsent(&socket);
}

/// Makes a socket that will listen or connect offer no more than a small buffer holds. TCP cannot take back a window, so the kernel
/// would have to drop packets.
pub fn offer_small_window(socket: &impl AsFd) {
    let socket = SockRef::from(socket);
    // With a locked size, the handshake would fix a window scale that allows no more than 64 KiB.
    if system::set_locked(&socket, Direction::Receive, false) {
        socket.set_recv_buffer_size(SMALL_BUFFER_BYTES / 2).ok();
        system::set_locked(&socket, Direction::Receive, false);
    }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "no library has these socket options")]
mod system {
    use std::{fs, os::fd::AsRawFd, sync::LazyLock};

    use libc::c_int;
    use socket2::Socket;

    use super::{Direction, Granted, PACKET_BYTES, max_write};
    use crate::net::socket_option;

    /// The flag of a write after which the kernel begins a new packet.
    pub(in super::super) const END_OF_PACKET: c_int = libc::MSG_EOR;
    /// Says which buffers the kernel must not size by itself. Linux has it since 5.14.
    const SO_BUF_LOCK: c_int = 72;
    /// How often a low-water mark is tried. The second one usually fits.
    const MARK_ATTEMPTS: usize = 4;

    /// The size up to which the kernel enlarges a send buffer that is not locked.
    static LARGEST_SEND_BUFFER: LazyLock<usize> = LazyLock::new(|| {
        let text = fs::read_to_string("/proc/sys/net/ipv4/tcp_wmem").unwrap_or_default();
        let last = text.split_whitespace().last();
        last.and_then(|size| size.parse().ok()).unwrap_or(usize::MAX)
    });

    /// Sets a buffer to at most `size` bytes.
    pub(in super::super) fn resize(socket: &Socket, direction: Direction, size: usize) -> Granted {
        if direction == Direction::Receive {
            let size = resize_receive_buffer(socket, size);
            // The window would otherwise stay that of the first size.
            set(socket, libc::IPPROTO_TCP, libc::TCP_WINDOW_CLAMP, size);
            return Granted::locked(size);
        }
        let last_packet = max_write(size).unwrap_or(PACKET_BYTES);
        let granted = ask(socket, direction, size - last_packet) + last_packet;
        let largest = size.min(*LARGEST_SEND_BUFFER);
        if is_about(granted, size) {
            Granted::locked(size)
        } else if largest > granted && set_locked(socket, direction, false) {
            Granted {
                size: largest,
                is_unlocked: true,
            }
        } else {
            Granted::locked(granted)
        }
    }

    /// Beyond the cap, this uses that the kernel makes room for a low-water mark. Autotuning would not stop at `size`, and would not
    /// enlarge a buffer again that has shrunk, because it acts only on a connection's highest rate so far.
    fn resize_receive_buffer(socket: &Socket, size: usize) -> usize {
        let direction = Direction::Receive;
        let mut granted = ask(socket, direction, size);
        let mut mark = size / 2;
        for _ in 0..MARK_ATTEMPTS {
            if is_about(granted, size) || !set_locked(socket, direction, false) {
                break;
            }
            set(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, mark);
            set(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, 1);
            set_locked(socket, direction, true);
            granted = socket.recv_buffer_size().unwrap_or(size);
            // The kernel adds its bookkeeping to the mark, by a factor that depends on the connection's packets.
            mark = mark.saturating_mul(size - size / 32) / granted.max(1);
            if granted > size {
                granted = ask(socket, direction, size);
            }
        }
        if is_about(granted, size) { size } else { granted }
    }

    const fn is_about(granted: usize, size: usize) -> bool {
        granted >= size - size / 16
    }

    /// Locks a buffer at `size` bytes or at the cap, and returns its size.
    fn ask(socket: &Socket, direction: Direction, size: usize) -> usize {
        #[cfg(test)]
        let size = size.min(super::CAP.get());
        // The kernel doubles what it is asked for.
        let granted = match direction {
            Direction::Receive => socket
                .set_recv_buffer_size(size / 2)
                .and_then(|()| socket.recv_buffer_size()),
            Direction::Send => socket
                .set_send_buffer_size(size / 2)
                .and_then(|()| socket.send_buffer_size()),
        };
        granted.unwrap_or(size)
    }

    /// The bytes that may be written to an unlocked send buffer of `size` bytes before the next call. A buffer that is full is locked
    /// at the cap until then, so that the kernel refuses writes, and wakes the writer later.
    pub(in super::super) fn send_room(socket: &Socket, size: usize) -> usize {
        // The kernel's bookkeeping may take half of a buffer.
        let room = size.saturating_sub(queued(socket, Direction::Send)) / 2;
        if room < PACKET_BYTES {
            ask(socket, Direction::Send, size);
        } else {
            set_locked(socket, Direction::Send, false);
        }
        room.max(PACKET_BYTES)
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

    /// Forbids or allows the kernel to size a buffer. Returns whether it has this option.
    pub(super) fn set_locked(socket: &Socket, direction: Direction, is_locked: bool) -> bool {
        let bit = match direction {
            Direction::Receive => 2,
            Direction::Send => 1,
        };
        socket_option::get(socket, libc::SOL_SOCKET, SO_BUF_LOCK).is_ok_and(|[locks]| {
            let locks = if is_locked { locks | bit } else { locks & !bit };
            set(socket, libc::SOL_SOCKET, SO_BUF_LOCK, locks as usize)
        })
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

    use super::{Direction, Granted};

    pub(in super::super) const END_OF_PACKET: i32 = 0;

    pub(in super::super) fn resize(_: &Socket, _: Direction, size: usize) -> Granted {
        Granted::locked(size)
    }

    pub(in super::super) fn send_room(_: &Socket, size: usize) -> usize {
        size
    }

    pub(in super::super) fn lower_window(_: &Socket, _: usize) {}

    pub(in super::super) fn size_for_two_segments(_: &Socket) -> usize {
        0
    }

    pub(super) fn set_locked(_: &Socket, _: Direction, _: bool) -> bool {
        false
    }

    pub(super) fn limit_unsent(_: &Socket) {}

    pub(in super::super) fn disconnect(_: &Socket) {}

    pub(in super::super) fn queued(_: &Socket, _: Direction) -> usize {
        0
    }
}
