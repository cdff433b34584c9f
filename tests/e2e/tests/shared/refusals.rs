//! An admission policy refuses each write of the operator in turn. The status reports that, and still reflects the death of a
//! broker. The policy also forbids `maxUnavailable: 0`, and three brokers are restarted under it.

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, QUICK, Space, USUAL, await_list, await_object, cluster, poll, run, scenario, stream};
use k8s_openapi::api::{
    admissionregistration::v1::{ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding},
    core::v1::{Event, Namespace, Pod},
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, DynamicObject, PostParams},
};
use serde_json::{Value, json};

use crate::three_brokers::{allow_pods, eviction_is_refused, settled};

const DEMO: (Kind, &str) = (Kind::Cluster, "demo");
/// The operator may not write an object with this annotation. Its value is `object`, or `status` for that subresource.
const MARK: &str = "felix-e2e-refuse";
const REFUSAL: &str = "the test refuses it";
const NO_ZERO: &str = "zero is not allowed";

/// The refusals accumulate. So each object is listed before those that it depends on, whose refusal would block it.
const CHILDREN: [(&str, &str); 13] = [
    ("Service", "demo-outside"),
    ("PodDisruptionBudget", "demo-broker"),
    ("StatefulSet", "demo-broker"),
    ("Service", "demo"),
    ("Service", "demo-brokers"),
    ("ConfigMap", "demo-config"),
    ("RoleBinding", "demo-broker"),
    ("Role", "demo-broker"),
    ("ServiceAccount", "demo-broker"),
    ("Secret", "demo-admin-token"),
    ("ConfigMap", "demo-ca"),
    ("Secret", "demo-tls"),
    ("Secret", "demo-ca"),
];

#[test]
fn the_status_names_each_refusal_and_brokers_restart_under_a_policy() -> Result<()> {
    scenario("refusals", async |space| {
        tokio::try_join!(install_policy(space), space.install_operator(&[]))?;
        let spec = json!({
            "replicas": 3, "authentication": { "type": "Token" }, "external": { "type": "NodePort", "names": ["felix.example.com"] },
        });
        let payments = stream("payments", "demo", &json!({ "class": "quorum" }));
        space.ready_cluster(&cluster("demo", &spec), &[payments]).await?;
        settled(space).await?;
        own_kinds(space).await.context("stream, benchmark and status")?;
        children(space).await.context("the objects of the cluster")?;
        restart(space).await.context("the restart")
    })
}

async fn own_kinds(space: &Space) -> Result<()> {
    let row = json!({ "payloadBytes": 0, "fanout": 1, "batch": 1 });
    let run = json!({ "clusterRef": { "name": "demo" }, "streamRef": { "name": "payments" }, "latency": { "rows": [row] } });
    space
        .apply(Kind::Benchmark, &Kind::Benchmark.object("run", &run))
        .await?;
    says(space, (Kind::Benchmark, "run"), &["Job run-", REFUSAL]).await?;
    space
        .delete_and_await(&space.felix(Kind::Benchmark), "run")
        .await?;

    let marked =
        |part: Value, spec: Value| json!({ "metadata": { "annotations": { MARK: part } }, "spec": spec });
    let needs_finalizer = marked(json!("object"), json!({ "deletionPolicy": "Delete" }));
    space.patch(Kind::Stream, "payments", &needs_finalizer).await?;
    says(space, (Kind::Stream, "payments"), &["felixstreams", REFUSAL]).await?;
    let as_before = marked(Value::Null, json!({ "deletionPolicy": "Retain" }));
    space.patch(Kind::Stream, "payments", &as_before).await?;
    space.await_ready(Kind::Stream, "payments").await?;

    let needs_status = marked(
        json!("status"),
        json!({ "clientService": { "labels": { "a": "b" } } }),
    );
    space.patch(Kind::Cluster, "demo", &needs_status).await?;
    warned(space, &["the status is out of date", REFUSAL]).await?;
    let needs_finalizer = marked(
        json!("object"),
        json!({ "storage": { "deletionPolicy": "Delete" } }),
    );
    space.patch(Kind::Cluster, "demo", &needs_finalizer).await?;
    says(space, DEMO, &["Kubernetes API: felixclusters", REFUSAL]).await?;
    space
        .patch(Kind::Cluster, "demo", &marked(Value::Null, json!({})))
        .await?;
    Ok(())
}

async fn children(space: &Space) -> Result<()> {
    for (kind, name) in CHILDREN {
        let changes = [&format!("{MARK}=object"), "felix.dev/applied-hash=other"];
        annotate(space, &[&format!("{kind}/{name}")], &changes).await?;
        says(space, DEMO, &[&format!("{kind} {name}: "), REFUSAL]).await?;
    }
    allow_pods(space, "0").await?;
    let at_once = DeleteParams::default().grace_period(1);
    space.api::<Pod>().delete("demo-broker-2", &at_once).await?;
    for (condition, state) in [
        ("BrokersConnected", ("False", Some("BrokerAway"))),
        ("Available", ("True", Some("Degraded"))),
        ("Ready", ("False", Some("ApiRefused"))),
    ] {
        space.await_condition(DEMO, condition, state, USUAL).await?;
    }
    allow_pods(space, "20").await?;
    let all = CHILDREN.map(|(kind, name)| format!("{kind}/{name}"));
    annotate(space, &all.each_ref().map(String::as_str), &[&format!("{MARK}-")]).await?;
    settled(space).await
}

