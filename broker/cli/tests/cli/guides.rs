//! A reader can follow the guides one after the other, with one broker.

use felix_broker::{EmbeddedConfig, embedded};

use crate::support::Broker;

const CLI: &str = include_str!("../../../../docs/src/cli.md");
const GUIDES: [&str; 9] = [
    include_str!("../../../../README.md"),
    include_str!("../../../../docs/src/standalone.md"),
    CLI,
    include_str!("../../../../docs/src/python.md"),
    include_str!("../../../../docs/src/limits.md"),
    include_str!("../../../../docs/src/ids.md"),
    include_str!("../../../../docs/src/compaction.md"),
    include_str!("../../../../examples/fastapi_service.py"),
    include_str!("../../../../examples/patterns/src/bin/groups.rs"),
];

/// The arguments of the lines that run `felix`. A later part of a page that starts other brokers is left out.
fn commands(page: &str) -> impl Iterator<Item = &str> {
    let lines = page.lines().take_while(|line| *line != "## Three brokers");
    lines
        .filter_map(|line| line.trim_start_matches(['/', '!', ' ']).strip_prefix("felix "))
        .map(|line| line.split('#').next().unwrap().trim())
}

#[tokio::test]
async fn the_streams_of_the_guides_do_not_collide() {
    let broker = Broker(embedded(EmbeddedConfig::default()).await.unwrap());
    for line in GUIDES.into_iter().flat_map(commands) {
        if line.starts_with("streams ") {
            println!("felix {line}");
            broker.felix(line).ends(0).await;
        }
    }
}

#[test]
fn the_page_of_the_command_line_creates_each_stream_before_it_uses_it() {
    let mut streams = Vec::new();
    for line in commands(CLI).flat_map(|line| line.split("| felix ")) {
        match Vec::from_iter(line.split(' '))[..] {
            ["streams", "create", name, ..] => streams.push(name),
            ["streams", "delete", name, ..] => streams.retain(|stream| *stream != name),
            [
                "subscriptions" | "groups",
                "reset" | "redrive" | "delete",
                name,
                ..,
            ]
            | [
                "publish" | "tail" | "request" | "reply" | "subscriptions" | "groups",
                name,
                ..,
            ] => {
                assert!(streams.contains(&name), "{line}");
            }
            _ => {}
        }
    }
    assert!(!streams.is_empty());
}
