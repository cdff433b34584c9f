//! Builds the Job in whose pod `felix` runs. The broker's pod is never used: if memory ran out there, all memory streams would be lost.

use serde_json::{Value, json};
use twox_hash::XxHash64;

use super::cluster::{Broker, Cluster};
use crate::{command::Command, exit::Failure, json::items};

/// Where the broker's image has the program.
pub(super) const PROGRAM: &str = "/usr/local/bin/felix";
pub(super) const CONTAINER: &str = "felix";
pub(super) const LIFETIME_SECONDS: i64 = 3600;

/// The label that holds a hash of the Job, so that a pod is reused only for the same cluster, image and identity.
pub(super) const JOB_HASH_LABEL: &str = "felix.dev/cli";

const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// A ServiceAccount.
#[derive(Clone)]
pub(super) struct Account {
    /// `None` means the namespace of the FelixCluster.
    pub(super) namespace: Option<String>,
    pub(super) name: String,
}

impl Default for Account {
    fn default() -> Self {
        Self {
            namespace: None,
            name: "default".to_owned(),
        }
    }
}

impl Account {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (namespace, name) = text
            .split_once('/')
            .map_or((None, text), |(namespace, name)| (Some(namespace), name));
        // kubectl would take a name with a leading hyphen for a flag.
        let is_name = !name.is_empty() && !name.starts_with('-') && !name.contains(['/', ':', '*']);
        if namespace == Some("") || !is_name {
            return Err("write NAME or NAMESPACE/NAME");
        }
        Ok(Self {
            namespace: namespace.map(str::to_owned),
            name: name.to_owned(),
        })
    }
}

/// The tokens that a pod gets.
pub(super) enum Identity {
    /// The token of a ServiceAccount. `None` means the account `default`.
    Client(Option<Account>),
    /// The token of the admin API.
    Admin,
    /// Both tokens, for a command that changes something through the admin API, and subscribes as a client.
    AdminAndClient(Option<Account>),
}

impl Identity {
    pub(super) fn choose(command: &Command, account: Option<Account>) -> Result<Self, Failure> {
        match command {
            Command::Publish(_)
            | Command::Tail(_)
            | Command::Table(_)
            | Command::Get(_)
            | Command::Request(_)
            | Command::Reply(_) => Ok(Self::Client(account)),
            // The admin token must not leave the cluster's namespace.
            Command::ResetSubscription(_) | Command::Redrive(_)
                if account
                    .as_ref()
                    .is_some_and(|account| account.namespace.is_some()) =>
            {
                Err(Failure::usage(
                    "a reset or a redrive runs in the cluster's namespace; give --service-account the name of an account in that namespace",
                ))
            }
            Command::ResetSubscription(_) | Command::Redrive(_) => Ok(Self::AdminAndClient(account)),
            Command::Streams
            | Command::Shards(_)
            | Command::CreateStream(_)
            | Command::UpdateStream(_)
            | Command::DeleteStream(_)
            | Command::DeleteRecords(_)
            | Command::Subscriptions(_)
            | Command::DeleteSubscription(_)
            | Command::Groups(_)
            | Command::ShowGroup(_)
            | Command::AllGroups
            | Command::List(_)
            | Command::DeclareGroup(_)
            | Command::ResetGroup(_)
            | Command::ReserveName(_)
            | Command::DeleteGroup(_)
            | Command::RepairJob(_)
            | Command::Brokers
            | Command::Access(_)
            | Command::Teams
            | Command::Transactions
            | Command::AbortTransaction(_)
            | Command::Clients
            | Command::FilteredClients(_)
            | Command::Limits(_)
            | Command::LimitStream(_)
            | Command::Bench(_) => {
                if account.is_some() {
                    return Err(Failure::usage(
                        "--service-account is for publish, tail, table, request, reply, port-forward, subscriptions reset and groups redrive only; leave it out",
                    ));
                }
                Ok(Self::Admin)
            }
        }
    }

    fn account(&self) -> Option<&Account> {
        match self {
            Self::Client(account) | Self::AdminAndClient(account) => account.as_ref(),
            Self::Admin => None,
        }
    }

