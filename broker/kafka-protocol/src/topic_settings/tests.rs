//! What a topic gets for its settings, and that its description leads to the same topic again.

use proptest::{prelude::*, sample::select};

use super::{table::*, *};
use crate::messages::describe_configs::{Config, Source};

const DAY: u64 = 86_400;
const QUORUM: StreamFacts = StreamFacts {
    class: "quorum",
    sync_interval_seconds: None,
    partitioner: "kafka",
    has_compression: true,
    replicas_per_ack: 2,
    max_message_bytes: 1_048_588,
    max_batch_bytes: 4 << 20,
    default_retention_bytes: None,
    max_bytes: None,
};

/// Reads `name=value` pairs with spaces between them.
fn sets(text: &str) -> Changes {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    Vec::from_iter(pairs.map(|(name, value)| (name.to_owned(), Operation::Set(value.to_owned()))))
}

fn create(text: &str) -> Result<TopicSettings, Refusal> {
    TopicSettings::new(&sets(text), &QUORUM)
}

fn change(topic: &TopicSettings, name: &str, operation: Operation) -> Result<TopicSettings, Refusal> {
    topic.changed(&vec![(name.to_owned(), operation)], &QUORUM)
}

/// The topic as it is read from the catalogue.
fn stored(topic: &TopicSettings) -> TopicSettings {
    TopicSettings::read(topic.cleanup, Some(Compression::Zstd), topic.declared.clone())
}

/// The settings that MirrorMaker would copy.
fn copied(topic: &TopicSettings) -> String {
    let mut configs = stored(topic).describe(&QUORUM);
    configs.retain(|config| config.source == Source::Topic && !config.is_read_only);
    Vec::from_iter(
        configs
            .iter()
            .map(|config| format!("{}={}", config.name, config.value)),
    )
    .join(" ")
}

#[test]
fn the_settings_decide_what_the_stream_keeps() {
    let forever = Some(MAX_AGE_SECONDS);
    for (settings, expected) in [
        ("", (false, None, None)),
        (
            "retention.ms=0 retention.bytes=1",
            (false, Some(60), Some(1 << 20)),
        ),
        ("retention.ms=90001 retention.bytes=-1", (false, Some(91), None)),
        ("retention.ms=9223372036854775807", (false, forever, None)),
        ("cleanup.policy= retention.ms=5", (false, forever, None)),
        ("cleanup.policy=compact retention.ms=-1", (true, None, None)),
        (
            "cleanup.policy=compact min.compaction.lag.ms=1",
            (true, Some(3600), None),
        ),
        (
            "cleanup.policy=compact min.compaction.lag.ms=90000000 retention.ms=60000 retention.bytes=2000000",
            (true, Some(90_000), None),
        ),
        (
            "cleanup.policy=compact max.compaction.lag.ms=86400000 retention.ms=604800000",
            (true, Some(DAY), None),
        ),
        (
            "cleanup.policy=delete,compact retention.ms=172800000 retention.bytes=2000000",
            (false, Some(2 * DAY), None),
        ),
        (
            "cleanup.policy=compact,delete retention.ms=-1",
            (true, None, None),
        ),
    ] {
        let got = create(settings).unwrap().cleanup;
        assert_eq!(
            (got.is_compacted, got.age_seconds, got.bytes),
            expected,
            "{settings}"
        );
    }
}

