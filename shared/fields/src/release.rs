//! The two releases whose formats a broker can write. While it holds them at the previous one, it can be rolled back to that.

use std::{fmt, str::FromStr};

/// A release of Felix, as far as its formats are concerned. Patch releases add no formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Release {
    /// 0.7.0
    V0_7,
    /// 0.8.0
    V0_8,
}

impl Release {
    /// The last release. A cluster can be rolled from it, and back to it.
    pub const PREVIOUS: Self = Self::V0_7;
    /// The release of this program.
    pub const CURRENT: Self = Self::V0_8;

    /// The number by which hellos and the catalogue name this release.
    pub const fn level(self) -> u32 {
        match self {
            Self::V0_7 => 7,
            Self::V0_8 => 8,
        }
    }

    const fn major_and_minor(self) -> &'static str {
        match self {
            Self::V0_7 => "0.7",
            Self::V0_8 => "0.8",
        }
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

    /// Accepts `0.7.0`, `0.7`, `v0.7.1` and the like.
    fn from_str(text: &str) -> Result<Self, String> {
        let version = text.trim().trim_start_matches(['v', 'V']);
        let is_named = |release: &Self| match version.strip_prefix(release.major_and_minor()) {
            Some("") => true,
            Some(patch) => patch
                .strip_prefix('.')
                .is_some_and(|patch| patch.parse::<u32>().is_ok()),
            None => false,
        };
        let releases @ [previous, current] = [Self::PREVIOUS, Self::CURRENT];
        releases.into_iter().find(is_named).ok_or_else(|| {
            format!(
                "{previous} or {current}, because this broker cannot keep older formats (in a running cluster, set the hold to {previous} while the brokers still run {previous}; in a stopped one, change or remove it now)"
            )
        })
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
        for text in ["0.7.0", "0.7", "v0.7.2", " V0.7 "] {
            assert_eq!(text.parse(), Ok(Release::V0_7), "{text:?}");
        }
        for text in ["", "0.6.0", "0.70", "0.7.", "0.7.x", "7", "true"] {
            let expected = text.parse::<Release>().unwrap_err();
            assert!(expected.starts_with("0.7.0 or 0.8.0"), "{text:?}: {expected}");
        }
    }
}
