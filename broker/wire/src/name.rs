//! Stream names and their grammar.

use alloc::sync::Arc;
use core::borrow::Borrow;
use core::fmt;
use core::str::FromStr;

use crate::limits::MAX_STREAM_NAME_BYTES;

/// The streams that brokers keep for themselves. Further ones begin with [`INTERNAL_PREFIX`].
const INTERNAL: [&str; 2] = ["__kafka_groups", "__kafka_groups_durable"];
const INTERNAL_PREFIX: &str = "__felix_";
/// No stream has one of these names. Paths give the dots a meaning, and metrics sum up streams as `_others`. The rest are Kafka's internal
/// topics: a tool that reads them has to fail, and not conclude from an empty topic that there are no groups.
const UNUSED: [&str; 5] = [".", "..", "_others", "__consumer_offsets", "__transaction_state"];

/// The name of a stream: 1 to 253 ASCII letters, digits, `.`, `_` and `-`. A few names are [reserved](NameError::Edge).
/// Names are compared byte by byte. Cloning is cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamName(Arc<str>);

impl StreamName {
    /// Checks `name` against the grammar.
    pub fn new(name: &str) -> Result<Self, NameError> {
        let name = Self::in_catalogue(name)?;
        if name.is_internal() {
            return Err(NameError::Edge);
        }
        Ok(name)
    }

    /// Like [`Self::new`], but also takes the name of a stream that brokers keep for themselves. No client can send such a name.
    pub fn in_catalogue(name: &str) -> Result<Self, NameError> {
        if name.is_empty() {
            return Err(NameError::Empty);
        }
        if name.len() > MAX_STREAM_NAME_BYTES {
            return Err(NameError::TooLong { bytes: name.len() });
        }
        if let Some(at) = name.bytes().position(|byte| !is_allowed(byte)) {
            return Err(NameError::Character { at });
        }
        if UNUSED.contains(&name) {
            return Err(NameError::Edge);
        }
        Ok(Self(name.into()))
    }

    /// Whether brokers keep the stream for themselves.
    pub fn is_internal(&self) -> bool {
        INTERNAL.contains(&self.as_str()) || self.0.starts_with(INTERNAL_PREFIX)
    }

    /// Whether the name begins and ends with a letter or a digit.
    pub fn is_plain(&self) -> bool {
        let is_plain = |end: char| end.is_ascii_alphanumeric();
        self.0.starts_with(is_plain) && self.0.ends_with(is_plain)
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

fn is_allowed(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')
}

impl FromStr for StreamName {
    type Err = NameError;

    fn from_str(name: &str) -> Result<Self, NameError> {
        Self::new(name)
    }
}

impl AsRef<str> for StreamName {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for StreamName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StreamName({:?})", &*self.0)
    }
}

/// Why a text is not a stream name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// It is empty.
    #[error("a stream name must not be empty")]
    Empty,
    /// It is too long.
    #[error("a stream name has at most {MAX_STREAM_NAME_BYTES} bytes, this one has {bytes}")]
    TooLong {
        /// Its length in bytes.
        bytes: usize,
    },
    /// It holds a character that names do not have.
    // All bytes before it are ASCII, so they count characters too.
    #[error(
        "character {} of the stream name is not allowed; use only ASCII letters, digits, '.', '_' and '-'",
        at + 1
    )]
    Character {
        /// Where, in bytes from 0.
        at: usize,
    },
    /// It is one of the reserved names, which all begin with punctuation.
    #[error(
        "this stream name is reserved; choose one other than ., .., _others, __consumer_offsets, __transaction_state, __kafka_groups, \
         __kafka_groups_durable and those that begin with {INTERNAL_PREFIX}"
    )]
    Edge,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grammar() {
        for good in ["a", "orders", "Orders.eu-1_x", "0", &"n".repeat(253)] {
            let name = StreamName::new(good).unwrap();
            assert!(name.as_str() == good && name.is_plain());
        }
        for good in [
            "_schemas",
            "__debezium-heartbeat.shop",
            "-a",
            "a.",
            "_",
            "...",
            "__kafka_groups2",
        ] {
            let name = StreamName::new(good).unwrap();
            assert!(!name.is_plain() && !name.is_internal(), "{good}");
        }
        for (bad, why) in [
            ("", NameError::Empty),
            (&*"n".repeat(254), NameError::TooLong { bytes: 254 }),
            ("a b", NameError::Character { at: 1 }),
            ("a/b", NameError::Character { at: 1 }),
            ("ä", NameError::Character { at: 0 }),
            ("a\0", NameError::Character { at: 1 }),
            (".", NameError::Edge),
            ("..", NameError::Edge),
            ("__consumer_offsets", NameError::Edge),
        ] {
            assert_eq!(StreamName::new(bad), Err(why), "{bad:?}");
        }
    }

    #[test]
    fn only_the_catalogue_has_internal_names() {
        for internal in ["__kafka_groups", "__kafka_groups_durable", "__felix_later"] {
            assert_eq!(StreamName::new(internal), Err(NameError::Edge));
            assert!(StreamName::in_catalogue(internal).unwrap().is_internal());
        }
    }
}
