//! Where a subscription stands, as a value that outlives the program. Pure, but for `file`.

mod file;

use std::fmt;
use std::str::FromStr;

use felix_wire::{Incarnation, MAX_SHARDS, Offset};
use thiserror::Error;

use crate::error::debug_is_display;

/// What a [`Subscription`](crate::Subscription) has yielded so far, in every shard: a program that saves it goes on from
/// there after its own restart, by [`SubscribeBuilder::resume`](crate::SubscribeBuilder::resume). [`save`](Self::save) and
/// [`load`](Self::load) keep it in a file; its text form may be kept elsewhere, best in the same transaction as the results.
///
/// It knows the life of the stream that its offsets belong to. So a stream that has begun anew in the meantime is told as a
/// gap, and never taken for the old one.
///
/// Its text form has no white space and is shorter than 64 KiB, with one shard shorter than 54 bytes. Later versions read it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Position(Vec<ShardPosition>);

/// The next offset to be yielded in one shard, and the life of the stream in which it has that offset.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct ShardPosition {
    pub(crate) incarnation: Incarnation,
    pub(crate) next: Offset,
}

/// A text is no [`Position`].
#[derive(Clone, Eq, Error, PartialEq)]
#[error("{text:?} is not the position of a subscription; give what its to_string() returned")]
pub struct ParsePositionError {
    /// The text, or its beginning.
    text: String,
}

debug_is_display!(ParsePositionError);

impl Position {
    /// Of the shards in the order of their numbers.
    pub(crate) fn new(positions: impl Iterator<Item = ShardPosition>) -> Self {
        Self(positions.collect())
    }

    /// The next offset of each shard, in the order of their numbers.
    pub fn offsets(&self) -> impl Iterator<Item = u64> {
        self.0.iter().map(|position| position.next.0)
    }

    /// Where a shard stands; `None` for one that the stream did not have.
    pub(crate) fn of(&self, shard: usize) -> Option<ShardPosition> {
        self.0.get(shard).copied()
    }
}

/// `INCARNATION:OFFSET,OFFSET,...` with the offsets of the shards; `/INCARNATION:` between them where the next ones are in another life.
impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut incarnation = None;
        for position in &self.0 {
            match incarnation.replace(position.incarnation) {
                Some(before) if before == position.incarnation => write!(f, ",{}", position.next)?,
                Some(_) => write!(f, "/{}:{}", position.incarnation, position.next)?,
                None => write!(f, "{}:{}", position.incarnation, position.next)?,
            }
        }
        Ok(())
    }
}

impl FromStr for Position {
    type Err = ParsePositionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let positions: Option<Vec<_>> = positions(text).take(MAX_SHARDS as usize + 1).collect();
        match positions {
            Some(positions) if positions.len() <= MAX_SHARDS as usize => Ok(Self(positions)),
            _ => Err(ParsePositionError {
                text: text.chars().take(80).collect(),
            }),
        }
    }
}

/// The places that a text names; `None` for what is none.
fn positions(text: &str) -> impl Iterator<Item = Option<ShardPosition>> {
    // The text may be that of a file, with a byte order mark and blank lines.
    text.trim_start_matches('\u{feff}')
        .trim()
        .split('/')
        .flat_map(|part| {
            let (incarnation, offsets) = part.split_once(':').unwrap_or_default();
            // 0 stands for any life, so that another one would go unnoticed.
            let incarnation = incarnation
                .parse()
                .ok()
                .filter(|incarnation| *incarnation != Incarnation::default());
            offsets.split(',').map(move |offset| {
                Some(ShardPosition {
                    incarnation: incarnation?,
                    next: Offset(offset.parse().ok()?),
                })
            })
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(positions: &[(u128, u64)]) -> Position {
        Position::new(positions.iter().map(|&(incarnation, next)| ShardPosition {
            incarnation: Incarnation(incarnation),
            next: Offset(next),
        }))
    }

    #[test]
    fn its_text_leads_back_to_it() {
        let one = position(&[(0xab, 17)]);
        assert_eq!(one.to_string(), "000000000000000000000000000000ab:17");
        let three = position(&[(1, 0), (1, 5), (2, u64::MAX)]);
        let full = position(&vec![(u128::MAX, u64::MAX); MAX_SHARDS as usize]);
        for position in [one, three, full] {
            let text = position.to_string();
            assert!(text.len() < 64 << 10, "{}", text.len());
            assert_eq!(format!("{text}\n").parse(), Ok(position));
        }
    }

    #[test]
    fn other_texts_are_refused() {
        let incarnation = Incarnation(1);
        let too_many = position(&vec![(1, 1); MAX_SHARDS as usize + 1]).to_string();
        for text in [
            "",
            "17",
            ":17",
            "1:17",
            &format!("{incarnation}"),
            &format!("{incarnation}:"),
            &format!("{incarnation}:1,"),
            &format!("{incarnation}:1,x"),
            &format!("{incarnation}:-1"),
            &format!("{incarnation}:1/"),
            &format!("{incarnation}: 1"),
            &format!("{}:1", Incarnation(0)),
            &too_many,
        ] {
            let refused = text.parse::<Position>().unwrap_err();
            assert!(refused.to_string().len() < 200, "{refused}");
        }
    }
}
