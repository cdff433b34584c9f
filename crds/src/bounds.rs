//! JSON schemas with size limits for labels, annotations and timestamps, which several resources share.

use schemars::{Schema, SchemaGenerator, json_schema};

/// CEL rule: Kubernetes accepts the keys of these annotations, and they are not the operator's own.
pub(crate) const ANNOTATION_KEYS: &str = "self.all(k, !k.startsWith('felix.dev/') && \
    k.matches('^([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?/)?[a-zA-Z0-9]([-a-zA-Z0-9_.]{0,61}[a-zA-Z0-9])?$'))";

/// Up to 32 labels. Kubernetes limits a value to 63 bytes.
pub(crate) fn labels(_: &mut SchemaGenerator) -> Schema {
    map_of_strings(32, 63)
}

/// Up to 32 annotations of at most 4096 bytes each.
pub(crate) fn annotations(_: &mut SchemaGenerator) -> Schema {
    map_of_strings(32, 4096)
}

/// An RFC 3339 time stamp.
pub(crate) fn time(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "format": "date-time", "maxLength": 40 })
}

fn map_of_strings(max_entries: u32, max_value: u32) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": max_entries,
        "additionalProperties": { "type": "string", "maxLength": max_value },
    })
}
