//! Reads options of Linux's sockets that no library has.
#![allow(unsafe_code, reason = "rustix has no safe form of these options")]

use std::{io, os::fd::AsRawFd};

/// The first numbers of an option.
pub(super) fn get<const N: usize>(
    socket: &impl AsRawFd,
    level: libc::c_int,
    name: libc::c_int,
) -> io::Result<[u32; N]> {
    let mut values = [0; N];
    let mut length = size_of_val(&values) as libc::socklen_t;
    // SAFETY: the descriptor is that of a live socket, and the kernel writes at most `length` bytes, which `values` has.
    let status = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            level,
            name,
            values.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    match status {
        0 => Ok(values),
        _ => Err(io::Error::last_os_error()),
    }
}
