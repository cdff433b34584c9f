//! Reads a client's TLS hello without answering it, so that another broker can still do the handshake.

use std::io;

use rustls::server::{Accepted, Acceptor};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::closed::Closed;

/// A TLS record begins with its type, its version, and a length of 16 bits.
pub(super) const RECORD_HEADER_BYTES: usize = 5;
/// The memory of a TCP socket covers a hello of this size. One with post-quantum keys has about 2 KiB.
const MAX_HELLO_BYTES: usize = 32 << 10;

pub(super) struct Hello {
    pub(super) accepted: Accepted,
    /// All that was read.
    pub(super) bytes: Vec<u8>,
}

/// Reads whole records until the hello is complete. `header` is that of the first one.
pub(super) async fn read(
    stream: &mut TcpStream,
    mut header: [u8; RECORD_HEADER_BYTES],
) -> Result<Hello, Closed> {
    let mut acceptor = Acceptor::default();
    let mut bytes = Vec::new();
    loop {
        // A client without TLS is refused here, and not after a wait for bytes that it never sends.
        feed(&mut acceptor, &header, stream).await?;
        bytes.extend(header);
        let start = bytes.len();
        let end = start + usize::from(u16::from_be_bytes([header[3], header[4]]));
        if end > MAX_HELLO_BYTES {
            return Err(Closed::Tls(io::Error::other("the hello is larger than 32 KiB")));
        }
        bytes.resize(end, 0);
        stream.read_exact(&mut bytes[start..]).await?;
        if let Some(accepted) = feed(&mut acceptor, &bytes[start..], stream).await? {
            return Ok(Hello { accepted, bytes });
        }
        stream.read_exact(&mut header).await?;
    }
}

/// Gives bytes to the acceptor. If it refuses them, the client gets its alert.
async fn feed(
    acceptor: &mut Acceptor,
    mut bytes: &[u8],
    stream: &mut TcpStream,
) -> Result<Option<Accepted>, Closed> {
    while !bytes.is_empty() {
        acceptor.read_tls(&mut bytes).map_err(Closed::Tls)?;
    }
    let (error, mut alert) = match acceptor.accept() {
        Ok(accepted) => return Ok(accepted),
        Err(refused) => refused,
    };
    let mut response = Vec::new();
    alert.write_all(&mut response)?;
    stream.write_all(&response).await.ok();
    Err(Closed::Tls(io::Error::other(error)))
}
