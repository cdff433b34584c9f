//! Asks the kernel for the buffers of one UDP socket. Linux caps a size that is too large, and reports twice what it has granted. macOS
//! may refuse such a size, and reports what it has granted.

use std::{io, net::UdpSocket};

use socket2::SockRef;

#[cfg(target_os = "linux")]
pub(super) use linux::ask;
#[cfg(not(target_os = "linux"))]
pub(super) use portable::ask;

/// What the operator of a machine can do about buffers that are too small.
pub(crate) const REMEDY: &str = if cfg!(target_os = "linux") {
    "raise net.core.rmem_max and net.core.wmem_max on the node"
} else {
    "raise kern.ipc.maxsockbuf"
};

/// The sizes of the receive buffer and the send buffer in bytes, as the kernel reports them.
fn reported(socket: &UdpSocket) -> io::Result<(usize, usize)> {
    let socket = SockRef::from(socket);
    Ok((socket.recv_buffer_size()?, socket.send_buffer_size()?))
}

#[cfg(target_os = "linux")]
mod linux {
    use rustix::net::sockopt;

    use super::{UdpSocket, io, reported};

    /// Requests both sizes, and returns those that were granted, in bytes.
    pub(in super::super) fn ask(
        socket: &UdpSocket,
        receive: usize,
        send: usize,
    ) -> io::Result<(usize, usize)> {
        // The kernel doubles each request for its own bookkeeping.
        let granted = || reported(socket).map(|(receive, send)| (receive / 2, send / 2));
        sockopt::set_socket_recv_buffer_size(socket, receive)?;
        sockopt::set_socket_send_buffer_size(socket, send)?;
        let (granted_receive, granted_send) = granted()?;
        if granted_receive < receive {
            // Only a privileged process may exceed the limit, so a refusal is expected.
            sockopt::set_socket_recv_buffer_size_force(socket, receive).ok();
        }
        if granted_send < send {
            sockopt::set_socket_send_buffer_size_force(socket, send).ok();
        }
        granted()
    }
}

#[cfg(any(test, not(target_os = "linux")))]
mod portable {
    use super::{SockRef, UdpSocket, io, reported};

    /// Requests both sizes, and returns those that were granted, in bytes.
    pub(in super::super) fn ask(
        socket: &UdpSocket,
        receive: usize,
        send: usize,
    ) -> io::Result<(usize, usize)> {
        let (present_receive, present_send) = reported(socket)?;
        let options = SockRef::from(socket);
        halve_until_taken(receive, present_receive, |bytes| {
            options.set_recv_buffer_size(bytes)
        });
        halve_until_taken(send, present_send, |bytes| options.set_send_buffer_size(bytes));
        reported(socket)
    }

    /// The broker repeats a request that was not granted in full, and that must not shrink a buffer below its `present` size.
    fn halve_until_taken(mut bytes: usize, present: usize, set: impl Fn(usize) -> io::Result<()>) {
        while set(bytes).is_err() && bytes / 2 > present {
            bytes /= 2;
        }
    }

    #[cfg(test)]
    mod tests {
        use std::cell::Cell;

        use super::*;

        /// The size of a buffer after a request to a kernel that refuses more than `limit`.
        fn size_after(request: usize, present: usize, limit: usize) -> usize {
            let size = Cell::new(present);
            halve_until_taken(request, present, |bytes| {
                if bytes > limit {
                    return Err(rustix::io::Errno::NOBUFS.into());
                }
                size.set(bytes);
                Ok(())
            });
            size.get()
        }

        #[test]
        fn a_refused_size_is_halved_until_the_kernel_takes_it() {
            assert_eq!(size_after(8 << 20, 9216, 8 << 20), 8 << 20);
            assert_eq!(size_after(8 << 20, 9216, 3 << 20), 2 << 20);
            assert_eq!(size_after(8 << 20, 9216, 0), 9216);
        }

        #[test]
        fn only_a_smaller_request_shrinks_a_buffer() {
            assert_eq!(size_after(8 << 20, 6 << 20, 6 << 20), 6 << 20);
            assert_eq!(size_after(64 << 10, 6 << 20, 6 << 20), 64 << 10);
        }

        #[test]
        fn each_buffer_of_a_real_socket_gets_its_own_size() {
            let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
            let factor = if cfg!(target_os = "linux") { 2 } else { 1 };
            let granted = ask(&socket, 64 << 10, 32 << 10).unwrap();
            assert_eq!(granted, (factor * (64 << 10), factor * (32 << 10)));
        }
    }
}
