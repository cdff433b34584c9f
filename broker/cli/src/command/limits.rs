//! The flags of `limits` and `streams limit`.

use clap::Args;
use felix_fields::MAX_AGE_SECONDS;
use serde::{Deserialize, Serialize};

use super::values;

/// The new value of a limit.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) enum NewLimit<T> {
    Lifted,
    At(T),
}

impl<T> NewLimit<T> {
    pub(crate) fn value(self) -> Option<T> {
        match self {
            Self::Lifted => None,
            Self::At(value) => Some(value),
        }
    }
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterLimits {
    /// The --retention-bytes of new streams that are created without that flag, for example 10Gi. Write none for no limit
    #[arg(long, value_name = "SIZE", value_parser = size, allow_negative_numbers = true)]
    pub(crate) default_retention_bytes: Option<NewLimit<u64>>,
    /// How many connections one identity may have to each broker. This applies only if clients need tokens. Write none for no limit
    #[arg(long, value_name = "NUMBER", value_parser = count)]
    pub(crate) connections_per_identity: Option<NewLimit<u32>>,
}

impl ClusterLimits {
    pub(crate) const fn is_change(&self) -> bool {
        self.default_retention_bytes.is_some() || self.connections_per_identity.is_some()
    }
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LimitStream {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) name: String,
    /// How many bytes each shard accepts in a second, for example 10Mi. Write none for no limit
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    pub(crate) publish_bytes_per_second: NewLimit<u64>,
}

fn limit<T>(text: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<NewLimit<T>> {
    if text.trim().eq_ignore_ascii_case("none") {
        return Some(NewLimit::Lifted);
    }
    parse(text.trim()).map(NewLimit::At)
}

pub(super) fn size(text: &str) -> Result<NewLimit<u64>, &'static str> {
    limit(text, |text| values::bytes(text).ok().filter(|bytes| *bytes > 0))
        .ok_or("write a size above 0 such as 64Mi, 1.5GiB or 10GB, or none")
}

pub(super) fn rate(text: &str) -> Result<NewLimit<u64>, &'static str> {
    limit(text, |text| values::rate(text).ok().filter(|bytes| *bytes > 0))
        .ok_or("write a number of bytes per second, such as 10Mi or 5MB/s, or none")
}

pub(super) fn age(text: &str) -> Result<NewLimit<u64>, &'static str> {
    if let Some(lifted) = limit(text, |_| None) {
        return Ok(lifted);
    }
    Ok(match values::seconds(text)? {
        MAX_AGE_SECONDS => NewLimit::Lifted,
        seconds => NewLimit::At(seconds),
    })
}

pub(super) fn count(text: &str) -> Result<NewLimit<u32>, &'static str> {
    limit(text, |text| text.parse().ok()).ok_or("write a whole number, or none")
}
