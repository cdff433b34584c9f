//! [`Position`]: the offsets that a subscription has reached, as a value that a program can store. It is pure, except for `file`.

mod file;

use std::fmt;
use std::str::FromStr;

use felix_wire::{AppendBound, Incarnation, MAX_SHARDS, Nanos, Offset};
use thiserror::Error;

use crate::error::debug_is_display;

/// How far a [`Subscription`](crate::Subscription) has yielded records, in every shard. A program that saves it can continue from
/// there after a restart, with [`SubscribeBuilder::resume`](crate::SubscribeBuilder::resume). [`save`](Self::save) and
/// [`load`](Self::load) keep it in a file. Its text form can be stored elsewhere, ideally in the same transaction as the
/// program's results.
///
/// It includes the incarnation of the stream that its offsets belong to. So a stream that has lost its records or was created
/// again in the meantime is reported with a gap, and is never mistaken for the old one. If a volume was restored from an older copy
/// and has used the offsets again, the position is refused with [`LogDiverged`](felix_wire::ErrorCode::LogDiverged).
///
/// Its text form has no white space. It has about 60 bytes with one shard, and at most 160 bytes for each shard. Later versions can
/// read it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Position(Vec<ShardPosition>);

/// The next offset to be yielded in one shard, and the incarnation that this offset belongs to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct ShardPosition {
    pub(crate) incarnation: Incarnation,
    pub(crate) next: Offset,
    /// See [`Subscribe::first_horizon`](felix_wire::Subscribe::first_horizon). It is 0 once `next` has reached it.
    pub(crate) first_horizon: Offset,
    /// See [`Subscribe::horizon`](felix_wire::Subscribe::horizon).
    pub(crate) horizon: Offset,
    /// See [`Subscribe::cutoff`](felix_wire::Subscribe::cutoff). It is 0 once `next` has reached it.
    pub(crate) cutoff: Offset,
    /// See [`Subscribe::append_bound`](felix_wire::Subscribe::append_bound).
    pub(crate) append_bound: Option<AppendBound>,
}

impl ShardPosition {
    pub(crate) const fn new(incarnation: Incarnation, next: Offset) -> Self {
        Self {
            incarnation,
            next,
            first_horizon: Offset::ZERO,
            horizon: Offset::ZERO,
            cutoff: Offset::ZERO,
            append_bound: None,
        }
    }
}

/// The error for a text that is not a [`Position`].
#[derive(Clone, Eq, Error, PartialEq)]
#[error("{text:?} is not the position of a subscription; give what its to_string() returned")]
pub struct ParsePositionError {
    /// The text, or its beginning.
    text: String,
}

debug_is_display!(ParsePositionError);

impl Position {
    /// Creates a position from those of the shards, in the order of their numbers.
    pub(crate) fn new(positions: impl Iterator<Item = ShardPosition>) -> Self {
        Self(positions.collect())
    }

    /// The next offset of each shard, in the order of their numbers.
    pub fn offsets(&self) -> impl Iterator<Item = u64> {
        self.0.iter().map(|position| position.next.0)
    }

    /// Like [`offsets`](Self::offsets), but without going back for open transactions. Backups find the ends of shards with it.
    #[doc(hidden)]
    pub fn cutoffs(&self) -> impl Iterator<Item = u64> {
        self.0.iter().map(|position| position.next.max(position.cutoff).0)
    }

    /// The position in one shard; `None` for a shard that the stream did not have.
    pub(crate) fn of(&self, shard: usize) -> Option<ShardPosition> {
        self.0.get(shard).copied()
    }

    /// Offset 0 in the incarnation of the first shard.
    pub(crate) fn beginning(&self) -> Option<ShardPosition> {
        self.of(0)
            .map(|first| ShardPosition::new(first.incarnation, Offset::ZERO))
    }
}