    /// For each token, the variable that names its file, and the source of that file in a projected volume.
    fn tokens(&self, cluster: &str, audience: &str) -> Vec<(Value, Value)> {
        let variable = |name, file| json!({ "name": name, "value": format!("/etc/felix/{file}") });
        // The pod always gets this token, so it keeps working when the authentication type changes. The type `None` ignores it.
        let client = |file| {
            let source = json!({ "serviceAccountToken": { "path": file, "audience": audience } });
            (variable("FELIX_TOKEN_FILE", file), source)
        };
        let admin = (
            variable("FELIX_ADMIN_API_TOKEN_FILE", "token"),
            json!({ "secret": { "name": format!("{cluster}-admin-token") } }),
        );
        match self {
            Self::Client(_) => vec![client("token")],
            Self::Admin => vec![admin],
            Self::AdminAndClient(_) => vec![admin, client("client-token")],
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
    /// Asks the scheduler to avoid `node`. This is only a preference, because there may be no other node.
    pub(super) fn avoid_node(&mut self, node: &str) {
        let other =
            json!({ "matchFields": [{ "key": "metadata.name", "operator": "NotIn", "values": [node] }] });
        let affinity = &mut self.object["spec"]["template"]["spec"]["affinity"]["nodeAffinity"];
        let preferred = &mut affinity[PREFERRED];
        let mut terms = items(preferred).to_vec();
        terms.push(json!({ "weight": 100, "preference": other }));
        *preferred = terms.into();
    }

    pub(super) fn add_variable(&mut self, name: &str, value: &str) {
        let variables = &mut self.object["spec"]["template"]["spec"]["containers"][0]["env"];
        if let Some(variables) = variables.as_array_mut() {
            variables.push(json!({ "name": name, "value": value }));
        }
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
    labels[JOB_HASH_LABEL] = json!(shape);
    // The proxy of a service mesh does not carry QUIC.
    labels["sidecar.istio.io/inject"] = json!("false");
    labels["istio.io/dataplane-mode"] = json!("none");
    let mut annotations = json!({ "felix.dev/ca": broker.ca_pem, "linkerd.io/inject": "disabled" });
    if let Some(pem) = &broker.admin_ca_pem {
        annotations["felix.dev/admin-ca"] = json!(pem);
    }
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
        selector: format!("{JOB_HASH_LABEL}={shape}"),
        object,
    }
}

fn pod(cluster: &Cluster, broker: &Broker, identity: &Identity) -> Value {
    let host = cluster.host();
    let mut variables = vec![
        json!({ "name": "FELIX_ADDRESS", "value": format!("{host}:5000") }),
        json!({ "name": "FELIX_CA", "value": "/etc/felix/ca.crt" }),
    ];
    // The certificate comes from an annotation, because its ConfigMap cannot be mounted in another namespace.
    let ca = json!({ "path": "ca.crt", "fieldRef": { "fieldPath": "metadata.annotations['felix.dev/ca']" } });
    let mut cas = vec![ca];
    if broker.admin_ca_pem.is_some() {
        variables.push(json!({ "name": "FELIX_ADMIN_API_CA", "value": "/etc/felix/admin-ca.crt" }));
        cas.push(json!({ "path": "admin-ca.crt", "fieldRef": { "fieldPath": "metadata.annotations['felix.dev/admin-ca']" } }));
    }
    let mut sources = vec![json!({ "downwardAPI": { "items": cas } })];
    for (variable, source) in identity.tokens(&cluster.name, &host) {
        variables.push(variable);
        sources.push(source);
    }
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
            "env": variables,
            "resources": {
                "requests": { "cpu": "10m", "memory": "128Mi" },
                "limits": { "cpu": "1", "memory": "128Mi" },
            },
            "volumeMounts": [{ "name": "felix", "mountPath": "/etc/felix", "readOnly": true }],
        }],
        "volumes": [{ "name": "felix", "projected": { "sources": sources } }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(identity: &Identity) -> Job {
        let [name, namespace, uid] = ["demo", "felix", "1"].map(str::to_owned);
        let broker = Broker {
            pod: json!({
                "volumes": [{ "secret": "demo-admin-token" }],
                "nodeSelector": { "pool": "felix" },
                "tolerations": [{ "key": "felix" }],
                "affinity": { "nodeAffinity": { PREFERRED: [{ "weight": 1 }] } },
            }),
            ca_pem: String::new(),
            admin_ca_pem: None,
        };
        build(
            &Cluster {
                name,
                namespace,
                uid,
                labels: [("cost-centre".to_owned(), json!("7"))].into_iter().collect(),
                requires_token: false,
                kafka: None,
                why_no_backups: None,
                replicas: 1,
            },
            &broker,
            identity,
        )
    }

    #[test]
    fn publish_and_tail_never_get_the_admin_token() {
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
    fn a_reset_gets_both_tokens_in_a_pod_of_its_own() {
        let both = job(&Identity::AdminAndClient(None));
        assert_ne!(both.selector, job(&Identity::Admin).selector);
        let pod = &both.object["spec"]["template"]["spec"];
        let variables = &pod["containers"][0]["env"];
        let sources = &pod["volumes"][0]["projected"]["sources"];
        assert_eq!(sources[1]["secret"]["name"], "demo-admin-token");
        assert_eq!(
            variables[2],
            json!({ "name": "FELIX_ADMIN_API_TOKEN_FILE", "value": "/etc/felix/token" })
        );
        assert_eq!(sources[2]["serviceAccountToken"]["path"], "client-token");
        assert_eq!(
            variables[3],
            json!({ "name": "FELIX_TOKEN_FILE", "value": "/etc/felix/client-token" })
        );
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
