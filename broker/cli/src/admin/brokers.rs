//! `felix brokers`: the brokers of the cluster, as the one that is asked sees them.

use serde_json::{Value, json};

use super::AdminApi;
use crate::{
    command::Options,
    connection::Connection,
    escape,
    exit::Failure,
    json::items,
    output,
    table::{self, cell},
};

const HEADINGS: [&str; 7] = ["NAME", "STATE", "ROLE", "SHARDS", "DURABLE", "ADDRESS", "ID"];

pub(crate) async fn list(connection: &Connection, options: Options) -> Result<(), Failure> {
    let mut api = AdminApi::connect(connection, options).await?;
    let (brokers, note) = if let Some(cluster) = api.get("cluster").await? {
        (members(&cluster), trouble(&cluster))
    } else {
        let broker = api
            .get("broker")
            .await?
            .ok_or_else(|| Failure::permanent("this is not the admin API of a broker; check --admin-api"))?;
        let alone = json!({"id": broker["brokerId"], "up": true, "role": "leader"});
        (
            vec![alone],
            Some("this broker has no peers and leads all shards".into()),
        )
    };
    let printed = if options.json {
        brokers.iter().map(escape::json_line).collect()
    } else {
        table::render(&HEADINGS, brokers.iter().map(row))
    };
    output::write(printed).await?;
    if let Some(note) = note {
        output::note(&note);
    }
    Ok(())
}

/// The brokers by name, each with its role in the catalogue's group.
fn members(cluster: &Value) -> Vec<Value> {
    let mut brokers = items(&cluster["brokers"]).to_vec();
    brokers.retain(Value::is_object);
    brokers.sort_by_key(|broker| cell(&broker["name"]));
    for broker in &mut brokers {
        let role = match (broker["id"] == cluster["leader"], broker["voter"] == true) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        broker["role"] = role.into();
    }
    brokers
}

fn trouble(cluster: &Value) -> Option<String> {
    if let Some(problem) = cluster["problem"].as_str() {
        return Some(problem.to_owned());
    }
    let no_leader =
        "this broker sees no majority, so streams cannot be changed; start the brokers that are down";
    cluster["leader"].is_null().then(|| no_leader.into())
}

fn row(broker: &Value) -> Vec<String> {
    let mut row = ["name", "role", "shards", "durableShards", "address", "id"]
        .map(|field| cell(&broker[field]))
        .to_vec();
    row.insert(1, if broker["up"] == true { "up" } else { "down" }.into());
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_roles_and_a_lost_majority_are_shown() {
        let mut cluster = json!({"leader": "b", "brokers": [
            {"id": "c", "name": "demo-2", "up": true, "voter": false},
            {"id": "a", "name": "demo-0", "up": false, "voter": true},
            {"id": "b", "name": "demo-1", "up": true, "voter": true},
        ]});
        let rows: Vec<_> = members(&cluster)
            .iter()
            .map(|broker| row(broker)[..3].join(" "))
            .collect();
        assert_eq!(
            rows,
            ["demo-0 down voter", "demo-1 up leader", "demo-2 up learner"]
        );
        assert_eq!(trouble(&cluster), None);
        cluster["leader"] = Value::Null;
        assert!(trouble(&cluster).unwrap().contains("no majority"));
    }
}