async fn restart(space: &Space) -> Result<()> {
    // This refusal holds the restart at its first step, where a drain is tried.
    annotate(space, &["pod/demo-broker-0"], &[&format!("{MARK}=object")]).await?;
    let change = json!({ "spec": { "config": { "maxConnections": 77 } } });
    space.patch(Kind::Cluster, "demo", &change).await?;
    says(space, DEMO, &["pods \"demo-broker-0\"", REFUSAL]).await?;
    says(space, DEMO, &[NO_ZERO]).await?;
    let budgets = space.api::<PodDisruptionBudget>();
    await_object(
        &budgets,
        "demo-broker",
        "the one eviction is reserved",
        QUICK,
        |budget| {
            let status = budget?.status.as_ref()?;
            let is_current = status.observed_generation == budget?.metadata.generation;
            (is_current
                && (
                    status.expected_pods,
                    status.current_healthy,
                    status.disruptions_allowed,
                ) == (3, 2, 0))
                .then_some(())
        },
    )
    .await?;
    eviction_is_refused(space).await?;

    let clusters = space.felix(Kind::Cluster);
    let progress = await_object(&clusters, "demo", "the restart counts its pods", USUAL, |demo| {
        has_words(demo?, &["2 of 3 restarted"]).then_some(())
    });
    let unmark = format!("{MARK}-");
    let unmark = [unmark.as_str()];
    tokio::try_join!(progress, annotate(space, &["pod/demo-broker-0"], &unmark))?;
    space.await_ready(Kind::Cluster, "demo").await.map(drop)
}

async fn annotate(space: &Space, objects: &[&str], changes: &[&str]) -> Result<()> {
    let command = ["annotate", "--overwrite", "--namespace", &space.name];
    run("kubectl", &[&command, objects, changes].concat())
        .await
        .map(drop)
}

/// Awaits a condition and a warning with all these words.
async fn says(space: &Space, (kind, name): (Kind, &str), words: &[&str]) -> Result<()> {
    let what = format!("a condition says {words:?}");
    await_object(&space.felix(kind), name, &what, USUAL, |object| {
        has_words(object?, words).then_some(())
    })
    .await?;
    warned(space, words).await
}

fn has_words(object: &DynamicObject, words: &[&str]) -> bool {
    let conditions = object.data["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    let mut messages = conditions.filter_map(|condition| condition["message"].as_str());
    messages.any(|message| words.iter().all(|word| message.contains(word)))
}

async fn warned(space: &Space, words: &[&str]) -> Result<()> {
    let fits = |event: &&Event| {
        let message = event.message.as_deref().unwrap_or_default();
        event.type_.as_deref() == Some("Warning") && words.iter().all(|word| message.contains(word))
    };
    let what = format!("a warning says {words:?}");
    await_list(&space.api::<Event>(), "", &what, QUICK, |events| {
        events.iter().any(fits).then_some(())
    })
    .await
}

/// The policy and its binding apply to this namespace only, and are deleted with it.
async fn install_policy(space: &Space) -> Result<()> {
    let namespace = Api::<Namespace>::all(space.client.clone())
        .get(&space.name)
        .await?;
    let owner =
        json!({ "apiVersion": "v1", "kind": "Namespace", "name": space.name, "uid": namespace.uid() });
    let metadata = json!({ "name": space.name, "ownerReferences": [owner] });
    let is_operator = format!(
        "request.userInfo.username == 'system:serviceaccount:{}:felix-operator'",
        space.name
    );
    let is_marked = format!(
        "oldObject != null && has(oldObject.metadata.annotations) && '{MARK}' in oldObject.metadata.annotations && \
         oldObject.metadata.annotations['{MARK}'] == (has(request.subResource) && request.subResource == 'status' ? 'status' : 'object')"
    );
    let is_zero =
        "request.kind.kind == 'PodDisruptionBudget' && object != null && object.spec.maxUnavailable == 0";
    let rule = |group: &str, resource: &str| json!({ "apiGroups": [group], "apiVersions": ["*"], "operations": ["*"], "resources": [resource], "scope": "Namespaced" });
    let policy: ValidatingAdmissionPolicy = serde_json::from_value(json!({ "metadata": metadata, "spec": {
        "matchConstraints": {
            "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": space.name } },
            "resourceRules": [rule("*", "*"), rule("felix.dev", "felixclusters/status")],
        },
        "validations": [
            { "expression": format!("!({is_operator} && (request.kind.kind == 'Job' || ({is_marked})))"), "message": REFUSAL },
            { "expression": format!("!({is_zero})"), "message": NO_ZERO },
        ],
    } }))?;
    let binding: ValidatingAdmissionPolicyBinding = serde_json::from_value(json!({
        "metadata": metadata, "spec": { "policyName": space.name, "validationActions": ["Deny"] },
    }))?;
    Api::all(space.client.clone())
        .create(&PostParams::default(), &policy)
        .await?;
    Api::all(space.client.clone())
        .create(&PostParams::default(), &binding)
        .await?;

    let zero =
        serde_json::from_value(json!({ "metadata": { "name": "trial" }, "spec": { "maxUnavailable": 0 } }))?;
    let trial = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    poll("the policy is in force", QUICK, async || {
        let answer = space.api::<PodDisruptionBudget>().create(&trial, &zero).await;
        ensure!(
            answer
                .as_ref()
                .is_err_and(|error| error.to_string().contains(NO_ZERO)),
            "{answer:?}"
        );
        Ok(Some(()))
    })
    .await
}
