//! Encodes and decodes the slots of the stateless-reset table. Each slot has a MAC, so that foreign or damaged bytes are never
//! mistaken for a client. It has no IO.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

use felix_broker_service::wiring::lanes::ID_BYTES;
use felix_quic::ConnectionId;
use ring::hmac;

/// Length of a slot in bytes.
pub(crate) const SLOT_BYTES: usize = 64;
/// A free slot.
pub(crate) const FREE: Slot = [0; SLOT_BYTES];
/// Bytes of a slot that its MAC covers.
const BODY_BYTES: usize = 48;
const ADDRESS_BYTES: usize = 16;

/// A slot's bytes: families of both addresses, port, scope, both addresses, connection ID, MAC. Little endian.
pub(crate) type Slot = [u8; SLOT_BYTES];

/// What is needed to send a client a stateless reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The connection ID that it sends its packets to.
    pub(crate) id: ConnectionId,
    /// Its address at the end of its handshake.
    pub(crate) remote: SocketAddr,
    /// The broker's address that it sends to, if the system reports it.
    pub(crate) local: Option<IpAddr>,
}

/// The MAC of a slot is wrong, or its content is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Damaged;

/// The key that authenticates slots.
#[derive(Clone, Debug)]
pub(crate) struct Seal(hmac::Key);

impl Seal {
    /// Derives it from a key that stays the same across restarts.
    pub(crate) fn new(key: &[u8]) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key);
        // Another layout of slots gets another label.
        let derived = hmac::sign(&key, b"peers 1");
        Self(hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref()))
    }

    /// Encodes the slot of a client, or a free one.
    pub(crate) fn seal(&self, client: Option<&Entry>) -> Slot {
        let Some(client) = client else { return FREE };
        let mut slot = FREE;
        let (remote_family, remote) = address(client.remote.ip());
        let (local_family, local) = client.local.map_or((0, [0; ADDRESS_BYTES]), address);
        let scope = match client.remote {
            SocketAddr::V4(_) => 0,
            SocketAddr::V6(remote) => remote.scope_id(),
        };
        slot[0] = remote_family;
        slot[1] = local_family;
        slot[2..4].copy_from_slice(&client.remote.port().to_le_bytes());
        slot[4..8].copy_from_slice(&scope.to_le_bytes());
        slot[8..24].copy_from_slice(&remote);
        slot[24..40].copy_from_slice(&local);
        slot[40..BODY_BYTES].copy_from_slice(&client.id);
        let mac = self.mac(&slot);
        slot[BODY_BYTES..].copy_from_slice(&mac);
        slot
    }

    /// Decodes a slot; `None` if it is free.
    pub(crate) fn open(&self, slot: &Slot) -> Result<Option<Entry>, Damaged> {
        if *slot == FREE {
            return Ok(None);
        }
        if self.mac(slot) != slot[BODY_BYTES..] {
            return Err(Damaged);
        }
        let port = u16::from_le_bytes([slot[2], slot[3]]);
        let scope = u32::from_le_bytes([slot[4], slot[5], slot[6], slot[7]]);
        let remote = match ip(slot[0], &slot[8..24])? {
            Some(IpAddr::V4(ip)) => (ip, port).into(),
            Some(IpAddr::V6(ip)) => SocketAddrV6::new(ip, port, 0, scope).into(),
            None => return Err(Damaged),
        };
        Ok(Some(Entry {
            id: ConnectionId::new(&slot[40..BODY_BYTES]),
            remote,
            local: ip(slot[1], &slot[24..40])?,
        }))
    }

    fn mac(&self, slot: &Slot) -> [u8; SLOT_BYTES - BODY_BYTES] {
        let mut mac = [0; SLOT_BYTES - BODY_BYTES];
        mac.copy_from_slice(&hmac::sign(&self.0, &slot[..BODY_BYTES]).as_ref()[..SLOT_BYTES - BODY_BYTES]);
        mac
    }
}

const _: () = assert!(40 + ID_BYTES == BODY_BYTES);

fn address(ip: IpAddr) -> (u8, [u8; ADDRESS_BYTES]) {
    match ip {
        IpAddr::V4(ip) => {
            let mut bytes = [0; ADDRESS_BYTES];
            bytes[..4].copy_from_slice(&ip.octets());
            (4, bytes)
        }
        IpAddr::V6(ip) => (6, ip.octets()),
    }
}

fn ip(family: u8, bytes: &[u8]) -> Result<Option<IpAddr>, Damaged> {
    let bytes: [u8; ADDRESS_BYTES] = bytes.try_into().map_err(|_| Damaged)?;
    match family {
        0 => Ok(None),
        4 => Ok(Some(Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3]).into())),
        6 => Ok(Some(Ipv6Addr::from(bytes).into())),
        _ => Err(Damaged),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients() -> Vec<Entry> {
        let linked = SocketAddrV6::new("fe80::1".parse().unwrap(), 65_535, 0, 3);
        [
            ("127.0.0.1:1".parse().unwrap(), None),
            ("10.1.2.3:40000".parse().unwrap(), Some([10, 9, 8, 7].into())),
            (linked.into(), Some("fe80::2".parse().unwrap())),
            ("[::ffff:10.1.2.3]:5".parse().unwrap(), Some([10, 9, 8, 7].into())),
        ]
        .into_iter()
        .map(|(remote, local)| Entry {
            id: ConnectionId::new(&[1, 2, 3, 4, 5, 6, 7, 8]),
            remote,
            local,
        })
        .collect()
    }

    #[test]
    fn slots_come_back_as_they_were() {
        let seal = Seal::new(&[7; 64]);
        for client in clients() {
            assert_eq!(seal.open(&seal.seal(Some(&client))), Ok(Some(client)));
        }
        assert_eq!(seal.open(&seal.seal(None)), Ok(None));
    }

    #[test]
    fn any_changed_bit_is_seen_and_so_is_another_key() {
        let seal = Seal::new(&[7; 64]);
        let slot = seal.seal(Some(&clients()[1]));
        for bit in 0..SLOT_BYTES * 8 {
            let mut changed = slot;
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(seal.open(&changed), Err(Damaged), "bit {bit}");
        }
        assert_eq!(Seal::new(&[8; 64]).open(&slot), Err(Damaged));
    }
}
