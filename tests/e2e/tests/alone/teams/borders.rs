//! A team works without help, shares one stream, and cannot reach beyond that.

use std::fmt::Display;

use anyhow::{Context, Result, ensure};
use felix_client::Record;
use felix_e2e::{ClientPod, Kind, run, stream};
use serde_json::json;

use super::Platform;

const NO_TOPIC: &str = "TOPIC_AUTHORIZATION_FAILED";
const NO_GROUP: &str = "GROUP_AUTHORIZATION_FAILED";

pub(super) async fn check(platform: &Platform<'_>) -> Result<()> {
    own_streams(platform).await?;
    rights_of_the_operator(platform).await?;
    through_felixstreams(platform).await?;
    through_felix(platform).await?;
    through_kafka(platform).await
}

/// Creates `orders`, which `reports` may read, and `private`.
async fn own_streams(
    Platform {
        home, shop, reports, ..
    }: &Platform<'_>,
) -> Result<()> {
    let access = json!([
        { "serviceAccount": format!("{}/*", shop.space.name), "may": ["publish", "subscribe"] },
        { "serviceAccount": format!("{}/*", reports.space.name), "may": ["subscribe"] },
    ]);
    shop.declare(
        "orders",
        json!({ "class": "durable", "deletionPolicy": "Delete", "access": access }),
        "Serving",
    )
    .await?;
    shop.declare(
        "private",
        json!({ "class": "durable", "deletionPolicy": "Delete" }),
        "Serving",
    )
    .await?;
    let status = shop
        .await_status("orders", "both streams are charged", |status| {
            status["team"]["used"]["shards"] == 2
        })
        .await?;
    eprintln!("{}", serde_yaml::to_string(&status)?);
    ensure!(status["connection"]["address"] == format!("demo.{}.svc:5000", home.name));
    let pod = ClientPod {
        stream: &shop.prefixed("private"),
        ..ClientPod::new(home)
    };
    pod.start(&shop.space).await?.succeeds().await
}

async fn rights_of_the_operator(Platform { home, shop, .. }: &Platform<'_>) -> Result<()> {
    let operator = format!("--as=system:serviceaccount:{}:felix-operator", home.name);
    for command in [
        "get secrets",
        "get pods",
        "get configmap kube-root-ca.crt",
        "create configmap other",
    ] {
        let mut arguments = vec![operator.as_str(), "--namespace", &shop.space.name];
        arguments.extend(command.split(' '));
        forbidden(command, run("kubectl", &arguments).await)?;
    }
    run(
        "kubectl",
        &[&operator, "--namespace", &shop.space.name, "get", "felixstreams"],
    )
    .await
    .map(drop)
}

async fn through_felixstreams(
    Platform {
        home,
        shop,
        reports,
        stranger,
    }: &Platform<'_>,
) -> Result<()> {
    reports
        .space
        .apply(Kind::Stream, &stream("no-namespace", "demo", &json!({})))
        .await?;
    let durable = json!({ "class": "durable" });
    stranger.declare("own", durable.clone(), "NotAllowed").await?;
    ensure!(
        stranger.space.ca_bundle("demo").await.is_err(),
        "a stranger has got the CA"
    );

    let kept = shop.declare("kept", durable.clone(), "Serving").await?;
    shop.delete("kept").await?;
    for (tenant, reason) in [(reports, "Invalid"), (stranger, "NotAllowed")] {
        for name in ["orders", "kept", "unused"] {
            let spec =
                json!({ "class": "durable", "streamName": shop.prefixed(name), "deletionPolicy": "Delete" });
            tenant.declare(name, spec, reason).await?;
            tenant.delete(name).await?;
        }
    }
    let adopted = shop.declare("kept", durable.clone(), "Serving").await?;
    ensure!(adopted["incarnation"] == kept["incarnation"]);

    let of_platform = json!({ "class": "durable", "streamName": shop.prefixed("audit") });
    home.apply(Kind::Stream, &stream("audit", "demo", &of_platform))
        .await?;
    home.await_ready(Kind::Stream, "audit").await?;
    home.delete_and_await(&home.felix(Kind::Stream), "audit").await?;
    shop.declare("audit", durable, "NameTaken").await?;
    reports.await_reason("no-namespace", "NoOperator").await.map(drop)
}

