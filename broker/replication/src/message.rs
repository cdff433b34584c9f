//! The Raft messages between the replicas of a group, and their encoding.
//!
//! A head has the kind, flags and the sender's health, each `u8`, incarnation `u128`, shard `u32`, nine numbers `u64`, the length of
//! the summary and the number of batches, each `u32`, the summary, the length `u32` of each batch, and a CRC-32C of all that. The
//! batches follow as they are stored. Numbers are little-endian.

use bytes::{Buf, BufMut, Bytes};
use crc_fast::CrcAlgorithm;
use felix_log::{MAX_INDEX, ShardKey};
use felix_wire::{Batch, BatchError, Incarnation, MAX_BATCH_BYTES, Offset, ShardId, Term};
use raft::eraftpb::{self, MessageType};

use crate::{ReplicaId, status::Health};

/// No message with batches is longer.
pub const MAX_MESSAGE_BYTES: usize = MAX_BATCH_BYTES + 4096;

/// A kind is encoded as its index in this list. Peers may not send the library's other kinds.
const KINDS: [MessageType; 10] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgTimeoutNow,
    MessageType::MsgSnapshot,
];
const REJECTS: u8 = 1;
const IS_TRANSFER: u8 = 2;
/// The context with which the library marks an election after a leader transfer.
const TRANSFER_CONTEXT: &[u8] = b"CampaignTransfer";
const COUNTS_AT: usize = 3 + 16 + 4 + 9 * 8;

/// A message from one replica of a shard to another.
#[derive(Clone, Debug)]
pub struct Message {
    pub(crate) group: ShardKey,
    /// The head has no entries: `batches` takes their place. In a heartbeat response, `index` is the commit index in the sender's
    /// synced hard state. In a Raft snapshot, `reject` says that the Raft snapshot skips damaged batches.
    pub(crate) head: eraftpb::Message,
    pub(crate) batches: Vec<Batch>,
    pub(crate) health: Health,
    /// In a response that accepts batches, the offset after them.
    pub(crate) synced_offset: Offset,
    /// In a Raft snapshot, the encoded log state from which the receiver starts again.
    pub(crate) summary: Vec<u8>,
}

/// Why bytes are not a message. Their connection is to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The bytes end too early.
    #[error("the message is shorter than its head says")]
    Length,
    /// The head was damaged.
    #[error("the checksum of the message's head does not match")]
    Checksum,
    /// No broker of this version sends such a head.
    #[error("the message has an unknown kind or flag, or no term")]
    Head,
    /// A batch was damaged.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The batches are not a part of the group's log.
    #[error("the message's batches belong to another shard, or do not follow each other")]
    Order,
}

impl Message {
    /// The shard that it is about.
    pub const fn group(&self) -> ShardKey {
        self.group
    }

    /// The replica that sends it.
    pub const fn sender(&self) -> ReplicaId {
        ReplicaId(self.head.from)
    }

    /// The replica that is to get it.
    pub const fn receiver(&self) -> ReplicaId {
        ReplicaId(self.head.to)
    }

    /// Whether it should overtake the messages that carry batches.
    pub fn is_urgent(&self) -> bool {
        !matches!(
            self.head.msg_type,
            MessageType::MsgAppend | MessageType::MsgSnapshot
        )
    }

    pub(crate) fn is_from_leader(&self) -> bool {
        !self.is_urgent() || self.head.msg_type == MessageType::MsgHeartbeat
    }

    /// Whether it is a follower's response that it has synced batches. Nearly all urgent messages of a busy shard are such.
    pub fn accepts_batches(&self) -> bool {
        self.head.msg_type == MessageType::MsgAppendResponse && !self.head.reject
    }

    /// What an append says about its sender's log: the log index, the term and the end offset of the batch before its batches, and of
    /// each of those. An append without batches names no offset.
    pub(crate) fn ends(&self) -> impl Iterator<Item = (u64, Term, Option<Offset>)> {
        let first_offset = self.batches.first().map(Batch::base_offset);
        let before = (self.head.index, Term(self.head.log_term), first_offset);
        let own = (self.head.index + 1..).zip(&self.batches);
        std::iter::once(before)
            .chain(own.map(|(index, batch)| (index, batch.stamp().term, Some(batch.next_offset()))))
    }

    /// Its length in bytes, with the batches.
    pub fn encoded_len(&self) -> usize {
        COUNTS_AT + 12 + self.summary.len() + self.batches.iter().map(|batch| 4 + batch.len()).sum::<usize>()
    }

