//! [`Backlog`]: the records that wait for the task, copied into chunks so that a record needs no allocation. It is pure.

use std::collections::VecDeque;
use std::ops::Range;

use felix_wire::{Header, Nanos};

use crate::record::Record;

/// The bytes of a chunk. A larger record has its own.
const CHUNK_BYTES: usize = 64 << 10;

/// Records in their order, up to a limit of bytes.
pub(super) struct Backlog {
    chunks: VecDeque<Chunk>,
    /// An empty chunk, which saves a busy publisher the allocations.
    spare: Option<Chunk>,
    /// It includes the chunk that the task has taken.
    held_bytes: usize,
    max_bytes: usize,
}

/// Some records. Their bytes stand in this order: key, value, and the name and value of each header.
#[derive(Default)]
pub(super) struct Chunk {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    /// The lengths of each header's name and value.
    headers: Vec<(usize, usize)>,
}

struct Entry {
    timestamp: Nanos,
    start: usize,
    key_len: Option<usize>,
    /// `None` for a tombstone.
    value_len: Option<usize>,
    headers: Range<usize>,
}

impl Backlog {
    pub(super) const fn new(max_bytes: usize) -> Self {
        Self {
            chunks: VecDeque::new(),
            spare: None,
            held_bytes: 0,
            max_bytes,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Copies a record, unless it does not fit. Its timestamp is `now` if it has none.
    pub(super) fn push(&mut self, record: &Record<'_>, now: Nanos) -> bool {
        let size = record.size();
        let charged = size + size_of::<Entry>() + record.wire_headers().len() * size_of::<(usize, usize)>();
        if self.held_bytes + charged > self.max_bytes {
            return false;
        }
        self.held_bytes += charged;
        let has_space = |chunk: &&mut Chunk| chunk.held_bytes() + charged <= CHUNK_BYTES;
        if let Some(chunk) = self.chunks.back_mut().filter(has_space) {
            chunk.push(record, now);
        } else {
            let mut chunk = self.spare.take().unwrap_or_default();
            chunk.bytes.reserve_exact(size);
            chunk.push(record, now);
            self.chunks.push_back(chunk);
        }
        true
    }

    /// The oldest records. They count until they are [released](Self::release).
    pub(super) fn take(&mut self) -> Option<Chunk> {
        self.chunks.pop_front()
    }

    pub(super) fn release(&mut self, mut chunk: Chunk) {
        let bytes = chunk.held_bytes();
        self.held_bytes -= bytes;
        if bytes <= CHUNK_BYTES {
            chunk.bytes.clear();
            chunk.entries.clear();
            chunk.headers.clear();
            self.spare = Some(chunk);
        }
    }
}

impl Chunk {
    pub(super) const fn len(&self) -> usize {
        self.entries.len()
    }

    const fn held_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(self.entries.as_slice()) + size_of_val(self.headers.as_slice())
    }

    fn push(&mut self, record: &Record<'_>, now: Nanos) {
        let (start, first_header) = (self.bytes.len(), self.headers.len());
        let mut append = |part: &[u8]| {
            self.bytes.extend_from_slice(part);
            part.len()
        };
        let key_len = record.key_bytes().map(&mut append);
        let value_len = record.value_bytes().map(&mut append);
        for header in record.wire_headers() {
            self.headers
                .push((append(header.name.as_bytes()), append(header.value)));
        }
        self.entries.push(Entry {
            timestamp: record.given_timestamp().unwrap_or(now),
            start,
            key_len,
            value_len,
            headers: first_header..self.headers.len(),
        });
    }

    /// The record with this index. Its headers are put into `headers`, which a caller keeps for all records.
    pub(super) fn record<'a: 'b, 'b>(&'a self, index: usize, headers: &'b mut Vec<Header<'a>>) -> Record<'b> {
        let entry = &self.entries[index];
        let mut rest = &self.bytes[entry.start..];
        let mut next = |len: usize| rest.split_off(..len).unwrap_or_default();
        let record = match (entry.key_len.map(&mut next), entry.value_len.map(&mut next)) {
            (Some(key), Some(value)) => Record::new(value).key(key),
            (None, Some(value)) => Record::new(value),
            (key, None) => Record::deletion(key.unwrap_or_default()),
        };
        headers.clear();
        for &(name_len, value_len) in &self.headers[entry.headers.clone()] {
            headers.push(Header {
                name: str::from_utf8(next(name_len)).unwrap_or_default(),
                value: next(value_len),
            });
        }
        record.headers(headers).exact_timestamp(entry.timestamp)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_whole_and_in_order() {
        let large = vec![7; 2 * CHUNK_BYTES];
        let records = [
            Record::new(""),
            Record::new("value")
                .key("")
                .header("größe", "1")
                .header("empty", ""),
            Record::new(&large).exact_timestamp(Nanos(3)),
            Record::deletion("key").header("why", "gone"),
        ];
        let mut backlog = Backlog::new(1 << 20);
        assert!(records.iter().all(|record| backlog.push(record, Nanos(9))));
        let mut expected = records.iter();
        while let Some(chunk) = backlog.take() {
            for index in 0..chunk.len() {
                let mut headers = Vec::new();
                let (found, given) = (chunk.record(index, &mut headers), expected.next().unwrap());
                assert_eq!(found.key_bytes(), given.key_bytes());
                assert_eq!(found.value_bytes(), given.value_bytes());
                assert!(found.wire_headers().eq(given.wire_headers()));
                assert_eq!(
                    found.given_timestamp(),
                    given.given_timestamp().or(Some(Nanos(9)))
                );
            }
            backlog.release(chunk);
        }
        assert_eq!((expected.len(), backlog.held_bytes), (0, 0));
    }

    #[test]
    fn even_empty_records_fill_it_until_they_are_released() {
        let mut backlog = Backlog::new(10 * size_of::<Entry>());
        let fill = |backlog: &mut Backlog| {
            (0..100)
                .filter(|_| backlog.push(&Record::new(""), Nanos(0)))
                .count()
        };
        assert_eq!(fill(&mut backlog), 10);
        let chunk = backlog.take().unwrap();
        assert_eq!(fill(&mut backlog), 0);
        backlog.release(chunk);
        assert_eq!(fill(&mut backlog), 10);
    }
}
