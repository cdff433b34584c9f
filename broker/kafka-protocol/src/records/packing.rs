//! Packs what a record of Felix cannot hold into one reserved header, and unpacks it for a consumer. `docs/internals/wire.md` has the format.
//!
//! The packed header lists all headers in their order. Those that the record holds itself are only referred to, so Felix's readers see
//! them as usual.

use std::borrow::Cow;

use felix_wire::{
    DEAD_LETTER_HEADER, Header, MAX_HEADER_NAME_BYTES, MAX_KEY_BYTES, MAX_RECORD_HEADERS, Record,
};

use super::varint;

/// Maximum number of headers of a Kafka record. It bounds the memory that one record takes while it is converted.
pub const MAX_HEADERS: usize = 16_384;

const PACKED_HEADER: &str = "felix.kafka";
const MAGIC: &[u8] = b"FLXH";
/// Felix itself reads the headers with this prefix, so they stay outside before all others.
const FELIX_PREFIX: &str = "felix.";
/// The headers that stay outside if some have to be packed. That leaves space for the packed header, and for that of a dead letter.
const MAX_OUTSIDE: usize = MAX_RECORD_HEADERS - 2;
/// An entry begins with the length of a name, or is one of these two.
const OUTSIDE: i64 = -1;
const OUTSIDE_AS_NULL: i64 = -2;

/// A header as Kafka's clients see it.
#[derive(Clone, Copy)]
pub(super) struct KafkaHeader<'a> {
    pub(super) name: &'a str,
    pub(super) value: Option<&'a [u8]>,
}

impl<'a> From<Header<'a>> for KafkaHeader<'a> {
    fn from(Header { name, value }: Header<'a>) -> Self {
        let value = Some(value);
        Self { name, value }
    }
}

impl KafkaHeader<'_> {
    /// Whether it can be a header of Felix. One that a Fetch would unpack cannot.
    #[inline]
    fn fits(&self) -> bool {
        (1..=MAX_HEADER_NAME_BYTES).contains(&self.name.len()) && Packed::parse(*self).is_none()
    }
}

/// The parts of a producer's record. The records of a batch use the same buffers in turn.
#[derive(Default)]
pub(super) struct Content<'a> {
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: Vec<KafkaHeader<'a>>,
    /// The value of the packed header; empty if there is none.
    pub(super) packed: Vec<u8>,
}

impl Content<'_> {
    /// Whether a record of Felix holds it, if the null values of headers become empty.
    #[inline]
    fn fits(&self) -> bool {
        (self.key.is_some() || self.value.is_some())
            && !self.has_long_key()
            && self.headers.len() <= MAX_RECORD_HEADERS
            && self.headers.iter().all(KafkaHeader::fits)
    }

    #[inline]
    pub(super) fn has_long_key(&self) -> bool {
        self.key.is_some_and(|key| key.len() > MAX_KEY_BYTES)
    }

    /// Packs what does not fit, and marks the null values. Felix's readers see all headers of a record that fits, as they did before
    /// there was a packed header. So if these take the last place, their null values stay empty.
    #[inline]
    pub(super) fn pack(&mut self) {
        let count = self.headers.len();
        if !self.fits() {
            self.pack_beyond(MAX_OUTSIDE);
        } else if count < MAX_RECORD_HEADERS && self.headers.iter().any(|header| header.value.is_none()) {
            self.pack_beyond(count);
        }
    }

    #[cold]
    fn pack_beyond(&mut self, max_outside: usize) {
        let is_null = self.key.is_none() && self.value.is_none();
        if is_null {
            self.value = Some(&[]);
        }
        let (key, key_rest) = self
            .key
            .map(|key| key.split_at(key.len().min(MAX_KEY_BYTES)))
            .unzip();
        self.key = key;
        let packed = &mut self.packed;
        packed.extend(MAGIC);
        packed.push(is_null.into());
        varint::put_bytes(packed, Some(key_rest.unwrap_or_default()));

        let is_of_felix = |header: &KafkaHeader<'_>| header.name.starts_with(FELIX_PREFIX);
        let of_felix = self.headers.iter().filter(|header| is_of_felix(header));
        let mut felix_places = of_felix.count().min(max_outside);
        let mut other_places = max_outside - felix_places;
        self.headers.retain(|header| {
            let places = if is_of_felix(header) {
                &mut felix_places
            } else {
                &mut other_places
            };
            let stays = *places > 0 && header.fits();
            if stays {
                *places -= 1;
                varint::put(packed, header.value.map_or(OUTSIDE_AS_NULL, |_| OUTSIDE));
            } else {
                varint::put_bytes(packed, Some(header.name.as_bytes()));
                varint::put_bytes(packed, header.value);
            }
            stays
        });
    }

    /// The headers of Felix's record. The packed one is last.
    #[inline]
    pub(super) fn stored_headers(&self) -> impl ExactSizeIterator<Item = Header<'_>> + Clone {
        let count = self.headers.len() + usize::from(!self.packed.is_empty());
        (0..count).map(|index| match self.headers.get(index) {
            Some(header) => Header {
                name: header.name,
                value: header.value.unwrap_or_default(),
            },
            None => Header {
                name: PACKED_HEADER,
                value: &self.packed,
            },
        })
    }
}