#[test]
fn every_setting_of_kafka_is_taken_with_its_default() {
    let all = "cleanup.policy=delete compression.gzip.level=-1 compression.lz4.level=9 compression.type=producer
        compression.zstd.level=3 delete.retention.ms=86400000 file.delete.delay.ms=60000 flush.messages=9223372036854775807
        flush.ms=9223372036854775807 follower.replication.throttled.replicas= index.interval.bytes=4096
        leader.replication.throttled.replicas= local.retention.bytes=-2 local.retention.ms=-2
        max.compaction.lag.ms=9223372036854775807 max.message.bytes=1048588 message.downconversion.enable=true
        message.format.version=3.0-IV1 message.timestamp.after.max.ms=3600000 message.timestamp.before.max.ms=9223372036854775807
        message.timestamp.difference.max.ms=9223372036854775807 message.timestamp.type=CreateTime min.cleanable.dirty.ratio=0.5
        min.compaction.lag.ms=0 min.insync.replicas=1 preallocate=false remote.log.copy.disable=false
        remote.log.delete.on.disable=false remote.storage.enable=false retention.bytes=-1 retention.ms=604800000
        segment.bytes=1073741824 segment.index.bytes=10485760 segment.jitter.ms=0 segment.ms=604800000
        max.decompressed.message.bytes=2147483639 remote.copy.lag.bytes=-1 remote.copy.lag.ms=0
        unclean.leader.election.enable=false confluent.tier.enable=true confluent.value.schema.validation=false";
    for policy in ["delete", "compact", "compact,delete"] {
        let topic = create(&format!("{all} cleanup.policy={policy}")).unwrap();
        assert_eq!(topic.cleanup.age_seconds, Some(7 * DAY));
    }
}

#[test]
fn a_refusal_names_its_setting() {
    for settings in [
        "colour=red",
        "retention.ms=7d",
        "retention.ms=-2",
        "cleanup.policy=compacted",
        "min.cleanable.dirty.ratio=NaN",
        "message.timestamp.type=LogAppendTime",
        "min.insync.replicas=3",
        "confluent.value.schema.validation=true",
        "max.compaction.lag.ms=60000 cleanup.policy=compact",
        "max.compaction.lag.ms=86400000 cleanup.policy=compact,delete",
        "max.compaction.lag.ms=86400000 cleanup.policy=compact min.compaction.lag.ms=90000000",
    ] {
        let refusal = create(settings).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidConfig);
        assert!(refusal.message.contains(&sets(settings)[0].0), "{refusal}");
    }
}

#[test]
fn a_larger_message_size_is_noticed() {
    let larger = "max.message.bytes=1048589";
    assert_eq!(copied(&create(larger).unwrap()), larger);
    assert!(exceeds_message_bytes(&sets(larger), &QUORUM));
    assert!(!exceeds_message_bytes(
        &sets("max.message.bytes=1048588"),
        &QUORUM
    ));
}

#[test]
fn a_message_size_is_enforced_as_it_was_written() {
    let topic = change(
        &TopicSettings::default(),
        MESSAGE_BYTES,
        Operation::Set(" +1000".to_owned()),
    )
    .unwrap();
    assert_eq!(message_bytes(&topic.declared), Some(1000));
}

#[test]
fn a_topic_without_settings_has_only_defaults() {
    let configs = TopicSettings::default().describe(&QUORUM);
    assert!(configs.iter().all(|config| config.source == Source::Default));
    for setting in SETTINGS {
        let is_listed = configs.iter().any(|config| config.name == setting.name);
        let is_private = setting.name.starts_with("confluent.") || setting.name.starts_with("internal.");
        assert_eq!(
            is_listed,
            !is_private && !["remote.", MAX_BYTES].contains(&setting.name),
            "{}",
            setting.name
        );
    }
    assert!(broker_defaults(&QUORUM).contains(&Config::fixed("min.insync.replicas", 2)));
}

#[test]
fn the_class_is_always_the_true_one_and_never_copied() {
    let topic = create("felix.class=durable").unwrap();
    assert_eq!(copied(&topic), "");
    assert!(
        topic
            .describe(&QUORUM)
            .iter()
            .any(|config| config.value == "quorum")
    );
}

#[test]
fn the_settings_of_a_topic_are_bounded() {
    let long = |name: &str| {
        sets(&format!(
            "confluent.{name}={}",
            "x".repeat(MAX_DECLARED_BYTES / 2)
        ))
    };
    let topic = TopicSettings::new(&long("a"), &QUORUM).unwrap();
    assert!(
        topic
            .changed(&long("b"), &QUORUM)
            .unwrap_err()
            .message
            .contains("4096")
    );
}

#[test]
fn a_changed_spec_updates_only_its_own_setting() {
    let mut topic = create("cleanup.policy=delete retention.bytes=-1 retention.ms=1000").unwrap();
    topic.cleanup.age_seconds = Some(90);
    assert_eq!(
        copied(&topic),
        "cleanup.policy=delete retention.bytes=-1 retention.ms=90000"
    );
}

