//! The notes of `felix groups` about stuck keys, about shards in which a group has stopped, and about added shards that wait for their parents.

use std::{cmp::Reverse, collections::BTreeMap};

use base64::prelude::{BASE64_STANDARD, Engine};
use felix_admin::{StopReason, StoppedShard};
use serde_json::Value;

use super::{group_stops, typed};
use crate::{
    escape,
    json::{items, text},
    table::cell,
};

/// An outage can leave a key stuck in each shard, and their notes would hide the table.
const MAX_NAMED_KEYS: usize = 5;

/// For each group, one sentence for each of its worst stuck keys, and for each shard that it waits for.
pub(super) fn notes(stream: &str, groups: &[Value]) -> Vec<String> {
    let mut notes = Vec::new();
    for group in groups {
        notes.extend(stuck_keys(stream, group));
        notes.extend(stops(stream, group));
        let mut by_parent = BTreeMap::<_, Vec<_>>::new();
        for part in items(&group["shards"]) {
            if let Some(parent) = part["waitsForShard"].as_u64() {
                by_parent.entry(parent).or_default().push(cell(&part["shard"]));
            }
        }
        for (parent, added) in by_parent {
            let name = cell(&group["name"]);
            let shards = if added.len() == 1 { "shard" } else { "shards" };
            notes.push(format!(
                "group {name} of {stream} waits for shard {parent}, whose records from before the growth precede those of {shards} {}",
                added.join(", ")
            ));
        }
    }
    notes
}

/// The notes about stuck keys and parents say more than their reasons would.
fn stops(stream: &str, group: &Value) -> Vec<String> {
    let stopped = items(&group["shards"]).iter().filter_map(|part| {
        Some(StoppedShard {
            shard: typed(&part["shard"]).ok()?,
            reason: typed(&part["stopped"]).ok()?,
        })
    });
    let others =
        stopped.filter(|part| !matches!(part.reason, StopReason::StuckKey | StopReason::ParentShard));
    group_stops::notes(stream, text(&group["name"]), others)
}

fn stuck_keys(stream: &str, group: &Value) -> Vec<String> {
    let name = cell(&group["name"]);
    let mut keys = Vec::from_iter(items(&group["stuckKeys"]));
    keys.sort_by_key(|stuck| Reverse((stuck["holdsUpShard"].as_bool(), stuck["records"].as_u64())));
    let mut notes = Vec::from_iter(keys.iter().take(MAX_NAMED_KEYS).copied().map(describe));
    if keys.len() > MAX_NAMED_KEYS {
        notes.push(format!(
            "{} shards have a stuck key; --json lists them all",
            keys.len()
        ));
    }
    notes
        .iter()
        .map(|note| format!("group {name} of {stream}: {note}"))
        .collect()
}

fn describe(stuck: &Value) -> String {
    let key = BASE64_STANDARD
        .decode(text(&stuck["keyBase64"]))
        .unwrap_or_default();
    let subject = if key.is_empty() {
        "the records without a key wait".to_owned()
    } else {
        format!("key \"{}\" waits", escape::text(key))
    };
    let [shard, offset, count] = ["shard", "offset", "records"].map(|field| cell(&stuck[field]));
    let records = if count == "1" { "record" } else { "records" };
    let effect = if stuck["holdsUpShard"] == true {
        "; the shard is at its limit, so its other keys wait too"
    } else {
        ""
    };
    format!("{subject} at offset {offset} of shard {shard}, with {count} {records}{effect}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_key_that_holds_up_its_shard_is_named_first_and_cannot_steer_the_terminal() {
        let stuck = |key: &[u8], records, holds_up| {
            let key = BASE64_STANDARD.encode(key);
            json!({"shard": 2, "keyBase64": key, "offset": 7, "records": records, "holdsUpShard": holds_up})
        };
        let mut keys = vec![stuck(b"", 9, false); 6];
        keys.push(stuck(b"a\x1b[2J\xff", 1, true));
        let notes = notes("hooks", &[json!({"name": "senders", "stuckKeys": keys})]);
        assert_eq!(
            notes[0],
            r#"group senders of hooks: key "a\x1b[2J\xff" waits at offset 7 of shard 2, with 1 record; the shard is at its limit, so its other keys wait too"#
        );
        assert_eq!(
            notes[4..],
            [
                "group senders of hooks: the records without a key wait at offset 7 of shard 2, with 9 records",
                "group senders of hooks: 7 shards have a stuck key; --json lists them all"
            ]
        );
    }

    #[test]
    fn a_group_that_is_full_of_failed_jobs_says_so() {
        let group =
            json!({"name": "workers", "shards": [{"shard": 0}, {"shard": 1, "stopped": "failed_jobs"}]});
        assert_eq!(
            notes("jobs", &[group]),
            [
                "group workers of jobs has stopped in shard 1: its failed jobs have reached their limit; see `groups show jobs workers --failed`, and fix the cause or limit the attempts"
            ]
        );
    }

    #[test]
    fn the_shards_of_one_parent_share_a_note() {
        let waiting = |shard| json!({"shard": shard, "waitsForShard": 1});
        let group = json!({"name": "ledger", "shards": [{"shard": 2}, waiting(3), waiting(5)]});
        assert_eq!(
            notes("orders", &[group]),
            [
                "group ledger of orders waits for shard 1, whose records from before the growth precede those of shards 3, 5"
            ]
        );
    }
}
