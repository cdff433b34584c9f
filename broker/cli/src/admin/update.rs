//! `felix streams update` and `felix streams limit`: they change some settings of a stream, and keep all others.

use felix_admin::{
    Client, Compaction, Error, KAFKA_OWNER, Overload, Partitioner, PutOptions, PutStream,
    SlowSubscriberPolicy, Stream, StreamClass, StreamResponse, StreamSpec, paths,
};
use felix_fields::STREAM_FIELDS;
use jiff::Timestamp;
use serde_json::json;

use super::{
    Conflicts, get,
    limits::or_none,
    no_such_stream,
    stream_changes::{OPERATOR_OWNER, OWNER, check_forever, to_usage_error, warn},
    streams::oldest_age,
    typed,
};
use crate::{
    command::{
        LimitStream, Options, UpdateStream,
        values::{exact, exact_age, exact_bytes},
    },
    confirm,
    connection::Connection,
    exit::Failure,
    json::text,
    output,
    stop::Stop,
};

/// Unlike other commands, this asks for confirmation itself, because only the stream's settings tell whether records are at risk.
pub(crate) async fn run(
    flags: &UpdateStream,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let name = &flags.name;
    let found = fetch(&api, name).await?.0.stream;
    flags.apply(&found.spec)?;
    if !flags.yes && (flags.keeps_less(&found) || removes_unfinished(&api, flags, &found).await?) {
        let action = format!("make the stream {name} keep less, which may delete its oldest records");
        confirm::ask_for(&action, &connection.admin_address(), stop).await?;
    }
    if let Some(shards) = flags.more_shards(&found.spec)
        && !flags.yes
    {
        confirm::ask_for(&growth(&found, shards), &connection.admin_address(), stop).await?;
    }
    if flags.lifts_retention_bytes() && found.default_retention_bytes.is_some() {
        // The cluster's default applies until the stream has had a size of its own.
        change(&api, flags, options, |stream| {
            let mut spec = stream.spec.clone();
            spec.retention.bytes = stream.retention_bytes();
            Ok(spec)
        })
        .await?;
    }
    let stream = change(&api, flags, options, |stream| updated(flags, stream)).await?;
    if flags.retention_age().is_some() {
        check_forever(stream.spec.retention, &stream)?;
    }
    warn(name, &stream.spec);
    let is_updated = stream.spec != found.spec || stream.retention_bytes() != found.retention_bytes();
    let json = json!({ "stream": name, "updated": is_updated, "spec": stream.spec });
    let outcome = if is_updated { "updated" } else { "unchanged" };
    let shards = match flags.shards {
        None => String::new(),
        Some(1) => "1 shard, ".to_owned(),
        Some(shards) => format!("{shards} shards, "),
    };
    let text = format!("stream {name} {outcome} ({shards}{})", describe(&stream));
    output::result(&text, &json, options.json).await
}

/// Whether the new age removes records that the default has kept beyond its 7 days, because they are unfinished.
async fn removes_unfinished(api: &Client, flags: &UpdateStream, stream: &Stream) -> Result<bool, Failure> {
    let Some(age) = flags.retention_age().filter(|_| stream.spec.keeps_unfinished()) else {
        return Ok(false);
    };
    let shards = api.shards(&stream.name).await?.shards;
    Ok(oldest_age(&shards, Timestamp::now()).is_some_and(|oldest| oldest >= age))
}

/// What the user has to confirm before a stream gets this many shards.
fn growth(stream: &Stream, shards: u32) -> String {
    let spec = &stream.spec;
    let is_kafka = spec.partitioner == Partitioner::Kafka;
    let effect = if !is_kafka && spec.shards == 1 {
        ", after which it refuses records with keys from Kafka's producers"
    } else if is_kafka && spec.shards == 1 {
        ", after which it refuses conditional writes"
    } else if is_kafka && spec.compaction.is_some() {
        ", after which it keeps the old values of keys that move"
    } else if is_kafka && !shards.is_multiple_of(spec.shards) {
        ", after which it may deliver a key's new records before its old ones"
    } else {
        ""
    };
    format!("give the stream {} {shards} shards for good{effect}", stream.name)
}

/// A topic keeps its `delete.retention.ms`, unless the flags give a deletion retention.
fn updated(flags: &UpdateStream, stream: &Stream) -> Result<StreamSpec, Failure> {
    let mut spec = flags.apply(&stream.spec)?;
    let age = spec.retention_age();
    if stream.owner.as_deref() == Some(KAFKA_OWNER)
        && age != stream.spec.retention_age()
        && !flags.sets_deletion_retention()
        && let Some(compaction) = &mut spec.compaction
    {
        compaction.deletion_retention_seconds = stream.spec.deletion_retention_after(age);
    }
    Ok(spec)
}

