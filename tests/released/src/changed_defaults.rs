//! The defaults that were changed on purpose. Each has a line under "Before you upgrade" in the changelog.

/// The broker's settings whose default differs from that of the last release, each with today's, as `--print-config` prints it.
pub const SETTINGS: &[(&str, &str)] = &[];

/// The fields of resources whose default has changed or gone since any release, each with its kind and its JSON pointer. Objects
/// that a release has stored keep its default.
pub const FIELDS: &[(&str, &str)] = &[];