#[test]
fn an_unrelated_change_keeps_an_unlimited_history() {
    let mut topic = create("cleanup.policy=compact").unwrap();
    topic.cleanup.age_seconds = Some(MAX_AGE_SECONDS);
    let changed = stored(&topic).changed(&sets("segment.ms=5"), &QUORUM).unwrap();
    assert_eq!(changed.cleanup, topic.cleanup);
}

#[test]
fn the_codec_for_consumers_follows_the_field() {
    let (zstd, lz4) = (Some(Compression::Zstd), Some(Compression::Lz4));
    for (given, field, described, codec) in [
        ("producer", zstd, "producer", None),
        ("GZIP", lz4, "GZIP", Some(1)),
        ("zstd", lz4, "lz4", Some(3)),
        ("gzip", None, "uncompressed", Some(0)),
        ("uncompressed", zstd, "zstd", Some(4)),
    ] {
        let topic = create(&format!("{COMPRESSION}={given}")).unwrap();
        assert_eq!(only_codec(&topic.declared, field), codec);
        assert_eq!(
            TopicSettings::read(topic.cleanup, field, topic.declared).declared[COMPRESSION],
            described
        );
    }
}

#[test]
fn compression_type_sets_the_field() {
    let (zstd, lz4) = (Some(Compression::Zstd), Some(Compression::Lz4));
    for (settings, before, expected) in [
        ("retention.ms=5", None, None),
        ("compression.type=producer", None, zstd),
        ("compression.type=gzip", lz4, lz4),
        ("compression.type=zstd", lz4, zstd),
        ("Compression.Type=LZ4", zstd, lz4),
        ("compression.type=uncompressed", zstd, None),
    ] {
        assert_eq!(compression_after(&sets(settings), before), expected, "{settings}");
    }
    let deletion = vec![(COMPRESSION.to_owned(), Operation::Delete)];
    assert_eq!(compression_after(&deletion, None), None);
}

#[test]
fn case_and_spaces_do_not_matter() {
    let policy = Operation::Set(" [Delete, COMPACT] ".to_owned());
    let topic = change(&TopicSettings::default(), " Cleanup.Policy", policy).unwrap();
    assert_eq!(copied(&topic), "cleanup.policy= [Delete, COMPACT] ");
    assert_eq!(topic.beyond_spec()[POLICY], "compact,delete");
}

#[test]
fn a_mirror_gets_the_settings_back() {
    for settings in [
        "",
        "cleanup.policy=compact",
        "cleanup.policy=compact delete.retention.ms=5000 min.compaction.lag.ms=90000000",
        "cleanup.policy=compact,delete delete.retention.ms=5 retention.ms=172800000",
        "cleanup.policy=compact,delete retention.ms=-1",
        "retention.bytes=2000000 retention.ms=-1 segment.bytes=52428800",
        "cleanup.policy=delete compression.type=gzip min.insync.replicas=1 retention.bytes=-1",
        "cleanup.policy=compact compression.type=lz4 min.cleanable.dirty.ratio=0.10",
        "cleanup.policy=delete,compact confluent.tier.enable=true retention.ms=1000",
    ] {
        assert_eq!(copied(&create(settings).unwrap()), settings);
    }
}

#[test]
fn operations_change_one_setting_and_keep_the_others() {
    let topic = create("retention.ms=90000 segment.ms=5").unwrap();
    let both = change(&topic, POLICY, Operation::Append(COMPACT.to_owned())).unwrap();
    assert_eq!(
        copied(&both),
        "cleanup.policy=compact,delete retention.ms=90000 segment.ms=5"
    );
    assert_eq!(
        change(&both, POLICY, Operation::Subtract(COMPACT.to_owned())),
        create("cleanup.policy=delete retention.ms=90000 segment.ms=5")
    );
    assert_eq!(
        change(&topic, RETENTION_MS, Operation::Delete),
        create("segment.ms=5")
    );
    assert_eq!(
        change(&topic, "of.a.later.kafka", Operation::Delete),
        Ok(topic.clone())
    );
    assert!(change(&topic, RETENTION_MS, Operation::Append("1".to_owned())).is_err());
    assert!(change(&topic, RETENTION_MS, Operation::Invalid).is_err());

    let lagging = create("cleanup.policy=compact min.compaction.lag.ms=90000000").unwrap();
    let lowered = change(&lagging, MIN_LAG_MS, Operation::Set("7200000".to_owned())).unwrap();
    assert_eq!(lowered.cleanup.age_seconds, Some(7200));
}

