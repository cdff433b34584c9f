//! Reads how many unacknowledged bytes the TCP sockets of this process hold. Only that shows the progress of an upload: the library
//! reports none, and the kernel may take megabytes at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

/// A socket with fewer bytes is left out, because requests to brokers are no uploads.
pub(super) const MIN_BYTES: u64 = 4 << 10;

/// The bytes by the inode of their socket.
pub(super) type SendQueues = BTreeMap<u64, u64>;

/// `None` on other systems than Linux.
pub(super) fn read() -> Option<SendQueues> {
    let files = fs::read_dir("/proc/self/fd").ok()?.flatten();
    let own = BTreeSet::from_iter(files.filter_map(|file| socket_inode(&file.path())));
    let ipv4 = fs::read_to_string("/proc/self/net/tcp").ok()?;
    let ipv6 = fs::read_to_string("/proc/self/net/tcp6").unwrap_or_default();
    let queues = ipv4.lines().chain(ipv6.lines()).filter_map(parse_row);
    Some(
        queues
            .filter(|(inode, bytes)| own.contains(inode) && *bytes >= MIN_BYTES)
            .collect(),
    )
}

fn socket_inode(descriptor: &Path) -> Option<u64> {
    let target = fs::read_link(descriptor).ok()?;
    target
        .to_str()?
        .strip_prefix("socket:[")?
        .strip_suffix(']')?
        .parse()
        .ok()
}

/// The columns `inode` and `tx_queue`.
fn parse_row(row: &str) -> Option<(u64, u64)> {
    let columns = Vec::from_iter(row.split_whitespace());
    let (bytes, _) = columns.get(4)?.split_once(':')?;
    Some((
        columns.get(9)?.parse().ok()?,
        u64::from_str_radix(bytes, 16).ok()?,
    ))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::{
        io::Write as _,
        net::{TcpListener, TcpStream},
        os::fd::AsRawFd as _,
    };

    use super::*;

    #[test]
    fn a_socket_shows_what_its_peer_has_not_taken() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let inode = socket_inode(format!("/proc/self/fd/{}", socket.as_raw_fd()).as_ref()).unwrap();
        assert!(!read().unwrap().contains_key(&inode));
        socket.set_nonblocking(true).unwrap();
        while socket.write(&[0; 8192]).is_ok() {}
        // The kernel may skip a row while other sockets come and go.
        assert!((0..10).any(|_| read().unwrap().contains_key(&inode)));
    }
}