    /// The term and the candidate, if the message shows how its sender has voted.
    pub fn vote(&self) -> Option<(Term, ReplicaId)> {
        let kind = self.head.msg_type;
        let term = Term(self.head.term);
        if kind == MessageType::MsgRequestVote {
            return Some((term, self.sender()));
        }
        (kind == MessageType::MsgRequestVoteResponse && !self.head.reject).then(|| (term, self.receiver()))
    }

    /// Appends the head to `out`, and returns the batches that are to be sent after it.
    pub fn encode(&self, out: &mut Vec<u8>) -> &[Batch] {
        let head = &self.head;
        let start = out.len();
        out.put_u8(KINDS.iter().take_while(|kind| **kind != head.msg_type).count() as u8);
        out.put_u8(
            u8::from(head.reject) * REJECTS + u8::from(head.context == TRANSFER_CONTEXT) * IS_TRANSFER,
        );
        out.put_u8(self.health as u8);
        out.put_u128_le(self.group.incarnation.0);
        out.put_u32_le(self.group.shard.0);
        for field in [
            head.from,
            head.to,
            head.term,
            head.index,
            head.log_term,
            head.commit,
            head.commit_term,
            head.reject_hint,
            self.synced_offset.0,
        ] {
            out.put_u64_le(field);
        }
        out.put_u32_le(self.summary.len() as u32);
        out.put_u32_le(self.batches.len() as u32);
        out.put_slice(&self.summary);
        self.batches
            .iter()
            .for_each(|batch| out.put_u32_le(batch.len() as u32));
        out.put_u32_le(checksum(&out[start..]));
        &self.batches
    }

    /// Takes the first message off `bytes`, and checks it. Its batches are not copied.
    pub fn decode(bytes: &mut Bytes) -> Result<Self, MessageError> {
        let mut counts = bytes.get(COUNTS_AT..COUNTS_AT + 8).ok_or(MessageError::Length)?;
        let summary = counts.get_u32_le();
        let count = counts.get_u32_le();
        let head = take(
            bytes,
            COUNTS_AT as u64 + 12 + u64::from(summary) + 4 * u64::from(count),
        )?;
        let (mut rest, mut sum) = head.split_at(head.len() - 4);
        if sum.get_u32_le() != checksum(rest) {
            return Err(MessageError::Checksum);
        }
        let kind = rest.get_u8();
        let flags = rest.get_u8();
        let health = *Health::ALL
            .get(usize::from(rest.get_u8()))
            .ok_or(MessageError::Head)?;
        let group = ShardKey {
            incarnation: Incarnation(rest.get_u128_le()),
            shard: ShardId(rest.get_u32_le()),
        };
        let head = eraftpb::Message {
            msg_type: *KINDS.get(usize::from(kind)).ok_or(MessageError::Head)?,
            reject: flags & REJECTS != 0,
            context: Bytes::from_static(if flags & IS_TRANSFER == 0 {
                b""
            } else {
                TRANSFER_CONTEXT
            }),
            from: rest.get_u64_le(),
            to: rest.get_u64_le(),
            term: rest.get_u64_le(),
            index: rest.get_u64_le(),
            log_term: rest.get_u64_le(),
            commit: rest.get_u64_le(),
            commit_term: rest.get_u64_le(),
            reject_hint: rest.get_u64_le(),
            ..Default::default()
        };
        // The library would treat a message without a term as a local one. Counting on from a huge term or index would overflow.
        if !(1..=MAX_INDEX).contains(&head.term) || head.index > MAX_INDEX || flags > REJECTS + IS_TRANSFER {
            return Err(MessageError::Head);
        }
        let synced_offset = Offset(rest.get_u64_le());
        let (summary, mut rest) = rest[8..].split_at(summary as usize);
        let batches = (0..count)
            .map(|_| Ok(Batch::check(take(bytes, rest.get_u32_le().into())?)?))
            .collect::<Result<_, MessageError>>()?;
        let message = Self {
            group,
            head,
            batches,
            health,
            synced_offset,
            summary: summary.to_vec(),
        };
        message
            .is_in_order()
            .then_some(message)
            .ok_or(MessageError::Order)
    }

    fn is_in_order(&self) -> bool {
        let mut term = Term(self.head.log_term);
        let mut offset = None;
        self.batches.iter().all(|batch| {
            let stamp = batch.stamp();
            let follows = (stamp.incarnation, stamp.shard) == (self.group.incarnation, self.group.shard)
                && stamp.previous_term == term
                && (term..=Term(self.head.term)).contains(&stamp.term)
                && offset.is_none_or(|offset| offset == stamp.base_offset);
            term = stamp.term;
            offset = Some(batch.next_offset());
            follows
        })
    }
}

