//! Builds the Job in whose pod `felix` runs. The broker's pod is never used: if memory ran out there, all memory streams would be lost.

use serde_json::{Value, json};
use twox_hash::XxHash64;

use super::cluster::{Broker, Cluster};
use crate::{command::Command, exit::Failure, json::items};

/// Where the broker's image has the program.
pub(super) const PROGRAM: &str = "/usr/local/bin/felix";
pub(super) const CONTAINER: &str = "felix";
pub(super) const LIFETIME_SECONDS: i64 = 3600;

/// Its value is a hash of the Job, so that a pod is used again only for the same cluster, image and identity.
const SHAPE_LABEL: &str = "felix.dev/cli";

const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// A ServiceAccount.
#[derive(Clone)]
pub(super) struct Account {
    /// `None` for that of the cluster.
    namespace: Option<String>,
    name: String,
}

impl Account {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (namespace, name) = text
            .split_once('/')
            .map_or((None, text), |(namespace, name)| (Some(namespace), name));
        if namespace == Some("") || name.is_empty() || name.contains(['/', ':', '*']) {
            return Err("write NAME or NAMESPACE/NAME");
        }
        Ok(Self {
            namespace: namespace.map(str::to_owned),
            name: name.to_owned(),
        })
    }
}

/// The one token that a pod gets.
pub(super) enum Identity {
    /// That of a ServiceAccount; `None` for the default one.
    Client(Option<Account>),
    /// That of the admin API.
    Admin,
}

impl Identity {
    pub(super) fn choose(command: &Command, account: Option<Account>) -> Result<Self, Failure> {
        match (command, account) {
            (Command::Publish(_) | Command::Tail(_), account) => Ok(Self::Client(account)),
            (Command::Streams | Command::Brokers | Command::Clients, None) => Ok(Self::Admin),
            (Command::Bench(_), None) => Ok(Self::Client(None)),
            (Command::Streams | Command::Brokers | Command::Clients | Command::Bench(_), Some(_)) => Err(
                Failure::usage("--service-account is for publish and tail only; leave it out"),
            ),
        }
    }

    fn account(&self) -> Option<&Account> {
        match self {
            Self::Client(account) => account.as_ref(),
            Self::Admin => None,
        }
    }
}

pub(super) struct Job {
    pub(super) namespace: String,
    /// Selects the pods of all Jobs like this one.
    pub(super) selector: String,
    pub(super) object: Value,
}

impl Job {
    /// Asks the scheduler for another node than this one. It is no requirement, since there may be no other.
    pub(super) fn avoid_node(&mut self, node: &str) {
        let other =
            json!({ "matchFields": [{ "key": "metadata.name", "operator": "NotIn", "values": [node] }] });
        let affinity = &mut self.object["spec"]["template"]["spec"]["affinity"]["nodeAffinity"];
        let preferred = &mut affinity[PREFERRED];
        let mut terms = items(preferred).to_vec();
        terms.push(json!({ "weight": 100, "preference": other }));
        *preferred = terms.into();
    }
}

pub(super) fn build(cluster: &Cluster, broker: &Broker, identity: &Identity) -> Job {
    let namespace = identity
        .account()
        .and_then(|account| account.namespace.as_ref())
        .unwrap_or(&cluster.namespace);
    let pod = pod(cluster, broker, identity);
    let mut labels = json!(cluster.labels);
    let hashed = format!("{pod}{labels}{}{}", broker.ca_pem, cluster.uid);
    let shape = format!("{:016x}", XxHash64::oneshot(0, hashed.as_bytes()));
    labels["app.kubernetes.io/name"] = json!("felix-cli");
    labels["felix.dev/cluster"] = json!(cluster.name);
    labels[SHAPE_LABEL] = json!(shape);
    // The proxy of a service mesh does not carry QUIC.
    labels["sidecar.istio.io/inject"] = json!("false");
    labels["istio.io/dataplane-mode"] = json!("none");
    let annotations = json!({ "felix.dev/ca": broker.ca_pem, "linkerd.io/inject": "disabled" });
    // An owner must be in the same namespace.
    let owners = (*namespace == cluster.namespace).then(|| {
        json!([{ "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster", "name": cluster.name, "uid": cluster.uid }])
    });
    let object = json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": { "generateName": "felix-cli-", "labels": labels, "ownerReferences": owners },
        "spec": {
            "backoffLimit": 0,
            // The pod ends by itself before this, so that no alert about a failed Job fires.
            "activeDeadlineSeconds": LIFETIME_SECONDS + 180,
            // This leaves time to read why a pod did not start.
            "ttlSecondsAfterFinished": 30,
            "template": { "metadata": { "labels": labels, "annotations": annotations }, "spec": pod },
        },
    });
    Job {
        namespace: namespace.clone(),
        selector: format!("{SHAPE_LABEL}={shape}"),
        object,
    }
}

