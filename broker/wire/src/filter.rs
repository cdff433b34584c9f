//! The key filter of a subscription: the keys and prefixes whose records it gets.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_bytes};
use crate::frame::DecodeError;
use crate::limits::{MAX_FILTER_BYTES, MAX_FILTER_PATTERNS};

/// One entry of a [`KeyFilter`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyPattern {
    /// Matches exactly this key.
    Key(Bytes),
    /// Matches every key that begins with these bytes.
    Prefix(Bytes),
}

impl KeyPattern {
    /// The key or the prefix.
    pub const fn bytes(&self) -> &Bytes {
        match self {
            Self::Key(bytes) | Self::Prefix(bytes) => bytes,
        }
    }

    /// Whether it is a prefix.
    pub const fn is_prefix(&self) -> bool {
        matches!(self, Self::Prefix(_))
    }

    #[inline]
    fn matches(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(bytes) => key == &bytes[..],
            Self::Prefix(bytes) => key.starts_with(bytes),
        }
    }

    /// Sorts by bytes, and a prefix before the equal key. So a pattern comes right before all that it covers.
    fn order(&self) -> (&[u8], bool) {
        (self.bytes(), !self.is_prefix())
    }

    /// A copy that does not keep a larger buffer alive.
    fn detached(&self) -> Self {
        match self {
            Self::Key(bytes) => Self::Key(Bytes::copy_from_slice(bytes)),
            Self::Prefix(bytes) => Self::Prefix(Bytes::copy_from_slice(bytes)),
        }
    }
}

/// The keys and prefixes of a subscription. Cloning is cheap.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyFilter(Arc<[KeyPattern]>);

/// Why keys and prefixes are not a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// It has no pattern.
    #[error("a filter needs a key or a prefix; subscribe without a filter to get all records")]
    Empty,
    /// It has too many patterns.
    #[error(
        "a filter has at most {MAX_FILTER_PATTERNS} keys and prefixes, this one has {count}; use a common prefix, or several \
         subscriptions"
    )]
    TooMany {
        /// How many it has.
        count: usize,
    },
    /// Its patterns are too long.
    #[error(
        "the keys and prefixes of a filter have at most {MAX_FILTER_BYTES} bytes in all, these have {bytes}; use shorter prefixes, \
         or several subscriptions"
    )]
    TooLong {
        /// Their length in bytes.
        bytes: usize,
    },
    /// It is part of a request that takes none.
    #[error(
        "groups and named subscriptions take no filter; remove the keys and prefixes, or use a plain subscription"
    )]
    NotAllowed,
}

impl KeyFilter {
    /// Checks the limits, sorts the patterns, and drops those that another one covers.
    pub fn new(patterns: impl IntoIterator<Item = KeyPattern>) -> Result<Self, FilterError> {
        let mut patterns = Vec::from_iter(patterns);
        let bytes = patterns.iter().map(|pattern| pattern.bytes().len()).sum();
        match patterns.len() {
            0 => return Err(FilterError::Empty),
            count if count > MAX_FILTER_PATTERNS => return Err(FilterError::TooMany { count }),
            _ if bytes > MAX_FILTER_BYTES => return Err(FilterError::TooLong { bytes }),
            _ => {}
        }
        patterns.sort_unstable_by(|a, b| a.order().cmp(&b.order()));
        patterns.dedup_by(|later, kept| kept.matches(later.bytes()));
        Ok(Self(patterns.iter().map(KeyPattern::detached).collect()))
    }

    /// The patterns, sorted by their bytes. A key matches at most one of them.
    pub fn patterns(&self) -> &[KeyPattern] {
        &self.0
    }

    /// Whether a record with this key passes. One without a key never does.
    #[inline]
    pub fn matches(&self, key: Option<&[u8]>) -> bool {
        let Some(key) = key else { return false };
        // No pattern covers another, so only the last one that does not sort after the key can match.
        let after = self.0.partition_point(|pattern| &pattern.bytes()[..] <= key);
        self.0[..after].last().is_some_and(|pattern| pattern.matches(key))
    }

    /// Reads the filter at the end of a body. A count of 0 stands for no filter, so that later versions can add fields after it.
    pub(crate) fn decode_optional(fields: &mut Fields) -> Result<Option<Self>, DecodeError> {
        let count = fields.trailing(Fields::u8, "filter")?;
        if count == 0 {
            return Ok(None);
        }
        let mut patterns = Vec::new();
        for _ in 0..count {
            let pattern = match fields.u8("filter kind")? {
                0 => KeyPattern::Key,
                1 => KeyPattern::Prefix,
                _ => return Err(DecodeError::Value { field: "filter kind" }),
            };
            patterns.push(pattern(fields.bytes("filter", usize::MAX)?));
        }
        Ok(Some(Self::new(patterns)?))
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.0.len() as u8);
        for pattern in self.patterns() {
            out.put_u8(pattern.is_prefix().into());
            put_bytes(out, pattern.bytes(), MAX_FILTER_BYTES);
        }
    }
}
