//! Runs the commands of a team, which has rights only in its own namespace. All that it knows of its cluster is on the copy of the
//! CA bundle that the operator keeps there.

mod groups;

use serde_json::{Value, json};

use super::{
    cluster::{Broker, Cluster, advice_for_team},
    exec,
    job::{self, Account, Identity, Job},
    kubectl::Kubectl,
    not_started,
    object::{annotation, name, namespace},
    pod,
    target::Target,
};
use crate::{
    command::{Command, Request},
    exit::{Exit, Failure},
    idle::UNUSED_VARIABLE,
    json::text,
    stop::Stop,
};

/// The label of a copy that names the cluster's namespace.
const COPIED_FROM: &str = "felix.dev/copied-from";
/// The annotation with the brokers' image, which only a team's copy has.
const IMAGE: &str = "felix.dev/image";

/// Time after which a pod without a command ends by itself, in case the plugin was killed.
const UNUSED_SECONDS: u64 = 30;

pub(super) struct Team {
    /// The ConfigMap.
    copy: Value,
}

impl Team {
    /// `None` if the namespace is no team of the wanted cluster.
    pub(super) async fn find(kubectl: &Kubectl, wanted: Option<&str>) -> Result<Option<Self>, Failure> {
        match kubectl.list(&["configmaps", "--selector", COPIED_FROM]).await {
            Ok(copies) => Self::choose(copies, wanted),
            Err(failure) if failure.exit == Exit::Retry => Err(failure),
            Err(_) => Ok(None),
        }
    }

    fn choose(copies: Vec<Value>, wanted: Option<&str>) -> Result<Option<Self>, Failure> {
        let mut teams = Vec::from_iter(copies.into_iter().map(|copy| Self { copy }));
        teams.retain(|team| annotation(&team.copy, IMAGE).is_some());
        let names = Vec::from_iter(teams.iter().map(Self::cluster)).join(", ");
        teams.retain(|team| wanted.is_none_or(|name| name == team.cluster()));
        if teams.len() > 1 {
            return Err(Failure::usage(format!(
                "--cluster must name one of these: {names}"
            )));
        }
        Ok(teams.pop())
    }

    fn cluster(&self) -> &str {
        name(&self.copy).strip_suffix("-ca").unwrap_or_default()
    }

    fn cluster_namespace(&self) -> &str {
        text(&self.copy["metadata"]["labels"][COPIED_FROM])
    }

    pub(super) async fn run(
        &self,
        kubectl: &Kubectl,
        identity: Identity,
        request: &Request,
        stop: &Stop,
    ) -> Result<Exit, Failure> {
        if let Identity::Client(account) = identity {
            return match self.job(account.unwrap_or_default()) {
                Ok(job) => run_in_new_pod(kubectl, &job, request, stop).await,
                Err(failure) => not_started(request, failure).await,
            };
        }
        if let Command::FilteredClients(filter) = &request.command
            && filter.lost
        {
            stop.guard(groups::list_losses(&self.copy, filter, request.options))
                .await?;
            return Ok(Exit::Done);
        }
        let stream = if let Command::Groups(stream) = &request.command {
            Some(stream.as_str())
        } else if matches!(request.command, Command::AllGroups) {
            None
        } else {
            return Err(Failure::permanent(advice_for_team(self.cluster_namespace())));
        };
        stop.guard(groups::list(&self.copy, stream, request.options))
            .await?;
        Ok(Exit::Done)
    }

