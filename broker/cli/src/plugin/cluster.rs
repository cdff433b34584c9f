//! Finds the FelixCluster that is meant, and what a pod needs to reach its broker.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::{
    kubectl::Kubectl,
    object::{cluster_namespace, is_pod_ready},
    streams::STREAMS,
};
use crate::{
    exit::Failure,
    json::{items, text},
};

pub(super) const CLUSTERS: &str = "felixclusters.felix.dev";

/// Most namespaces that a message suggests.
const SUGGESTIONS: usize = 5;

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) uid: String,
    /// `spec.replicas`.
    pub(super) replicas: u64,
    /// `spec.commonLabels`, which an admission policy may demand of each object.
    pub(super) labels: Map<String, Value>,
    /// Whether its brokers refuse clients without a token.
    pub(super) requires_token: bool,
    /// `spec.kafka`.
    pub(super) kafka: Option<Kafka>,
    /// Why nothing may be written to its store at present.
    pub(super) why_no_backups: Option<&'static str>,
}

#[derive(Clone, Copy)]
pub(super) struct Kafka {
    pub(super) plaintext: bool,
}

pub(super) struct Broker {
    /// The spec of its pod, which is known to be admitted and to get its image.
    pub(super) pod: Value,
    pub(super) ca_pem: String,
    /// The CAs of the admin API, if `ca_pem` also has the issuer of `tls.secretName`.
    pub(super) admin_ca_pem: Option<String>,
}

impl Cluster {
    pub(super) async fn find(kubectl: &Kubectl, wanted: Option<&str>) -> Result<Self, Failure> {
        let found = kubectl.get(&[CLUSTERS]).await?;
        match items(&found["items"]) {
            [] => Err(none_here(kubectl).await),
            all => Self::choose(all, wanted),
        }
    }

    fn choose(all: &[Value], wanted: Option<&str>) -> Result<Self, Failure> {
        let names: Vec<_> = all
            .iter()
            .map(|cluster| text(&cluster["metadata"]["name"]))
            .collect();
        let index = match wanted {
            None => (names.len() == 1).then_some(0),
            Some(wanted) => names.iter().position(|name| *name == wanted),
        };
        let index = index.ok_or_else(|| {
            Failure::usage(format!("--cluster must name one of these: {}", names.join(", ")))
        })?;
        let [name, namespace, uid] =
            ["name", "namespace", "uid"].map(|field| text(&all[index]["metadata"][field]).to_owned());
        let kafka = &all[index]["spec"]["kafka"];
        Ok(Self {
            name,
            namespace,
            uid,
            replicas: all[index]["spec"]["replicas"].as_u64().unwrap_or(1),
            labels: all[index]["spec"]["commonLabels"]
                .as_object()
                .cloned()
                .unwrap_or_default(),
            requires_token: all[index]["spec"]["authentication"]["type"] == "Token",
            kafka: kafka.is_object().then(|| Kafka {
                plaintext: kafka["plaintext"] == true,
            }),
            why_no_backups: why_no_backups(&all[index]),
        })
    }

    /// What messages call it.
    pub(super) fn title(&self) -> String {
        format!("the FelixCluster {}/{}", self.namespace, self.name)
    }

    /// The FelixCluster as it is now.
    pub(super) async fn read(&self, kubectl: &Kubectl) -> Result<Value, Failure> {
        let object = kubectl.get(&[CLUSTERS, &self.name]).await?;
        if text(&object["metadata"]["uid"]) != self.uid {
            return Err(Failure::permanent(format!(
                "{} was deleted and created again meanwhile",
                self.title()
            )));
        }
        Ok(object)
    }

    pub(super) async fn annotate(&self, kubectl: &Kubectl, key: &str, value: &str) -> Result<(), Failure> {
        let change = format!("{key}={value}");
        kubectl
            .run(&["annotate", "--overwrite", CLUSTERS, &self.name, &change], "")
            .await
            .map(drop)
    }

    pub(super) async fn broker_pods(&self, kubectl: &Kubectl) -> Result<Vec<Value>, Failure> {
        let selector = format!(
            "app.kubernetes.io/name=felix,app.kubernetes.io/component=broker,felix.dev/cluster={}",
            self.name
        );
        kubectl.list(&["pods", "--selector", &selector]).await
    }

    /// The name of its Service for clients. It is in the brokers' certificate, and is the audience of tokens.
    pub(super) fn host(&self) -> String {
        format!("{}.{}.svc", self.name, self.namespace)
    }

    /// The address of the admin API of the broker in this pod.
    pub(super) fn admin_api(&self, pod: &str) -> String {
        format!("{pod}.{}-brokers.{}.svc:8443", self.name, self.namespace)
    }

    pub(super) async fn ca_pem(&self, kubectl: &Kubectl) -> Result<String, Failure> {
        let found = kubectl.get(&[&format!("configmap/{}-ca", self.name)]).await;
        let found = found.map_err(|failure| self.explain_missing(failure))?;
        Ok(text(&found["data"]["ca.crt"]).to_owned())
    }

    pub(super) async fn broker(&self, kubectl: &Kubectl) -> Result<Broker, Failure> {
        let name = &self.name;
        let (set, ca) = (
            format!("statefulset/{name}-broker"),
            format!("configmap/{name}-ca"),
        );
        let objects = [set.as_str(), ca.as_str()];
        let (found, pods) = tokio::join!(kubectl.get(&objects), self.broker_pods(kubectl));
        // A user of another namespace may lack the right to list these pods.
        let pods = pods.unwrap_or_default();
        let found = found.map_err(|failure| self.explain_missing(failure))?;
        Ok(Broker {
            pod: working_spec(&found["items"][0]["spec"]["template"]["spec"], &pods),
            ca_pem: text(&found["items"][1]["data"]["ca.crt"]).to_owned(),
            admin_ca_pem: found["items"][1]["data"]["admin-ca.crt"]
                .as_str()
                .map(str::to_owned),
        })
    }

