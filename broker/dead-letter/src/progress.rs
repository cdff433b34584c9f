//! The named subscription of a dead-letter stream that stays at a group's first letter that no redrive has done.

use felix_wire::{DEAD_LETTER_HEADER, Header, Offset, PlainBatch, SubscriptionName};
use serde_json::Value;
use twox_hash::XxHash64;

/// The name for a group of a stream. Each group has its own, because several may share a dead-letter stream.
pub fn progress_name(stream: &str, group: &str) -> String {
    let hash = XxHash64::oneshot(0, format!("{stream}/{group}").as_bytes());
    format!("redrive.{group:.38}.{hash:016x}")
}

/// Whether a batch has a dead letter that no redrive has handed back or discarded. `has_committed` tells whether a name of the batch's
/// shard has committed a record. A name exists only after the group's first redrive.
pub fn has_waiting_letter(
    batch: &PlainBatch,
    has_committed: impl Fn(&SubscriptionName, Offset) -> bool,
) -> bool {
    batch.records().map_while(Result::ok).any(|record| {
        let offset = record.offset(batch.base_offset());
        progress_name_of(record.headers).is_some_and(|name| !has_committed(&name, offset))
    })
}

/// The name that moves past a record with these headers when it is redriven or discarded. `None` if the record is no dead letter.
fn progress_name_of<'h>(mut headers: impl Iterator<Item = Header<'h>>) -> Option<SubscriptionName> {
    let header = headers.find(|header| header.name == DEAD_LETTER_HEADER)?;
    let origin: Value = serde_json::from_slice(header.value.split(|byte| *byte == b'\n').next()?).ok()?;
    let name = progress_name(origin["stream"].as_str()?, origin["group"].as_str()?);
    SubscriptionName::new(&name).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_header_with_a_stream_and_a_group_leads_to_a_name() {
        let origin = r#"{"stream":"jobs","group":"g"}"#;
        let own = progress_name("jobs", "g");
        for (name, value, is_letter) in [
            (DEAD_LETTER_HEADER, origin, true),
            (DEAD_LETTER_HEADER, &format!("{origin}\ndisplaced"), true),
            (DEAD_LETTER_HEADER, r#"{"stream":"jobs"}"#, false),
            (DEAD_LETTER_HEADER, "[]", false),
            (DEAD_LETTER_HEADER, "", false),
            ("trace", origin, false),
        ] {
            let header = Header {
                name,
                value: value.as_bytes(),
            };
            let found = progress_name_of([header].into_iter());
            assert_eq!(
                found.map(|name| name.to_string()),
                is_letter.then(|| own.clone()),
                "{value}"
            );
        }
    }
}