    /// The Job of one command. Its pod meets the `restricted` standard, and runs as the user that the image or the platform chooses.
    fn job(&self, mut account: Account) -> Result<Job, Failure> {
        let team = namespace(&self.copy);
        // A team can change the annotation, so its image must not run with the token of another namespace.
        if account.namespace.get_or_insert_with(|| team.to_owned()) != team {
            return Err(Failure::usage(format!(
                "--service-account must name an account of the namespace {team}"
            )));
        }
        // Without the operator's own labels, these are the cluster's `commonLabels`.
        let labels = self.copy["metadata"]["labels"].as_object();
        let mut labels = labels.cloned().unwrap_or_default();
        labels.retain(|key, _| key != COPIED_FROM && key != "app.kubernetes.io/managed-by");
        let cluster = Cluster {
            name: self.cluster().to_owned(),
            namespace: self.cluster_namespace().to_owned(),
            labels,
            ..Cluster::default()
        };
        let container = json!({
            "image": annotation(&self.copy, IMAGE),
            "securityContext": {
                "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] },
            },
        });
        let broker = Broker {
            pod: json!({
                "nodeSelector": { "kubernetes.io/os": "linux" },
                "securityContext": { "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } },
                "containers": [container],
            }),
            ca_pem: text(&self.copy["data"]["ca.crt"]).to_owned(),
            admin_ca_pem: None,
        };
        let mut job = job::build(&cluster, &broker, &Identity::Client(Some(account)));
        job.add_variable(UNUSED_VARIABLE, &UNUSED_SECONDS.to_string());
        Ok(job)
    }
}

/// The pod counts against the team's quota, so it is not kept for later commands.
async fn run_in_new_pod(
    kubectl: &Kubectl,
    job: &Job,
    request: &Request,
    stop: &Stop,
) -> Result<Exit, Failure> {
    let created = match kubectl.create(&job.object).await {
        Ok(created) => created,
        Err(failure) => return not_started(request, failure).await,
    };
    let ended = match stop.guard(pod::await_start(kubectl, name(&created))).await {
        Ok(pod) => {
            let target = Target {
                kubectl: kubectl.clone(),
                pod,
                admin_apis: None,
            };
            exec::run(&target, request, stop).await
        }
        Err(failure) => not_started(request, failure).await,
    };
    kubectl.delete("job", name(&created)).await;
    ended
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(cluster: &str, image: Option<&str>) -> Value {
        let labels = json!({ COPIED_FROM: "felix", "app.kubernetes.io/managed-by": "felix-operator", "cost-centre": "7" });
        json!({
            "metadata": { "name": format!("{cluster}-ca"), "namespace": "shop", "labels": labels, "annotations": { IMAGE: image } },
            "data": { "ca.crt": "the CA" },
        })
    }

    fn job(account: &str) -> Result<Job, Failure> {
        let copy = copy("demo", Some("felix:1"));
        Team { copy }.job(Account::parse(account).unwrap())
    }

    #[test]
    fn only_a_team_of_several_clusters_must_name_one() {
        let all = [copy("other", None), copy("a", Some("x")), copy("b", Some("x"))];
        let chosen = |copies: &[Value], wanted| match Team::choose(copies.to_vec(), wanted) {
            Ok(team) => team.map(|team| team.cluster().to_owned()).unwrap_or_default(),
            Err(failure) => failure.message,
        };
        assert_eq!(chosen(&all[..1], None), "");
        assert_eq!(chosen(&all[..2], None), "a");
        assert_eq!(chosen(&all, Some("b")), "b");
        assert_eq!(chosen(&all, Some("c")), "");
        assert_eq!(chosen(&all, None), "--cluster must name one of these: a, b");
    }

    #[test]
    fn the_pod_needs_nothing_outside_of_the_namespace_and_ends_by_itself() {
        let job = job("checkout").unwrap();
        assert_eq!(job.namespace, "shop");
        assert!(job.object["metadata"]["ownerReferences"].is_null());
        let template = &job.object["spec"]["template"];
        assert_eq!(template["metadata"]["labels"]["cost-centre"], "7");
        assert!(template["metadata"]["labels"][COPIED_FROM].is_null());
        assert_eq!(template["spec"]["serviceAccountName"], "checkout");
        let text = template.to_string();
        for part in ["felix:1", "the CA", "demo.felix.svc:5000", UNUSED_VARIABLE] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        assert!(!text.contains("secret"), "{text}");
    }

    #[test]
    fn the_image_of_a_team_runs_in_no_other_namespace() {
        assert!(job("shop/checkout").is_ok());
        assert!(job("felix/default").is_err());
    }
}
