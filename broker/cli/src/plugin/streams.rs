//! `kubectl felix streams create` and `delete`. They change the FelixStream, and wait until the operator has acted on it.

use felix_admin::StreamSpec;
use felix_fields::{Kind, STREAM_FIELDS};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    cluster::Cluster,
    exec,
    job::Identity,
    kubectl::Kubectl,
    object::{cluster_namespace, namespace},
    pod::POLL_INTERVAL,
    target::Target,
};
use crate::{
    admin::stream_changes,
    command::{Command, CreateStream, DeleteStream, Options, Request, values},
    connection::RESPONSE_TIMEOUT,
    exit::{Exit, Failure},
    json::{items, text},
};

pub(super) const STREAMS: &str = "felixstreams.felix.dev";

/// The operator deletes a stream's records only if its FelixStream has this finalizer when it is deleted.
const FINALIZER: &str = "felix.dev/operator";

/// The reasons of the condition `Ready` for which it is of no use to wait.
const FINAL_REASONS: [&str; 6] = [
    "Invalid",
    "BrokerTooOld",
    "TooFewBrokers",
    "Refused",
    "GrowthRefused",
    "ConsentRequired",
];

pub(super) async fn create(
    kubectl: &Kubectl,
    cluster: &Cluster,
    flags: &CreateStream,
    options: Options,
) -> Result<(), Failure> {
    let all = kubectl.get(&[STREAMS]).await?;
    let existing = find(items(&all["items"]), &cluster.name, &flags.name);
    let object = if let Some(existing) = existing {
        if !existing["metadata"]["deletionTimestamp"].is_null() {
            return Err(Failure::retry(format!(
                "the stream {} is being deleted; try again",
                flags.name
            )));
        }
        let name = text(&existing["metadata"]["name"]);
        let edit = format!(
            "kubectl edit --namespace {} felixstream {name}",
            cluster.namespace
        );
        flags
            .settings
            .check_existing(&flags.name, &spec_of(existing), |_| edit)?;
        existing.clone()
    } else {
        // A new FelixStream would adopt the stream and change its retention, which may delete records.
        if let Some(stream) = on_brokers(kubectl, cluster, &flags.name, options).await? {
            return Err(not_ours(cluster, &stream));
        }
        let name = &flags.name;
        let wanted = manifest(cluster, name, &flags.settings.spec(), items(&all["items"]));
        create_object(kubectl, &wanted).await?
    };
    let name = text(&object["metadata"]["name"]);
    // A new FelixStream that waited for the name would later adopt the other owner's stream.
    let is_decided = |now: &Value| {
        is_ready(now)
            || FINAL_REASONS.contains(&text(&ready(now)["reason"]))
            || (existing.is_none() && is_name_taken(now))
    };
    let decided = wait_until(kubectl, &object, options, is_decided).await;
    let decided = decided
        .map_err(|failure| failure.context(&format!("the FelixStream {name} stays, but is not ready")))?;
    if !is_ready(&decided) {
        if existing.is_none() {
            kubectl.delete(STREAMS, name).await;
        }
        return Err(Failure::permanent(text(&ready(&decided)["message"])));
    }
    stream_changes::report_created(flags, &spec_of(&decided), existing.is_none(), options).await
}

/// Before 0.8.0, the definition of FelixStream has the default class `memory`. A dry run shows that before a stream exists.
async fn create_object(kubectl: &Kubectl, manifest: &Value) -> Result<Value, Failure> {
    if manifest["spec"]["class"].is_null() && !kubectl.dry_run(manifest).await?["spec"]["class"].is_null() {
        return Err(Failure::permanent(
            "an operator before 0.8.0 does not choose the class of a stream; add --class, or upgrade the operator and its definitions",
        ));
    }
    kubectl.create(manifest).await
}

