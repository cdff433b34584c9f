//! The requests of a restore, and the pieces in which a shard is uploaded.

use std::{collections::BTreeMap, ops::Range};

use bytes::{Buf, BufMut, BytesMut};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{GroupKind, GroupUsers, UnfinishedJobs};

/// Maximum length of a piece in bytes. The largest batch fits.
const MAX_PIECE_BYTES: usize = 16 << 20;
const BATCH: u8 = 1;
const GAP: u8 = 2;
const END: u8 = 3;
const JOBS: u8 = 4;

/// The body of `PUT /api/v1/restores/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BeginRestore<Spec> {
    /// The configuration of the stream.
    pub spec: Spec,
    /// The [`Stream::default_retention_bytes`](crate::Stream::default_retention_bytes) that the stream had.
    pub default_retention_bytes: Option<u64>,
    /// For each shard, the highest offset that it is known to have reached.
    pub ends: Vec<u64>,
}

/// A restore in progress. It is the response of `PUT /api/v1/restores/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The name of the stream.
    pub name: String,
    /// The incarnation that it will have.
    pub incarnation: String,
}

/// What a broker needs to know before the pieces of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upload {
    /// The offset at which the log begins.
    pub first: u64,
    /// The approximate size of the log.
    pub bytes: u64,
}

/// The last piece of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShardEnd {
    /// The offset after the last restored record.
    pub offset: u64,
    /// The committed offsets of named subscriptions.
    pub subscriptions: BTreeMap<String, u64>,
    /// The kinds and positions of Felix's groups.
    pub groups: BTreeMap<String, (GroupKind, u64)>,
    /// The users of those that share consumers have joined.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, GroupUsers>,
}

/// A part of the body of `PUT /api/v1/restores/{name}/shards/{shard}`. They come in the order of their offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece<Batch = BytesMut> {
    /// A batch as a subscriber has got it.
    Batch(Batch),
    /// Offsets whose records are lost.
    Gap(Range<u64>),
    /// See [`ShardEnd`].
    End(ShardEnd),
}

/// A part of the same body with unfinished jobs of a group. It may come anywhere before [`Piece::End`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobsPiece {
    /// The name of the group.
    pub group: String,
    /// They are [appended](UnfinishedJobs::append) to those of earlier pieces.
    pub jobs: UnfinishedJobs,
}

impl Piece<&[u8]> {
    /// Appends its kind `u8`, its length `u32` and its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Batch(batch) => put(out, BATCH, batch),
            Self::Gap(gap) => put(out, GAP, json!([gap.start, gap.end]).to_string().as_bytes()),
            Self::End(end) => put(out, END, json!(end).to_string().as_bytes()),
        }
    }
}

impl Piece {
    /// Takes the next piece from `bytes`, if all of it is there.
    ///
    /// # Errors
    /// The bytes are no piece, or a [`JobsPiece`].
    pub fn decode(bytes: &mut BytesMut) -> Result<Option<Self>, String> {
        let Some((kind, body)) = take(bytes)? else {
            return Ok(None);
        };
        let piece = match kind {
            BATCH => Ok(Self::Batch(body)),
            GAP => serde_json::from_slice(&body).map(|(from, to)| Self::Gap(from..to)),
            END => serde_json::from_slice(&body).map(Self::End),
            _ => return Err(refusal(kind, body.len())),
        };
        piece.map(Some).map_err(|error| error.to_string())
    }
}

impl JobsPiece {
    /// See [`Piece::encode`].
    pub fn encode(&self, out: &mut Vec<u8>) {
        put(out, JOBS, json!([self.group, self.jobs]).to_string().as_bytes());
    }

    /// Takes the next piece from `bytes`, if it has jobs and all of it is there.
    ///
    /// # Errors
    /// The piece is malformed.
    pub fn decode(bytes: &mut BytesMut) -> Result<Option<Self>, String> {
        if bytes.first() != Some(&JOBS) {
            return Ok(None);
        }
        let Some((_, body)) = take(bytes)? else {
            return Ok(None);
        };
        let (group, jobs) = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
        Ok(Some(Self { group, jobs }))
    }
}

fn put(out: &mut Vec<u8>, kind: u8, body: &[u8]) {
    out.put_u8(kind);
    out.put_u32_le(body.len() as u32);
    out.put_slice(body);
}

/// Takes the kind and the body of the next piece, if all of it is there.
fn take(bytes: &mut BytesMut) -> Result<Option<(u8, BytesMut)>, String> {
    let mut head = &bytes[..];
    let (Ok(kind), Ok(length)) = (head.try_get_u8(), head.try_get_u32_le()) else {
        return Ok(None);
    };
    let length = length as usize;
    if !(BATCH..=JOBS).contains(&kind) || length > MAX_PIECE_BYTES {
        return Err(refusal(kind, length));
    }
    if head.len() < length {
        return Ok(None);
    }
    bytes.advance(bytes.len() - head.len());
    Ok(Some((kind, bytes.split_to(length))))
}

fn refusal(kind: u8, length: usize) -> String {
    format!("a piece has the kind {kind} and {length} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_come_back_however_their_bytes_arrive() {
        let end = ShardEnd {
            offset: 9,
            groups: [("billing".to_owned(), (GroupKind::Ordered, 4))].into(),
            ..ShardEnd::default()
        };
        let jobs = JobsPiece {
            group: "billing".to_owned(),
            jobs: UnfinishedJobs::default(),
        };
        let mut sent = Vec::new();
        jobs.encode(&mut sent);
        for piece in [
            Piece::Batch(&b"batch"[..]),
            Piece::Gap(3..7),
            Piece::End(end.clone()),
        ] {
            piece.encode(&mut sent);
        }
        let mut arrived = BytesMut::new();
        let mut pieces = Vec::new();
        let mut jobs_pieces = Vec::new();
        for byte in sent {
            arrived.put_u8(byte);
            jobs_pieces.extend(JobsPiece::decode(&mut arrived).unwrap());
            pieces.extend(Piece::decode(&mut arrived).unwrap());
        }
        assert_eq!(jobs_pieces, [jobs]);
        assert_eq!(
            pieces,
            [Piece::Batch("batch".into()), Piece::Gap(3..7), Piece::End(end)]
        );
    }

    #[test]
    fn other_bytes_are_refused_before_they_are_awaited() {
        for bytes in [
            &[0, 1, 0, 0, 0][..],
            &[BATCH, 0, 0, 0, 2],
            &[GAP, 1, 0, 0, 0, b'x'],
        ] {
            assert!(Piece::decode(&mut bytes.into()).is_err(), "{bytes:?}");
        }
    }
}
