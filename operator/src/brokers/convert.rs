//! Converts between the types of the custom resources and those of the admin API. Pure.

use felix_admin::{
    Compaction, Compression, Limits, Mode, Overload, Partitioner, Resources, Retention, Right, Rule,
    SlowSubscriber, SlowSubscriberPolicy, StreamClass, StreamSpec, Team, UdpBuffer, UdpBuffers,
};
use felix_crds::{
    self as crds, AccessRule, AuthenticationKind, BudgetAmounts, BufferStatus, FelixStreamSpec, LimitsSpec,
    TeamSpec, UdpBufferStatus,
};
use felix_fields::MAX_AGE_SECONDS;

/// `defaultMaxBytes` of a team whose entry has none.
const DEFAULT_MAX_BYTES: u64 = 1 << 30;

/// A class as the broker takes it.
pub(crate) const fn class(class: crds::StreamClass) -> StreamClass {
    match class {
        crds::StreamClass::Memory => StreamClass::Memory,
        crds::StreamClass::Durable => StreamClass::Durable,
        crds::StreamClass::Quorum => StreamClass::Quorum,
    }
}

/// The class of a broker's stream, for a status. `None` if only a newer broker knows it.
pub(crate) fn class_in_status(held: &StreamClass) -> Option<crds::StreamClass> {
    use crds::StreamClass::{Durable, Memory, Quorum};
    [Memory, Durable, Quorum]
        .into_iter()
        .find(|known| class(*known) == *held)
}

/// The spec to request for a FelixStream, without its rules and team. An absent class is that of a new stream on a single broker.
/// The definition's schema excludes negative numbers.
pub(crate) fn stream_spec(spec: &FelixStreamSpec) -> StreamSpec {
    let retention = spec.retention.as_ref().map(|retention| Retention {
        age_seconds: retention.max_age().map(|age| age.as_secs()),
        bytes: retention.bytes.map(i64::unsigned_abs),
    });
    // The broker keeps tombstones for ever only if the field is absent. Any number rules out growth.
    let deletion_seconds = spec.max_deletion_age().map(|age| age.as_secs());
    StreamSpec {
        class: spec.class.map_or(StreamClass::Durable, class),
        sync_interval_seconds: spec.sync_interval_seconds(),
        shards: spec.shards.unsigned_abs(),
        partitioner: match spec.partitioner {
            None | Some(crds::Partitioner::Felix) => Partitioner::Felix,
            Some(crds::Partitioner::Kafka) => Partitioner::Kafka,
        },
        ring_bytes: Some(spec.ring_bytes.unsigned_abs()),
        overload: match spec.overload {
            crds::OverloadPolicy::Pace => Overload::Pace,
            crds::OverloadPolicy::Shed => Overload::Shed,
        },
        slow_subscriber: SlowSubscriber {
            policy: match spec.slow_subscriber.policy {
                crds::SlowPolicy::DropNew => SlowSubscriberPolicy::DropNew,
                crds::SlowPolicy::DropOld => SlowSubscriberPolicy::DropOld,
                crds::SlowPolicy::Block => SlowSubscriberPolicy::Block,
            },
            window_bytes: Some(spec.slow_subscriber.window_bytes.unsigned_abs()),
            allow_block: spec.slow_subscriber.allow_block,
        },
        retention: retention.unwrap_or_default(),
        compaction: (spec.compacted == Some(true)).then(|| Compaction {
            deletion_retention_seconds: deletion_seconds.filter(|seconds| *seconds != MAX_AGE_SECONDS),
        }),
        access: None,
        team: None,
        max_bytes: spec.max_bytes.map(i64::unsigned_abs),
        publish_bytes_per_second: spec.publish_bytes_per_second.map(i64::unsigned_abs),
        deduplication_window: spec.deduplication_window.map(i32::unsigned_abs),
        compression: match spec.compression {
            None | Some(crds::Compression::None) => Compression::None,
            Some(crds::Compression::Zstd) => Compression::Zstd,
            Some(crds::Compression::Lz4) => Compression::Lz4,
        },
    }
}

/// The limits to request for `spec.limits` of a FelixCluster.
pub(crate) fn limits(spec: Option<LimitsSpec>) -> Limits {
    let spec = spec.unwrap_or_default();
    Limits {
        default_retention_bytes: spec.default_retention_bytes.map(i64::unsigned_abs),
        connections_per_identity: spec.connections_per_identity.map(i32::unsigned_abs),
    }
}

