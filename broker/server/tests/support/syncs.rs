//! Makes the syncs of a broker process slow, hang or fail. A preloaded library does it, so the broker needs no switch for that.

use std::{fs, path::Path, process::Command, time::Duration};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Syncs {
    Normal,
    /// Each sync takes this much longer.
    Slow(Duration),
    /// None returns until something else is set.
    Hang,
    Fail,
}

impl Syncs {
    /// Writes the file that `SYNCS_FILE` names for a broker.
    pub(crate) fn write_to(self, file: &Path) {
        let order = match self {
            Self::Normal => "0".to_owned(),
            Self::Slow(delay) => delay.as_millis().to_string(),
            Self::Hang => "hang".to_owned(),
            Self::Fail => "fail".to_owned(),
        };
        let new = file.with_extension("new");
        fs::write(&new, order).unwrap();
        fs::rename(new, file).unwrap();
    }
}

/// Builds the library for `LD_PRELOAD`.
pub(crate) fn build_library(library: &Path) {
    build_preloaded(library, include_str!("syncs.c"));
}

/// The same from any code in C.
pub(crate) fn build_preloaded(library: &Path, code: &str) {
    let source = library.with_extension("c");
    fs::write(&source, code).unwrap();
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-o"])
        .args([library, &source])
        .status();
    assert!(status.unwrap().success());
}