#[test]
fn a_changed_spec_overrules_what_is_declared() {
    let mut topic = create("cleanup.policy=compact min.compaction.lag.ms=90000000 segment.ms=5").unwrap();
    topic.cleanup.age_seconds = Some(60);
    assert_eq!(
        copied(&topic),
        "cleanup.policy=compact retention.ms=60000 segment.ms=5"
    );
}

#[test]
fn only_a_topic_that_says_nothing_of_its_records_gets_the_default_size() {
    for (settings, expected) in [
        ("segment.ms=5 cleanup.policy=delete", false),
        ("cleanup.policy=compact,delete", true),
        ("retention.ms=87000000", true),
        ("retention.bytes=-1", true),
    ] {
        assert_eq!(states_retention(&sets(settings)), expected, "{settings}");
    }
    let subtracts =
        |item: &str| states_retention(&vec![(POLICY.to_owned(), Operation::Subtract(item.to_owned()))]);
    assert_eq!([DELETE, COMPACT].map(subtracts), [true, false]);
}

#[test]
fn a_deletion_outlasts_the_history_by_its_retention() {
    let mut topic = create("cleanup.policy=compact retention.ms=60000 delete.retention.ms=5000").unwrap();
    assert_eq!(topic.cleanup.deletion_seconds, Some(65));
    let longer = change(&topic, RETENTION_MS, Operation::Delete).unwrap();
    assert_eq!(longer.cleanup.deletion_seconds, Some(3605));
    // Release 0.4.0 has stored the setting itself.
    for (stored, described) in [(DAY, 86_340_000), (5, 0)] {
        topic.cleanup.deletion_seconds = Some(stored);
        assert!(copied(&topic).contains(&format!("{DELETION_MS}={described} ")));
    }
}

#[test]
fn an_unlimited_age_leaves_a_stream_uncompacted() {
    let topic = create("cleanup.policy=compact,delete retention.ms=90000").unwrap();
    let unlimited = "cleanup.policy=compact,delete retention.ms=-1";
    for apply in [TopicSettings::changed, TopicSettings::replaced] {
        let raised = apply(&topic, &sets(unlimited), &QUORUM).unwrap();
        assert!(!raised.cleanup.is_compacted);
        assert_eq!(copied(&raised), unlimited);
    }
}

#[test]
fn an_empty_policy_survives_a_change_of_the_limits() {
    let topic = create("cleanup.policy=").unwrap();
    assert_eq!(copied(&topic), "cleanup.policy=");
    let limits = "retention.bytes=2000000 retention.ms=120000";
    let limited = topic.changed(&sets(limits), &QUORUM).unwrap();
    assert_eq!(limited.cleanup, topic.cleanup);
    assert_eq!(copied(&limited), format!("cleanup.policy= {limits}"));
}

#[test]
fn limits_apply_again_when_the_policy_that_overruled_them_ends() {
    for (settings, between, last) in [
        ("retention.ms=120000 retention.bytes=2000000", "", DELETE),
        (
            "retention.ms=120000 retention.bytes=2000000",
            "compact,delete",
            DELETE,
        ),
        ("", "", DELETE),
        (
            "cleanup.policy=compact retention.ms=-1",
            "compact,delete",
            COMPACT,
        ),
    ] {
        let topic = create(settings).unwrap();
        let overruled = change(&topic, POLICY, Operation::Set(between.to_owned())).unwrap();
        assert_eq!(overruled.cleanup.is_compacted, topic.cleanup.is_compacted);
        let back = change(&overruled, POLICY, Operation::Set(last.to_owned()));
        assert_eq!(
            back.unwrap().cleanup,
            topic.cleanup,
            "{settings} by way of {between}"
        );
    }
}

#[test]
fn a_short_lag_that_was_stored_without_an_age_stays() {
    let settings = "cleanup.policy=compact min.compaction.lag.ms=5000";
    let mut topic = create(settings).unwrap();
    topic.cleanup.age_seconds = None;
    assert_eq!(copied(&topic), settings);
}

