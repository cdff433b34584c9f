//! Lists the type of every JSON message between brokers. Tests compare each with what the last release sends, and the fuzzer parses each.

use std::collections::BTreeMap;

use felix_admin::{ClientList, ShardList, Subscription};
use felix_catalogue::{BrokerStatus, Catalogue, Change};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::peers::{
    group_response::GroupResponse,
    protocol::{Opening, PeerHello, Response},
    rejection::PeerRejection,
    requests::{Request, Trace, UnhealthyLogs},
};

/// Parses a message, and returns it as this version would send it.
type Rewrite = fn(&[u8]) -> serde_json::Result<Value>;

pub(crate) const MESSAGES: &[(&str, Rewrite)] = &[
    ("Opening", rewrite::<Opening>),
    ("LinkAnswer", rewrite::<Result<PeerHello, PeerRejection>>),
    ("Request", rewrite::<(u64, Request)>),
    ("EmptyAnswer", rewrite::<Response<()>>),
    ("NumberAnswer", rewrite::<Response<u64>>),
    ("TracesAnswer", rewrite::<Response<BTreeMap<usize, Trace>>>),
    ("StatementAnswer", rewrite::<Response<BrokerStatus>>),
    ("ClientsAnswer", rewrite::<Response<ClientList>>),
    ("TroublesAnswer", rewrite::<Response<UnhealthyLogs>>),
    ("ShardsAnswer", rewrite::<Response<ShardList>>),
    ("NamesAnswer", rewrite::<Response<Vec<Subscription>>>),
    ("DeleteNameAnswer", rewrite::<Response<(bool, u64)>>),
    ("Catalogue", rewrite::<Catalogue>),
    ("Change", rewrite::<Change>),
    ("GroupAnswer", rewrite::<Response<GroupResponse>>),
];

fn rewrite<T: Serialize + DeserializeOwned>(message: &[u8]) -> serde_json::Result<Value> {
    serde_json::to_value(serde_json::from_slice::<T>(message)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Released brokers refuse unknown fields in these, and ignore them elsewhere.
    const CLOSED: [&str; 3] = ["Catalogue", "Change", "contact"];

    /// The messages of one type that the last release sends.
    fn released(name: &str) -> Vec<Value> {
        let root = env!("CARGO_MANIFEST_DIR");
        let file = std::fs::read(format!("{root}/../../tests/released/0.7.0/peers/{name}.jsonl"));
        let file = file.unwrap_or_default();
        let messages = serde_json::Deserializer::from_slice(&file).into_iter();
        messages.map(Result::unwrap).collect()
    }

    fn assert_readable(released: &Value, today: &Value, name: &str) {
        match (released, today) {
            (Value::Object(released), Value::Object(today)) if !CLOSED.contains(&name) => {
                for (field, released) in released {
                    assert!(today.contains_key(field), "{name}.{field} is no longer sent");
                    assert_readable(released, &today[field], field);
                }
            }
            (Value::Array(released), Value::Array(today)) if released.len() == today.len() => {
                for (released, today) in released.iter().zip(today) {
                    assert_readable(released, today, name);
                }
            }
            _ => assert_eq!(released, today, "{name}"),
        }
    }

    #[test]
    fn json_messages_of_the_last_release_are_read_and_sent_as_they_were() {
        let mut count = 0;
        for (name, rewrite) in MESSAGES {
            // That request has gone. A broker that still sends it gets an error, and refuses the growth that it has asked for.
            let is_kept = |message: &Value| message[1]["Admin"].get("KeyedProducers").is_none();
            for message in released(name).into_iter().filter(is_kept) {
                let today = rewrite(message.to_string().as_bytes());
                let today = today.unwrap_or_else(|error| panic!("{name} {message}: {error}"));
                assert_readable(&message, &today, name);
                count += 1;
            }
        }
        assert_eq!(count, 70, "a file has no type in the list");
    }
}
