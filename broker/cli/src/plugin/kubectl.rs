//! Runs `kubectl` with the user's choice of context and namespace.

use std::{io, process::Stdio};

use clap::Args;
use serde_json::Value;
use tokio::{io::AsyncWriteExt, process::Command};

use crate::{
    exit::{Exit, Failure},
    json::items,
};

/// kubectl has one exit code for all failures. These texts mean that the API server is unreachable or busy.
const TRANSIENT: [&str; 7] = [
    "Unable to connect",
    "connection to the server",
    "connection refused",
    "(ServiceUnavailable)",
    "(Timeout)",
    "(TooManyRequests)",
    "(InternalError)",
];

#[derive(Args, Clone)]
#[command(next_help_heading = "Kubernetes")]
pub(super) struct Kubectl {
    /// Namespace of the FelixCluster [default: that of the context]
    #[arg(long, short, global = true, value_name = "NAME")]
    namespace: Option<String>,
    /// Context of the kubeconfig
    #[arg(long, global = true, value_name = "NAME")]
    context: Option<String>,
    /// Path of the kubeconfig
    #[arg(long, global = true, value_name = "FILE")]
    kubeconfig: Option<String>,
}

impl Kubectl {
    pub(super) fn in_namespace(self, namespace: &str) -> Self {
        Self {
            namespace: Some(namespace.to_owned()),
            ..self
        }
    }

    pub(super) fn is_namespace_a_number(&self) -> bool {
        self.namespace
            .as_ref()
            .is_some_and(|name| name.parse::<u64>().is_ok())
    }

    /// The namespace that commands use. `None` if no kubeconfig names it, as in a pod.
    pub(super) async fn namespace(&self) -> Option<String> {
        if self.namespace.is_some() {
            return self.namespace.clone();
        }
        let printed = self
            .run(&["config", "view", "--minify", "--output=json"], "")
            .await;
        let config = parse(&printed.ok()?).ok()?;
        let context = config["contexts"][0].get("context")?;
        Some(context["namespace"].as_str().unwrap_or("default").to_owned())
    }

    /// A process whose three standard streams are pipes, and which ends when it is dropped.
    pub(super) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        for (flag, value) in [
            ("namespace", &self.namespace),
            ("context", &self.context),
            ("kubeconfig", &self.kubeconfig),
        ] {
            command.args(value.iter().map(|value| format!("--{flag}={value}")));
        }
        command
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }

    pub(super) async fn get(&self, what: &[&str]) -> Result<Value, Failure> {
        parse(&self.run(&[&["get", "--output=json"], what].concat(), "").await?)
    }

    pub(super) async fn list(&self, what: &[&str]) -> Result<Vec<Value>, Failure> {
        Ok(items(&self.get(what).await?["items"]).to_vec())
    }

    /// Returns what kubectl has printed, as text.
    pub(super) async fn print(&self, arguments: &[&str]) -> Result<String, Failure> {
        Ok(String::from_utf8_lossy(&self.run(arguments, "").await?).into_owned())
    }

    /// Returns the object as it is stored.
    pub(super) async fn create(&self, object: &Value) -> Result<Value, Failure> {
        parse(
            &self
                .run(&["create", "--output=json", "--filename=-"], &object.to_string())
                .await?,
        )
    }

    /// The object as the API server would create it, with its defaults.
    pub(super) async fn dry_run(&self, object: &Value) -> Result<Value, Failure> {
        let arguments = ["create", "--dry-run=server", "--output=json", "--filename=-"];
        parse(&self.run(&arguments, &object.to_string()).await?)
    }

    /// Deletes a temporary object. A failure is only printed, since the command has an outcome of its own.
    pub(super) async fn delete(&self, kind: &str, name: &str) {
        if let Err(failure) = self
            .run(&["delete", "--ignore-not-found", "--wait=false", kind, name], "")
            .await
        {
            crate::output::note(&format!("{kind}/{name} was not deleted: {}", failure.message));
        }
    }

    /// Returns what kubectl has printed. A failure has its last line of standard error.
    pub(super) async fn run(&self, arguments: &[&str], input: &str) -> Result<Vec<u8>, Failure> {
        let mut child = self.command(arguments).spawn().map_err(cannot_run)?;
        if let Some(mut stdin) = child.stdin.take() {
            // If kubectl ends before it has read this, its own message says why.
            stdin.write_all(input.as_bytes()).await.ok();
        }
        let output = child.wait_with_output().await.map_err(cannot_run)?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        Err(failure_of(&String::from_utf8_lossy(&output.stderr)))
    }
}

/// The failure that kubectl's standard error stands for.
pub(super) fn failure_of(complaint: &str) -> Failure {
    let exit = if TRANSIENT.iter().any(|words| complaint.contains(words)) {
        Exit::Retry
    } else {
        Exit::Final
    };
    Failure::new(
        exit,
        format!("kubectl: {}", complaint.trim().lines().last().unwrap_or("failed")),
    )
}

pub(super) fn cannot_run(error: io::Error) -> Failure {
    Failure::permanent(format!(
        "kubectl cannot be run: {error}; check that it is on the PATH"
    ))
}

fn parse(printed: &[u8]) -> Result<Value, Failure> {
    serde_json::from_slice(printed)
        .map_err(|error| Failure::permanent(format!("kubectl printed no JSON: {error}")))
}
