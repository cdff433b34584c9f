//! The values of a frame as JSON, under the names that `docs/internals/wire.md` gives to its fields: numbers as numbers, ids and
//! bytes as hexadecimal digits, what is absent as null.

use felix_compression::Limits;
use felix_wire::{
    AckEntry, AppendBound, AuthMethod, Batch, Deliver, Frame, GapReason, GrownMetadata, Hello, Lost, Owner,
    Partitioner, Received, Record, SlowPolicy, Stamp, Start, StreamClass, Subscribe,
};
use serde_json::{Value, json};

const LIMITS: Limits = Limits {
    batch_bytes: 1 << 20,
    record_bytes: 1 << 20,
};

pub(crate) fn of(frame: &Frame) -> Value {
    match frame {
        Frame::Hello(_)
        | Frame::Welcome(_)
        | Frame::MetadataRequest(_)
        | Frame::Metadata(_)
        | Frame::KafkaMetadata(_)
        | Frame::Error(_)
        | Frame::GoAway(_)
        | Frame::Optional { .. } => session(frame),
        Frame::Condition(_) | Frame::Get(_) | Frame::GetResponse(_) => of_keys(frame),
        Frame::OpenChannel(_)
        | Frame::Channel(_)
        | Frame::CloseChannel(_)
        | Frame::Evicted(_)
        | Frame::ResetChannel(_) => of_channels(frame),
        Frame::ConfigureGroup(_)
        | Frame::GroupSettings(_)
        | Frame::Failure(_)
        | Frame::Reject(_)
        | Frame::JobChanged(_) => of_failed_jobs(frame),
        Frame::RenewToken(renewal) => json!({ "frame": "renew token", "token": hex(&renewal.token) }),
        Frame::TokenRenewed => json!({ "frame": "token renewed" }),
        Frame::Waiting(waiting) => json!({ "frame": "waiting", "open for": waiting.open_ms }),
        Frame::Retention(retention) => json!({ "frame": "retention", "seconds": retention.seconds }),
        Frame::Throttled(throttled) => {
            json!({ "frame": "throttled", "bytes per second": throttled.bytes_per_second })
        }
        Frame::RateLimit(limit) => {
            json!({ "frame": "rate limit", "bytes per second": limit.bytes_per_second.unwrap_or(0) })
        }
        Frame::Skipped(skipped) => json!({
            "frame": "skipped",
            "bytes per second": skipped.bytes_per_second,
            "unanswered": skipped.unanswered,
        }),
        Frame::Reserve(reserve) => json!({ "frame": "reserve", "bytes": reserve.bytes }),
        Frame::Reserved => json!({ "frame": "reserved" }),
        Frame::Routes(routes) => {
            let shards = Vec::from_iter(routes.shards.iter().map(|shard| shard.0));
            let values =
                json!({ "frame": "routes", "stream name": routes.stream.as_str(), "shards": shards });
            with_owner(values, Some(&routes.owner))
        }
        Frame::Leaders(leaders) => json!({
            "frame": "leaders",
            "stream name": leaders.stream.as_str(),
            "incarnation": id(leaders.incarnation.0),
            "owner": of_owner(&leaders.owner),
            "shards": Vec::from_iter(leaders.shards.iter().map(|(shard, term)| json!([shard.0, term.0]))),
        }),
        Frame::Brokers(brokers) => {
            json!({ "frame": "brokers", "living": Vec::from_iter(brokers.living.iter().map(of_owner)) })
        }
        Frame::PublishOpened(opened) => with_owner(publishing(frame), opened.owner.as_ref()),
        Frame::Subscribed(subscribed) => {
            let mut values = with_owner(subscribing(frame), subscribed.owner.as_ref());
            if let Some(end) = subscribed.end {
                values["end"] = end.0.into();
            }
            if subscribed.first_horizon.0 > 0 {
                values["first horizon"] = subscribed.first_horizon.0.into();
            }
            let values = with_nonzero("passed cuts", subscribed.has_passed_cuts.into(), values);
            let values = with_bound(subscribed.append_bound, values);
            with_nonzero("cutoff", subscribed.cutoff.0, values)
        }
        Frame::AwaitedParent(awaited) => {
            json!({ "frame": "awaited parent", "shard": awaited.shard.map(|shard| shard.0) })
        }
        Frame::GrownMetadata(grown) => grown_metadata(grown),
        Frame::OpenPublish(open) => with_nonzero("known shards", open.shards.into(), publishing(frame)),
        Frame::Publish(_) | Frame::Acks(_) => publishing(frame),
        Frame::Subscribe(_) | Frame::Deliver(_) | Frame::Gap(_) | Frame::Credit(_) => subscribing(frame),
        Frame::SubscribeNamed(_) | Frame::SubscribedNamed(_) | Frame::Commit(_) | Frame::Committed => {
            named(frame)
        }
        _ => super::group_values::of(frame),
    }
}

