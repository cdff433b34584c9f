//! Tells the operator why a stream lacks the `compression` that Kafka's clients expect, and how to set it.

use felix_admin::KAFKA_OWNER;
use felix_catalogue::{Compression, StreamSpec};
use felix_kafka_protocol::topic_settings::Changes;
use felix_wire::StreamName;

use super::settings;
use crate::client::Client;

/// The owners of the streams that the operator manages begin with this.
const RESOURCE_OWNER: &str = "FelixStream/";

/// Logs that the `compression.type` among these changes has no effect on a stream that gets this spec. The request still succeeds, because
/// MirrorMaker copies the setting to every topic.
pub(super) fn warn_if_ignored(
    client: &Client,
    name: &StreamName,
    owner: Option<&str>,
    spec: &StreamSpec,
    changes: &Changes,
) {
    let asked = settings::asked_compression(spec.compression, changes);
    if asked != spec.compression {
        let remedy = remedy(name, owner, spec, asked);
        let message = format_args!("compression.type has no effect on the topic {name}: {remedy}");
        client.context.warn("compression_type", message);
    }
}

/// How the field of a stream with this owner and spec can become `wanted`, or why it cannot.
pub(crate) fn remedy(
    name: &StreamName,
    owner: Option<&str>,
    spec: &StreamSpec,
    wanted: Compression,
) -> String {
    if spec.compaction.is_some() {
        return "a compacted stream cannot have the field compression; size its volumes for that".to_owned();
    }
    steps(name.as_str(), owner, wanted)
}

fn steps(name: &str, owner: Option<&str>, wanted: Compression) -> String {
    let (field, setting) = match wanted {
        Compression::None => ("none", "uncompressed"),
        Compression::Zstd => ("zstd", "producer"),
        Compression::Lz4 => ("lz4", "lz4"),
    };
    let update = format!("run `felix streams update {name} --compression {field}`");
    match owner {
        Some(KAFKA_OWNER) => format!("set the topic's compression.type to {setting}, or {update}"),
        Some(owner) if owner.starts_with(RESOURCE_OWNER) => {
            format!("set spec.compression to {field} in {owner}, which owns the stream")
        }
        Some(_) | None => format!("{update}, because the stream does not belong to Kafka's clients"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_owner_is_told_only_the_ways_that_work_for_it() {
        let ways = [
            "compression.type to producer",
            "spec.compression to zstd",
            "update logs --compression zstd",
        ];
        for (owner, expected) in [
            (Some(KAFKA_OWNER), [true, false, true]),
            (Some("FelixStream/shop/logs"), [false, true, false]),
            (Some("felix-cli"), [false, false, true]),
            (None, [false, false, true]),
        ] {
            let steps = steps("logs", owner, Compression::Zstd);
            assert_eq!(ways.map(|way| steps.contains(way)), expected, "{steps}");
        }
    }
}
