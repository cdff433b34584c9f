//! `felix brokers`: the brokers of the cluster, as the one that is asked sees them.

use felix_admin::{Client, StreamClass, paths};
use serde_json::{Value, json};

use super::{get, not_a_broker};
use crate::{
    command::Options,
    connection::Connection,
    escape,
    exit::Failure,
    json::items,
    output,
    table::{self, cell},
};

const HEADINGS: [&str; 9] = [
    "NAME", "STATE", "ROLE", "SHARDS", "DURABLE", "REPLICAS", "LEADERS", "ADDRESS", "ID",
];

pub(crate) async fn list(connection: &Connection, options: Options) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let Some(cluster) = get(&api, paths::CLUSTER).await? else {
        return show_alone(&api, options).await;
    };
    let brokers = members(&cluster);
    let printed = if options.json {
        brokers.iter().map(escape::json_line).collect()
    } else {
        render(&brokers)
    };
    output::write(printed).await?;
    if let Some(problem) = problem(&cluster) {
        output::note(&problem);
    }
    Ok(())
}

/// A broker without peers has no name, no replicas and no published address. The columns that it shares with a cluster's table
/// keep their places.
async fn show_alone(api: &Client, options: Options) -> Result<(), Failure> {
    let broker = get(api, paths::BROKER).await?.ok_or_else(not_a_broker)?;
    let streams = api.streams().await?.streams;
    let shards_of = |is_counted: fn(&StreamClass) -> bool| -> u64 {
        let counted = streams.iter().filter(|stream| is_counted(&stream.spec.class));
        counted.map(|stream| u64::from(stream.spec.shards)).sum()
    };
    let alone = json!({
        "id": broker["brokerId"], "up": true, "role": "leader",
        "shards": shards_of(|_| true), "durableShards": shards_of(|class| *class == StreamClass::Durable),
    });
    let printed = if options.json {
        escape::json_line(&alone)
    } else {
        let row = vec![
            cell(&alone["id"]),
            "up".to_owned(),
            cell(&alone["role"]),
            cell(&alone["shards"]),
            cell(&alone["durableShards"]),
            cell(&broker["version"]),
            table::age(broker["uptimeSeconds"].as_u64().unwrap_or(0)),
        ];
        let headings = ["ID", "STATE", "ROLE", "SHARDS", "DURABLE", "VERSION", "UPTIME"];
        table::render(&headings, [row].into_iter())
    };
    output::write(printed).await?;
    output::note("this broker has no peers and leads all shards");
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

/// What is wrong with the cluster, if anything.
fn problem(cluster: &Value) -> Option<String> {
    if let Some(problem) = cluster["problem"].as_str() {
        return Some(problem.to_owned());
    }
    let no_leader =
        "this broker sees no majority, so streams cannot be changed; start the brokers that are down";
    if cluster["leader"].is_null() {
        return Some(no_leader.into());
    }
    let counts = [
        ("shardsWithoutLeader", "without a leader"),
        ("shardsShortOfCopies", "with too few replicas"),
        ("shardsMoving", "moving"),
        ("shardsWithZoneMajority", "with a majority in one zone"),
        ("shardsWithNodeMajority", "with a majority on one node"),
    ];
    let counts: Vec<_> = counts
        .iter()
        .filter(|(field, _)| cluster[field].as_u64() > Some(0))
        .map(|(field, words)| format!("{} {words}", cluster[field]))
        .collect();
    (!counts.is_empty()).then(|| format!("shards: {}", counts.join(", ")))
}

/// The columns ZONE and NODE come last, and only if a broker has one, so that scripts find the other columns in their places.
fn render(brokers: &[Value]) -> String {
    let mut headings = HEADINGS.to_vec();
    let mut rows: Vec<_> = brokers.iter().map(row).collect();
    for (heading, field) in [("ZONE", "zone"), ("NODE", "node")] {
        if brokers.iter().any(|broker| !broker[field].is_null()) {
            headings.push(heading);
            for (row, broker) in rows.iter_mut().zip(brokers) {
                row.push(cell(&broker[field]));
            }
        }
    }
    table::render(&headings, rows.into_iter())
}

fn row(broker: &Value) -> Vec<String> {
    let mut row = [
        "name",
        "role",
        "shards",
        "durableShards",
        "copies",
        "leaders",
        "address",
        "id",
    ]
    .map(|field| cell(&broker[field]))
    .to_vec();
    let state = match ["up", "draining", "empty"].map(|field| broker[field] == true) {
        [false, _, _] => "down",
        [true, false, _] => "up",
        [true, true, false] => "draining",
        [true, true, true] => "drained",
    };
    row.insert(1, state.into());
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_roles_and_a_lost_majority_are_shown() {
        let mut cluster = json!({"leader": "b", "brokers": [
            {"id": "c", "name": "demo-2", "up": true, "voter": false, "draining": true},
            {"id": "a", "name": "demo-0", "up": false, "voter": true},
            {"id": "b", "name": "demo-1", "up": true, "voter": true},
        ]});
        let rows: Vec<_> = members(&cluster)
            .iter()
            .map(|broker| row(broker)[..3].join(" "))
            .collect();
        assert_eq!(
            rows,
            ["demo-0 down voter", "demo-1 up leader", "demo-2 draining learner"]
        );
        assert_eq!(problem(&cluster), None);
        cluster["shardsMoving"] = 4.into();
        assert_eq!(problem(&cluster).unwrap(), "shards: 4 moving");
        cluster["leader"] = Value::Null;
        assert!(problem(&cluster).unwrap().contains("no majority"));
    }

    #[test]
    fn zones_and_nodes_are_shown_if_there_are_any() {
        let last_column = |brokers: &[Value]| {
            let last = |line: &str| line.split_whitespace().last().unwrap().to_owned();
            Vec::from_iter(render(brokers).lines().map(last))
        };
        let brokers = [json!({"id": "a"}), json!({"id": "b", "zone": "west"})];
        assert_eq!(last_column(&brokers[..1]), ["ID", "a"]);
        assert_eq!(last_column(&brokers), ["ZONE", "-", "west"]);
        let on_node = json!({"id": "c", "zone": "west", "node": "n1"});
        assert_eq!(last_column(&[on_node]), ["NODE", "n1"]);
        let cluster = json!({"leader": "a", "shardsWithZoneMajority": 2, "shardsWithNodeMajority": 1});
        assert_eq!(
            problem(&cluster).unwrap(),
            "shards: 2 with a majority in one zone, 1 with a majority on one node"
        );
    }
}
