//! The headers of a dead letter, which the broker writes and a redrive reads.
//!
//! A dead letter has the key, value, timestamp and headers of its record, and then [`DEAD_LETTER_HEADER`], which says where it came from.

mod progress;
mod stream;

use felix_wire::{DEAD_LETTER_HEADER, Header, Incarnation, MAX_RECORD_HEADERS};
use jiff::Timestamp;

pub use progress::{has_waiting_letter, progress_name};
pub use stream::{UnsuitableStream, check_stream};

/// The field of the header's JSON that gives the length of a displaced header's name.
pub const DISPLACED_NAME_BYTES: &str = "displaced_name_bytes";
/// The most bytes of a reason in the JSON. With the longest names, the header then stays within its allowance.
const MAX_REASON_BYTES: usize = 400;

/// Where a dead letter comes from, and why.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// The record's stream.
    pub stream: &'a str,
    /// Its shard.
    pub shard: u32,
    /// Its offset.
    pub offset: u64,
    /// The shard's incarnation to which the offset belongs.
    pub incarnation: Incarnation,
    /// The group in which it has failed.
    pub group: &'a str,
    /// How often it was tried.
    pub attempts: u32,
    /// For people. It is shortened if necessary.
    pub reason: &'a str,
    /// When it has failed.
    pub failed_at: Timestamp,
}

impl Origin<'_> {
    /// Those of a record's headers that its dead letter keeps, and the value of the [`DEAD_LETTER_HEADER`] that follows them. The header
    /// of an earlier dead letter is replaced, so that records do not grow with each round.
    pub fn headers<'h>(&self, of_record: impl Iterator<Item = Header<'h>>) -> (Vec<Header<'h>>, Vec<u8>) {
        let (earlier, mut kept): (Vec<_>, Vec<_>) =
            of_record.partition(|header| header.name == DEAD_LETTER_HEADER);
        let displaced = if kept.len() >= MAX_RECORD_HEADERS {
            kept.pop().map(|header| (header.name.as_bytes(), header.value))
        } else {
            earlier.first().and_then(|header| displaced_header(header.value))
        };
        let mut origin = serde_json::json!({
            "stream": self.stream,
            "shard": self.shard,
            "offset": self.offset,
            "group": self.group,
            "incarnation": self.incarnation.to_string(),
            "attempts": self.attempts,
            "reason": shortened(self.reason),
            "failed_at": format!("{:.3}", self.failed_at),
        });
        let mut rest = Vec::new();
        if let Some((name, value)) = displaced {
            origin[DISPLACED_NAME_BYTES] = name.len().into();
            rest = [b"\n", name, value].concat();
        }
        (kept, [origin.to_string().into_bytes(), rest].concat())
    }
}

/// As much of a reason as a dead letter takes.
pub fn shortened(reason: &str) -> String {
    let mut bytes = 0;
    let fits = |character: &char| {
        bytes += match character {
            '"' | '\\' | '\n' | '\t' => 2,
            ..' ' => 6,
            other => other.len_utf8(),
        };
        bytes <= MAX_REASON_BYTES
    };
    reason.chars().take_while(fits).collect()
}

/// The name and value of the header that the value of a dead-letter header carries, if any.
fn displaced_header(value: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = value.splitn(2, |byte| *byte == b'\n');
    let origin: serde_json::Value = serde_json::from_slice(parts.next()?).ok()?;
    let name_bytes = usize::try_from(origin.get(DISPLACED_NAME_BYTES)?.as_u64()?).ok()?;
    parts.next()?.split_at_checked(name_bytes)
}
