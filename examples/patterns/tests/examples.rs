//! Runs each example against a broker, and checks what it prints.

use std::process::Command;

use felix_broker::{EmbeddedConfig, StreamClass, StreamSpec, embedded};

async fn run(program: &'static str, stream: &str, spec: StreamSpec) -> String {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    broker.create_stream(stream, spec).await.unwrap();
    let mut command = Command::new(program);
    command
        .env("FELIX_ADDRESS", broker.addr().to_string())
        .env("FELIX_CA", broker.data_dir().join("tls/ca.crt"));
    let output = tokio::task::spawn_blocking(move || command.output())
        .await
        .unwrap()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn each_order_is_billed_once() {
    let spec = StreamSpec {
        class: StreamClass::Durable,
        shards: 4,
        ..StreamSpec::default()
    };
    let printed = run(env!("CARGO_BIN_EXE_groups"), "orders", spec).await;
    for number in 0..10 {
        assert_eq!(
            printed.matches(&format!("order {number}")).count(),
            1,
            "{printed}"
        );
    }
}

#[tokio::test]
async fn only_one_room_is_read() {
    let printed = run(env!("CARGO_BIN_EXE_keys"), "chat", StreamSpec::default()).await;
    assert_eq!(printed, "read b\"hello\"\nread b\"bye\"\n");
}

#[tokio::test]
async fn each_request_gets_its_reply() {
    let printed = run(env!("CARGO_BIN_EXE_requests"), "prices", StreamSpec::default()).await;
    assert_eq!(printed, "beer: b\"4.20\"\ncoffee: b\"sold out\"\n");
}