pub(super) async fn delete(
    kubectl: &Kubectl,
    cluster: &Cluster,
    stream: &str,
    options: Options,
) -> Result<(), Failure> {
    let all = kubectl.get(&[STREAMS]).await?;
    let Some(object) = find(items(&all["items"]), &cluster.name, stream) else {
        let missing = format!("no FelixStream names {stream}");
        if let Some(found) = on_brokers(kubectl, cluster, stream, options).await? {
            return Err(not_ours(cluster, &found).context(&missing));
        }
        if !cancel_restore(kubectl, cluster, stream, options).await? {
            return Err(Failure::permanent(format!(
                "{missing}, and the brokers have no such stream"
            )));
        }
        return stream_changes::report_deleted(stream, options).await;
    };
    let name = text(&object["metadata"]["name"]);
    // The operator deletes a stream only for its owner, and a FelixStream that is not ready may not be the owner.
    if !is_ready(object) {
        match on_brokers(kubectl, cluster, stream, options).await? {
            Some(found) if found["owner"] != format!("FelixStream/{}/{name}", cluster.namespace) => {
                let whose = format!("the FelixStream {name} does not own its stream");
                return Err(not_ours(cluster, &found).context(&whose));
            }
            Some(_) => {}
            // The FelixStream may be waiting for a name that a restore has taken.
            None => _ = cancel_restore(kubectl, cluster, stream, options).await?,
        }
    }
    // With the default, `Retain`, the records would stay on the broker.
    let policy = json!({ "spec": { "deletionPolicy": "Delete" } }).to_string();
    kubectl
        .run(&["patch", STREAMS, name, "--type=merge", "--patch", &policy], "")
        .await?;
    let has_finalizer = |now: &Value| items(&now["metadata"]["finalizers"]).contains(&json!(FINALIZER));
    wait_until(kubectl, object, options, has_finalizer)
        .await
        .map_err(|failure| {
            failure.context(&format!(
                "the FelixStream {name} has deletionPolicy Delete now, but was not deleted"
            ))
        })?;
    kubectl
        .run(&["delete", "--wait=false", STREAMS, name], "")
        .await?;
    wait_until(kubectl, object, options, Value::is_null)
        .await
        .map_err(|failure| failure.context(&format!("the FelixStream {name} is still being deleted")))?;
    stream_changes::report_deleted(stream, options).await
}

/// The FelixStream of a stream. If several name the stream, this is the one that most likely owns it.
fn find<'a>(all: &'a [Value], cluster: &str, stream: &str) -> Option<&'a Value> {
    let names_it =
        |object: &&Value| object["spec"]["clusterRef"]["name"] == cluster && stream_name(object) == stream;
    all.iter()
        .filter(|object| cluster_namespace(object) == namespace(object))
        .filter(names_it)
        .min_by_key(|object| (!is_ready(object), is_name_taken(object)))
}

fn is_ready(object: &Value) -> bool {
    ready(object)["status"] == "True"
}

fn is_name_taken(object: &Value) -> bool {
    ready(object)["reason"] == "NameTaken"
}

/// The condition `Ready`, or null.
fn ready(object: &Value) -> &Value {
    let mut conditions = items(&object["status"]["conditions"]).iter();
    conditions
        .find(|condition| condition["type"] == "Ready")
        .unwrap_or(&Value::Null)
}

/// Asks the brokers for a stream, through the pod with the admin token. The cluster's `status.keptStreams` is not used, because it
/// is updated late and has at most 100 names.
async fn on_brokers(
    kubectl: &Kubectl,
    cluster: &Cluster,
    name: &str,
    options: Options,
) -> Result<Option<Value>, Failure> {
    let listing = async {
        // A command for one stream would fail alike for a missing stream and for other reasons.
        let request = Request {
            command: Command::Streams,
            options: Options {
                json: true,
                ..options
            },
        };
        let printed = as_admin(kubectl, cluster, &request).await?;
        for stream in serde_json::Deserializer::from_slice(&printed).into_iter::<Value>() {
            let stream = stream.map_err(|error| Failure::retry(error.to_string()))?;
            if stream["name"] == name {
                return Ok(Some(stream));
            }
        }
        Ok(None)
    };
    listing.await.map_err(|failure: Failure| {
        failure.context("nothing was changed, because the brokers' streams cannot be listed")
    })
}

