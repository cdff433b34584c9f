//! [`DeadLetter`]: a dead letter with its parsed header, and the job that it holds. It is pure.

use felix_client::{DEAD_LETTER_HEADER, Incarnation, Nanos, Received, ReceivedRef, Record};
use jiff::Timestamp;
use serde::Deserialize;

/// The JSON in a dead letter's header. Members of older releases leave out the optional fields.
#[derive(Default, Deserialize)]
pub(crate) struct Origin {
    pub(crate) stream: String,
    pub(crate) group: String,
    pub(crate) shard: u32,
    pub(crate) offset: u64,
    pub(crate) incarnation: Option<String>,
    pub(crate) reason: Option<String>,
    pub(crate) failed_at: Option<Timestamp>,
    pub(crate) displaced_name_bytes: Option<usize>,
}

pub(crate) struct DeadLetter {
    pub(crate) record: Received,
    pub(crate) stored_at: Nanos,
    pub(crate) origin: Origin,
    /// Whether this run has handed it back, published it again or discarded it.
    pub(crate) is_done: bool,
}

impl DeadLetter {
    /// `None` unless the record is a dead letter.
    pub(crate) fn parse(record: &ReceivedRef<'_>, stored_at: Nanos) -> Option<Self> {
        let record = record.to_received();
        let header = record.headers.get(DEAD_LETTER_HEADER)?;
        let origin = serde_json::from_slice(header.split(|byte| *byte == b'\n').next()?).ok()?;
        Some(Self {
            record,
            stored_at,
            origin,
            is_done: false,
        })
    }

    pub(crate) fn is_of(&self, stream: &str, group: &str) -> bool {
        self.origin.stream == stream && self.origin.group == group
    }

    /// The incarnation of the original record's shard, if the member knew it.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        let incarnation = self.origin.incarnation.as_ref()?.parse().ok()?;
        (incarnation != Incarnation::default()).then_some(incarnation)
    }

    /// When the job failed. For a letter that does not tell, that is when the letter was stored.
    pub(crate) fn failed_at(&self) -> Nanos {
        let told = self.origin.failed_at.map(Timestamp::as_nanosecond);
        told.and_then(|nanos| nanos.try_into().ok())
            .map_or(self.stored_at, Nanos)
    }

    /// A copy of the original record.
    pub(crate) fn job(&self) -> Record<'_> {
        let record = &self.record;
        let mut job = match &record.key {
            Some(key) if record.deletes => Record::deletion(key.clone()),
            Some(key) => Record::new(record.value.clone()).key(key.clone()),
            None => Record::new(record.value.clone()),
        };
        for header in record.headers.iter() {
            if header.name != DEAD_LETTER_HEADER {
                job = job.header(header.name, header.value);
            } else if let Some((name, value)) = self.displaced_header(header.value) {
                job = job.header(name, value);
            }
        }
        job.exact_timestamp(record.timestamp)
    }

    /// The name and value of the header that has made room for the letter's own, whose value is `header`.
    fn displaced_header<'a>(&self, header: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
        let rest = header.splitn(2, |byte| *byte == b'\n').nth(1)?;
        let (name, value) = rest.split_at_checked(self.origin.displaced_name_bytes?)?;
        Some((str::from_utf8(name).ok()?, value))
    }

    /// A letter in shard 0 that was stored at this time.
    #[cfg(test)]
    pub(crate) fn at(offset: u64, stored_at: u64) -> Self {
        let record = Received {
            shard: 0,
            offset,
            timestamp: Nanos(0),
            key: None,
            value: bytes::Bytes::new(),
            deletes: false,
            headers: felix_client::ReceivedHeaders::default(),
        };
        Self {
            record,
            stored_at: Nanos(stored_at),
            origin: Origin::default(),
            is_done: false,
        }
    }
}