fn take(bytes: &mut Bytes, length: u64) -> Result<Bytes, MessageError> {
    (length <= bytes.len() as u64)
        .then(|| bytes.split_to(length as usize))
        .ok_or(MessageError::Length)
}

fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

#[cfg(test)]
mod tests {
    use felix_wire::{IncomingBatch, Nanos, Stamp};

    use super::*;
    use crate::Members;

    /// An append of two batches, of which the second has this stamp.
    fn append(second: Stamp) -> Vec<u8> {
        let message = Message {
            group: ShardKey {
                incarnation: Incarnation(0),
                shard: ShardId(0),
            },
            head: eraftpb::Message {
                msg_type: MessageType::MsgAppend,
                term: 1,
                ..Default::default()
            },
            batches: [Stamp::default(), second]
                .map(|stamp| {
                    IncomingBatch::control(Nanos(1), b"any", &[])
                        .unwrap()
                        .stamp(&stamp)
                })
                .into(),
            health: Health::Healthy,
            synced_offset: Offset::ZERO,
            summary: Vec::new(),
        };
        let mut bytes = Vec::new();
        for batch in message.encode(&mut bytes) {
            bytes.extend(batch.bytes());
        }
        bytes
    }

    #[test]
    fn only_whole_messages_with_batches_in_a_row_are_taken() {
        let decode = |bytes: &[u8]| Message::decode(&mut Bytes::copy_from_slice(bytes)).map(drop);
        let next = Stamp {
            base_offset: Offset(1),
            ..Stamp::default()
        };
        let good = append(next);
        assert_eq!(decode(&good), Ok(()));
        for at in 0..good.len() {
            let mut flipped = good.clone();
            flipped[at] ^= 1;
            assert!(
                decode(&flipped).is_err() && decode(&good[..at]).is_err(),
                "byte {at}"
            );
        }
        for wrong in [
            Stamp::default(),
            Stamp {
                shard: ShardId(1),
                ..next
            },
            Stamp {
                term: Term(2),
                ..next
            },
            Stamp {
                previous_term: Term(1),
                ..next
            },
        ] {
            assert_eq!(decode(&append(wrong)), Err(MessageError::Order));
        }
    }

    /// Each field has a value of its own, so that two fields cannot be swapped unnoticed.
    fn sample(msg_type: MessageType, health: Health) -> Message {
        let stamp = Stamp {
            incarnation: Incarnation(11),
            shard: ShardId(12),
            term: Term(8),
            previous_term: Term(7),
            ..Stamp::default()
        };
        let batch = Members::of([ReplicaId(1), ReplicaId(2)].into())
            .to_batch(Nanos(1))
            .stamp(&stamp);
        let is = |kind| msg_type == kind;
        Message {
            group: ShardKey {
                incarnation: stamp.incarnation,
                shard: stamp.shard,
            },
            head: eraftpb::Message {
                msg_type,
                from: 1,
                to: 2,
                term: 9,
                index: 3,
                log_term: 7,
                commit: 4,
                commit_term: 5,
                reject: is(MessageType::MsgAppendResponse),
                reject_hint: 6,
                context: Bytes::from_static(if is(MessageType::MsgRequestVote) {
                    TRANSFER_CONTEXT
                } else {
                    b""
                }),
                ..Default::default()
            },
            batches: Vec::from_iter(is(MessageType::MsgAppend).then_some(batch)),
            health,
            synced_offset: Offset(10),
            summary: if is(MessageType::MsgSnapshot) {
                b"summary".into()
            } else {
                Vec::new()
            },
        }
    }

    #[test]
    fn messages_have_the_bytes_of_the_last_release() {
        let healths = [
            Health::Healthy,
            Health::Retired,
            Health::Full,
            Health::Hung,
            Health::Failed,
        ];
        // Kinds that are added later come after these.
        for (kind, health) in KINDS.iter().take(10).zip(healths.into_iter().cycle()) {
            let message = sample(*kind, health);
            let mut sent = Vec::new();
            for batch in message.encode(&mut sent) {
                sent.extend(batch.bytes());
            }
            let path = format!("../../tests/released/0.7.0/peers/replica/{kind:?}.bin");
            let released = std::fs::read(path).unwrap();
            assert_eq!(sent, released, "{kind:?}");
            let read = Message::decode(&mut released.into()).unwrap();
            assert_eq!(format!("{read:?}"), format!("{message:?}"));
        }
    }
}
