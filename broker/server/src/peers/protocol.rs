//! What brokers say to each other. A frame is a length of 32 bits and so many bytes, which are JSON except in a [`Pulse`].
//!
//! A connection begins with an [`Opening`]. If it is a link, the answer follows and then the pulses of the broker that has dialled;
//! each further stream carries one [`Request`] and its answer.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, ensure};
use bytes::{BufMut, Bytes};
use felix_catalogue::{Contact, ShardRef};
use felix_quic::{RecvStream, SendStream};
use felix_wire::ErrorCode;
use ring::digest;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::replication::Kind;
use crate::base::request_error::RequestError;

/// The wait for an answer that one can do without.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(1);
/// The wait for an answer that is needed.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
pub(crate) const MAX_REQUEST_BYTES: usize = 4 << 10;
/// A pulse or an answer may hold the whole catalogue. Memory is taken only as the bytes arrive.
pub(crate) const MAX_FRAME_BYTES: usize = 256 << 20;

/// The number that stands for a broker's id in the catalogue and in its group. It is never 0.
pub(crate) fn node_id_of(id: &str) -> u64 {
    let hash = digest::digest(&digest::SHA256, id.as_bytes());
    hash.as_ref()
        .first_chunk()
        .map_or(0, |first| u64::from_le_bytes(*first))
        .max(1)
}

/// What a connection is for.
#[derive(Serialize, Deserialize)]
pub(crate) enum Opening {
    /// It is answered with a greeting or a [`PeerRejection`](super::rejection::Rebuff).
    Link(PeerHello),
    /// The further streams are those of the client at `address`, from its hello on, and are meant for the broker `owner`.
    Client { address: SocketAddr, owner: u64 },
    /// The rest of the stream belongs to a transfer of files.
    Bulk(BulkOpening),
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PeerHello {
    pub(crate) contact: Contact,
    pub(crate) run: u64,
    pub(crate) syncs_at_start: u64,
    /// It is 0 for a broker that is no member yet.
    pub(crate) founding: u64,
    pub(crate) has_catalogue: bool,
    #[serde(default = "first_level")]
    pub(crate) level: u32,
}

const fn first_level() -> u32 {
    1
}

/// It travels as a pair with the sender's syncs.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Ping,
    /// It is answered with `null` once the receiver serves. The stream then carries the frames of [`super::replication`].
    Replicate(Kind),
    /// The sender wants to be a member.
    Join,
    /// It is answered when this version of the catalogue is in force.
    Follow {
        version: u64,
    },
    /// Asks the owner of shard 0 which generation has created a name that `generation` holds.
    Claim {
        stream: String,
        incarnation: String,
        name: String,
        generation: u64,
    },
    /// Asks what a broker's shards know of a name that shard 0 may have lost.
    Traces {
        stream: String,
        incarnation: String,
        name: String,
    },
    Admin(AdminRequest),
    /// Asks a broker about its copies. It is answered when this version of the catalogue is in force.
    #[serde(rename = "Statement")]
    BrokerStatus {
        version: u64,
    },
    /// Asks how many of the quorum shards that a broker leads have all their copies.
    WholeShards,
}

/// What the admin API asks of another broker.
#[derive(Serialize, Deserialize)]
pub(crate) enum AdminRequest {
    Clients,
    /// What is wrong with the logs of one stream, or of all.
    Troubles(Option<String>),
    Shards(String),
    Names(String),
    /// Deletes a named subscription whose generation is at most `up_to`.
    DeleteName {
        stream: String,
        name: String,
        up_to: u64,
    },
}

/// The first frame of a transfer.
#[derive(Serialize, Deserialize)]
pub(crate) struct BulkOpening {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) run: u64,
    pub(crate) syncs: u64,
    pub(crate) transfer: Transfer,
}

/// What a transfer is for.
#[derive(Serialize, Deserialize)]
pub(crate) enum Transfer {
    /// The sender gives away a durable shard, whose log has about so many bytes.
    Move { id: MoveId, bytes: u64 },
    /// The sender asks for batches that its copy of a quorum shard has lost.
    Repair { incarnation: String, shard: u32 },
}

/// One move, as the two brokers name it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MoveId {
    pub(crate) at: ShardRef,
    pub(crate) since: u64,
}

/// The answer to a request, or the code and the message of an error.
pub(crate) type Answer<T> = Result<T, (u16, String)>;

pub(crate) fn refused((code, message): (u16, String)) -> RequestError {
    RequestError::new(ErrorCode::from_wire(code), message)
}

/// A sign of life, which may carry a message of the catalogue's group.
pub(crate) struct Pulse {
    pub(crate) founding: u64,
    pub(crate) syncs: u64,
    pub(crate) message: Vec<u8>,
}

impl Pulse {
    pub(crate) async fn write(self, send: &mut SendStream) -> anyhow::Result<()> {
        write_frame(send, self.encode()).await
    }

    pub(crate) async fn read(recv: &mut RecvStream) -> anyhow::Result<Self> {
        Self::decode(read_frame(recv, MAX_FRAME_BYTES).await?)
    }

    pub(crate) fn encode(mut self) -> Vec<u8> {
        self.message.put_u64_le(self.founding);
        self.message.put_u64_le(self.syncs);
        self.message
    }

    pub(crate) fn decode(mut message: Vec<u8>) -> anyhow::Result<Self> {
        let mut last_number = || {
            let number = u64::from_le_bytes(*message.last_chunk().context("a pulse is too short")?);
            message.truncate(message.len() - size_of::<u64>());
            anyhow::Ok(number)
        };
        Ok(Self {
            syncs: last_number()?,
            founding: last_number()?,
            message,
        })
    }
}

pub(crate) async fn write(send: &mut SendStream, value: &impl Serialize) -> anyhow::Result<()> {
    write_frame(send, serde_json::to_vec(value)?).await
}

pub(crate) async fn read<T: DeserializeOwned>(recv: &mut RecvStream, limit: usize) -> anyhow::Result<T> {
    Ok(serde_json::from_slice(&read_frame(recv, limit).await?)?)
}

pub(crate) async fn write_frame(send: &mut SendStream, body: Vec<u8>) -> anyhow::Result<()> {
    let length = Bytes::copy_from_slice(&u32::try_from(body.len())?.to_le_bytes());
    Ok(send.write_all_chunks(&mut [length, body.into()]).await?)
}

pub(crate) async fn read_frame(recv: &mut RecvStream, limit: usize) -> anyhow::Result<Vec<u8>> {
    let length = u32::from_le_bytes(read_exactly(recv, size_of::<u32>()).await?[..].try_into()?) as usize;
    ensure!(
        length <= limit,
        "a frame has {length} bytes, and the limit is {limit}"
    );
    read_exactly(recv, length).await
}

pub(crate) async fn read_exactly(recv: &mut RecvStream, length: usize) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let missing @ 1.. = length - bytes.len() {
        recv.read((&mut bytes).limit(missing))
            .await?
            .context("the peer has ended the stream")?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pulse_of_0_2_0_is_read_and_sent_as_it_was() {
        let released = include_bytes!("../../../../tests/released/0.2.0/peers/pulse.bin");
        let pulse = Pulse::decode(released.to_vec()).unwrap();
        assert_eq!(
            (pulse.founding, pulse.syncs, &pulse.message[..]),
            (1, 2, &b"a message"[..])
        );
        assert_eq!(pulse.encode(), released);
    }
}