fn of_owner(owner: &Owner) -> Value {
    json!({
        "broker id": owner.broker_id,
        "address": owner.address,
        "certificate name": owner.server_name,
    })
}

pub(crate) fn with_owner(mut values: Value, owner: Option<&Owner>) -> Value {
    if let Some(owner) = owner {
        values["owner"] = of_owner(owner);
    }
    values
}

/// Adds a field that came after the first release, whose files do not have it.
fn with_nonzero(name: &str, number: u64, mut values: Value) -> Value {
    if number != 0 {
        values[name] = number.into();
    }
    values
}

fn session(frame: &Frame) -> Value {
    match frame {
        Frame::Hello(hello) => self::hello(hello),
        Frame::Welcome(welcome) => json!({
            "frame": "welcome",
            "version": welcome.version,
            "features": welcome.features,
            "cluster id": welcome.cluster_id,
            "broker id": welcome.broker_id,
        }),
        Frame::MetadataRequest(request) => json!({
            "frame": "metadata request",
            "stream name": request.stream.as_str(),
        }),
        Frame::Metadata(metadata) | Frame::KafkaMetadata(metadata) => json!({
            "frame": if matches!(frame, Frame::Metadata(_)) { "metadata" } else { "kafka metadata" },
            "stream name": metadata.stream.as_str(),
            "incarnation": id(metadata.incarnation.0),
            "class": match metadata.class {
                StreamClass::Memory => 0,
                StreamClass::Durable => 1,
                StreamClass::Quorum => 2,
                StreamClass::PeriodicSync => 3,
                StreamClass::Unlisted(number) => number,
                other => panic!("{other:?} has no number here"),
            },
            "shards": metadata.shards,
        }),
        Frame::Error(error) => json!({
            "frame": "error",
            "code": error.code.to_wire(),
            "detail": error.detail,
            "message": error.message,
        }),
        Frame::GoAway(go_away) => json!({
            "frame": "go away",
            "code": go_away.code.to_wire(),
            "message": go_away.message,
        }),
        Frame::Optional { kind, body } => json!({ "frame": "skipped", "kind": kind, "body": hex(body) }),
        _ => panic!("{:?} is not about the connection", frame.kind()),
    }
}

fn grown_metadata(grown: &GrownMetadata) -> Value {
    let growths = grown.growths.0.iter().map(|growth| {
        let cuts = Vec::from_iter(growth.cuts.iter().map(|cut| cut.map_or([0, 0], |cut| [1, cut.0])));
        json!({ "from": growth.from, "to": growth.to, "cuts": cuts })
    });
    let mut values = session(&Frame::Metadata(grown.metadata.clone()));
    values["frame"] = "grown metadata".into();
    values["partitioner"] = u8::from(grown.partitioner == Partitioner::Kafka).into();
    values["growths"] = growths.collect();
    values
}

fn hello(hello: &Hello) -> Value {
    json!({
        "frame": "hello",
        "lowest version": hello.min_version,
        "highest version": hello.max_version,
        "features": hello.features,
        "agent": hello.agent,
        "authentication method": match hello.auth {
            AuthMethod::None => 0,
            AuthMethod::Token => 1,
            AuthMethod::Password => 2,
            AuthMethod::Unlisted(number) => number,
        },
        "token": hex(&hello.token),
    })
}

