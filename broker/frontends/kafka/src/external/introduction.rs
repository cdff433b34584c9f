//! What two brokers say before the bytes of a relayed client. The relay names the client's address, and each proves that it has the key
//! which the serving broker has given to its peers. So no client can claim another address, and no other program gets a client's bytes.
//!
//! | from | bytes |
//! |---|---|
//! | relay | `FLXR1`, and a nonce of 16 bytes |
//! | broker | a nonce of its own, and the HMAC-SHA256 of `broker` and the relay's nonce |
//! | relay | the client's IPv6 or IPv4-mapped address, its port in big-endian, and the HMAC-SHA256 of `relay`, the broker's nonce and these 18 bytes |

use std::{
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
};

use ring::hmac;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::closed::Closed;

/// No TLS record begins like this.
pub(super) const MAGIC: [u8; 5] = *b"FLXR1";

type Key = [u8; 32];
type Nonce = [u8; 16];
type Proof = [u8; 32];

/// The part of the relay.
pub(super) async fn send(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    key: &Key,
    client: SocketAddr,
) -> io::Result<()> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let own: Nonce = rand::random();
    stream.write_all(&[&MAGIC[..], &own].concat()).await?;
    let other: Nonce = read(stream).await?;
    let proof: Proof = read(stream).await?;
    hmac::verify(&key, &[&b"broker"[..], &own].concat(), &proof)
        .map_err(|_| io::Error::other("another program listens there"))?;
    let ip = match client.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let address = [&ip.octets()[..], &client.port().to_be_bytes()].concat();
    let proof = hmac::sign(&key, &[&b"relay"[..], &other, &address].concat());
    stream.write_all(&[&address[..], proof.as_ref()].concat()).await
}

/// The part of the serving broker, after it has read [`MAGIC`]. Returns the client's address.
pub(super) async fn receive(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    key: &Key,
) -> Result<SocketAddr, Closed> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let other: Nonce = read(stream).await?;
    let own: Nonce = rand::random();
    let proof = hmac::sign(&key, &[&b"broker"[..], &other].concat());
    stream.write_all(&[&own[..], proof.as_ref()].concat()).await?;
    let ip: [u8; 16] = read(stream).await?;
    let port: [u8; 2] = read(stream).await?;
    let proof: Proof = read(stream).await?;
    hmac::verify(&key, &[&b"relay"[..], &own, &ip, &port].concat(), &proof).map_err(|_| {
        Closed::Unauthenticated("it claims to relay a client, but is no broker of this cluster".to_owned())
    })?;
    Ok((Ipv6Addr::from(ip).to_canonical(), u16::from_be_bytes(port)).into())
}

async fn read<const BYTES: usize>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Key = [1; 32];

    async fn introduce(key_of_relay: Key, client: SocketAddr) -> (bool, Option<SocketAddr>) {
        let (mut relay, mut broker) = tokio::io::duplex(256);
        let sent = async move { send(&mut relay, &key_of_relay, client).await.is_ok() };
        let received = async move {
            assert_eq!(read(&mut broker).await.unwrap(), MAGIC);
            receive(&mut broker, &KEY).await.ok()
        };
        tokio::join!(sent, received)
    }

    #[tokio::test]
    async fn only_brokers_with_the_same_key_name_a_client() {
        for client in ["192.0.2.7:40000", "[2001:db8::1]:1"] {
            let client = client.parse().unwrap();
            assert_eq!(introduce(KEY, client).await, (true, Some(client)));
            assert_eq!(introduce([2; 32], client).await, (false, None));
        }
    }

    #[tokio::test]
    async fn an_address_without_its_proof_is_refused() {
        let (mut relay, mut broker) = tokio::io::duplex(256);
        relay.write_all(&[7; 16 + 18 + 32]).await.unwrap();
        let received = receive(&mut broker, &KEY).await;
        assert!(matches!(received, Err(Closed::Unauthenticated(_))));
    }
}
