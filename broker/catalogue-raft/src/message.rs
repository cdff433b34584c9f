//! The encoding of Raft's messages. It has no sender and no receiver, because the connection identifies them.

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};

use crate::codec::{Reader, Writer};

/// A message type is encoded as its position in this list.
const KINDS: [MessageType; 13] = [
    MessageType::MsgPropose,
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
    MessageType::MsgTimeoutNow,
];

/// Returns `None` for a local message type, which is never sent.
pub(crate) fn encode(message: &Message) -> Option<Vec<u8>> {
    let kind = KINDS.iter().position(|kind| *kind == message.msg_type)?;
    let mut out = Writer::default();
    out.numbers([kind as u64, message.term, message.log_term, message.index]);
    out.numbers([
        message.commit,
        message.commit_term,
        message.reject.into(),
        message.reject_hint,
    ]);
    out.bytes(&message.context);
    out.entries(&message.entries);
    if message.msg_type == MessageType::MsgSnapshot {
        let metadata = message.get_snapshot().get_metadata();
        out.numbers([metadata.index, metadata.term]);
        out.members(metadata.get_conf_state());
        out.bytes(&message.get_snapshot().data);
    }
    Some(out.0)
}

pub(crate) fn decode(bytes: &[u8]) -> Option<Message> {
    let mut fields = Reader(bytes);
    let mut message = Message {
        msg_type: *KINDS.get(usize::try_from(fields.number()?).ok()?)?,
        term: fields.number()?,
        log_term: fields.number()?,
        index: fields.number()?,
        commit: fields.number()?,
        commit_term: fields.number()?,
        reject: fields.number()? != 0,
        reject_hint: fields.number()?,
        context: Bytes::copy_from_slice(fields.bytes()?),
        ..Message::default()
    };
    message.entries = fields.entries(message.index)?.into();
    if message.msg_type == MessageType::MsgSnapshot {
        let metadata = message.mut_snapshot().mut_metadata();
        metadata.index = fields.number()?;
        metadata.term = fields.number()?;
        metadata.set_conf_state(fields.members()?);
        message.mut_snapshot().data = Bytes::copy_from_slice(fields.bytes()?);
    }
    let needs_entry = matches!(
        message.msg_type,
        MessageType::MsgPropose | MessageType::MsgReadIndex
    );
    (!needs_entry || message.entries.len() == 1).then_some(message)
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::{Entry, EntryType};

    use super::*;
    use crate::voters::MembershipChange;

    #[test]
    fn messages_round_trip_and_no_length_is_trusted() {
        for msg_type in KINDS {
            let entry = Entry {
                index: 4,
                term: 2,
                data: "change".into(),
                ..Entry::default()
            };
            let message = Message {
                msg_type,
                term: 2,
                index: 3,
                entries: vec![entry].into(),
                ..Message::default()
            };
            let bytes = encode(&message).unwrap();
            assert_eq!(decode(&bytes).unwrap().entries, message.entries);
            assert_eq!(encode(&decode(&bytes).unwrap()).unwrap(), bytes);
            for position in 0..bytes.len() {
                assert_eq!(decode(&bytes[..position]), None);
                let mut damaged = bytes.clone();
                damaged[position] = 0xff;
                assert_ne!(decode(&damaged), decode(&bytes));
            }
        }
    }

    /// Each field has a value of its own, so that two fields cannot be swapped unnoticed.
    fn sample(msg_type: MessageType) -> Message {
        let entry = |index| Entry {
            index,
            term: 2,
            ..Entry::default()
        };
        let mut entries = vec![Entry {
            data: "change".into(),
            ..entry(4)
        }];
        if msg_type == MessageType::MsgAppend {
            let steps = [
                MembershipChange::Promote(21),
                MembershipChange::MakeLearner(22),
                MembershipChange::Remove(23),
            ];
            entries.extend(steps.into_iter().zip(5..).map(|(step, index)| Entry {
                entry_type: EntryType::EntryConfChange,
                context: step.encode().into(),
                ..entry(index)
            }));
        }
        let mut message = Message {
            msg_type,
            term: 9,
            log_term: 8,
            index: 3,
            commit: 7,
            commit_term: 6,
            reject: true,
            reject_hint: 5,
            context: "context".into(),
            entries: entries.into(),
            ..Message::default()
        };
        if msg_type == MessageType::MsgSnapshot {
            let metadata = message.mut_snapshot().mut_metadata();
            metadata.index = 11;
            metadata.term = 10;
            metadata.set_conf_state((vec![1, 2, 3], vec![4]).into());
            message.mut_snapshot().data = "document".into();
        }
        message
    }

    #[test]
    fn messages_have_the_bytes_of_the_last_release() {
        // Types that are added later must follow these.
        for kind in KINDS.iter().take(13) {
            let path = format!("../../tests/released/0.7.0/peers/catalogue-raft/{kind:?}.bin");
            let released = std::fs::read(path).unwrap();
            assert_eq!(decode(&released), Some(sample(*kind)));
            assert_eq!(encode(&sample(*kind)), Some(released));
        }
    }
}