async fn through_felix(
    Platform {
        shop,
        reports,
        stranger,
        ..
    }: &Platform<'_>,
) -> Result<()> {
    let orders = shop.prefixed("orders");
    let owner = shop.connect().await?;
    owner
        .publisher(&orders)
        .open()
        .await?
        .send(Record::new("first"))
        .await?
        .await?;
    owner.subscribe(&orders).group("workers").open().await?;
    forbidden(
        "reading the platform's stream",
        owner.subscribe(&shop.prefixed("audit")).open().await,
    )?;
    let reader = reports.connect().await?;
    reader
        .subscribe(&orders)
        .group(&reports.prefixed("daily"))
        .open()
        .await?;
    let outsider = stranger.connect().await?;
    forbidden(
        "reading without a grant",
        outsider.subscribe(&orders).open().await,
    )?;
    for client in [&reader, &outsider] {
        forbidden("publishing", client.publisher(&orders).open().await)?;
        forbidden(
            "reading",
            client.subscribe(&shop.prefixed("private")).open().await,
        )?;
        for name in ["workers", &shop.prefixed("workers")] {
            forbidden("taking jobs", client.subscribe(&orders).group(name).open().await)?;
            forbidden(
                "taking a position",
                client.subscribe(&orders).name(name).open().await,
            )?;
        }
    }
    forbidden(
        "taking a reader's jobs",
        owner
            .subscribe(&orders)
            .group(&reports.prefixed("daily"))
            .open()
            .await,
    )
}

async fn through_kafka(
    Platform {
        home,
        shop,
        reports,
        stranger,
    }: &Platform<'_>,
) -> Result<()> {
    let step = |verb: &str, topic: &str| format!("{verb} {}", shop.prefixed(topic));
    let join = |group: &str| format!("{} {group}", step("consume", "orders"));
    shop.kafka(&[
        (step("create", "topic"), "ok"),
        (step("produce", "topic"), "ok"),
        (step("consume", "topic"), "ok"),
        (step("alter", "topic"), "ok"),
        (step("produce", "orders"), "ok"),
        (join(&shop.prefixed("billing")), "ok"),
        (step("create-wide", "wide"), "POLICY_VIOLATION"),
        (step("grow", "topic"), "POLICY_VIOLATION"),
        (step("delete", "audit"), NO_TOPIC),
        ("create plain".to_owned(), NO_TOPIC),
    ])
    .await?;
    let mut crossings = vec![
        (step("create", "unused"), NO_TOPIC),
        (step("produce", "orders"), NO_TOPIC),
    ];
    for verb in ["produce", "consume", "alter", "grow", "delete"] {
        crossings.extend(["topic", "private"].map(|topic| (step(verb, topic), NO_TOPIC)));
    }
    let of_reader = [
        (join(&reports.prefixed("billing")), "ok"),
        (join(&shop.prefixed("billing")), NO_GROUP),
        (join("billing"), NO_GROUP),
    ];
    reports.kafka(&[&crossings[..], &of_reader].concat()).await?;
    // The CA is no secret.
    let ca = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "demo-ca" },
        "data": { "ca.crt": home.ca_bundle("demo").await? },
    });
    stranger.space.apply_manifests(&ca.to_string()).await?;
    crossings.push((format!("create {}", stranger.prefixed("topic")), NO_TOPIC));
    stranger.kafka(&crossings).await
}

/// Fails unless `result` is a refusal for lack of a right.
pub(super) fn forbidden<T>(what: &str, result: Result<T, impl Display>) -> Result<()> {
    let error = result
        .err()
        .with_context(|| format!("{what} is allowed"))?
        .to_string();
    ensure!(error.to_lowercase().contains("forbidden"), "{what}: {error}");
    Ok(())
}
