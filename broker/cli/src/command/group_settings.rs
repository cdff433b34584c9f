//! The flags of `groups create` and `groups update`.

use std::{collections::BTreeMap, fmt, str::FromStr};

use clap::{ArgGroup, Args};
use felix_admin::GroupChanges;
use serde::{Deserialize, Serialize};

use super::{NewLimit, Origin, limits, values};

#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum DeclareGroup {
    Create(CreateGroup),
    Update(UpdateGroup),
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CreateGroup {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the group
    #[arg(value_parser = values::group)]
    pub(crate) name: String,
    /// Where a new group begins: earliest, latest, an age such as 10m, or a time such as 2026-05-04T12:00Z [default: earliest]
    #[arg(long, alias = "from", value_name = "START", value_parser = values::group_origin, allow_negative_numbers = true)]
    pub(crate) start: Option<Origin>,
    /// Where a new group begins in these shards, such as 0=17,1=40. It begins at --start in the others
    #[arg(long, value_name = "SHARD=OFFSET,...")]
    pub(crate) offsets: Option<ShardOffsets>,
    /// Give each shard to one member at a time, which keeps the order of each key. This cannot change
    #[arg(long)]
    ordered: bool,
    #[command(flatten)]
    failures: Failures,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true).args(Failures::FLAGS))]
pub(crate) struct UpdateGroup {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the group
    #[arg(value_parser = values::group)]
    pub(crate) name: String,
    #[command(flatten)]
    failures: Failures,
    /// Remove the group's declaration and its settings. The group keeps its position and its jobs
    #[arg(long, group = "settings", conflicts_with_all = Failures::FLAGS)]
    pub(crate) undeclare: bool,
}

/// What becomes of a job that fails.
#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Failures {
    /// The stream that gets a job after its last attempt. Write none to retry jobs for ever
    #[arg(long, value_name = "STREAM", value_parser = dead_letters)]
    dead_letters: Option<NewLimit<String>>,
    /// How often a job is attempted before it becomes a dead letter [default: 5 with --dead-letters]
    #[arg(long, value_name = "NUMBER", value_parser = limits::count, allow_negative_numbers = true)]
    max_attempts: Option<NewLimit<u32>>,
    /// The delay after a job's first failure, from 100ms to 24h [default: 1s]
    #[arg(long, value_name = "DURATION", value_parser = delay)]
    backoff_first: Option<u32>,
    /// The delay doubles with each failure, up to this one [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = delay)]
    backoff_max: Option<u32>,
}

/// An offset for each of some shards.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct ShardOffsets(pub(crate) BTreeMap<u32, u64>);

impl Failures {
    const FLAGS: [&str; 4] = ["dead_letters", "max_attempts", "backoff_first", "backoff_max"];

    fn changes(&self) -> GroupChanges {
        GroupChanges {
            max_attempts: self.max_attempts.map(NewLimit::value),
            backoff_first_ms: self.backoff_first.map(Some),
            backoff_max_ms: self.backoff_max.map(Some),
            dead_letters: self.dead_letters.clone().map(NewLimit::value),
            ..GroupChanges::default()
        }
    }
}

impl CreateGroup {
    pub(crate) fn changes(&self) -> GroupChanges {
        GroupChanges {
            start: self.start.map(Origin::in_request),
            offsets: self.offsets.clone().map(|offsets| offsets.0).unwrap_or_default(),
            ordered: self.ordered.then_some(true),
            ..self.failures.changes()
        }
    }
}

impl UpdateGroup {
    pub(crate) fn changes(&self) -> GroupChanges {
        self.failures.changes()
    }
}

impl Origin {
    /// As the admin API takes it.
    pub(crate) fn in_request(self) -> String {
        match self {
            Self::Latest => "latest".to_owned(),
            Self::Earliest => "earliest".to_owned(),
            Self::Time(time) => time.to_string(),
            Self::Offset(offset) => offset.to_string(),
        }
    }
}

impl FromStr for ShardOffsets {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |pair: &str| {
            let (shard, offset) = pair.split_once(['=', ':'])?;
            Some((shard.trim().parse().ok()?, offset.trim().parse().ok()?))
        };
        let mut offsets = BTreeMap::new();
        for pair in text.split(',') {
            let (shard, offset) = parse(pair).ok_or("write each shard with its offset, such as 0=17,1=40")?;
            if offsets.insert(shard, offset).is_some() {
                return Err("write each shard only once");
            }
        }
        Ok(Self(offsets))
    }
}

impl fmt::Display for ShardOffsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = Vec::from_iter(self.0.iter().map(|(shard, offset)| format!("{shard}={offset}")));
        write!(f, "the offsets {}", pairs.join(","))
    }
}

fn dead_letters(text: &str) -> Result<NewLimit<String>, String> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(NewLimit::Lifted);
    }
    values::stream(text).map(NewLimit::At)
}

/// In milliseconds.
fn delay(text: &str) -> Result<u32, &'static str> {
    let milliseconds = values::duration(text)?.as_millis();
    let allowed = u32::try_from(milliseconds)
        .ok()
        .filter(|delay| (100..=86_400_000).contains(delay));
    allowed.ok_or("write a duration from 100ms to 24h")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_name_each_shard_once() {
        assert_eq!("1=40, 0:17".parse(), Ok(ShardOffsets([(0, 17), (1, 40)].into())));
        for wrong in ["", "17", "0=17,0=18", "0=-1", "0=17,"] {
            assert!(wrong.parse::<ShardOffsets>().is_err(), "{wrong}");
        }
    }
}
