//! Follows the frames in the bytes of a forwarded QUIC stream, so that it can be ended between two of them.

use felix_wire::FRAME_HEAD_LEN;

#[derive(Debug, Default)]
pub(super) struct Boundaries {
    head: [u8; FRAME_HEAD_LEN],
    /// The bytes of the next head that have passed.
    head_len: usize,
    /// The bytes of the current body that have not.
    body_left: usize,
}

impl Boundaries {
    pub(super) const fn is_between_frames(&self) -> bool {
        self.head_len == 0 && self.body_left == 0
    }

    pub(super) fn pass(&mut self, mut bytes: &[u8]) {
        loop {
            let of_body = self.body_left.min(bytes.len());
            self.body_left -= of_body;
            let Some((&byte, rest)) = bytes[of_body..].split_first() else {
                return;
            };
            self.head[self.head_len] = byte;
            self.head_len = (self.head_len + 1) % FRAME_HEAD_LEN;
            if self.head_len == 0 {
                // The kind is for the leader to judge, which may be of a later release.
                let [_, _, length @ ..] = self.head;
                self.body_left = u32::from_le_bytes(length) as usize;
            }
            bytes = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{Frame, Offset, Reply};

    use super::*;
    use crate::refusal::encode;

    #[test]
    fn the_ends_of_frames_are_found_in_pieces_of_any_size() {
        let reply = Frame::Reply(Reply {
            offset: Offset(7),
            value: vec![1; 300].into(),
        });
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        for frame in [&reply, &Frame::LeaveGroup, &reply] {
            bytes.extend(encode(frame));
            ends.push(bytes.len());
        }
        for size in 1..=bytes.len() {
            let mut boundaries = Boundaries::default();
            let mut passed = 0;
            for piece in bytes.chunks(size) {
                boundaries.pass(piece);
                passed += piece.len();
                assert_eq!(boundaries.is_between_frames(), ends.contains(&passed));
            }
        }
    }
}
