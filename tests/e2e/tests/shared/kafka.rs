//! Kafka's clients in pods lose nothing while three brokers are rolled. A Deployment of consumers sends its ServiceAccount's token,
//! and a producer the password of a Secret. `tests/e2e/kafka-client/build` builds their image.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, QUICK, SLOW, Space, USUAL, await_list, cluster, poll, scenario, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    ResourceExt,
    api::{ListParams, LogParams},
};
use serde::Deserialize;
use serde_json::{Value, json};

const SHARDS: usize = 3;
const CONSUMERS: usize = 2;
const RESTARTED_AT: &str = "felix.dev/restarted-at";

/// A line in the log of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Printed {
    partition: u32,
    offset: u64,
    /// The value of the record. The producer counts up.
    number: u64,
}

#[test]
fn consumers_with_a_token_get_all_of_a_producer_with_a_password_while_brokers_are_rolled() -> Result<()> {
    scenario("kafka", async |space| {
        space.install_operator(&[]).await?;
        let address = start_brokers(space).await?;
        start_producer(space, &address, &[]).await?;
        start_consumers(space, &address, &[]).await?;
        records_flow_through_a_roll(space).await?;
        metrics_show_the_group(space).await
    })
}

#[test]
fn transactions_are_consumed_whole_and_only_if_committed_while_brokers_are_rolled() -> Result<()> {
    scenario("transactions", async |space| {
        space.install_operator(&[]).await?;
        let address = start_brokers(space).await?;
        start_producer(
            space,
            &address,
            &[&format!("-partitions-per-transaction={SHARDS}")],
        )
        .await?;
        start_consumers(space, &address, &["-read-committed"]).await?;
        let last = records_flow_through_a_roll(space).await?;

        // This includes the transactions whose outcome the producer has not learned.
        let consumed = BTreeSet::from_iter(printed(space, "consumer").await?.concat());
        for number in 0..last {
            let records = Vec::from_iter(consumed.iter().filter(|record| record.number == number));
            ensure!(
                records.is_empty() || number % 2 == 0,
                "aborted records were read: {records:?}"
            );
            ensure!(
                records.is_empty() || records.len() == SHARDS,
                "a transaction is torn: {records:?}"
            );
        }
        Ok(())
    })
}

/// Returns the highest number that was checked.
async fn records_flow_through_a_roll(space: &Space) -> Result<u64> {
    let before = records_flow(space, 0).await.context("before the roll")?;
    roll(space).await?;
    let rolled = newest(&printed(space, "producer").await?.concat()).max(before);
    let last = records_flow(space, rolled + 1).await.context("after the roll")?;
    eprintln!(
        "{}: the acknowledged records up to {last} were consumed; the roll took from {before} to {rolled}",
        space.name
    );
    Ok(last)
}

/// Returns the bootstrap address.
async fn start_brokers(space: &Space) -> Result<String> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "shop" },
        "stringData": { "password": format!("the password in {}", space.name) },
    });
    space.apply_manifests(&secret.to_string()).await?;
    let users = json!([{ "name": "shop", "passwordSecret": { "name": "shop" } }]);
    let spec = json!({ "replicas": 3, "kafka": {}, "authentication": { "type": "Token", "users": users } });
    let orders = json!({
        "class": "quorum", "shards": SHARDS, "partitioner": "kafka",
        "ringBytes": "1Mi", "slowSubscriber": { "windowBytes": "256Ki" },
        "access": [
            { "user": "password:shop", "may": ["publish"] },
            { "serviceAccount": format!("{}/default", space.name), "may": ["subscribe"] },
        ],
    });
    let streams = [stream("orders", "demo", &orders)];
    space.ready_cluster(&cluster("demo", &spec), &streams).await?;
    let demo = space
        .await_condition((Kind::Cluster, "demo"), "KafkaReady", ("True", None), QUICK)
        .await?;
    let address = demo.data["status"]["kafkaAddress"].as_str();
    Ok(address.context("the status has no kafkaAddress")?.to_owned())
}

async fn start_producer(space: &Space, address: &str, flags: &[&str]) -> Result<()> {
    let ca = json!({ "configMap": { "name": "demo-ca" } });
    let arguments = [&["-user=shop"], flags].concat();
    let mut producer = pod("producer", address, &arguments, &json!([ca]));
    producer["spec"]["containers"][0]["env"] = json!([{ "name": "PASSWORD", "valueFrom": { "secretKeyRef": { "name": "shop", "key": "password" } } }]);
    // It ends if it fails, and its log keeps the error.
    producer["spec"]["restartPolicy"] = json!("Never");
    producer["metadata"]["name"] = json!("producer");
    producer["apiVersion"] = json!("v1");
    producer["kind"] = json!("Pod");
    space.apply_manifests(&producer.to_string()).await
}

async fn start_consumers(space: &Space, address: &str, flags: &[&str]) -> Result<()> {
    let ca = json!({ "configMap": { "name": "demo-ca" } });
    let token =
        json!({ "serviceAccountToken": { "path": "token", "audience": format!("demo.{}.svc", space.name) } });
    let arguments = [&["-group=billing", "-token-file=/etc/felix/token"], flags].concat();
    let consumers = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "consumer" },
        "spec": {
            "replicas": CONSUMERS, "selector": { "matchLabels": { "app": "consumer" } },
            "template": pod("consumer", address, &arguments, &json!([ca, token])),
        },
    });
    space.apply_manifests(&consumers.to_string()).await
}

