//! The number in the document's field `format`. A release reports an unknown format as such, but an unknown field or level as damage.

use super::{Catalogue, FinalizedLevel};
use crate::Release;

/// The oldest format that a broker has stored.
pub(crate) const FIRST_FORMAT: u32 = 1;
/// The format of a cluster's document, at each level.
pub(crate) const CLUSTER_FORMAT: u32 = 4;
pub(crate) const LATEST_FORMAT: u32 = level_format(Release::CURRENT.level(), true);
/// The lowest level that the field `finalizedLevel` has held.
pub(super) const FIRST_STORED_LEVEL: u32 = 4;
/// The format of a single broker at that level. Some documents with level 5 have it too.
const FIRST_LEVEL_FORMAT: u32 = 7;

/// The format of a single broker's document. Each level has one format without authentication, and the next one with it.
const fn level_format(level: u32, has_authentication: bool) -> u32 {
    let format = FIRST_LEVEL_FORMAT + 2 * (level - FIRST_STORED_LEVEL);
    if has_authentication { format + 1 } else { format }
}

/// Whether a document of this format is damaged if it lacks `authentication`.
pub(crate) const fn needs_authentication(format: u32) -> bool {
    match format {
        3 | 6 => true,
        FIRST_LEVEL_FORMAT.. => (format - FIRST_LEVEL_FORMAT) % 2 == 1,
        _ => false,
    }
}

impl Catalogue {
    /// Follows a change of the level, of the authentication, or from a single broker to a cluster.
    pub(super) fn update_format(&mut self) {
        if self.cluster.is_some() {
            self.format = CLUSTER_FORMAT;
        } else if let Some(FinalizedLevel(level)) = self.finalized_level {
            self.format = level_format(level, self.authentication.is_some());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_formats_of_released_levels_keep_their_numbers() {
        assert_eq!([false, true].map(|closed| level_format(7, closed)), [13, 14]);
        let closed: Vec<u32> = (1..=14).filter(|format| needs_authentication(*format)).collect();
        assert_eq!(closed, [3, 6, 8, 10, 12, 14]);
    }
}
