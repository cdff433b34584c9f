//! Asks the kernel how many packets it has dropped at a socket.

use std::{io, net::UdpSocket};

/// The packets that the kernel has dropped at a socket since it was made, nearly always because its receive buffer was full. A GRO
/// batch counts as one. The number wraps around.
///
/// # Errors
/// The system does not tell; only Linux does.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "rustix has no safe form of SO_MEMINFO")]
pub(crate) fn dropped_packets(socket: &UdpSocket) -> io::Result<u32> {
    use std::os::fd::AsRawFd;

    const DROPS: usize = libc::SK_MEMINFO_DROPS as usize;
    let mut values = [0_u32; DROPS + 1];
    let mut length = size_of_val(&values) as libc::socklen_t;
    // SAFETY: the descriptor is that of a live socket, and the kernel writes at most `length` bytes, which `values` has.
    let status = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_MEMINFO,
            values.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    match status {
        0 => Ok(values[DROPS]),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Other systems do not count the packets that they drop at a socket.
///
/// # Errors
/// Always.
#[cfg(not(target_os = "linux"))]
pub(crate) fn dropped_packets(_socket: &UdpSocket) -> io::Result<u32> {
    Err(io::ErrorKind::Unsupported.into())
}