pub(crate) async fn limit(
    flags: &LimitStream,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let name = &flags.name;
    let limit = flags.publish_bytes_per_second.value();
    let update = UpdateStream::from(flags);
    change(&connection.admin(options)?, &update, options, |stream| {
        update.apply(&stream.spec)
    })
    .await?;
    let text = format!("stream {name}: publish bytes per second: {}", or_none(limit));
    let json = json!({ "stream": name, "publishBytesPerSecond": limit });
    output::result(&text, &json, options.json).await
}

/// Replaces the stream's spec, under the name of its owner. Starts over if the stream has changed since it was read.
async fn change(
    api: &Client,
    flags: &UpdateStream,
    options: Options,
    new_spec: impl Fn(&Stream) -> Result<StreamSpec, Failure>,
) -> Result<Stream, Failure> {
    let name = &flags.name;
    let mut conflicts = Conflicts::new(options);
    loop {
        let (found, revision) = fetch(api, name).await?;
        let request = PutStream {
            spec: new_spec(&found.stream)?.replacing(&found.stream.spec),
            owner: found.stream.owner.unwrap_or_else(|| OWNER.to_owned()),
            catalogue_version: Some(found.catalogue_version),
        };
        let put_options = PutOptions {
            revision: revision.as_deref(),
            discard_records: flags.discard_records,
        };
        match api.put_stream_with(name, put_options, &request).await {
            Ok(response) => return Ok(response.stream),
            Err(error) if conflicts.pause_after(&error).await => {}
            Err(error) if flags.more_shards(&found.stream.spec).is_some() => {
                return Err(growth_failure(error));
            }
            Err(error) => return Err(to_usage_error(error)),
        }
    }
}

fn growth_failure(error: Error) -> Failure {
    let may_pass = matches!(error.code(), Some("OlderClients" | "Growing"));
    let failure = to_usage_error(error);
    if may_pass {
        Failure::retry(failure.message)
    } else {
        failure
    }
}

/// A stream, and its revision. Refuses a stream that the operator manages.
async fn fetch(api: &Client, name: &str) -> Result<(StreamResponse, Option<String>), Failure> {
    let response = get(api, &paths::stream(name))
        .await?
        .ok_or_else(|| no_such_stream(name))?;
    let found: StreamResponse = typed(&response)?;
    match &found.stream.owner {
        Some(owner) if owner.starts_with(OPERATOR_OWNER) => Err(Failure::permanent(format!(
            "the stream {name} belongs to {owner}, so the operator would undo the change; change the spec of that FelixStream"
        ))),
        _ => Ok((found, typed(&response["revision"])?)),
    }
}

fn describe(stream: &Stream) -> String {
    let spec = &stream.spec;
    let mut settings = Vec::new();
    if spec.class != StreamClass::Memory {
        settings.push(format!("retention {}", retention(stream)));
    }
    settings.extend(spec.compaction.map(tombstones));
    if let Some(bytes) = spec.ring_bytes {
        settings.push(format!("ring {}", exact_bytes(bytes)));
    }
    if let Some(bytes) = spec.publish_bytes_per_second {
        settings.push(format!("rate limit {}/s", exact_bytes(bytes)));
    }
    for (heading, value) in other_settings(stream) {
        settings.push(format!("{} {value}", heading.to_lowercase()));
    }
    if spec.slow_subscriber.policy != SlowSubscriberPolicy::default() {
        settings.push(format!("policy {}", text(&json!(spec.slow_subscriber.policy))));
    }
    if spec.slow_subscriber.allow_block {
        settings.push("block allowed".to_owned());
    }
    if spec.overload == Overload::Shed {
        settings.push("overload shed".to_owned());
    }
    settings.join(", ")
}

/// The heading and the value of each field that is set, and has a heading in the table of fields.
fn other_settings(stream: &Stream) -> Vec<(&'static str, String)> {
    let spec = json!(stream.spec);
    let set = STREAM_FIELDS.iter().filter(|field| field.is_set(&spec));
    set.filter_map(|field| Some((field.heading?, exact(field.kind, &field.read(&spec)))))
        .collect()
}

/// The age, and the size of each shard if that is limited.
fn retention(stream: &Stream) -> String {
    let age = exact_age(stream.spec.retention_age());
    match stream.retention_bytes() {
        Some(bytes) => format!("{age} or {}", exact_bytes(bytes)),
        None => age,
    }
}

/// For how long a compacted stream keeps tombstones.
fn tombstones(compaction: Compaction) -> String {
    let age = compaction.expiry_seconds().map(exact_age);
    format!("tombstones stay for {}", age.as_deref().unwrap_or("ever"))
}