/// Cancels the restore of a stream, and returns whether there was one. A restore that was killed keeps the stream's name reserved,
/// although the brokers do not list the stream.
async fn cancel_restore(
    kubectl: &Kubectl,
    cluster: &Cluster,
    name: &str,
    options: Options,
) -> Result<bool, Failure> {
    let command = Command::DeleteStream(DeleteStream {
        name: name.to_owned(),
        yes: true,
    });
    match as_admin(kubectl, cluster, &Request { command, options }).await {
        Ok(_) => Ok(true),
        Err(failure) if failure.exit == Exit::Final => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Runs a command in the pod with the admin token, and returns its output.
async fn as_admin(kubectl: &Kubectl, cluster: &Cluster, request: &Request) -> Result<Vec<u8>, Failure> {
    let target = Target::prepare(kubectl, cluster, &Identity::Admin, request.options).await?;
    exec::capture(&target, request).await
}

/// The name that the stream of a FelixStream has on the brokers.
fn stream_name(object: &Value) -> &str {
    text(
        object["spec"]
            .get("streamName")
            .unwrap_or_else(|| &object["metadata"]["name"]),
    )
}

/// The names of the streams that have a FelixStream. Asking the brokers would need a pod.
pub(super) async fn names(kubectl: &Kubectl, cluster: Option<&str>) -> Result<Vec<String>, Failure> {
    let all = kubectl.get(&[STREAMS]).await?;
    let is_chosen = |object: &&Value| cluster.is_none_or(|name| object["spec"]["clusterRef"]["name"] == name);
    let chosen = items(&all["items"])
        .iter()
        .filter(|object| cluster_namespace(object) == namespace(object))
        .filter(is_chosen);
    Ok(chosen.map(|object| stream_name(object).to_owned()).collect())
}

/// The refusal to touch a stream on the brokers that belongs to somebody else, or to nobody.
fn not_ours(cluster: &Cluster, stream: &Value) -> Failure {
    let name = text(&stream["name"]);
    Failure::permanent(match stream["owner"].as_str() {
        Some(owner) => format!(
            "the brokers have a stream {name} that belongs to {owner}; delete it where it was created"
        ),
        None => format!(
            "the brokers have the stream {name} from a restore or a deleted FelixStream; apply a FelixStream for it, or delete the records with \
             kubectl annotate --namespace {} --overwrite felixcluster {} felix.dev/delete-streams={name}",
            cluster.namespace, cluster.name
        ),
    })
}

/// Polls a FelixStream until it meets the condition, and returns it. It is null once it is gone.
async fn wait_until(
    kubectl: &Kubectl,
    object: &Value,
    options: Options,
    condition: impl Fn(&Value) -> bool,
) -> Result<Value, Failure> {
    let deadline = Instant::now() + options.timeout.unwrap_or(RESPONSE_TIMEOUT);
    let selector = format!(
        "--field-selector=metadata.name={}",
        text(&object["metadata"]["name"])
    );
    loop {
        let found = kubectl.get(&[STREAMS, &selector]).await?;
        let same = items(&found["items"])
            .iter()
            .find(|now| now["metadata"]["uid"] == object["metadata"]["uid"]);
        let now = same.cloned().unwrap_or_default();
        if condition(&now) {
            return Ok(now);
        }
        if Instant::now() >= deadline {
            let ready = ready(&now);
            if ready["status"] == "False" {
                return Err(Failure::retry(text(&ready["message"])));
            }
            return Err(Failure::retry(
                "the operator has not acted in time; check that it runs",
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn manifest(cluster: &Cluster, stream: &str, wanted: &StreamSpec, others: &[Value]) -> Value {
    let mut metadata = json!({ "labels": cluster.labels });
    let mut spec = json!({ "clusterRef": { "name": cluster.name }, "shards": wanted.shards });
    // Kubernetes allows fewer names than Felix does, and another cluster of the namespace may have a stream of this name.
    let is_label = |part: &str| {
        let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
        part.starts_with(is_plain)
            && part.ends_with(is_plain)
            && part.chars().all(|each| is_plain(each) || each == '-')
    };
    if stream.split('.').all(is_label) && !others.iter().any(|other| other["metadata"]["name"] == stream) {
        metadata["name"] = json!(stream);
    } else {
        let prefix = stream.to_lowercase().replace(['_', '.'], "-");
        metadata["generateName"] = json!(format!("{prefix:.50}-"));
        spec["streamName"] = json!(stream);
    }
    let wanted = json!(wanted);
    let defaults = json!(StreamSpec::default());
    for field in STREAM_FIELDS {
        let mut value = field.read(&wanted);
        // An older definition of FelixStream refuses a field that it does not know, even with its default.
        if value == field.read(&defaults) {
            continue;
        }
        if field.kind == Kind::Seconds {
            value = json!(values::exact(field.kind, &value));
        }
        field.write_resource(&mut spec, value);
    }
    json!({ "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream", "metadata": metadata, "spec": spec })
}

/// The fields of a FelixStream that `streams create` has flags for, with the class that the operator has chosen.
fn spec_of(object: &Value) -> StreamSpec {
    let mut spec = json!({});
    for field in STREAM_FIELDS.iter().filter(|field| field.flag.is_some()) {
        let value = match (field.kind, field.read_resource(&object["spec"])) {
            (Kind::Bytes, Value::String(size)) => json!(values::bytes(size).ok()),
            (Kind::Seconds, Value::String(age)) => json!(values::seconds(age).ok()),
            (_, value) => value.clone(),
        };
        field.write(&mut spec, value);
    }
    if spec["class"].is_null() {
        spec["class"] = object["status"]["class"].clone();
    }
    // The API server has checked the types of the values.
    serde_json::from_value(spec).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demo() -> Cluster {
        Cluster {
            name: "demo".into(),
            namespace: "felix".into(),
            ..Cluster::default()
        }
    }

    #[test]
    fn a_manifest_is_found_again_with_its_settings() {
        let example = include_str!("../../../../shared/fields/every-field.json");
        let wanted = StreamSpec {
            access: None,
            team: None,
            ..serde_json::from_str(example).unwrap()
        };
        let all = [manifest(&demo(), "shop.orders-2", &wanted, &[])];
        assert_eq!(all[0]["metadata"]["name"], "shop.orders-2");
        assert_eq!(all[0]["spec"]["retention"]["age"], "1d1m30s");
        assert_eq!(find(&all, "demo", "shop.orders-2").map(spec_of), Some(wanted));
        assert_eq!(find(&all, "other", "shop.orders-2"), None);
    }

    #[test]
    fn a_manifest_leaves_the_class_to_the_operator_unless_it_is_given() {
        let mut spec = StreamSpec::default();
        let mut object = manifest(&demo(), "orders", &spec, &[]);
        assert_eq!(object["spec"].get("class"), None);
        object["status"] = json!({ "class": "quorum" });
        assert_eq!(spec_of(&object).class, felix_admin::StreamClass::Quorum);
        spec.class = felix_admin::StreamClass::Memory;
        assert_eq!(manifest(&demo(), "orders", &spec, &[])["spec"]["class"], "memory");
    }

    #[test]
    fn a_ready_felixstream_is_preferred_to_one_without_a_status() {
        let mut all = [(); 2].map(|()| manifest(&demo(), "orders", &StreamSpec::default(), &[]));
        all[1]["status"] = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        assert_eq!(find(&all, "demo", "orders"), Some(&all[1]));
    }

    #[test]
    fn the_command_that_deletes_a_kept_stream_is_complete() {
        let message = not_ours(&demo(), &json!({ "name": "kept", "owner": null })).message;
        let command =
            "kubectl annotate --namespace felix --overwrite felixcluster demo felix.dev/delete-streams=kept";
        assert!(message.ends_with(command), "{message}");
    }

    #[test]
    fn a_name_that_kubernetes_refuses_or_has_given_away_becomes_the_stream_name() {
        let others = [json!({ "metadata": { "name": "taken" } })];
        for (stream, prefix) in [
            ("Shop_Orders", "shop-orders-"),
            ("a-.b", "a--b-"),
            ("taken", "taken-"),
        ] {
            let all = [manifest(&demo(), stream, &StreamSpec::default(), &others)];
            assert_eq!(all[0]["metadata"]["generateName"], prefix);
            assert!(find(&all, "demo", stream).is_some(), "{stream}");
        }
    }
}
