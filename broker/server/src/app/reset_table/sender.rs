//! Sends unsolicited stateless resets: one datagram to each client of a former process (RFC 9000, section 10.3).

use std::{io, net::UdpSocket, time::Duration};

use quinn_udp::{Transmit, UdpSockRef, UdpSocketState};
use ring::hmac;
use tokio::time::{self, MissedTickBehavior};

use super::Entry;

/// Length of a stateless reset token in bytes (RFC 9000, section 10.3).
const RESET_TOKEN_BYTES: usize = 16;
/// Resets are sent in groups of this size with a pause in between, because each client reconnects at once. That makes 5,000 a
/// second, the same rate as for resets in response to a packet.
const GROUP_SIZE: usize = 50;
const PAUSE: Duration = Duration::from_millis(10);
/// Number of random bytes before the token. With these, no observer can distinguish a reset from another packet.
const MIN_PADDING: usize = 25;
const MAX_PADDING: usize = 50;

/// Sends stateless resets from the broker's port.
#[derive(Debug)]
pub(crate) struct ResetSender {
    socket: UdpSocket,
    state: UdpSocketState,
    key: hmac::Key,
}

impl ResetSender {
    /// Uses a second handle to one of the port's sockets, and the key that reset tokens are made with.
    ///
    /// # Errors
    /// The system refuses to duplicate or configure the socket.
    pub(crate) fn new(socket: &UdpSocket, key: hmac::Key) -> io::Result<Self> {
        Ok(Self {
            socket: socket.try_clone()?,
            state: UdpSocketState::new(UdpSockRef::from(socket))?,
            key,
        })
    }

    /// Sends each client a reset, and returns how many were sent. Resets are not acknowledged; if one is lost, the client's next
    /// ping gets another.
    pub(crate) async fn send_all(&self, clients: &[Entry]) -> usize {
        let mut sent = 0;
        let mut pauses = time::interval(PAUSE);
        pauses.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for group in clients.chunks(GROUP_SIZE) {
            pauses.tick().await;
            for client in group {
                match self.send(client) {
                    Ok(()) => sent += 1,
                    Err(error) => {
                        tracing::debug!(client = %client.remote, %error, "cannot send a stateless reset")
                    }
                }
            }
        }
        sent
    }

    fn send(&self, client: &Entry) -> io::Result<()> {
        let transmit = Transmit {
            destination: client.remote,
            ecn: None,
            contents: &reset(&self.key, client),
            segment_size: None,
            src_ip: client.local,
        };
        self.state.try_send(UdpSockRef::from(&self.socket), &transmit)
    }
}

/// The bytes of a stateless reset. It looks like a packet with a short header, and ends with the token.
fn reset(key: &hmac::Key, client: &Entry) -> Vec<u8> {
    const SHORT_HEADER: u8 = 0x40;
    let padding = rand::random_range(MIN_PADDING..=MAX_PADDING);
    let mut bytes: Vec<u8> = (0..padding).map(|_| rand::random()).collect();
    bytes[0] = SHORT_HEADER | (bytes[0] >> 2);
    bytes.extend(reset_token(key, &client.id));
    bytes
}

/// The stateless reset token that QUIC gave the client together with this connection ID.
fn reset_token(key: &hmac::Key, id: &[u8]) -> [u8; RESET_TOKEN_BYTES] {
    let mut token = [0; RESET_TOKEN_BYTES];
    token.copy_from_slice(&hmac::sign(key, id).as_ref()[..RESET_TOKEN_BYTES]);
    token
}

#[cfg(test)]
mod tests {
    use felix_quic::ConnectionId;

    use super::*;

    #[tokio::test]
    async fn each_peer_gets_one_datagram_with_its_own_token() {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &[7; 64]);
        let broker = UdpSocket::bind("127.0.0.1:0").unwrap();
        broker.set_nonblocking(true).unwrap();
        let reset_sender = ResetSender::new(&broker, key.clone()).unwrap();
        let sockets: Vec<_> = (0..3).map(|_| UdpSocket::bind("127.0.0.1:0").unwrap()).collect();
        let clients = (0..).zip(&sockets).map(|(number, socket)| Entry {
            id: ConnectionId::new(&[number; 8]),
            remote: socket.local_addr().unwrap(),
            local: None,
        });
        let clients: Vec<_> = clients.collect();
        assert_eq!(reset_sender.send_all(&clients).await, 3);
        for (client, socket) in clients.iter().zip(&sockets) {
            socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            let mut bytes = [0; 100];
            let (length, from) = socket.recv_from(&mut bytes).unwrap();
            assert_eq!(from, broker.local_addr().unwrap());
            assert_eq!(bytes[0] & 0xc0, 0x40);
            let token = hmac::sign(&key, &client.id);
            assert_eq!(bytes[length - 16..length], token.as_ref()[..16]);
        }
    }
}
