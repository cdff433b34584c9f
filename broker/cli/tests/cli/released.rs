//! Command lines of the last release end with the same exit code, and print what they did.
//!
//! A line in the files of `felix` may begin with variables, as in a shell. The lines of a file run in their order against one broker.

use std::net::{TcpListener, UdpSocket};

use felix_released::{VARYING_FIELDS, lost, texts};
use serde_json::Value;

use crate::support::{Broker, in_time};

const ALSO_VARYING: &[&str] = &[
    "address",
    "agent",
    "bytes",
    "connectedSeconds",
    "id",
    "oldestRecord",
    "owner",
    "timestamp",
];

#[tokio::test]
async fn command_lines_of_the_last_release_do_what_they_did() {
    let silent_udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let silent_tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    for mut steps in texts("felix") {
        let broker = Broker::start().await;
        for (variable, value) in [
            ("$FELIX_ADDRESS", broker.0.addr().to_string()),
            ("$FELIX_ADMIN_API", broker.0.admin_addr().to_string()),
            ("$FELIX_DATA_DIR", broker.0.data_dir().display().to_string()),
            ("$SILENT_UDP", silent_udp.local_addr().unwrap().to_string()),
            ("$SILENT_TCP", silent_tcp.local_addr().unwrap().to_string()),
        ] {
            steps = steps.replace(variable, &value);
        }
        let client = in_time(broker.client().connect()).await.unwrap();
        let _listed_by_clients = in_time(client.subscribe("payments").open()).await.unwrap();
        for step in serde_json::from_str::<Vec<Value>>(&steps).unwrap() {
            run(&broker, &step).await;
        }
    }
}

async fn run(broker: &Broker, step: &Value) {
    let line = step["line"].as_str().unwrap();
    let input = step["input"].as_str().unwrap();
    println!("felix {line}");
    let exit = serde_json::from_value(step["exit"].clone()).unwrap();
    let ended = broker
        .felix_with_variables(line)
        .fed(input)
        .await
        .ends(exit)
        .await;
    if let Some(text) = step["text"].as_str() {
        assert_eq!(ended.text, text);
    }
    if let Some(json) = step.get("json") {
        let lost = lost(
            json,
            &ended.json().into(),
            &[VARYING_FIELDS, ALSO_VARYING].concat(),
        );
        assert!(lost.is_empty(), "{lost:#?}");
    }
}