/// What each namespace of an entry of `spec.teams` gets.
pub(crate) fn team(spec: &TeamSpec) -> Team {
    Team {
        budget: Resources {
            disk_bytes: spec.budget.disk.unsigned_abs(),
            memory_bytes: spec.budget.memory.unsigned_abs(),
            shards: spec.budget.shards.unsigned_abs().into(),
        },
        default_max_bytes: spec
            .default_max_bytes
            .map_or(DEFAULT_MAX_BYTES, i64::unsigned_abs),
    }
}

/// A budget or a charge, for a status.
pub(crate) fn amounts(resources: Resources) -> BudgetAmounts {
    BudgetAmounts::new(resources.disk_bytes, resources.memory_bytes, resources.shards)
}

/// Access rules as the broker takes them.
pub(crate) fn rules(rules: Vec<AccessRule>) -> Vec<Rule> {
    let right = |right| match right {
        crds::Right::Publish => Right::Publish,
        crds::Right::Read => Right::Read,
        crds::Right::Subscribe => Right::Subscribe,
        crds::Right::Manage => Right::Manage,
    };
    let rule = |rule: AccessRule| Rule {
        service_account: rule.service_account,
        user: rule.user,
        group: rule.group,
        may: rule.may.into_iter().map(right).collect(),
        prefix: rule.prefix,
        consumer_groups: rule.consumer_groups,
    };
    rules.into_iter().map(rule).collect()
}

/// NAME, if the user of an access rule is `password:NAME`.
pub(crate) fn password_user(user: &str) -> Option<&str> {
    user.strip_prefix(felix_password::ISSUER)?.strip_prefix(':')
}

/// The broker's mode for `spec.authentication.type`.
pub(crate) const fn mode(kind: AuthenticationKind) -> Mode {
    match kind {
        AuthenticationKind::None => Mode::None,
        AuthenticationKind::Audit => Mode::Audit,
        AuthenticationKind::Token => Mode::Token,
    }
}

/// A broker's socket buffers, for the status of its FelixCluster.
pub(crate) fn udp_buffers(buffers: UdpBuffers) -> UdpBufferStatus {
    let status = |buffer: UdpBuffer| BufferStatus {
        asked_bytes: buffer.asked_bytes.try_into().unwrap_or(i64::MAX),
        granted_bytes: buffer.granted_bytes.try_into().unwrap_or(i64::MAX),
    };
    UdpBufferStatus {
        receive: status(buffers.receive),
        send: status(buffers.send),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use felix_fields::{Kind, STREAM_FIELDS};
    use kube::CustomResourceExt;
    use serde_json::{Value, json};

    use super::*;

    /// The paths of the fields below a schema, without those of the objects that hold them.
    fn paths(schema: &Value, path: &str) -> Vec<String> {
        let Some(properties) = schema["properties"].as_object() else {
            return vec![path.to_owned()];
        };
        let below = |(name, schema): (&String, &Value)| paths(schema, &format!("{path}.{name}"));
        properties.iter().flat_map(below).collect()
    }

    #[test]
    fn the_table_has_every_field_of_a_felixstream_that_reaches_the_broker() {
        let definition = json!(crds::FelixStream::crd());
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let found = paths(&schema["properties"]["spec"], "spec");
        let table = STREAM_FIELDS.iter().map(|field| field.resource_path);
        // The namespace of a FelixStream says which team it has.
        let table = table.filter(|path| *path != "spec.team");
        let of_operator = [
            "spec.clusterRef.name",
            "spec.clusterRef.namespace",
            "spec.streamName",
            "spec.deletionPolicy",
            // The groups have a request of their own.
            "spec.groups",
        ];
        assert_eq!(
            BTreeSet::from_iter(found.iter().map(String::as_str)),
            BTreeSet::from_iter(table.chain(of_operator))
        );
    }

    #[test]
    fn deletions_that_stay_for_ever_have_no_retention() {
        let spec =
            json!({ "clusterRef": { "name": "demo" }, "compacted": true, "deletionRetention": "forever" });
        let converted = stream_spec(&serde_json::from_value(spec).unwrap());
        assert_eq!(json!(converted)["compaction"], json!({}));
    }

    #[test]
    fn every_field_of_the_table_is_converted() {
        let example = include_str!("../../../shared/fields/every-field.json");
        let example: Value = serde_json::from_str(example).unwrap();
        let mut resource = json!({ "clusterRef": { "name": "demo" } });
        for field in STREAM_FIELDS {
            let mut value = field.read(&example);
            if field.kind == Kind::Seconds {
                value = json!(format!("{value}s"));
            }
            field.write_resource(&mut resource, value);
        }
        let resource: FelixStreamSpec = serde_json::from_value(resource).unwrap();
        let mut converted = stream_spec(&resource);
        converted.access = resource.access.map(rules);
        converted.team = example["team"].as_str().map(str::to_owned);
        assert_eq!(json!(converted), example);
    }
}
