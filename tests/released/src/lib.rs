//! Finds what was made for released versions, below `tests/released/VERSION`, and compares it with what Felix does today.
//!
//! The last release has a complete folder. Those of earlier releases have only what users have stored with them.
#![allow(
    clippy::unwrap_used,
    reason = "only tests use this, and they fail by panicking"
)]

use std::{
    fs,
    mem::discriminant,
    path::{Path, PathBuf},
};

use serde_json::Value;

pub mod changed_defaults;

/// The version of the last release.
pub const LAST_RELEASE: &str = "0.7.0";
const VERSIONS: [&str; 7] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", LAST_RELEASE];

/// Fields of JSON answers whose values differ from run to run, or are written for people.
pub const VARYING_FIELDS: &[&str] = &[
    "brokerId",
    "clusterId",
    "createdAt",
    "finalizedRelease",
    "grantedBytes",
    "incarnation",
    "message",
    "revision",
    "uptimeSeconds",
    "version",
];

fn folder_of(version: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(version)
}

/// The file or folder of this name in each release that has stored one, oldest first.
pub fn copies(name: &str) -> Vec<PathBuf> {
    let mut paths = VERSIONS.map(|version| folder_of(version).join(name)).to_vec();
    paths.retain(|path| path.exists());
    assert!(!paths.is_empty(), "no released version has {name}");
    paths
}

/// The file or folder of this name in the last release.
pub fn path(name: &str) -> PathBuf {
    folder_of(LAST_RELEASE).join(name)
}

/// The text of that file.
pub fn text(name: &str) -> String {
    fs::read_to_string(path(name)).unwrap()
}

/// The texts of the files in that folder.
pub fn texts(folder: &str) -> Vec<String> {
    let files = fs::read_dir(path(folder)).unwrap();
    files
        .map(|file| fs::read_to_string(file.unwrap().path()).unwrap())
        .collect()
}

/// Names each value of `released` that `today` lacks. There may be more fields today, and `varying` scalars only keep their type.
pub fn lost(released: &Value, today: &Value, varying: &[&str]) -> Vec<String> {
    let below =
        |step: String, found: Vec<String>| found.into_iter().map(move |rest| format!("/{step}{rest}"));
    match (released, today) {
        (Value::Object(released), Value::Object(today)) => released
            .iter()
            .flat_map(|(name, value)| {
                let found = match today.get(name) {
                    None => vec![" is gone".to_owned()],
                    Some(today) if varying.contains(&name.as_str()) && is_same_scalar_type(value, today) => {
                        Vec::new()
                    }
                    Some(today) => lost(value, today, varying),
                };
                below(name.clone(), found)
            })
            .collect(),
        (Value::Array(released), Value::Array(today)) if released.len() == today.len() => (0..today.len())
            .flat_map(|at| below(at.to_string(), lost(&released[at], &today[at], varying)))
            .collect(),
        _ if released == today => Vec::new(),
        _ => vec![format!(" was {released}, is {today}")],
    }
}

fn is_same_scalar_type(one: &Value, other: &Value) -> bool {
    discriminant(one) == discriminant(other) && !one.is_array() && !one.is_object()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_may_be_added_but_not_removed_or_changed() {
        let released = json!({"list": [{"id": "a", "count": 1, "next": null}]});
        let lost_in = |item| lost(&released, &json!({"list": [item]}), &["id"]);
        assert!(lost_in(json!({"id": "b", "count": 1, "next": null, "more": 2})).is_empty());
        let mut found = lost_in(json!({"id": 7, "count": 2}));
        found.sort();
        assert_eq!(
            found,
            [
                "/list/0/count was 1, is 2",
                "/list/0/id was \"a\", is 7",
                "/list/0/next is gone"
            ]
        );
    }
}
