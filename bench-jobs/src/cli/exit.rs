//! The exit codes that all commands share. `felix-experiments compare` has further ones for its verdicts.

/// A run failed, or results could not be written.
pub(crate) const FAILED: u8 = 1;

/// The flags do not describe a run.
const BAD_INPUT: u8 = 2;

/// The error that ends a command, with its exit code.
pub(crate) struct Failure {
    pub(crate) error: anyhow::Error,
    pub(crate) code: u8,
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self { error, code: FAILED }
    }
}

/// An error that is found before anything is measured.
pub(crate) const fn bad_input(error: anyhow::Error) -> Failure {
    Failure {
        error,
        code: BAD_INPUT,
    }
}
