//! `felix streams`: each stream with what its shards keep.

use std::collections::BTreeMap;

use felix_latency::units;
use jiff::Timestamp;
use serde_json::Value;

use super::AdminApi;
use crate::{
    command::Options,
    connection::Connection,
    escape,
    exit::Failure,
    json::{items, text},
    output,
    table::{self, cell},
};

const HEADINGS: [&str; 7] = ["NAME", "CLASS", "SHARDS", "RECORDS", "SIZE", "OLDEST", "STATE"];

pub(crate) async fn list(connection: &Connection, options: Options) -> Result<(), Failure> {
    let mut api = AdminApi::connect(connection, options).await?;
    let answer = api
        .get("streams")
        .await?
        .ok_or_else(|| Failure::permanent("this is not the admin API of a broker; check --admin-api"))?;
    let mut rows = Vec::new();
    for stream in items(&answer["streams"])
        .iter()
        .filter(|stream| stream.is_object())
    {
        // Older brokers do not list shards, and the stream may have been deleted meanwhile.
        let kept = api
            .get(&format!("streams/{}/shards", text(&stream["name"])))
            .await?
            .unwrap_or_default();
        let mut stream = stream.clone();
        stream["shards"] = kept["shards"].clone();
        if !options.json {
            rows.push(row(&stream, Timestamp::now()));
        } else if !output::write(escape::json_line(&stream)).await? {
            break;
        }
    }
    if !options.json {
        let mut headings = HEADINGS.to_vec();
        if rows.iter().any(|row| row.len() > HEADINGS.len()) {
            headings.extend(["COPIES", "LEADERS"]);
        }
        output::write(table::render(&headings, rows.into_iter())).await?;
    }
    Ok(())
}

fn row(stream: &Value, now: Timestamp) -> Vec<String> {
    let mut row = [
        &stream["name"],
        &stream["spec"]["class"],
        &stream["spec"]["shards"],
    ]
    .map(cell)
    .to_vec();
    let shards = items(&stream["shards"]);
    if shards.is_empty() {
        return row;
    }
    let sum = |field: &str| {
        shards
            .iter()
            .filter_map(|shard| shard[field].as_u64())
            .fold(0, u64::saturating_add)
    };
    let oldest = shards
        .iter()
        .filter_map(|shard| text(&shard["oldestRecord"]).parse::<Timestamp>().ok())
        .min();
    let age = oldest.map(|time| table::age(now.duration_since(time).as_secs().try_into().unwrap_or(0)));
    let not_open = shards
        .iter()
        .map(|shard| text(&shard["state"]))
        .find(|state| *state != "open");
    let damaged = shards.iter().any(|shard| !items(&shard["damaged"]).is_empty());
    // The offsets of a quorum shard leap when it goes on after a loss.
    let is_quorum = stream["spec"]["class"] == "quorum";
    let has_leapt = is_quorum && stream["losses"].is_number();
    let records = (!has_leapt).then(|| sum("nextOffset").saturating_sub(sum("firstOffset")));
    row.extend([
        match records {
            // Each election takes an offset, too.
            Some(offsets @ 1..) if is_quorum => format!("<={offsets}"),
            Some(_) | None => cell(&records.into()),
        },
        units::memory(sum("bytes")),
        cell(&age.into()),
        not_open
            .unwrap_or(if damaged { "damaged" } else { "open" })
            .to_owned(),
    ]);
    row.extend(places(shards).into_iter().flatten());
    row
}

/// The fewest copies that a shard has, and how many shards each broker leads. Only a cluster names leaders.
fn places(shards: &[Value]) -> Option<[String; 2]> {
    let mut leaders = BTreeMap::<_, usize>::new();
    for shard in shards {
        *leaders
            .entry(shard.get("leaderName")?.as_str().unwrap_or("none"))
            .or_default() += 1;
    }
    let leaders: Vec<_> = leaders
        .iter()
        .map(|(name, shards)| format!("{name}={shards}"))
        .collect();
    let copies = shards.iter().map(|shard| items(&shard["copies"]).len()).min()?;
    Some([copies.to_string(), leaders.join(",")])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn leaders_are_counted_in_a_cluster_only() {
        let shards = ["b", "a", "b"].map(|name| json!({"leaderName": name, "copies": [name]}));
        assert_eq!(places(&shards).unwrap(), ["1", "a=1,b=2"]);
        assert_eq!(
            places(&[json!({"leaderName": null, "copies": ["a", "b", "c"]})]).unwrap(),
            ["3", "none=1"]
        );
        assert_eq!(places(&[json!({"state": "open"})]), None);
    }

    #[test]
    fn the_records_of_a_quorum_stream_are_an_upper_bound() {
        for (class, records) in [("durable", "3"), ("quorum", "<=3")] {
            let stream = json!({"spec": {"class": class}, "shards": [{"firstOffset": 2, "nextOffset": 5}]});
            assert_eq!(row(&stream, Timestamp::UNIX_EPOCH)[3], records);
        }
    }
}
