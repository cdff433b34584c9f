//! The settings that `felix streams NAME` shows: one row for each field of [`STREAM_FIELDS`] that has an effect in the stream.

use felix_admin::{Stream, StreamClass};
use felix_fields::{Field, Kind, STREAM_FIELDS, Scope};
use serde_json::{Value, json};

use crate::{command::values::exact, table};

/// Names and values are those of the flags of `streams create` and `streams update`.
pub(super) fn render(stream: &Stream) -> String {
    let mut spec = stream.spec.with_ages_in_force();
    spec.retention.bytes = stream.retention_bytes();
    spec.max_bytes = stream.max_bytes();
    let in_force = json!(spec);
    let fields = STREAM_FIELDS.iter().filter(|field| match field.scope {
        Scope::All => true,
        Scope::Memory => spec.class == StreamClass::Memory,
        Scope::WithLog => spec.class != StreamClass::Memory,
        Scope::Compacted => spec.compaction.is_some(),
        Scope::PeriodicSync => spec.sync_interval_seconds.is_some(),
    });
    let mut rows = Vec::from_iter(fields.filter_map(|field| row(field, &in_force)));
    if stream.spec.keeps_unfinished()
        && let Some(age) = rows.iter_mut().find(|row| row[0] == "retention-age")
    {
        age[1] += ", and longer for unfinished records";
    }
    if let Some(interval) = rows.iter_mut().find(|row| row[0] == "sync-interval") {
        interval[1] += ", so an ack comes before the sync";
    }
    table::render(&["SETTING", "VALUE"], rows.into_iter())
}

fn row(field: &Field, spec: &Value) -> Option<Vec<String>> {
    let name = match field.flag {
        Some(flag) => flag.trim_start_matches("--"),
        None => field.path.trim_start_matches("spec."),
    };
    let value = match (field.kind, field.read(spec)) {
        // `access none` would read as if nobody had access.
        (Kind::List | Kind::Name, Value::Null) => return None,
        (Kind::Switch, Value::Null) => false.to_string(),
        (_, Value::Null) => "none".to_owned(),
        (kind, value) => exact(kind, &value),
    };
    Some(vec![name.to_owned(), value])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn rows(stream: Value) -> Vec<String> {
        let table = render(&serde_json::from_value(stream).unwrap());
        let words = |row: &str| Vec::from_iter(row.split_whitespace()).join(" ");
        table.lines().skip(1).map(words).collect()
    }

    #[test]
    fn each_field_is_shown_where_it_has_an_effect() {
        let memory = rows(
            json!({"spec": {"class": "memory", "slowSubscriber": {"windowBytes": 3 << 20}, "access": []}}),
        );
        let spec = json!({"class": "quorum", "compaction": {}, "team": "shop"});
        let compacted = rows(json!({"spec": spec, "defaultRetentionBytes": 1 << 30}));
        let periodic = rows(json!({"spec": {"class": "durable", "syncIntervalSeconds": 1}}));
        assert_eq!(periodic[1], "sync-interval 1s, so an ack comes before the sync");
        let all = memory.iter().chain(&compacted).chain(&periodic);
        let names = all.map(|row| row.split(' ').next());
        assert_eq!(BTreeSet::from_iter(names).len(), STREAM_FIELDS.len());
        let [memory, compacted] = [memory.join(", "), compacted.join(", ")];
        assert!(
            memory.contains("policy drop_new, window-bytes 3Mi, overload pace"),
            "{memory}"
        );
        assert!(
            compacted.contains(
                "retention-age 1h, retention-bytes 1Gi, max-bytes none, deletion-retention forever"
            ),
            "{compacted}"
        );
        let durable = rows(json!({"spec": {"class": "durable"}}));
        assert!(durable.contains(&"retention-age 7d, and longer for unfinished records".to_owned()));
        assert!(!memory.contains("retention") && !compacted.contains("policy"));
    }
}