#[test]
fn max_bytes_follow_the_spec_and_are_not_copied_to_kafka() {
    let mut topic = create("felix.max.bytes=2000000").unwrap();
    assert_eq!(copied(&topic), "");
    for (in_spec, declared) in [
        (Some(3 << 20), Some(3 << 20)),
        (None, None),
        (Some(3 << 20), None),
    ] {
        topic.follow_max_bytes(in_spec);
        assert_eq!(topic.max_bytes(), declared);
    }
}

#[test]
fn a_longer_history_in_the_spec_keeps_the_lag() {
    let mut topic =
        create("cleanup.policy=compact min.compaction.lag.ms=90000000 delete.retention.ms=5000").unwrap();
    topic.cleanup.age_seconds = Some(14 * DAY);
    let lowered = change(&stored(&topic), RETENTION_MS, Operation::Set("60000".to_owned())).unwrap();
    assert_eq!(lowered.cleanup.age_seconds, Some(90_000));
}

#[test]
fn a_sync_interval_is_described_as_flush_ms() {
    let facts = StreamFacts {
        class: "durable",
        sync_interval_seconds: Some(2),
        ..QUORUM
    };
    let described = TopicSettings::default().describe(&facts);
    let of_flush = described
        .iter()
        .filter(|config| config.name.starts_with("flush."));
    let values = Vec::from_iter(of_flush.map(|config| config.value.as_str()));
    assert_eq!(values, ["9223372036854775807", "2000"]);
}

#[test]
fn described_values_are_a_repeat_even_if_they_are_defaults() {
    let facts = StreamFacts {
        default_retention_bytes: Some(2_000_000),
        ..QUORUM
    };
    let topic = TopicSettings::default();
    for (settings, expected) in [
        ("retention.ms=604800000 cleanup.policy=delete", true),
        ("retention.bytes=2000000", true),
        ("compression.type=gzip min.insync.replicas=1", true),
        ("max.message.bytes=9000000", true),
        ("max.message.bytes=9000", false),
        ("retention.bytes=-1", false),
        ("retention.ms=90000", false),
    ] {
        let changes = sets(settings);
        let after = topic.changed(&changes, &facts).unwrap();
        assert_eq!(
            topic.is_repeated_by(&after, &changes, &facts),
            expected,
            "{settings}"
        );
    }
}

proptest! {
    #[test]
    fn repeating_the_settings_changes_nothing_and_a_description_makes_the_same_stream(
        policy in select(vec!["delete", "compact", "compact,delete"]),
        numbers in prop::collection::vec(
            (
                select(vec![RETENTION_MS, RETENTION_BYTES, DELETION_MS, MIN_LAG_MS, MAX_LAG_MS]),
                select(vec![-1, 0, 1500, 3_600_000, 86_400_000, 90_000_001, 700_000_000, i64::MAX]),
            ),
            0..5,
        ),
    ) {
        let numbers = Vec::from_iter(numbers.iter().map(|(name, number)| format!("{name}={number}")));
        let settings = format!("{POLICY}={policy} {}", numbers.join(" "));
        let Ok(topic) = create(&settings) else {
            return Ok(());
        };
        prop_assert_eq!(topic.changed(&sets(&settings), &QUORUM), Ok(topic.clone()));
        prop_assert_eq!(&stored(&topic), &topic);
        let of_0_5 = TopicSettings::read(topic.cleanup, None, topic.beyond_spec());
        prop_assert_eq!(of_0_5.beyond_spec(), topic.beyond_spec());
        prop_assert_eq!(create(&copied(&of_0_5)).unwrap().cleanup, topic.cleanup);
        let described = topic.describe(&QUORUM).into_iter();
        let described = Vec::from_iter(described.map(|config| format!("{}={}", config.name, config.value)));
        let copy = create(&described.join(" ")).unwrap();
        let kept = |cleanup: Cleanup| Cleanup { age_seconds: Some(cleanup.effective_age()), ..cleanup };
        prop_assert_eq!(kept(copy.cleanup), kept(topic.cleanup));
    }
}
