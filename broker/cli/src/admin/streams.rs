//! `felix streams` and `felix streams NAME`: the streams, and what their shards keep.

use std::collections::BTreeMap;

use felix_admin::{Client, Compression, Shard, Stream, StreamClass, Subscription, SubscriptionList, paths};
use felix_latency::units;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{get, has_no_records, no_such_stream_after, not_a_broker, stream_settings, typed};
use crate::{
    command::Options,
    connection::Connection,
    escape,
    exit::Failure,
    json::{items, text},
    output,
    table::{self, cell},
};

const STREAM_HEADINGS: [&str; 7] = ["NAME", "CLASS", "SHARDS", "RECORDS", "SIZE", "OLDEST", "STATE"];
const SHARD_HEADINGS: [&str; 6] = ["SHARD", "FIRST", "NEXT", "SIZE", "OLDEST", "STATE"];

/// Maximum number of named subscriptions in a row of `streams NAME`. The command `subscriptions` lists all.
const MAX_SUBSCRIPTIONS: usize = 3;

pub(crate) async fn list(connection: &Connection, options: Options) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let response = get(&api, paths::STREAMS).await?.ok_or_else(not_a_broker)?;
    let mut streams = Vec::new();
    for stream in items(&response["streams"])
        .iter()
        .filter(|stream| stream.is_object())
    {
        let stream = with_shards(&api, stream.clone()).await?;
        if !options.json {
            streams.push((typed(&stream)?, shards_of(&stream)?));
        } else if !output::write(escape::json_line(&stream)).await? {
            break;
        }
    }
    if !options.json {
        output::write(render_streams(&streams)).await?;
    }
    for name in items(&response["restoring"]) {
        output::note(&format!("stream {} is being restored", text(name)));
    }
    Ok(())
}

/// The names of all streams. It fails if the address of the admin API is only a guess.
pub(crate) async fn names(connection: &Connection, options: Options) -> Result<Vec<String>, Failure> {
    connection.check_admin_is_known()?;
    let response = get(&connection.admin(options)?, paths::STREAMS)
        .await?
        .ok_or_else(not_a_broker)?;
    let streams = items(&response["streams"]).iter();
    Ok(streams.map(|stream| text(&stream["name"]).to_owned()).collect())
}

pub(crate) async fn show(name: &str, connection: &Connection, options: Options) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let response = match get(&api, &paths::stream(name)).await? {
        Some(response) => response,
        // Other tools list with `streams ls`. That is no alias, because the plugin of 0.7.0 sends the word as a name.
        None if name == "ls" => return list(connection, options).await,
        None => return Err(no_such_stream_after("streams", name)),
    };
    let stream = Some(&response["stream"]).filter(|stream| stream.is_object());
    let stream = with_shards(&api, stream.ok_or_else(not_a_broker)?.clone()).await?;
    if options.json {
        return output::write(escape::json_line(&stream)).await.map(drop);
    }
    let shards = shards_of(&stream)?;
    // The list is unavailable while a shard is, and then the shards' states matter most.
    let list = api.get::<SubscriptionList>(&paths::subscriptions(name)).await;
    let subscriptions = list.unwrap_or_default().subscriptions;
    let stream = typed(&stream)?;
    let tables = [
        render_shards(&stream, &shards, &subscriptions),
        stream_settings::render(&stream),
    ];
    output::write(tables.join("\n")).await?;
    for shard in &shards {
        if let Some(failure) = &shard.failure {
            output::note(&format!("shard {}: {failure}", shard.shard));
        }
    }
    Ok(())
}

/// Adds the field `shards`. It is null if the stream was deleted meanwhile.
async fn with_shards(api: &Client, mut stream: Value) -> Result<Value, Failure> {
    let response = get(api, &paths::shards(text(&stream["name"]))).await?;
    stream["shards"] = response.unwrap_or_default()["shards"].clone();
    Ok(stream)
}

fn shards_of(stream: &Value) -> Result<Vec<Shard>, Failure> {
    items(&stream["shards"]).iter().map(typed).collect()
}

