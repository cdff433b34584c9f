//! The releases whose formats a broker can write. A broker whose formats are held at an older release can be rolled back to it.

use std::{fmt, str::FromStr};

/// A release of Felix, as far as its formats are concerned. Patch releases add no formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Release {
    /// 0.2.0
    V0_2,
    /// 0.3.0
    V0_3,
    /// 0.4.0
    V0_4,
    /// 0.5.0
    V0_5,
    /// 0.6.0
    V0_6,
    /// 0.7.0
    V0_7,
    /// 0.8.0
    V0_8,
}

impl Release {
    /// The release of this program.
    pub const CURRENT: Self = Self::V0_8;
    /// The last release. A cluster can be rolled from it, and back to it.
    pub const PREVIOUS: Self = Self::V0_7;
    const ALL: [Self; 7] = [
        Self::V0_2,
        Self::V0_3,
        Self::V0_4,
        Self::V0_5,
        Self::V0_6,
        Self::V0_7,
        Self::V0_8,
    ];

    /// The highest feature level of a cluster that this release can take part in.
    pub const fn level(self) -> u32 {
        match self {
            Self::V0_2 => 2,
            Self::V0_3 => 3,
            Self::V0_4 => 4,
            Self::V0_5 => 5,
            Self::V0_6 => 6,
            Self::V0_7 => 7,
            Self::V0_8 => 8,
        }
    }

    /// The oldest release that has this feature level.
    pub fn with_level(level: u32) -> Self {
        let has_level = |release: &Self| release.level() >= level;
        Self::ALL.into_iter().find(has_level).unwrap_or(Self::CURRENT)
    }

    const fn major_and_minor(self) -> &'static str {
        match self {
            Self::V0_2 => "0.2",
            Self::V0_3 => "0.3",
            Self::V0_4 => "0.4",
            Self::V0_5 => "0.5",
            Self::V0_6 => "0.6",
            Self::V0_7 => "0.7",
            Self::V0_8 => "0.8",
        }
    }
}

/// The release that a feature needs. The feature is refused until the upgrade to that release is finalized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requirement {
    /// The name of the feature in the plural, for messages.
    pub feature: &'static str,
    /// The first release that has the feature.
    pub release: Release,
}

impl Requirement {
    /// The compression of a stream, and compressed batches.
    pub const COMPRESSION: Self = Self::new("compressed streams", Release::V0_5);
    /// The records of which namespace uses the name of a group or a named subscription.
    pub const GROUP_NAMES: Self = Self::new("reserved names of groups", Release::V0_7);
    /// More shards for a stream that exists.
    pub const GROWTH: Self = Self::new("more shards for a stream", Release::V0_6);
    /// The limits of a cluster, and the rate limit of a stream.
    pub const LIMITS: Self = Self::new("limits", Release::V0_3);
    /// Access rules with a prefix, or with the right `manage`.
    pub const PREFIX_RULES: Self = Self::new("rules with a prefix or the right manage", Release::V0_5);
    /// The restore of a backup.
    pub const RESTORES: Self = Self::new("restores", Release::V0_4);
    /// Kafka's share groups, and their settings.
    pub const SHARE_GROUPS: Self = Self::new("share groups", Release::V0_7);
    /// Teams, and their streams.
    pub const TEAMS: Self = Self::new("teams", Release::V0_6);
    /// Users with a password.
    pub const USERS: Self = Self::new("users with a password", Release::V0_4);

    /// Says that `feature` needs `release`.
    pub const fn new(feature: &'static str, release: Release) -> Self {
        Self { feature, release }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.0", self.major_and_minor())
    }
}

impl FromStr for Release {
    /// A description of the accepted values.
    type Err = String;

    /// Accepts `0.2.0`, `0.2`, `v0.2.1` and the like.
    fn from_str(text: &str) -> Result<Self, String> {
        let version = text.trim().trim_start_matches(['v', 'V']);
        let is_named = |release: &Self| match version.strip_prefix(release.major_and_minor()) {
            Some("") => true,
            Some(patch) => patch
                .strip_prefix('.')
                .is_some_and(|patch| patch.parse::<u32>().is_ok()),
            None => false,
        };
        let expected = || format!("a release from {} to {}", Self::ALL[0], Self::CURRENT);
        Self::ALL.into_iter().find(is_named).ok_or_else(expected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_current_release_is_that_of_the_workspace() {
        assert_eq!(env!("CARGO_PKG_VERSION").parse(), Ok(Release::CURRENT));
    }

    #[test]
    fn a_release_is_read_as_people_write_it() {
        for text in ["0.2.0", "0.2", "v0.2.7", " V0.2 "] {
            assert_eq!(text.parse(), Ok(Release::V0_2), "{text:?}");
        }
        for text in ["", "0.1.0", "0.20", "0.2.", "0.2.x", "2", "true"] {
            let expected = "a release from 0.2.0 to 0.8.0".to_owned();
            assert_eq!(text.parse::<Release>(), Err(expected), "{text:?}");
        }
    }
}