fn publishing(frame: &Frame) -> Value {
    match frame {
        Frame::OpenPublish(open) => with_nonzero(
            "answered",
            open.answered.0,
            json!({
                "frame": "open publish",
                "stream name": open.stream.as_str(),
                "shard": open.shard.0,
                "producer id": id(open.producer.0),
                "producer epoch": open.epoch.0,
                "sent before": u8::from(open.sent_before),
            }),
        ),
        Frame::PublishOpened(opened) => {
            let values = json!({
                "frame": "publish opened",
                "incarnation": id(opened.incarnation.0),
                "largest batch in bytes": opened.max_batch_bytes,
                "largest record in bytes": opened.max_record_bytes,
            });
            let values = with_nonzero("knows ids", opened.knows_ids.into(), values);
            let values = with_nonzero("deduplication window", opened.deduplication_window.into(), values);
            let values = with_nonzero("retention in seconds", opened.retention_seconds, values);
            let codec = opened
                .compression
                .map_or(0, |compression| compression.codec().to_wire());
            let values = with_nonzero("codec", codec.into(), values);
            let values = with_nonzero("compacted", opened.is_compacted.into(), values);
            with_nonzero("knows conditions", opened.knows_conditions.into(), values)
        }
        Frame::Publish(bytes) => {
            // A stamp is needed to read the records; it is not a part of what was sent.
            let sent = match Received::check(bytes[..].into(), LIMITS.record_bytes).unwrap() {
                Received::Plain(sent) => sent,
                Received::Compressed(sent) => {
                    felix_compression::check(sent, LIMITS, &mut Vec::new()).unwrap()
                }
            };
            let mut batch = batch(&sent.stamp(&Stamp::default()));
            batch["stamp"] = Value::Null;
            json!({ "frame": "publish", "batch": batch })
        }
        Frame::Acks(acks) => {
            let entries: Vec<_> = acks.clone().into_entries().iter().map(entry).collect();
            json!({ "frame": "acks", "entries": entries })
        }
        _ => panic!("{:?} is not about publishing", frame.kind()),
    }
}

fn entry(entry: &AckEntry) -> Value {
    match entry {
        Ok(ack) => {
            let mut values =
                json!({ "error": 0, "reached": 16 * (ack.reached as u8 + 1), "number": ack.base_offset.0 });
            if let Some(ancestor) = ack.ancestor {
                values["ancestor"] = ancestor.into();
            }
            with_nonzero("duplicate", ack.duplicate.into(), values)
        }
        Err(refusal) => json!({ "error": refusal.code.to_wire(), "reached": 0, "number": refusal.detail }),
    }
}

fn subscribing(frame: &Frame) -> Value {
    match frame {
        Frame::Subscribe(subscribe) => self::subscribe(subscribe),
        Frame::Subscribed(subscribed) => json!({
            "frame": "subscribed",
            "incarnation": id(subscribed.incarnation.0),
            "from": subscribed.from.0,
            "policy": policy(subscribed.policy),
            "window": subscribed.window,
        }),
        Frame::Deliver(deliver) => self::deliver(deliver),
        Frame::Gap(gap) => {
            let (precision, lost) = match gap.lost {
                Lost::Exactly(lost) => (0, lost),
                Lost::AtMost(lost) => (1, lost),
                Lost::Unknown => (2, 0),
            };
            json!({
                "frame": "gap",
                "from": gap.from.0,
                "to": gap.to.map(|to| to.0),
                "reason": match gap.reason {
                    GapReason::DropNew => 1,
                    GapReason::DropOld => 2,
                    GapReason::NotKept => 3,
                    GapReason::FormerIncarnation => 4,
                    GapReason::Damaged => 5,
                    GapReason::Unlisted(number) => number,
                    other => panic!("{other:?} has no number here"),
                },
                "precision": precision,
                "lost": lost,
            })
        }
        Frame::Credit(credit) => json!({ "frame": "credit", "limit": credit.limit }),
        _ => panic!("{:?} is not about subscribing", frame.kind()),
    }
}

fn named(frame: &Frame) -> Value {
    match frame {
        Frame::SubscribeNamed(named) => json!({
            "frame": "subscribe named",
            "name": named.name.as_str(),
            "generation": named.generation.0,
            "committed": named.committed.map(|offset| offset.0),
            "rest": subscribe(&named.subscribe),
        }),
        Frame::SubscribedNamed(named) => json!({
            "frame": "subscribed named",
            "generation": named.generation.0,
            "rest": of(&Frame::Subscribed(named.subscribed.clone())),
        }),
        Frame::Commit(commit) => json!({
            "frame": "commit",
            "stream name": commit.stream.as_str(),
            "incarnation": id(commit.incarnation.0),
            "name": commit.name.as_str(),
            "generation": commit.generation.0,
            "positions": Vec::from_iter(commit.positions.iter().map(|(shard, offset)| (shard.0, offset.0))),
        }),
        Frame::Committed => json!({ "frame": "committed" }),
        _ => panic!("{:?} is not about names", frame.kind()),
    }
}

