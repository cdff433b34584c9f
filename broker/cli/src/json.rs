//! Reads parts of JSON documents that may be absent, as those of the admin API and of Kubernetes.

use serde_json::Value;

/// Empty unless the value is a list.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Empty unless the value is a string.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
