//! A user who has rights only in one namespace, and that namespace's clients.

use std::convert::Infallible;

use anyhow::{Context, Result, ensure};
use felix_client::Client;
use felix_e2e::{Kind, SLOW, Space, USUAL, await_object, run, stream};
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::{
    Api, ResourceExt,
    api::{LogParams, Patch, PatchParams, PostParams},
};
use serde_json::{Value, json};

use super::LABEL;

pub(super) struct Tenant<'a> {
    /// The cluster's namespace, with the rights of an administrator.
    home: &'a Space,
    /// The tenant's namespace, with the tenant's rights.
    pub(super) space: Space,
}

impl<'a> Tenant<'a> {
    pub(super) async fn new(home: &'a Space, name: &str) -> Result<Self> {
        let mut space = home.another(name).await?;
        let version = "rbac.authorization.k8s.io/v1";
        let binding = json!({
            "apiVersion": version, "kind": "RoleBinding", "metadata": { "name": "tenant" },
            "roleRef": { "kind": "ClusterRole", "name": "edit" }, "subjects": [{ "kind": "User", "name": space.name }],
        });
        space.apply_manifests(&binding.to_string()).await?;
        let mut config = kube::Config::infer().await?;
        config.auth_info.impersonate = Some(space.name.clone());
        space.client = config.try_into()?;
        Ok(Self { home, space })
    }

    /// The name with this namespace's prefix.
    pub(super) fn prefixed(&self, name: &str) -> String {
        format!("{}.{name}", self.space.name)
    }

    /// An administrator adds or removes the namespace's label.
    pub(super) async fn set_consent(&self, is_team: bool) -> Result<()> {
        let patch = json!({ "metadata": { "labels": { LABEL: is_team.then_some(&self.home.name) } } });
        let api = Api::<Namespace>::all(self.home.client.clone());
        api.patch(&self.space.name, &PatchParams::default(), &Patch::Merge(patch))
            .await?;
        Ok(())
    }

    /// An administrator deletes the namespace, and waits until it is gone.
    pub(super) async fn end(&self) -> Result<()> {
        let name = &self.space.name;
        run(
            "kubectl",
            &["delete", "namespace", name, "--ignore-not-found", "--timeout=7m"],
        )
        .await
        .map(drop)
    }

    /// Applies a FelixStream, and returns its status once Ready has this reason.
    pub(super) async fn declare(&self, name: &str, spec: Value, reason: &str) -> Result<Value> {
        let mut object = stream(name, "demo", &spec);
        object["spec"]["clusterRef"]["namespace"] = json!(self.home.name);
        self.space.apply(Kind::Stream, &object).await?;
        self.await_reason(name, reason).await
    }

    pub(super) async fn await_reason(&self, name: &str, reason: &str) -> Result<Value> {
        let status = self
            .await_status(name, reason, |status| status["conditions"][0]["reason"] == reason)
            .await?;
        eprintln!("teams: {name}: {reason}: {}", status["conditions"][0]["message"]);
        Ok(status)
    }

    pub(super) async fn await_status(
        &self,
        name: &str,
        what: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        await_object(&self.space.felix(Kind::Stream), name, what, USUAL, |object| {
            let status = &object?.data["status"];
            let is_current = status["observedGeneration"].as_i64() == object?.metadata.generation;
            (is_current && holds(status)).then(|| status.clone())
        })
        .await
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        self.space
            .delete_and_await(&self.space.felix(Kind::Stream), name)
            .await
    }

    /// A client with the token of the namespace's ServiceAccount `default`.
    pub(super) async fn connect(&self) -> Result<Client> {
        let name = &self.space.name;
        let audience = self.host();
        let token = run(
            "kubectl",
            &[
                "create",
                "token",
                "default",
                "--namespace",
                name,
                "--as",
                name,
                "--audience",
                &audience,
            ],
        )
        .await?;
        let client = self.home.client_of("demo").await?.delivery_timeout(SLOW);
        let client = client.token_from(move || std::future::ready(Ok::<_, Infallible>(token.clone())));
        Ok(client.connect().await?)
    }

    /// Runs steps of `kafka-client` in a pod, and checks the result of each.
    pub(super) async fn kafka(&self, steps: &[(String, &str)]) -> Result<()> {
        let mut arguments = vec![
            format!("-address={}:9092", self.host()),
            "-ca=/etc/felix/ca.crt".to_owned(),
            "-token-file=/etc/felix/token".to_owned(),
        ];
        arguments.extend(steps.iter().map(|(step, _)| step.clone()));
        let api = self.space.api::<Pod>();
        let pod = api
            .create(&PostParams::default(), &self.kafka_pod(&arguments)?)
            .await?
            .name_any();
        await_object(&api, &pod, "the client ends", SLOW, |pod| {
            let phase = pod?.status.as_ref()?.phase.as_deref()?;
            ["Succeeded", "Failed"].contains(&phase).then_some(())
        })
        .await?;
        let log = api.logs(&pod, &LogParams::default()).await?;
        for (step, result) in steps {
            let line = format!("{step}: {result}");
            ensure!(
                log.contains(&line),
                "{} did not get {line:?}:\n{log}",
                self.space.name
            );
        }
        eprintln!(
            "teams: {} steps of Kafka's client in {} end as expected",
            steps.len(),
            self.space.name
        );
        Ok(())
    }

    fn kafka_pod(&self, arguments: &[String]) -> Result<Pod> {
        let container = json!({
            "name": "client", "image": "localhost/felix-kafka-client:1", "args": arguments,
            "resources": { "requests": { "cpu": "10m" }, "limits": { "cpu": "500m", "memory": "128Mi" } },
            "securityContext": {
                "runAsNonRoot": true, "runAsUser": 65532, "allowPrivilegeEscalation": false,
                "capabilities": { "drop": ["ALL"] }, "seccompProfile": { "type": "RuntimeDefault" },
            },
            "volumeMounts": [{ "name": "felix", "mountPath": "/etc/felix" }],
        });
        let sources = json!([
            { "configMap": { "name": "demo-ca" } },
            { "serviceAccountToken": { "path": "token", "audience": self.host() } },
        ]);
        let pod = json!({
            "metadata": { "generateName": "kafka-" },
            "spec": {
                "restartPolicy": "Never", "containers": [container],
                "volumes": [{ "name": "felix", "projected": { "sources": sources } }],
            },
        });
        serde_json::from_value(pod).context("the client's pod")
    }

    fn host(&self) -> String {
        format!("demo.{}.svc", self.home.name)
    }
}