/// The metadata and spec of a client's pod.
fn pod(app: &str, address: &str, more: &[&str], sources: &Value) -> Value {
    let address = format!("-address={address}");
    let arguments = [
        &[address.as_str(), "-ca=/etc/felix/ca.crt", "-topic=orders"],
        more,
    ]
    .concat();
    let container = json!({
        "name": app, "image": "localhost/felix-kafka-client:1", "args": arguments,
        "resources": {
            "requests": { "cpu": "10m", "memory": "16Mi" },
            "limits": { "cpu": "500m", "memory": "128Mi" },
        },
        "securityContext": {
            "runAsNonRoot": true, "runAsUser": 65532, "allowPrivilegeEscalation": false,
            "capabilities": { "drop": ["ALL"] }, "seccompProfile": { "type": "RuntimeDefault" },
        },
        "volumeMounts": [{ "name": "felix", "mountPath": "/etc/felix" }],
    });
    json!({
        "metadata": { "labels": { "app": app } },
        "spec": {
            "terminationGracePeriodSeconds": 1, "containers": [container],
            "volumes": [{ "name": "felix", "projected": { "sources": sources } }],
        },
    })
}

pub(crate) async fn roll(space: &Space) -> Result<()> {
    let request = json!({ "metadata": { "annotations": { RESTARTED_AT: "once" } } });
    space.patch(Kind::Cluster, "demo", &request).await?;
    let serves_again = |pod: &Pod| {
        let mut containers = pod
            .status
            .iter()
            .flat_map(|status| status.container_statuses.iter().flatten());
        pod.annotations().contains_key(RESTARTED_AT) && containers.any(|container| container.ready)
    };
    let labels = "felix.dev/cluster=demo,app.kubernetes.io/component=broker";
    await_list(
        &space.api::<Pod>(),
        labels,
        "three new pods serve",
        SLOW,
        |pods| (pods.iter().filter(|pod| serves_again(pod)).count() == 3).then_some(()),
    )
    .await
}

/// Waits until each partition has acknowledged a record from the number `first` on, and each consumer has got one. Then checks the
/// history so far, and returns its highest number.
async fn records_flow(space: &Space, first: u64) -> Result<u64> {
    let is_new = |record: &&Printed| record.number >= first;
    let acked = poll("each partition acknowledges records", USUAL, async || {
        let acked = printed(space, "producer").await?.concat();
        let partitions = BTreeSet::from_iter(acked.iter().filter(is_new).map(|record| record.partition));
        ensure!(partitions.len() == SHARDS, "only {partitions:?} do");
        Ok(Some(acked))
    })
    .await?;
    let consumed = poll(
        "the consumers share all acknowledged records",
        USUAL,
        async || {
            let logs = printed(space, "consumer").await?;
            let working = logs
                .iter()
                .filter(|log| log.iter().any(|record| is_new(&record)))
                .count();
            ensure!(working == CONSUMERS, "{working} consumers get records");
            let consumed = BTreeSet::from_iter(logs.concat());
            let missing = acked.iter().find(|record| !consumed.contains(*record));
            ensure!(missing.is_none(), "nobody has got {missing:?}");
            Ok(Some(Vec::from_iter(consumed)))
        },
    )
    .await?;
    // A key always has the same partition, so a record that is stored twice shows here too.
    for (earlier, later) in consumed.iter().zip(consumed.iter().skip(1)) {
        ensure!(
            earlier.partition != later.partition
                || (earlier.offset < later.offset && earlier.number < later.number),
            "{later:?} follows {earlier:?}"
        );
    }
    Ok(newest(&acked))
}

fn newest(records: &[Printed]) -> u64 {
    records
        .iter()
        .map(|record| record.number)
        .max()
        .unwrap_or_default()
}

/// The records in the log of each pod with this label.
async fn printed(space: &Space, app: &str) -> Result<Vec<Vec<Printed>>> {
    let api = space.api::<Pod>();
    let mut logs = Vec::new();
    for pod in api
        .list(&ListParams::default().labels(&format!("app={app}")))
        .await?
    {
        let log = api.logs(&pod.name_any(), &LogParams::default()).await?;
        logs.push(
            log.lines()
                .filter_map(|line| serde_json::from_str(line).ok())
                .collect(),
        );
    }
    Ok(logs)
}

/// The panels and the alert of groups use these two series.
async fn metrics_show_the_group(space: &Space) -> Result<()> {
    let labels = [("stream", "orders"), ("group", "kafka:billing")];
    poll("the coordinator reports members and lag", QUICK, async || {
        for ordinal in 0..3 {
            let samples = space.scrape(&format!("demo-broker-{ordinal}"), 8080).await?;
            let members = samples.value("felix_group_members", &labels);
            if members == Some(CONSUMERS as f64)
                && samples.value("felix_group_lag_records", &labels).is_some()
            {
                return Ok(Some(()));
            }
        }
        Ok(None)
    })
    .await
}