fn pod(cluster: &Cluster, broker: &Broker, identity: &Identity) -> Value {
    let Cluster {
        name,
        namespace,
        admin_pod,
        ..
    } = cluster;
    let host = format!("{name}.{namespace}.svc");
    let (variable, token) = match identity {
        // A cluster of the type None ignores it, and the pod goes on working when the type changes.
        Identity::Client(_) => (
            "FELIX_TOKEN_FILE",
            json!({ "serviceAccountToken": { "path": "token", "audience": host } }),
        ),
        Identity::Admin => (
            "FELIX_ADMIN_API_TOKEN_FILE",
            json!({ "secret": { "name": format!("{name}-admin-token") } }),
        ),
    };
    // The certificate comes from an annotation, because its ConfigMap cannot be mounted in another namespace.
    let ca = json!({ "path": "ca.crt", "fieldRef": { "fieldPath": "metadata.annotations['felix.dev/ca']" } });
    // Some admission policies demand probes. These are lenient, because a failed one would end running commands.
    let probe = json!({ "exec": { "command": [PROGRAM, "--version"] }, "periodSeconds": 60, "timeoutSeconds": 30, "failureThreshold": 10 });
    let container = &broker.pod["containers"][0];
    json!({
        "restartPolicy": "Never",
        "serviceAccountName": identity.account().map_or("default", |account| &account.name),
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "imagePullSecrets": broker.pod["imagePullSecrets"],
        "nodeSelector": broker.pod["nodeSelector"],
        "affinity": { "nodeAffinity": broker.pod["affinity"]["nodeAffinity"] },
        "tolerations": broker.pod["tolerations"],
        "securityContext": broker.pod["securityContext"],
        "containers": [{
            "name": CONTAINER,
            "image": container["image"],
            "imagePullPolicy": container["imagePullPolicy"],
            "securityContext": container["securityContext"],
            "command": [PROGRAM, "idle", LIFETIME_SECONDS.to_string()],
            "livenessProbe": probe,
            "readinessProbe": probe,
            "env": [
                { "name": "FELIX_ADDRESS", "value": format!("{host}:5000") },
                { "name": "FELIX_ADMIN_API", "value": format!("{admin_pod}.{name}-brokers.{namespace}.svc:8443") },
                { "name": "FELIX_CA", "value": "/etc/felix/ca.crt" },
                { "name": variable, "value": "/etc/felix/token" },
            ],
            "resources": {
                "requests": { "cpu": "10m", "memory": "128Mi" },
                "limits": { "cpu": "1", "memory": "128Mi" },
            },
            "volumeMounts": [{ "name": "felix", "mountPath": "/etc/felix", "readOnly": true }],
        }],
        "volumes": [{ "name": "felix", "projected": { "sources": [{ "downwardAPI": { "items": [ca] } }, token] } }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(identity: &Identity) -> Job {
        let [name, namespace, uid, admin_pod] = ["demo", "felix", "1", "demo-broker-0"].map(str::to_owned);
        let broker = Broker {
            pod: json!({
                "volumes": [{ "secret": "demo-admin-token" }],
                "nodeSelector": { "pool": "felix" },
                "tolerations": [{ "key": "felix" }],
                "affinity": { "nodeAffinity": { PREFERRED: [{ "weight": 1 }] } },
            }),
            ca_pem: String::new(),
        };
        build(
            &Cluster {
                name,
                namespace,
                uid,
                admin_pod,
                labels: [("cost-centre".to_owned(), json!("7"))].into_iter().collect(),
            },
            &broker,
            identity,
        )
    }

    #[test]
    fn a_service_account_never_gets_the_admin_token() {
        let admin = job(&Identity::Admin);
        assert!(admin.object.to_string().contains("demo-admin-token"));
        for name in ["default", "checkout", "shop/checkout"] {
            let account = Account::parse(name).ok();
            assert!(Identity::choose(&Command::Streams, account.clone()).is_err());
            let job = job(&Identity::Client(account));
            assert!(!job.object.to_string().contains("demo-admin-token"));
            assert_ne!(job.selector, admin.selector);
        }
    }

    #[test]
    fn an_account_of_another_namespace_runs_there() {
        let job = job(&Identity::Client(Account::parse("shop/checkout").ok()));
        assert_eq!(job.namespace, "shop");
        assert!(job.object["metadata"]["ownerReferences"].is_null());
        assert!(job.object.to_string().contains(r#""audience":"demo.felix.svc""#));
    }

    #[test]
    fn the_job_has_the_labels_and_the_nodes_of_its_cluster() {
        let mut job = job(&Identity::Admin);
        job.avoid_node("node-1");
        let template = &job.object["spec"]["template"];
        for object in [&job.object, template] {
            assert_eq!(object["metadata"]["labels"]["cost-centre"], "7");
        }
        let pod = &template["spec"];
        assert_eq!(pod["nodeSelector"]["pool"], "felix");
        assert_eq!(pod["tolerations"][0]["key"], "felix");
        let preferred = &pod["affinity"]["nodeAffinity"][PREFERRED];
        assert_eq!(preferred[0]["weight"], 1);
        assert_eq!(
            preferred[1]["preference"]["matchFields"][0]["values"][0],
            "node-1"
        );
    }
}
