//! Pods are admitted by their tokens and the access rules. An invalid rule is refused, and the error names its field.

use anyhow::{Result, ensure};
use felix_e2e::{ClientPod, Kind, QUICK, Space, USUAL, cluster, scenario, stream};
use serde_json::json;

#[test]
fn rules_let_pods_in_and_cut_them_off() -> Result<()> {
    scenario("access", async |space| {
        let shop = space.another("shop").await?;
        let outcome = async {
            space.install_operator(&[]).await?;
            let demo = cluster("demo", &json!({ "authentication": { "type": "Token" } }));
            space
                .ready_cluster(&demo, &[stream("orders", "demo", &json!({}))])
                .await?;
            ClientPod::new(space).start(space).await?.succeeds().await?;
            eprintln!("access: a pod of the stream's namespace works");
            another_namespace(space, &shop).await?;
            bad_rules(space).await?;
            benchmark(space).await
        };
        outcome.await.and(shop.end().await)
    })
}

async fn another_namespace(space: &Space, shop: &Space) -> Result<()> {
    space.copy_ca_to(shop).await?;
    let account = format!("{}/default", shop.name);
    let pod = ClientPod::new(space);
    let refusal = pod.start(shop).await?.fails_with(&account).await?;
    eprintln!("access: another namespace: {refusal}");

    let readers = json!([{ "serviceAccount": format!("{}/*", space.name), "may": ["subscribe"] }]);
    space
        .change(
            Kind::Cluster,
            "demo",
            json!({ "authentication": { "access": readers } }),
        )
        .await?;
    let rule = json!({ "serviceAccount": account, "may": ["publish", "subscribe"] });
    space
        .change(Kind::Stream, "orders", json!({ "access": [rule] }))
        .await?;
    let reader = space.connect_with_token("demo").await?;
    ensure!(
        reader.publisher("orders").open().await.is_err(),
        "a reader may publish"
    );
    let mut orders = reader.subscribe("orders").open().await?;
    let running = ClientPod { goes_on: true, ..pod }.start(shop).await?;
    ensure!(tokio::time::timeout(USUAL, orders.next()).await??.is_some());
    reader.close().await;
    eprintln!("access: with a rule, its records arrive");

    space
        .change(Kind::Stream, "orders", json!({ "access": [] }))
        .await?;
    eprintln!("access: the rule goes: {}", running.fails_with(&account).await?);
    Ok(())
}

async fn bad_rules(space: &Space) -> Result<()> {
    let access = |field: &str, who: &str| json!({ "access": [{ field: who, "may": ["publish"] }] });
    let no_namespace = stream("bad", "demo", &access("serviceAccount", "checkout"));
    space
        .expect_refusal(Kind::Stream, &no_namespace, "spec.access[0].serviceAccount")
        .await?;
    let no_issuer = cluster("bad", &json!({ "authentication": access("user", "company:ann") }));
    space
        .expect_refusal(
            Kind::Cluster,
            &no_issuer,
            "access[].user: the name before the colon",
        )
        .await?;

    space
        .apply(
            Kind::Stream,
            &stream("bad", "demo", &access("group", "company:platform")),
        )
        .await?;
    let invalid = space
        .await_condition((Kind::Stream, "bad"), "Ready", ("False", Some("Invalid")), QUICK)
        .await?;
    let message = invalid.data["status"]["conditions"][0]["message"].to_string();
    ensure!(message.contains("spec.access[0].group"), "{message}");
    eprintln!("access: {message}");
    Ok(())
}

/// A run needs no rule, because it has a stream of its own.
async fn benchmark(space: &Space) -> Result<()> {
    let row = json!({ "payloadBytes": 0, "fanout": 1, "batch": 1, "records": 100, "warmupRecords": 0 });
    let spec = json!({ "clusterRef": { "name": "demo" }, "streamRef": { "name": "orders" }, "latency": { "rows": [row] } });
    space
        .apply(Kind::Benchmark, &Kind::Benchmark.object("run", &spec))
        .await?;
    let run = space
        .await_condition((Kind::Benchmark, "run"), "Complete", ("True", None), USUAL)
        .await?;
    ensure!(run.data["status"]["passed"] == true, "{}", run.data["status"]);
    Ok(())
}