    fn explain_missing(&self, failure: Failure) -> Failure {
        let name = &self.name;
        if failure.message.contains("(NotFound)") {
            Failure::retry(format!(
                "{name} has no broker yet; kubectl describe felixcluster {name} says why"
            ))
        } else {
            failure
        }
    }
}

/// After a mistake in the FelixCluster, the template's pods cannot start, while the older brokers still serve. So the fields that
/// decide about a start come from a ready pod, preferably from one with the template's image.
fn working_spec(template: &Value, pods: &[Value]) -> Value {
    let mut spec = template.clone();
    let ready = pods
        .iter()
        .filter(|pod| is_pod_ready(pod))
        .map(|pod| &pod["spec"]);
    let wanted = &template["containers"][0];
    let brokers = ready.filter_map(|pod| {
        let container = items(&pod["containers"])
            .iter()
            .find(|container| container["name"] == wanted["name"])?;
        Some((pod, container))
    });
    if let Some((pod, container)) = brokers.min_by_key(|(_, container)| container["image"] != wanted["image"])
    {
        for field in ["imagePullSecrets", "nodeSelector", "affinity"] {
            spec[field] = pod[field].clone();
        }
        for field in ["image", "imagePullPolicy"] {
            spec["containers"][0][field] = container[field].clone();
        }
    }
    spec
}

fn why_no_backups(cluster: &Value) -> Option<&'static str> {
    let phase = cluster["status"]["recovery"].as_str();
    if cluster["spec"]["backup"]["suspend"] == true {
        Some("spec.backup.suspend is true")
    } else if !cluster["spec"]["recovery"].is_null() && phase.is_none_or(|phase| phase == "Pending") {
        Some("its recovery is not complete; see condition Recovered")
    } else {
        None
    }
}

/// Names the namespace that was tried and, if the user may list them, those that have a cluster.
async fn none_here(kubectl: &Kubectl) -> Failure {
    let (tried, everywhere) = tokio::join!(kubectl.namespace(), kubectl.get(&[CLUSTERS, "--all-namespaces"]));
    let tried = tried.map_or_else(
        || "this namespace".to_owned(),
        |name| format!("the namespace {name}"),
    );
    let advice = match everywhere {
        Err(_) => advice_without_rights(kubectl).await,
        Ok(found) if items(&found["items"]).is_empty() => {
            "no other namespace has one either; check --context".to_owned()
        }
        Ok(found) => {
            let clusters = items(&found["items"]).iter();
            let others: BTreeSet<_> = clusters
                .map(|cluster| text(&cluster["metadata"]["namespace"]))
                .collect();
            format!(
                "use --namespace {}",
                Vec::from_iter(others.into_iter().take(SUGGESTIONS)).join(" or ")
            )
        }
    };
    Failure::permanent(format!("{tried} has no FelixCluster; {advice}"))
}

/// A user who may not list all clusters often belongs to a team, and has no rights in its cluster's namespace either.
async fn advice_without_rights(kubectl: &Kubectl) -> String {
    let streams = kubectl.list(&[STREAMS]).await.unwrap_or_default();
    let of_team = streams.iter().find(|stream| stream["status"]["team"].is_object());
    let Some(owner) = of_team.map(cluster_namespace) else {
        return "choose another with --namespace".to_owned();
    };
    advice_for_team(owner)
}

/// `owner` is the cluster's namespace.
pub(super) fn advice_for_team(owner: &str) -> String {
    format!(
        "a team can use publish, tail, table, request, reply, status, report, clients --lost and the list of groups. For other commands, ask the \
         cluster's owner, or use --namespace {owner} if you have rights there"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_take_a_new_image_only_once_a_broker_is_ready_with_it() {
        let spec = |image| serde_json::json!({ "containers": [{ "name": "broker", "image": image }], "nodeSelector": image });
        let pod = |image, ready| serde_json::json!({ "spec": spec(image), "status": { "conditions": [{ "type": "Ready", "status": ready }] } });
        for (old, new, expected) in [
            ("True", "False", "old"),
            ("True", "True", "new"),
            ("False", "False", "new"),
        ] {
            let chosen = working_spec(&spec("new"), &[pod("old", old), pod("new", new)]);
            assert_eq!(chosen["containers"][0]["image"], expected);
            assert_eq!(chosen["nodeSelector"], expected);
        }
    }

    #[test]
    fn a_suspended_or_recovering_cluster_writes_no_backup() {
        for (suspend, phase, may_write) in [
            (false, "Complete", true),
            (false, "Skipped", true),
            (false, "Pending", false),
            (true, "Complete", false),
        ] {
            let cluster = serde_json::json!({ "spec": { "backup": { "suspend": suspend }, "recovery": {} }, "status": { "recovery": phase } });
            assert_eq!(why_no_backups(&cluster).is_none(), may_write, "{cluster}");
        }
    }

    #[test]
    fn only_a_single_cluster_needs_no_name() {
        let all = ["a", "b"].map(|name| serde_json::json!({ "metadata": { "name": name } }));
        let chosen = |all, wanted| {
            Cluster::choose(all, wanted).map_or_else(|failure| failure.message, |cluster| cluster.name)
        };
        assert_eq!(chosen(&all[..1], None), "a");
        assert_eq!(chosen(&all, Some("b")), "b");
        assert_eq!(chosen(&all, None), "--cluster must name one of these: a, b");
        assert_eq!(
            chosen(&all[..1], Some("b")),
            "--cluster must name one of these: a"
        );
    }
}
