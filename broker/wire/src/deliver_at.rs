//! The time for which a record is scheduled: how its header is read, and whether a stream keeps the record for so long.

use core::{ops::Range, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::Fields;
use crate::frame::DecodeError;
use crate::ids::Nanos;
use crate::record::{DEAD_LETTER_HEADER, DELIVER_AT_HEADER, Header};

/// A job has to be due this long before retention may remove its record, so that a member can still take it.
const RETENTION_MARGIN: Duration = Duration::from_secs(1);

/// The years 2001 to 2286 in seconds, if they are read as milliseconds. The bounds are in nanoseconds.
const SECONDS_AS_MILLIS: Range<u64> = 1_000_000_000_000_000..10_000_000_000_000_000;

/// The error message for [`has_misread_deliver_at`].
pub const MISREAD_DELIVER_AT: &str = "the header felix.deliver-at is no number, or seems to count seconds; give the milliseconds since 1970 as decimal digits";

/// Tells a member of a shared group for how long it may postpone a job. It comes before the first jobs, and after each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The age at which the stream removes records, counted from the append time of their batch.
    pub seconds: u64,
}

impl Retention {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let seconds = Fields::new(body).u64("seconds")?;
        Ok(Self { seconds })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.seconds);
    }
}

/// The time in a record's [`DELIVER_AT_HEADER`]. Of several the last one counts, because a publisher may have appended it to the
/// headers of an earlier record. `None` if there is none, or its value is no number.
pub fn deliver_at<'a>(headers: impl Iterator<Item = Header<'a>>) -> Option<Nanos> {
    let last = headers.filter(|header| header.name == DELIVER_AT_HEADER).last()?;
    parse(last.value)
}

/// The time until which a stream has to keep a record that is published with these headers. That is its [`deliver_at`], unless a
/// [`DEAD_LETTER_HEADER`] follows. The time then belongs to the letter's source, and no dead letter may be refused for it.
#[inline]
pub fn needed_until<'a>(headers: impl Iterator<Item = Header<'a>>) -> Option<Nanos> {
    let mut time = None;
    for header in headers {
        if header.name == DELIVER_AT_HEADER {
            time = parse(header.value);
        } else if header.name == DEAD_LETTER_HEADER {
            time = None;
        }
    }
    time
}

/// Whether a record that is published with these headers has a [`DELIVER_AT_HEADER`] that would be misread, so that its job would run at
/// once: no number, or a present time in seconds. The time of a dead letter's source does not count.
#[inline]
pub fn has_misread_deliver_at<'a>(headers: impl Iterator<Item = Header<'a>>) -> bool {
    let last = headers
        .filter(|header| matches!(header.name, DELIVER_AT_HEADER | DEAD_LETTER_HEADER))
        .last();
    last.filter(|header| header.name == DELIVER_AT_HEADER)
        .is_some_and(|header| parse(header.value).is_none_or(|time| SECONDS_AS_MILLIS.contains(&time.0)))
}

/// Whether a job is `due` before a retention of this `age` may remove its record, which was or will be stored at `stored`.
pub fn is_within_retention(due: Nanos, stored: Nanos, age: Duration) -> bool {
    Duration::from_nanos(due.0.saturating_sub(stored.0)) + RETENTION_MARGIN <= age
}

fn parse(value: &[u8]) -> Option<Nanos> {
    let millis: u64 = str::from_utf8(value).ok()?.parse().ok()?;
    Some(Nanos(millis.saturating_mul(1_000_000)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LETTER: (&str, &str) = (DEAD_LETTER_HEADER, "{}");

    fn at(value: &str) -> (&str, &str) {
        (DELIVER_AT_HEADER, value)
    }

    #[test]
    fn a_time_in_seconds_or_words_is_misread_unless_it_is_that_of_a_dead_letter() {
        for (headers, is_misread) in [
            (&[("trace", "soon")][..], false),
            (&[at("0")], false),
            (&[at("1800000000000")], false),
            (&[at("1800000000")], true),
            (&[at("2027-05-04T12:00Z")], true),
            (&[at("soon"), at("1800000000000")], false),
            (&[at("soon"), LETTER], false),
        ] {
            let each = headers.iter().map(|(name, value)| Header {
                name,
                value: value.as_bytes(),
            });
            assert_eq!(has_misread_deliver_at(each), is_misread, "{headers:?}");
        }
    }

    #[test]
    fn the_last_time_counts_and_that_of_a_dead_letter_binds_no_stream() {
        let five = Some(Nanos(5_000_000));
        let never = Some(Nanos(u64::MAX));
        for (headers, due, needed) in [
            (&[("trace", "5")][..], None, None),
            (&[at("9"), at("5"), ("trace", "7")], five, five),
            (&[at("5"), at("soon")], None, None),
            (&[at("18446744073709551615")], never, never),
            (&[at("5"), LETTER], five, None),
            (&[at("9"), LETTER, at("5")], five, five),
        ] {
            let each = headers.iter().map(|(name, value)| Header {
                name,
                value: value.as_bytes(),
            });
            assert_eq!(deliver_at(each.clone()), due, "{headers:?}");
            assert_eq!(needed_until(each), needed, "{headers:?}");
        }
    }

    #[test]
    fn a_job_has_to_be_due_before_its_record_reaches_the_age() {
        let second = |seconds: u64| Nanos(seconds * 1_000_000_000);
        let is_within = |due| is_within_retention(due, second(100), Duration::from_secs(60));
        let times = [second(0), second(159), second(160), Nanos(u64::MAX)];
        assert_eq!(times.map(is_within), [true, true, false, false]);
    }
}
