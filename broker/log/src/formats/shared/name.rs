//! The name of a shared file. It has the salt, so that damage to the header costs no entry outside of that block.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use crate::formats::journal::{KEPT, header::Salt};

const SHARED: &str = "shared-";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileName {
    /// It rises with each file of a volume.
    pub(crate) number: u64,
    pub(crate) salt: Salt,
    /// Whether the file has a name under which release 0.7.0 replays it. It then gets neither padding nor a footer.
    pub(crate) is_held: bool,
}

impl FileName {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let rest = name.strip_prefix(SHARED).or_else(|| name.strip_prefix(KEPT))?;
        let (number, salt) = rest.split_once('-')?;
        let parsed = Self {
            number: number.parse().ok().filter(|number| *number <= u64::MAX / 2)?,
            salt: u64::from_str_radix(salt, 16).ok()?.to_le_bytes(),
            is_held: name.starts_with(KEPT),
        };
        (parsed.to_string() == name).then_some(parsed)
    }

    pub(crate) fn path(self, root: &Path) -> PathBuf {
        root.join(self.to_string())
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.is_held { KEPT } else { SHARED };
        write!(
            f,
            "{prefix}{:012}-{:016x}",
            self.number,
            u64::from_le_bytes(self.salt)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_the_log_gives_are_taken_for_shared_files() {
        let name = |is_held| FileName {
            number: 12,
            salt: 0xab_u64.to_le_bytes(),
            is_held,
        };
        assert_eq!(
            FileName::parse("shared-000000000012-00000000000000ab"),
            Some(name(false))
        );
        assert_eq!(
            FileName::parse("journal-kept-000000000012-00000000000000ab"),
            Some(name(true))
        );
        for other in [
            "journal-kept-00000000000000ab",
            "shared-12-ab",
            "shared-000000000012-00000000000000ab.copy",
        ] {
            assert_eq!(FileName::parse(other), None, "{other}");
        }
    }
}
