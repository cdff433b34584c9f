//! Three brokers are replaced one by one under load.
//!
//! The variable `LEVEL_1_BROKER` names the program with which they begin. Without it they are only restarted.

use std::{env, path::PathBuf};

use hyper::Method;
use serde_json::json;

use crate::{
    records::{from_the_start, publisher, receive, receive_all, send, shards_of},
    site::{Site, until},
    support::STREAM,
};

#[tokio::test]
async fn brokers_are_replaced_one_by_one_and_then_take_quorum_streams() {
    let (mut site, older) = (Site::new(), env::var_os("LEVEL_1_BROKER").map(PathBuf::from));
    let current = site.program.clone();
    site.program = older.clone().unwrap_or_else(|| current.clone());
    site = site.with_three_brokers().await;
    let durable = site.load(STREAM, json!({"class": "durable", "shards": 3})).await;
    site.put_stream(0, "prices", json!({"shards": 3})).await;
    let client = site[1].client().await;
    let mut prices = from_the_start(&client, "prices").await;
    receive_all(
        &mut prices,
        send(&publisher(&client, "prices").await, 0..50, 8).await,
    )
    .await;

    let mut steps = vec![(0, &current), (1, &current)];
    // Only the catalogue's leader raises the level. This step has a new one meet an older broker.
    steps.extend(older.iter().map(|older| (2, older)));
    steps.push((2, &current));
    for (step, (broker, program)) in (1..).zip(steps) {
        let ending = shards_of(&site.owners(broker, "prices").await, broker);
        site.program.clone_from(program);
        replace(&mut site, broker).await;
        durable.until_acks().await.unwrap();
        let first = 50 * step;
        let later = send(&publisher(&client, "prices").await, first..first + 50, 8).await;
        assert_eq!(receive(&mut prices, later).await, ending);
        // A restart ends memory shards, so their whole history can only be checked between two of them.
        let memory = site.load(&format!("memory-{step}"), json!({"shards": 3})).await;
        memory.finish().await.unwrap();
        // Among three voters a yes needs the answers of both others, whatever their level.
        until(
            async || site.get(0, "cluster/may-stop").await,
            |answer| answer["mayStop"] == true,
        )
        .await;
        if older.is_some() && (broker, program) != (2, &current) {
            level_two_is_refused(&site, broker.min(1)).await;
        }
    }

    let quorum = site.load("ledger", json!({"class": "quorum", "shards": 3})).await;
    println!(
        "three brokers were replaced: {} durable records and then {} quorum records, none lost",
        durable.finish().await.unwrap(),
        quorum.finish().await.unwrap()
    );
    if let Some(older) = older {
        site.program = older;
        site.start(3).await;
        site.until_problem(3, "waiting", "older than the cluster").await;
    }
}

/// Another broker leads the catalogue afterwards.
async fn replace(site: &mut Site, broker: u8) {
    let id = site.id(broker).await;
    site.stop(broker).await;
    site.until_view((broker + 1) % 3, |view| {
        view["leader"].is_string() && view["leader"] != id
    })
    .await;
    site.start(broker).await;
    site.until_whole().await;
}

/// Asks a `new` broker, and broker 2, which is still an older one.
async fn level_two_is_refused(site: &Site, new: u8) {
    let quorum = json!({"owner": "test", "spec": {"class": "quorum"}});
    for (asked, words) in [(new, "upgrade the older ones"), (2, "quorum")] {
        let (status, answer) = site
            .change(asked, Method::PUT, "streams/ledger", Some(quorum.clone()))
            .await;
        println!("b{asked} answers {status} {answer}");
        assert!(status >= 400 && answer.to_string().contains(words), "{answer}");
    }
    let drain = format!("{}/drain", site.id(new).await);
    site.until_answer(new, Method::PUT, &drain, "upgrade the older ones")
        .await;
    assert_eq!(site.get(new, "cluster").await["level"], 1);
}