pub(crate) fn subscribe(subscribe: &Subscribe) -> Value {
    let (kind, number) = match subscribe.start {
        Start::Latest => (0, 0),
        Start::Earliest => (1, 0),
        Start::Offset(offset) => (2, offset.0),
        Start::Time(time) => (3, time.0),
    };
    let mut values = json!({
        "frame": "subscribe",
        "stream name": subscribe.stream.as_str(),
        "shard": subscribe.shard.0,
        "start kind": kind,
        "number": number,
        "incarnation": id(subscribe.incarnation.0),
        "policy": policy(subscribe.policy),
        "window": subscribe.window,
        "credit": subscribe.credit,
    });
    if let Some(filter) = &subscribe.filter {
        let patterns = filter.patterns().iter();
        values["filter"] = patterns
            .map(|pattern| json!([u8::from(pattern.is_prefix()), hex(pattern.bytes())]))
            .collect();
    }
    if subscribe.first_horizon.0 > 0 {
        values["first horizon"] = subscribe.first_horizon.0.into();
    }
    if subscribe.horizon.0 > 0 {
        values["horizon"] = subscribe.horizon.0.into();
    }
    if subscribe.last_records > 0 {
        values["last records"] = subscribe.last_records.into();
    }
    if subscribe.takeover_limit.0 > 0 {
        values["takeover limit"] = subscribe.takeover_limit.0.into();
    }
    let values = with_nonzero("cutoff", subscribe.cutoff.0, values);
    let values = with_nonzero("last below cutoff", subscribe.last_below_cutoff, values);
    let values = with_nonzero("is table", subscribe.is_table.into(), values);
    let values = with_bound(subscribe.append_bound, values);
    with_nonzero("known shards", subscribe.shards.into(), values)
}

fn with_bound(bound: Option<AppendBound>, mut values: Value) -> Value {
    if let Some(bound) = bound {
        values["append bound"] = json!([bound.offset.0, bound.time.0]);
    }
    values
}

fn policy(policy: Option<SlowPolicy>) -> u8 {
    match policy {
        None => 0,
        Some(SlowPolicy::Block) => 1,
        Some(SlowPolicy::DropNew) => 2,
        Some(SlowPolicy::DropOld) => 3,
    }
}

fn deliver(deliver: &Deliver) -> Value {
    let selection = deliver.selection.indices().map(Iterator::collect::<Vec<_>>);
    let batch = (!deliver.batch.is_empty()).then(|| batch(&Batch::check(deliver.batch.clone()).unwrap()));
    json!({
        "frame": "deliver",
        "from": deliver.from.0,
        "to": deliver.to.0,
        "selection": selection,
        "batch": batch,
    })
}

pub(crate) fn batch(batch: &Batch) -> Value {
    let header = batch.header();
    let stamp = batch.stamp();
    let plain = felix_compression::unpack(batch).unwrap();
    let records: Vec<_> = plain
        .records()
        .map(|record| self::record(&record.unwrap()))
        .collect();
    let mut values = json!({
        "codec": header.codec.to_wire(),
        "control": header.control,
        "dense": header.dense,
        "last offset delta": header.last_offset_delta,
        "uncompressed length": header.uncompressed_len,
        "first timestamp": header.first_timestamp.0,
        "highest timestamp": header.max_timestamp.0,
        "producer id": id(header.origin.producer.0),
        "sequence": header.origin.sequence.0,
        "producer epoch": header.origin.epoch.0,
        "stamp": {
            "incarnation": id(stamp.incarnation.0),
            "term": stamp.term.0,
            "previous term": stamp.previous_term.0,
            "base offset": stamp.base_offset.0,
            "append time": stamp.append_time.0,
            "synced": stamp.synced.0,
            "shard": stamp.shard.0,
        },
        "records": records,
    });
    values["stamp"] = with_nonzero("id window", stamp.id_window.0.into(), values["stamp"].take());
    with_nonzero("id", header.has_id.into(), values)
}

