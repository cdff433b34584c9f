//! The frames of a link's two QUIC streams for replication. A frame is the length of its body (`u32`), its kind (`u8`), and the body.
//! Numbers are little-endian. Pure.

use anyhow::{bail, ensure};
use bytes::{Buf, BufMut, Bytes};
use felix_log::ShardKey;
use felix_wire::{Incarnation, ShardId, Term};

use crate::peers::leaders::Claims;

pub(super) const HEAD_BYTES: usize = 5;
/// A Raft snapshot with the largest table of Kafka's groups fits.
const MAX_BODY_BYTES: usize = felix_core::MAX_TABLE_BYTES as usize + (16 << 20);

pub(super) const MESSAGE: u8 = 0;
const HEARTBEAT: u8 = 1;
const CLAIM: u8 = 2;
const ALL_CLAIMS: u8 = 3;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// A message from one replica of a shard to another.
    Message(Bytes),
    /// Each write begins with one, so no acknowledgement arrives before the sync counter that covers it. `shortages` has a bit for each
    /// limit of its memory that the sender has reached. It is left out if it is 0.
    Heartbeat { syncs: u64, shortages: u8 },
    /// The sender leads a shard in this term, or no longer.
    Claim(ShardKey, Option<Term>),
    /// The sender leads these shards and no others.
    AllClaims(Claims),
}

pub(super) fn head(kind: u8, length: usize) -> [u8; HEAD_BYTES] {
    let [a, b, c, d] = u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes();
    [a, b, c, d, kind]
}

impl Frame {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.put_bytes(0, HEAD_BYTES);
        let kind = match self {
            Self::Message(message) => {
                out.put_slice(message);
                MESSAGE
            }
            Self::Heartbeat { syncs, shortages } => {
                out.put_u64_le(*syncs);
                if *shortages != 0 {
                    out.put_u8(*shortages);
                }
                HEARTBEAT
            }
            Self::Claim(shard, term) => {
                put_claim(out, *shard, term.unwrap_or_default());
                CLAIM
            }
            Self::AllClaims(claims) => {
                claims
                    .iter()
                    .for_each(|(shard, term)| put_claim(out, *shard, *term));
                ALL_CLAIMS
            }
        };
        let head = head(kind, out.len() - start - HEAD_BYTES);
        out[start..start + HEAD_BYTES].copy_from_slice(&head);
    }

    fn decode(kind: u8, mut body: Bytes) -> anyhow::Result<Self> {
        Ok(match kind {
            MESSAGE => Self::Message(body),
            HEARTBEAT => Self::Heartbeat {
                syncs: body.try_get_u64_le()?,
                shortages: body.try_get_u8().unwrap_or(0),
            },
            CLAIM => {
                let (shard, term) = get_claim(&mut body)?;
                Self::Claim(shard, (term.0 != 0).then_some(term))
            }
            ALL_CLAIMS => {
                let claims = std::iter::from_fn(|| body.has_remaining().then(|| get_claim(&mut body)));
                Self::AllClaims(claims.collect::<Result<_, _>>()?)
            }
            _ => bail!("a frame has the unknown kind {kind}"),
        })
    }
}

fn put_claim(out: &mut Vec<u8>, shard: ShardKey, term: Term) {
    out.put_u128_le(shard.incarnation.0);
    out.put_u32_le(shard.shard.0);
    out.put_u64_le(term.0);
}

fn get_claim(body: &mut Bytes) -> anyhow::Result<(ShardKey, Term)> {
    let shard = ShardKey {
        incarnation: Incarnation(body.try_get_u128_le()?),
        shard: ShardId(body.try_get_u32_le()?),
    };
    Ok((shard, Term(body.try_get_u64_le()?)))
}

/// Splits a byte stream into frames. Each body is copied into memory of its own size, so a batch that is kept pins no other memory.
#[derive(Default)]
pub(crate) struct Splitter {
    head: Vec<u8>,
    body: Vec<u8>,
}

impl Splitter {
    /// Appends the frames that these bytes complete.
    pub(crate) fn take(&mut self, mut bytes: &[u8], frames: &mut Vec<Frame>) -> anyhow::Result<()> {
        loop {
            fill(&mut self.head, HEAD_BYTES, &mut bytes);
            let [a, b, c, d, kind] = self.head[..] else {
                return Ok(());
            };
            let length = u32::from_le_bytes([a, b, c, d]) as usize;
            ensure!(
                length <= MAX_BODY_BYTES,
                "a frame has {length} bytes, and the limit is {MAX_BODY_BYTES}"
            );
            fill(&mut self.body, length, &mut bytes);
            if self.body.len() < length {
                return Ok(());
            }
            self.head.clear();
            frames.push(Frame::decode(kind, std::mem::take(&mut self.body).into())?);
        }
    }
}

fn fill(buffer: &mut Vec<u8>, length: usize, bytes: &mut &[u8]) {
    let missing = length - buffer.len();
    let (taken, rest) = bytes.split_at(missing.min(bytes.len()));
    buffer.reserve_exact(missing);
    buffer.extend_from_slice(taken);
    *bytes = rest;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_have_the_bytes_of_the_last_release_and_come_back_however_the_stream_is_cut() {
        let shard = ShardKey {
            incarnation: Incarnation(u128::MAX - 1),
            shard: ShardId(3),
        };
        let frames = [
            Frame::Heartbeat {
                syncs: 9,
                shortages: 0,
            },
            Frame::AllClaims([(shard, Term(1))].into()),
            Frame::Message("a message".into()),
            Frame::Claim(shard, Some(Term(2))),
            Frame::Claim(shard, None),
            Frame::AllClaims(Claims::new()),
        ];
        let mut bytes = Vec::new();
        frames.iter().for_each(|frame| frame.encode(&mut bytes));
        let released = std::fs::read("../../tests/released/0.7.0/peers/traffic-frames.bin");
        assert_eq!(bytes, released.unwrap());
        for size in 1..=bytes.len() {
            let mut splitter = Splitter::default();
            let mut read = Vec::new();
            bytes
                .chunks(size)
                .for_each(|chunk| splitter.take(chunk, &mut read).unwrap());
            assert_eq!(read, frames);
        }
    }

    #[test]
    fn shortages_follow_all_that_older_releases_read_of_a_heartbeat() {
        let heartbeat = Frame::Heartbeat {
            syncs: 9,
            shortages: 5,
        };
        let mut bytes = Vec::new();
        let mut read = Vec::new();
        heartbeat.encode(&mut bytes);
        assert_eq!(bytes, [9, 0, 0, 0, HEARTBEAT, 9, 0, 0, 0, 0, 0, 0, 0, 5]);
        Splitter::default().take(&bytes, &mut read).unwrap();
        assert_eq!(read, [heartbeat]);
    }

    #[test]
    fn frames_that_are_too_long_too_short_or_unknown_are_refused() {
        for (kind, length) in [
            (MESSAGE, MAX_BODY_BYTES + 1),
            (HEARTBEAT, 7),
            (CLAIM, 27),
            (ALL_CLAIMS, 29),
            (4, 0),
        ] {
            let bytes = [&head(kind, length)[..], &[0; 29]].concat();
            assert!(
                Splitter::default().take(&bytes, &mut Vec::new()).is_err(),
                "{kind}"
            );
        }
    }
}