/// The value of a packed header.
struct Packed<'a> {
    is_null: bool,
    key_rest: &'a [u8],
    entries: Vec<Entry<'a>>,
}

enum Entry<'a> {
    /// The next header that the record holds itself.
    Outside {
        is_null: bool,
    },
    Inside(KafkaHeader<'a>),
}

impl<'a> Packed<'a> {
    /// `None` for any other header. A publisher of Felix may send anything under the reserved name, so this takes only what every
    /// consumer can read.
    #[inline]
    fn parse(header: KafkaHeader<'a>) -> Option<Self> {
        let value = header.value.filter(|_| header.name == PACKED_HEADER)?;
        let rest = &mut value.strip_prefix(MAGIC)?;
        let is_null = *rest.split_off_first().filter(|flag| **flag <= 1)? == 1;
        let key_rest = varint::take_bytes(rest)??;
        let mut entries = Vec::new();
        while !rest.is_empty() && entries.len() < MAX_HEADERS {
            entries.push(match varint::take(rest)? {
                OUTSIDE => Entry::Outside { is_null: false },
                OUTSIDE_AS_NULL => Entry::Outside { is_null: true },
                length => Entry::Inside(KafkaHeader {
                    name: str::from_utf8(rest.split_off(..usize::try_from(length).ok()?)?).ok()?,
                    value: varint::take_bytes(rest)?,
                }),
            });
        }
        rest.is_empty().then_some(Self {
            is_null,
            key_rest,
            entries,
        })
    }
}

/// A record with a packed header, as its producer has sent it.
pub(super) struct Unpacked<'a> {
    pub(super) key: Option<Cow<'a, [u8]>>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: Vec<KafkaHeader<'a>>,
}

/// The packed header of a dead letter whose record had it in the last place. It then follows the JSON in the dead letter's own header.
#[inline]
fn displaced<'a>(record: &Record<'a>) -> Option<Packed<'a>> {
    if record.headers.len() < MAX_RECORD_HEADERS {
        return None;
    }
    let letter = record
        .headers
        .last()
        .filter(|header| header.name == DEAD_LETTER_HEADER)?;
    let rest = letter.value.splitn(2, |byte| *byte == b'\n').nth(1)?;
    Packed::parse(KafkaHeader {
        name: PACKED_HEADER,
        value: rest.strip_prefix(PACKED_HEADER.as_bytes()),
    })
}

/// `None` unless the record has a packed header. A program may have copied that header to another record, so it never hides bytes:
/// only an empty value becomes null, and the headers that no entry refers to come last.
#[inline]
pub(super) fn unpack<'a>(record: &Record<'a>) -> Option<Unpacked<'a>> {
    let all = || record.headers.map(KafkaHeader::from).enumerate();
    let found = all().filter_map(|(index, header)| Some((index, Packed::parse(header)?)));
    let (packed_at, packed) = match found.last() {
        Some((index, packed)) => (Some(index), packed),
        None => (None, displaced(record)?),
    };
    let mut outside = all().filter_map(|(index, header)| (Some(index) != packed_at).then_some(header));
    let entries = packed.entries.into_iter().filter_map(|entry| match entry {
        Entry::Inside(header) => Some(header),
        Entry::Outside { is_null } => outside.next().map(|header| KafkaHeader {
            value: header.value.filter(|value| !(is_null && value.is_empty())),
            ..header
        }),
    });
    let mut headers: Vec<_> = entries.collect();
    headers.extend(outside);
    let key = record.key.map(|key| match key.len() {
        MAX_KEY_BYTES => Cow::Owned([key, packed.key_rest].concat()),
        _ => Cow::Borrowed(key),
    });
    let is_null = record.deletes || (packed.is_null && key.is_none() && record.value.is_empty());
    Some(Unpacked {
        key,
        value: (!is_null).then_some(record.value),
        headers,
    })
}