fn record(record: &Record<'_>) -> Value {
    let headers: Vec<_> = record
        .headers
        .map(|header| json!([header.name, hex(header.value)]))
        .collect();
    json!({
        "offset delta": record.offset_delta,
        "timestamp": record.timestamp.0,
        "key": record.key.map(hex),
        "headers": headers,
        "value": (!record.deletes).then(|| hex(record.value)),
    })
}

pub(crate) fn id(number: u128) -> String {
    format!("{number:032x}")
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn of_keys(frame: &Frame) -> Value {
    let of_version = |name: &str, version: &felix_wire::Version| {
        json!({
            "frame": name,
            "incarnation": id(version.incarnation.0),
            "shard": version.shard.0,
            "offset": version.offset.0,
        })
    };
    match frame {
        Frame::Condition(version) => of_version("condition", version),
        Frame::Get(get) => {
            let values = json!({
                "frame": "get",
                "stream name": get.stream.as_str(),
                "shard": get.shard.0,
                "incarnation": id(get.incarnation.0),
                "known shards": get.shards,
                "has moved": u8::from(get.has_moved),
                "key": hex(&get.key),
            });
            with_nonzero("asks all shards", get.asks_all_shards.into(), values)
        }
        Frame::GetResponse(response) => {
            let mut values = of_version("get response", &response.version);
            values["has record"] = u8::from(response.has_record).into();
            values["after gap"] = u8::from(response.is_after_gap).into();
            values["lacks oldest"] = u8::from(response.lacks_oldest).into();
            values["is latest"] = 0.into();
            values["is compacted"] = u8::from(response.is_compacted).into();
            let values = with_nonzero("removed until", response.removed_until.0, values);
            with_owner(values, response.owner.as_ref())
        }
        other => panic!("{other:?} is no frame of conditions"),
    }
}

fn of_channels(frame: &Frame) -> Value {
    match frame {
        Frame::OpenChannel(open) => json!({
            "frame": "open channel",
            "channel": open.channel.0,
            "rest": of(&Frame::OpenPublish(open.publish.clone())),
        }),
        Frame::Channel(channel) => json!({ "frame": "channel", "channel": channel.0 }),
        Frame::CloseChannel(channel) => json!({ "frame": "close channel", "channel": channel.0 }),
        Frame::Evicted(evicted) => {
            json!({ "frame": "evicted", "channel": evicted.channel.0, "unanswered": evicted.unanswered })
        }
        Frame::ResetChannel(reset) => {
            json!({ "frame": "reset channel", "channel": reset.channel.0, "code": reset.code.to_wire() })
        }
        other => panic!("{other:?} is no frame of channels"),
    }
}

fn of_failed_jobs(frame: &Frame) -> Value {
    match frame {
        Frame::ConfigureGroup(request) => json!({
            "frame": "configure group",
            "stream name": request.stream.as_str(),
            "group name": request.group.as_str(),
            "resumes": u8::from(request.resumes),
            "ordered": u8::from(request.is_ordered),
            "max attempts": request.dead_letters.as_ref().map_or(0, |(_, attempts)| *attempts),
            "dead letters": request.dead_letters.as_ref().map(|(stream, _)| stream.as_str()),
        }),
        Frame::GroupSettings(settings) => json!({
            "frame": "group settings",
            "version": settings.version,
            "ordered": u8::from(settings.is_ordered),
            "has dead letters": u8::from(settings.has_dead_letters),
            "max attempts": settings.max_attempts.unwrap_or(0),
            "first delay": settings.backoff.first_ms,
            "longest delay": settings.backoff.max_ms,
        }),
        Frame::Failure(failure) => {
            json!({ "frame": "failure", "offset": failure.offset.0, "reason": failure.reason })
        }
        Frame::Reject(reject) => json!({
            "frame": "reject",
            "offset": reject.offset.0,
            "attempts": reject.attempts,
            "reason": reject.reason,
        }),
        Frame::JobChanged(changed) => json!({
            "frame": "job changed",
            "offset": changed.offset.0,
            "finished": u8::from(changed.retries_in_ms.is_none()),
            "delay": changed.retries_in_ms.unwrap_or(0),
        }),
        _ => panic!("{:?} is not about failed jobs", frame.kind()),
    }
}