/// The rows of a cluster have two more cells.
fn headings<'a>(headings: &[&'a str], of_cluster: [&'a str; 2], rows: &[Vec<String>]) -> Vec<&'a str> {
    let mut headings = headings.to_vec();
    if rows.iter().any(|row| row.len() > headings.len()) {
        headings.extend(of_cluster);
    }
    headings
}

/// The columns of compression come last, and only if a stream uses it, so that scripts find the others in their places.
fn render_streams(streams: &[(Stream, Vec<Shard>)]) -> String {
    let now = Timestamp::now();
    let rows = streams
        .iter()
        .map(|(stream, shards)| stream_row(stream, shards, now));
    let mut rows = Vec::from_iter(rows);
    let mut headings = headings(&STREAM_HEADINGS, ["REPLICAS", "LEADERS"], &rows);
    if streams
        .iter()
        .any(|(stream, shards)| uses_compression(stream, shards))
    {
        for (row, (stream, shards)) in rows.iter_mut().zip(streams) {
            row.resize(headings.len(), "-".to_owned());
            row.extend([cell(&json!(stream.spec.compression)), ratio(shards)]);
        }
        headings.extend(["COMPRESSION", "RATIO"]);
    }
    table::render(&headings, rows.into_iter())
}

/// A shard still reports compressed batches after the codec was removed.
fn uses_compression(stream: &Stream, shards: &[Shard]) -> bool {
    stream.spec.compression != Compression::None || shards.iter().any(|shard| shard.published_bytes.is_some())
}

/// Plain bytes divided by stored bytes, of what the shards have taken under their present leaders.
fn ratio(shards: &[Shard]) -> String {
    let stored = sum(shards, |shard| shard.published_bytes.unwrap_or_default().stored);
    if stored == 0 {
        return "-".to_owned();
    }
    let plain = sum(shards, |shard| shard.published_bytes.unwrap_or_default().plain);
    format!("{:.1}", plain as f64 / stored as f64)
}

/// The columns that only some streams have come last, so that scripts find the others in their places.
fn render_shards(stream: &Stream, shards: &[Shard], subscriptions: &[Subscription]) -> String {
    let mut rows = Vec::from_iter(shards.iter().map(|shard| shard_row(shard, Timestamp::now())));
    let mut headings = headings(&SHARD_HEADINGS, ["REPLICAS", "LEADER"], &rows);
    let mut add = |heading, cell_of: &dyn Fn(&Shard) -> String| {
        for (row, shard) in rows.iter_mut().zip(shards) {
            row.resize(headings.len(), "-".to_owned());
            row.push(cell_of(shard));
        }
        headings.push(heading);
    };
    if uses_compression(stream, shards) {
        add("RATIO", &|shard| ratio(std::slice::from_ref(shard)));
    }
    if !subscriptions.is_empty() {
        add("COMMITTED", &|shard| committed(subscriptions, shard.shard));
    }
    table::render(&headings, rows.into_iter())
}

/// The offsets at which the named subscriptions resume in one shard.
fn committed(subscriptions: &[Subscription], shard: usize) -> String {
    let offset_of = |subscription: &Subscription| {
        let found = subscription.shards.iter().find(|found| found.shard == shard)?;
        Some(format!("{}={}", subscription.name, found.committed_offset))
    };
    let mut offsets = Vec::from_iter(subscriptions.iter().filter_map(offset_of));
    if offsets.len() > MAX_SUBSCRIPTIONS {
        offsets.truncate(MAX_SUBSCRIPTIONS);
        offsets.push("...".to_owned());
    }
    cell(&offsets.into())
}

fn stream_row(stream: &Stream, shards: &[Shard], now: Timestamp) -> Vec<String> {
    let compacted = stream.spec.compaction.map_or("", |_| ",compacted");
    let periodic = stream.spec.sync_interval_seconds.map_or("", |_| ",periodic-sync");
    let mut row = vec![
        stream.name.clone(),
        cell(&json!(stream.spec.class)) + compacted + periodic,
        stream.spec.shards.to_string(),
    ];
    if shards.is_empty() {
        return row;
    }
    row.extend([
        records(stream, shards),
        units::memory(sum(shards, |shard| shard.bytes)),
        oldest(shards, now),
        state(shards),
    ]);
    row.extend(replicas_and_leaders(shards).into_iter().flatten());
    row
}

fn sum(shards: &[Shard], field: fn(&Shard) -> u64) -> u64 {
    shards.iter().map(field).fold(0, u64::saturating_add)
}

/// The number of records, an upper limit for it, or `-` if neither is known.
fn records(stream: &Stream, shards: &[Shard]) -> String {
    let has_offsets = |shard: &Shard| matches!(shard.state.as_str(), "open" | "full" | "failed");
    let is_exact = |shard: &Shard| shard.records.is_some() || shard.max_records() == 0;
    let max_records = sum(shards, Shard::max_records);
    match stream.spec.class {
        _ if !shards.iter().all(has_offsets) => "-".to_owned(),
        StreamClass::Memory => max_records.to_string(),
        _ if has_no_records(shards) => "0".to_owned(),
        // A snapshot has records below the log's first offset.
        _ if stream.spec.compaction.is_some() => "-".to_owned(),
        _ if shards.iter().all(is_exact) => max_records.to_string(),
        // Committed offsets, the state of groups and elections take offsets too.
        StreamClass::Durable | StreamClass::Quorum | StreamClass::Unset | StreamClass::Unknown(_) => {
            table::at_most(max_records)
        }
    }
}

fn shard_row(shard: &Shard, now: Timestamp) -> Vec<String> {
    let alone = std::slice::from_ref(shard);
    let mut row = vec![
        shard.shard.to_string(),
        shard.first_offset.to_string(),
        shard.next_offset.to_string(),
        units::memory(shard.bytes),
        oldest(alone, now),
        state(alone),
    ];
    if let Some(placement) = &shard.placement {
        row.push(placement.replicas.len().to_string());
        row.push(placement.leader_name.as_deref().unwrap_or("none").to_owned());
    }
    row
}

/// The age of the oldest record, in seconds.
pub(super) fn oldest_age(shards: &[Shard], now: Timestamp) -> Option<u64> {
    let oldest = shards
        .iter()
        .filter(|shard| shard.records != Some(0))
        .filter_map(|shard| shard.oldest_record.as_ref()?.parse::<Timestamp>().ok())
        .min();
    oldest.map(|time| now.duration_since(time).as_secs().try_into().unwrap_or(0))
}

fn oldest(shards: &[Shard], now: Timestamp) -> String {
    cell(&oldest_age(shards, now).map(table::age).into())
}

/// The state of the first shard that is not open; otherwise whether any has damaged records.
fn state(shards: &[Shard]) -> String {
    match shards.iter().find(|shard| shard.state != "open") {
        Some(shard) => shard.state.clone(),
        None if shards.iter().any(|shard| !shard.damaged.is_empty()) => "damaged".to_owned(),
        None => "open".to_owned(),
    }
}

/// The fewest replicas that a shard has, and how many shards each broker leads. `None` for a broker without peers.
fn replicas_and_leaders(shards: &[Shard]) -> Option<[String; 2]> {
    let mut leaders = BTreeMap::<_, usize>::new();
    let mut replicas = usize::MAX;
    for shard in shards {
        let placement = shard.placement.as_ref()?;
        *leaders
            .entry(placement.leader_name.as_deref().unwrap_or("none"))
            .or_default() += 1;
        replicas = replicas.min(placement.replicas.len());
    }
    let leaders = leaders.iter().map(|(name, shards)| format!("{name}={shards}"));
    Some([replicas.to_string(), Vec::from_iter(leaders).join(",")])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(json: Value) -> Shard {
        typed(&json).unwrap()
    }

    #[test]
    fn leaders_are_counted_in_a_cluster_only() {
        let shards = ["b", "a", "b"].map(|name| shard(json!({"leaderName": name, "copies": [name]})));
        assert_eq!(replicas_and_leaders(&shards).unwrap(), ["1", "a=1,b=2"]);
        assert_eq!(shard_row(&shards[1], Timestamp::UNIX_EPOCH)[6..], ["1", "a"]);
        let leaderless = shard(json!({"leaderName": null, "copies": ["a", "b", "c"]}));
        assert_eq!(replicas_and_leaders(&[leaderless]).unwrap(), ["3", "none=1"]);
        assert_eq!(replicas_and_leaders(&[shard(json!({"state": "open"}))]), None);
    }

    #[test]
    fn the_ratio_leaves_out_shards_that_do_not_report_it() {
        let shards = [
            json!({"bytes": 7, "publishedBytes": {"stored": 100, "plain": 800}}),
            json!({"bytes": 7, "publishedBytes": {"stored": 300, "plain": 1000}}),
            json!({"bytes": 5000}),
        ];
        let shards = shards.map(shard);
        assert_eq!(ratio(&shards), "4.5");
        assert_eq!(ratio(&shards[2..]), "-");
    }

    #[test]
    fn records_are_exact_only_if_those_of_each_shard_are_known() {
        let uncounted = json!({"state": "open", "firstOffset": 2, "nextOffset": 5});
        let counted = json!({"state": "full", "nextOffset": 5, "records": 1});
        let empty = json!({"state": "open"});
        let waiting = json!({"state": "waiting"});
        for (class, shards, expected) in [
            ("memory", [&uncounted, &empty], "3"),
            ("durable", [&uncounted, &empty], "<=3"),
            ("quorum", [&uncounted, &counted], "<=4"),
            ("quorum", [&counted, &empty], "1"),
            ("durable", [&counted, &waiting], "-"),
            ("memory", [&uncounted, &waiting], "-"),
        ] {
            let stream = typed(&json!({"spec": {"class": class}})).unwrap();
            let shards = shards.map(|json| shard(json.clone()));
            assert_eq!(records(&stream, &shards), expected, "{class} {shards:?}");
        }
    }
}