/// The format is `INCARNATION:OFFSET,OFFSET,...` with the offsets of the shards. `/INCARNATION:` replaces the comma where the
/// next shard has another incarnation. `~HORIZON` follows the offset of a late joiner that is still in its first snapshot,
/// and then `+HORIZON` that of a reader in a later snapshot. `@CUTOFF` follows while a reader is below its cutoff.
/// `=TIME` comes last, and is the append bound of the offset before. `=OFFSET.TIME` is that of another offset.
impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut incarnation = None;
        for position in &self.0 {
            match incarnation.replace(position.incarnation) {
                Some(before) if before == position.incarnation => write!(f, ",{}", position.next)?,
                Some(_) => write!(f, "/{}:{}", position.incarnation, position.next)?,
                None => write!(f, "{}:{}", position.incarnation, position.next)?,
            }
            if position.first_horizon > position.next {
                write!(f, "~{}", position.first_horizon)?;
            }
            if position.horizon > position.next {
                write!(f, "+{}", position.horizon)?;
            }
            if position.cutoff > position.next {
                write!(f, "@{}", position.cutoff)?;
            }
            match position.append_bound {
                Some(bound) if bound.offset.distance_to(position.next) == 1 => {
                    write!(f, "={}", bound.time.0)?
                }
                Some(bound) => write!(f, "={}.{}", bound.offset, bound.time.0)?,
                None => {}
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

/// Parses the positions of the shards. An item is `None` if its text is invalid.
fn positions(text: &str) -> impl Iterator<Item = Option<ShardPosition>> {
    // The text may come from a file, with a byte order mark and blank lines.
    text.trim_start_matches('\u{feff}')
        .trim()
        .split('/')
        .flat_map(|part| {
            let (incarnation, offsets) = part.split_once(':').unwrap_or_default();
            // Refuse 0: it stands for any incarnation, so a change of incarnation would go unnoticed.
            let incarnation = incarnation
                .parse()
                .ok()
                .filter(|incarnation| *incarnation != Incarnation::default());
            offsets.split(',').map(move |offset| {
                let (offset, bound) = offset
                    .split_once('=')
                    .map_or((offset, None), |(offset, bound)| (offset, Some(bound)));
                let (offset, cutoff) = offset.split_once('@').unwrap_or((offset, "0"));
                let (offset, horizon) = offset.split_once('+').unwrap_or((offset, "0"));
                let (offset, first_horizon) = offset.split_once('~').unwrap_or((offset, "0"));
                let next = Offset(offset.parse().ok()?);
                let append_bound = match bound {
                    Some(text) => Some(append_bound(text, next)?),
                    None => None,
                };
                Some(ShardPosition {
                    incarnation: incarnation?,
                    next,
                    first_horizon: Offset(first_horizon.parse().ok()?),
                    horizon: Offset(horizon.parse().ok()?),
                    cutoff: Offset(cutoff.parse().ok()?),
                    append_bound,
                })
            })
        })
}

fn append_bound(text: &str, next: Offset) -> Option<AppendBound> {
    let (offset, time) = match text.split_once('.') {
        Some((offset, time)) => (offset.parse().ok()?, time),
        None => (next.0.checked_sub(1)?, text),
    };
    Some(AppendBound {
        offset: Offset(offset),
        time: Nanos(time.parse().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(positions: &[(u128, u64)]) -> Position {
        Position::new(
            positions
                .iter()
                .map(|&(incarnation, next)| ShardPosition::new(Incarnation(incarnation), Offset(next))),
        )
    }

    #[test]
    fn its_text_leads_back_to_it() {
        let one = position(&[(0xab, 17)]);
        assert_eq!(one.to_string(), "000000000000000000000000000000ab:17");
        let three = position(&[(1, 0), (1, 5), (2, u64::MAX)]);
        let full = position(&vec![(u128::MAX, u64::MAX); MAX_SHARDS as usize]);
        let in_snapshot = format!("{one}~40,3+9,4~5+6@7,8@9=1700,6=2.5")
            .parse::<Position>()
            .unwrap();
        assert_eq!(in_snapshot.of(0).unwrap().first_horizon, Offset(40));
        assert_eq!(in_snapshot.of(1).unwrap().horizon, Offset(9));
        assert_eq!(in_snapshot.of(3).unwrap().append_bound.unwrap().time, Nanos(1700));
        for position in [one, three, full, in_snapshot] {
            let text = position.to_string();
            assert!(text.len() < 64 << 10, "{}", text.len());
            assert_eq!(format!("{text}\n").parse(), Ok(position));
        }
    }

    #[test]
    fn the_longest_text_has_its_bound() {
        let shards = (1..=MAX_SHARDS).map(|shard| {
            let incarnation = Incarnation(shard.into());
            let end = u64::MAX;
            format!("{incarnation}:{}~{}+{end}@{end}={end}.{end}", end - 2, end - 1)
        });
        let text = shards.collect::<Vec<_>>().join("/");
        assert_eq!(text.parse::<Position>().unwrap().to_string(), text);
        assert!(text.len() <= 160 * MAX_SHARDS as usize, "{}", text.len());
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
            &format!("{incarnation}:1~"),
            &format!("{incarnation}:0=5"),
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
