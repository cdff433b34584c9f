//! The fuzz targets for messages from peers, for the framing of QUIC over TCP, for Kafka's protocol, and for the files of the catalogue's Raft group. `broker/fuzz` runs them. Each fails by
//! panicking.
#![allow(clippy::unwrap_used, reason = "a target fails by panicking")]

mod kafka;

use felix_catalogue::Catalogue;
use felix_catalogue_raft::{Document, Log, RaftNode, RollbackDetector};
use felix_quic::tcp::{Deframer, MAX_DATAGRAM_BYTES};

use super::peer_messages::MESSAGES;
use crate::{
    cluster::store::CatalogueState,
    peers::{protocol::CatalogueMessage, replication::frames::Splitter},
};

type Target = fn(&[u8]);

/// Every target with the name of its corpus.
pub const FUZZ_TARGETS: &[(&str, Target)] = &[
    ("peer-json", json),
    ("peer-frames", frames),
    ("catalogue-files", files),
    ("tcp-datagrams", tcp_datagrams),
    ("kafka-requests", kafka::requests),
    ("kafka-records", kafka::records),
    ("kafka-groups", kafka::stored_groups),
];

/// A JSON message of any type. What is parsed can be sent and parsed again.
fn json(input: &[u8]) {
    for (_, rewrite) in MESSAGES {
        if let Ok(message) = rewrite(input) {
            assert_eq!(rewrite(message.to_string().as_bytes()).unwrap(), message);
        }
    }
    let mut document =
        CatalogueState::decode(input).unwrap_or_else(|| CatalogueState(Catalogue::new("test").into()));
    document.apply(input);
    document.members();
}

/// The frames of replication, a [`CatalogueMessage`], or a Raft message of the catalogue.
fn frames(input: &[u8]) {
    let split = |size: usize| {
        let mut splitter = Splitter::default();
        let mut frames = Vec::new();
        let is_good = input
            .chunks(size)
            .all(|chunk| splitter.take(chunk, &mut frames).is_ok());
        (is_good, frames)
    };
    assert_eq!(split(usize::MAX), split(7));
    if let Ok(framed) = CatalogueMessage::decode(input.to_vec()) {
        assert_eq!(framed.encode(), input);
    }
    // raft-rs trusts its peers, and panics if they break the rules of Raft. This heartbeat halts the member, which then parses
    // messages but keeps them from raft-rs.
    let mut member = RaftNode::<CatalogueState>::open(1, Log::empty(), 0);
    member.receive(
        2,
        include_bytes!("../../../../tests/released/0.7.0/peers/catalogue-raft/MsgHeartbeat.bin"),
    );
    member.receive(2, input);
    assert!(member.take_output().is_err());
}

/// `cluster/group` or `cluster/marks`, without the checksum at its end.
fn files(input: &[u8]) {
    let file = [input, &crc32c::crc32c(input).to_le_bytes()].concat();
    if let Ok(log) = Log::<CatalogueState>::decode(&file) {
        log.newest_document();
    }
    if let Ok(marks) = RollbackDetector::decode(&file) {
        assert_eq!(RollbackDetector::decode(&marks.encode()), Ok(marks));
    }
}

/// The bytes of a client's TCP connection. The datagrams are the same however the bytes are split, and hold all bytes in order. The
/// input is repeated, so that a short one can fill the largest datagram.
fn tcp_datagrams(input: &[u8]) {
    let input = input.repeat((70_000 / input.len().max(1)).clamp(1, 100));
    let split = |size: usize| {
        let mut deframer = Deframer::default();
        let mut datagrams = Vec::new();
        let mut rest = &input[..];
        let mut outcome = Ok(());
        while outcome.is_ok() && !rest.is_empty() {
            let read = |buffer: &mut bytes::BytesMut| {
                let count = size.min(rest.len()).min(buffer.capacity() - buffer.len());
                assert!(count > 0);
                buffer.extend_from_slice(rest.split_off(..count).unwrap());
            };
            outcome = deframer.read(read, |datagram| datagrams.push(datagram));
        }
        (outcome, datagrams)
    };
    let whole = split(usize::MAX);
    assert_eq!(whole, split(501));
    let mut rest = &input[..];
    for datagram in whole.1 {
        let length = u16::try_from(datagram.len()).unwrap();
        assert!((1..=MAX_DATAGRAM_BYTES).contains(&length));
        rest = rest.strip_prefix(&u32::from(length).to_le_bytes()).unwrap();
        rest = rest.strip_prefix(&datagram[..]).unwrap();
    }
    let next = rest.first_chunk().map(|length| u32::from_le_bytes(*length));
    match whole.0 {
        Ok(()) => assert!(next.is_none_or(|length| rest.len() < 4 + length as usize)),
        Err(bad) => assert_eq!(next, Some(bad.0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fuzz_corpus_is_replayed() {
        for (name, target) in FUZZ_TARGETS {
            // One input on each line, in hexadecimal.
            let corpus = std::fs::read_to_string(format!("../fuzz/corpus/{name}.hex")).unwrap();
            assert!(!corpus.is_empty());
            for line in corpus.lines() {
                let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
                target(&Vec::from_iter((0..line.len()).step_by(2).map(byte)));
            }
        }
    }
}
