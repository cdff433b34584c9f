//! The buffer of frames that wait to be written to one QUIC stream of a link. Pure.

use bytes::{BufMut, Bytes};

use super::frames::{self, Frame, HEAD_BYTES, MESSAGE};

/// A smaller batch is copied, because that costs less than a chunk of its own.
const COPIED_BELOW: usize = 4 << 10;

#[derive(Default)]
pub(super) struct Outbox {
    /// Each entry has a run of small frames, and the large batch that follows them.
    closed: Vec<(Vec<u8>, Bytes)>,
    /// The small frames since the last large batch.
    open: Vec<u8>,
    /// This includes what was taken and is not written yet.
    bytes: usize,
}

impl Outbox {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether nothing waits to be taken.
    pub(super) const fn is_empty(&self) -> bool {
        self.closed.is_empty() && self.open.is_empty()
    }

    pub(super) fn push(&mut self, frame: &Frame) {
        let start = self.open.len();
        frame.encode(&mut self.open);
        self.bytes += self.open.len() - start;
    }

    /// Adds a message without batches, which `encode` appends.
    pub(super) fn push_head(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        self.push_message(|out| {
            encode(out);
            None
        });
    }

    /// Adds a message. `encode` appends its head and returns its batches.
    pub(super) fn push_message<B: IntoIterator<Item = Bytes>>(
        &mut self,
        encode: impl FnOnce(&mut Vec<u8>) -> B,
    ) {
        let index = self.closed.len();
        let start = self.open.len();
        self.open.put_bytes(0, HEAD_BYTES);
        let batches = encode(&mut self.open);
        let mut length = self.open.len() - start - HEAD_BYTES;
        for batch in batches {
            length += batch.len();
            if batch.len() < COPIED_BELOW {
                self.open.extend_from_slice(&batch);
            } else {
                self.closed.push((std::mem::take(&mut self.open), batch));
            }
        }
        let first = self
            .closed
            .get_mut(index)
            .map_or(&mut self.open, |(small, _)| small);
        first[start..start + HEAD_BYTES].copy_from_slice(&frames::head(MESSAGE, length));
        self.bytes += HEAD_BYTES + length;
    }

    /// Takes all that waits, with `first` before it.
    pub(super) fn take(&mut self, first: &Frame) -> Vec<Bytes> {
        let mut start = Vec::new();
        first.encode(&mut start);
        self.bytes += start.len();
        let mut chunks = Vec::with_capacity(2 * self.closed.len() + 2);
        chunks.push(Bytes::from(start));
        chunks.extend(
            self.closed
                .drain(..)
                .flat_map(|(small, batch)| [small.into(), batch]),
        );
        chunks.push(std::mem::take(&mut self.open).into());
        chunks.retain(|chunk| !chunk.is_empty());
        chunks
    }

    pub(super) const fn note_written(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::{frames::Splitter, *};

    const HEARTBEAT: Frame = Frame::Heartbeat {
        syncs: 1,
        shortages: 0,
    };

    #[test]
    fn small_messages_share_a_chunk_and_large_batches_are_not_copied() {
        let small = Bytes::from("small");
        let large = Bytes::from(vec![7; COPIED_BELOW]);
        let mut outbox = Outbox::default();
        let mut sent = vec![HEARTBEAT];
        for batches in [
            vec![small.clone()],
            vec![large.clone(), large.clone(), small],
            vec![],
        ] {
            sent.push(Frame::Message([&b"head"[..], &batches.concat()].concat().into()));
            outbox.push_message(|out| {
                out.put_slice(b"head");
                batches
            });
        }
        let chunks = outbox.take(&HEARTBEAT);
        let mut read = Vec::new();
        let shared: Vec<_> = chunks
            .iter()
            .map(|chunk| chunk.as_ptr() == large.as_ptr())
            .collect();
        assert_eq!(shared, [false, false, true, true, false]);
        Splitter::default().take(&chunks.concat(), &mut read).unwrap();
        assert_eq!(read, sent);
        assert_eq!(outbox.bytes(), chunks.concat().len());
    }
}
