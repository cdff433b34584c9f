//! Copies a log to another volume while it is being written, when a durable shard moves. An [`Export`] produces pieces, and an
//! [`Import`] consumes them in the same order.
//!
//! Each batch keeps its location, and damage stays damage. Each segment arrives as a file of its own. A direct segment
//! arrives in format 1, with zeros in place of its
//! header, its padding and its damage.

mod export;
mod import;
mod rebuild;

use std::time::Duration;

use bytes::{Buf, BufMut};
use felix_wire::Offset;

use crate::formats::frame::Location;
pub use export::Export;
pub use import::Import;
pub use rebuild::Rebuild;

/// The header that precedes the bytes of a piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Header {
    /// Retention has removed the segments below this offset.
    first: Offset,
    /// Where the bytes belong, or where the log ends.
    location: Location,
    content: Content,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    /// Bytes of a segment, of which more may follow.
    Part,
    /// The last bytes of a closed segment, with the segment's age. The importer sets the file's modification time from it.
    LastPart(Duration),
    /// The state file, which completes the log.
    State,
}

impl Header {
    fn before(self, bytes: &[u8]) -> Vec<u8> {
        let (kind, age) = match self.content {
            Content::Part => (0, Duration::ZERO),
            Content::LastPart(age) => (1, age),
            Content::State => (2, Duration::ZERO),
        };
        let mut piece = Vec::new();
        piece.put_u64_le(self.first.0);
        self.location.encode(&mut piece);
        piece.put_u8(kind);
        piece.put_u64_le(age.as_nanos().try_into().unwrap_or(u64::MAX));
        piece.put_slice(bytes);
        piece
    }

    fn decode(piece: &mut &[u8]) -> Option<Self> {
        Some(Self {
            first: Offset(piece.try_get_u64_le().ok()?),
            location: Location::decode(piece)?,
            content: match (piece.try_get_u8().ok()?, piece.try_get_u64_le().ok()?) {
                (0, _) => Content::Part,
                (1, age) => Content::LastPart(Duration::from_nanos(age)),
                (2, _) => Content::State,
                _ => return None,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_have_the_bytes_of_the_last_release() {
        for (name, content) in [
            ("part", Content::Part),
            ("last-part", Content::LastPart(Duration::from_nanos(4))),
            ("state", Content::State),
        ] {
            let header = Header {
                first: Offset(1),
                location: Location::start_of(Offset(2)).plus(3),
                content,
            };
            let path = format!("../../tests/released/0.7.0/peers/move/{name}.bin");
            let released = std::fs::read(path).unwrap();
            assert_eq!(header.before(b"bytes of a file"), released);
            let mut rest = &released[..];
            assert_eq!(
                (Header::decode(&mut rest), rest),
                (Some(header), &b"bytes of a file"[..])
            );
        }
    }
}
