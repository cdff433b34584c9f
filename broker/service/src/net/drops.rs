//! Asks the kernel how many packets it has dropped at a socket.

use std::{io, net::UdpSocket};

/// The packets that the kernel has dropped at a socket since it was made, nearly always because its receive buffer was full. A GRO
/// batch counts as one. The number wraps around.
///
/// # Errors
/// The system does not tell; only Linux does.
#[cfg(target_os = "linux")]
pub(crate) fn dropped_packets(socket: &UdpSocket) -> io::Result<u32> {
    const DROPS: usize = libc::SK_MEMINFO_DROPS as usize;
    let values: [u32; DROPS + 1] = super::socket_option::get(socket, libc::SOL_SOCKET, libc::SO_MEMINFO)?;
    Ok(values[DROPS])
}

/// Other systems do not count the packets that they drop at a socket.
///
/// # Errors
/// Always.
#[cfg(not(target_os = "linux"))]
pub(crate) fn dropped_packets(_socket: &UdpSocket) -> io::Result<u32> {
    Err(io::ErrorKind::Unsupported.into())
}
