//! The settings that a group has for all its members, and the request with which a program gives its own.

use core::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use crate::{
    codec::{Fields, put_text},
    frame::DecodeError,
    name::StreamName,
    named::SubscriptionName,
};

/// How long a failed job waits, unless its nack names a delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The delay after the first failure. It doubles with each further one.
    pub first_ms: u32,
    /// The longest delay.
    pub max_ms: u32,
}

impl Backoff {
    /// That of a group which declares none.
    pub const DEFAULT: Self = Self {
        first_ms: 1000,
        max_ms: 60_000,
    };

    /// The delay after this attempt has failed.
    pub fn after(self, attempt: u32) -> Duration {
        let factor = 2_u32.saturating_pow(attempt.saturating_sub(1));
        Duration::from_millis(self.max_ms.min(self.first_ms.saturating_mul(factor)).into())
    }
}

/// The only frame of a QUIC stream on which a program says what it expects of a group, before its member joins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigureGroup {
    /// The group's stream.
    pub stream: StreamName,
    /// The group's name.
    pub group: SubscriptionName,
    /// The member has been configured before, and now finds a new incarnation of the stream.
    pub resumes: bool,
    /// The program needs an ordered group. Otherwise it takes the kind that the group declares.
    pub is_ordered: bool,
    /// The dead-letter stream, and the attempts of a job, which are not 0. With `None`, the group keeps what it has.
    pub dead_letters: Option<(StreamName, u32)>,
}

impl ConfigureGroup {
    /// The detail of an error that is about the dead-letter stream, and not about the group's.
    pub const ABOUT_DEAD_LETTERS: u64 = 1;

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            stream: fields.stream_name()?,
            group: SubscriptionName::decode(&mut fields, "group name")?,
            resumes: fields.flag("resumes")?,
            is_ordered: fields.flag("ordered")?,
            dead_letters: match fields.u32("max attempts")? {
                0 => None,
                attempts => Some((fields.stream_name()?, attempts)),
            },
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.stream.as_str());
        put_text(out, self.group.as_str());
        out.put_u8(self.resumes.into());
        out.put_u8(self.is_ordered.into());
        match &self.dead_letters {
            None => out.put_u32_le(0),
            Some((stream, attempts)) => {
                out.put_u32_le(*attempts);
                put_text(out, stream.as_str());
            }
        }
    }
}

/// What a member has to know of its group's settings. It is the response to [`ConfigureGroup`], and each shard sends it to its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// Rises with changes. A shard may be behind the others, so a member keeps the settings with the highest version.
    pub version: u64,
    /// The group is declared as an ordered one.
    pub is_ordered: bool,
    /// The group has a dead-letter stream.
    pub has_dead_letters: bool,
    /// A member rejects a job that has failed this often. It is not 0.
    pub max_attempts: Option<u32>,
    /// The delays between the attempts.
    pub backoff: Backoff,
}

impl GroupSettings {
    /// Those of a group that has none.
    pub const DEFAULT: Self = Self {
        version: 0,
        is_ordered: false,
        has_dead_letters: false,
        max_attempts: None,
        backoff: Backoff::DEFAULT,
    };

    /// Whether a job's failure in this attempt is its last one.
    pub fn is_last_attempt(&self, attempt: u32) -> bool {
        self.max_attempts.is_some_and(|limit| attempt >= limit)
    }

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            version: fields.u64("version")?,
            is_ordered: fields.flag("ordered")?,
            has_dead_letters: fields.flag("has dead letters")?,
            max_attempts: Some(fields.u32("max attempts")?).filter(|attempts| *attempts > 0),
            backoff: Backoff {
                first_ms: fields.u32("first delay")?,
                max_ms: fields.u32("longest delay")?,
            },
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.version);
        out.put_u8(self.is_ordered.into());
        out.put_u8(self.has_dead_letters.into());
        out.put_u32_le(self.max_attempts.unwrap_or(0));
        out.put_u32_le(self.backoff.first_ms);
        out.put_u32_le(self.backoff.max_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_backoff_doubles_from_a_second_to_a_minute() {
        assert_eq!(
            [1, 2, 6, 7, u32::MAX].map(|attempt| Backoff::DEFAULT.after(attempt)),
            [1, 2, 32, 60, 60].map(Duration::from_secs)
        );
    }
}
