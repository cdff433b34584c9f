//! Runs the operator as a local process that reaches the API server through the crash proxy, with the chart's permissions.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::{CrashProxy, Moment, OperatorProcess, Space, chart_dir, helm};

/// The operator of one namespace. It is killed when this is dropped.
pub struct ProxiedOperator {
    /// The proxy that its requests go through.
    pub proxy: CrashProxy,
    /// The process that runs at present.
    pub process: OperatorProcess,
    binary: PathBuf,
    namespace: String,
    folder: tempfile::TempDir,
}

impl ProxiedOperator {
    /// Installs its permissions and starts it.
    ///
    /// # Errors
    /// If Helm fails, or the operator does not build.
    pub async fn start(space: &Space) -> Result<Self> {
        let chart = chart_dir();
        let chart = chart.to_str().context("the checkout's path is not UTF-8")?;
        let mut arguments = vec![
            "template",
            "felix",
            chart,
            "--kube-version",
            "1.34.0",
            "--namespace",
            &space.name,
        ];
        for template in ["templates/serviceaccount.yaml", "templates/rbac.yaml"] {
            arguments.extend(["--show-only", template]);
        }
        space.apply_manifests(&helm(&arguments).await?).await?;
        let binary = OperatorProcess::build().await?;
        let user = format!("system:serviceaccount:{}:felix-operator", space.name);
        let proxy = CrashProxy::start(&user).await?;
        let folder = tempfile::tempdir()?;
        proxy.write_kubeconfig(&folder.path().join("kubeconfig"), &space.name)?;
        let process = start_in(folder.path(), &binary, &space.name)?;
        Ok(Self {
            proxy,
            process,
            binary,
            namespace: space.name.clone(),
            folder,
        })
    }

    /// Kills it, lets calls through again, and starts the next one.
    ///
    /// # Errors
    /// If it had exited by itself.
    pub async fn restart(&mut self) -> Result<()> {
        self.process.kill().await?;
        self.proxy.resume();
        self.process = start_in(self.folder.path(), &self.binary, &self.namespace)?;
        Ok(())
    }

    /// While `action` runs, lets each operator process make only one write request. The process is killed alternately right after
    /// that request and right before the next. Returns the number of kills.
    ///
    /// # Errors
    /// If `action` fails.
    pub async fn killed_between_calls(&mut self, action: impl Future<Output = Result<()>>) -> Result<usize> {
        let mut action = std::pin::pin!(action);
        let mut kills = 0;
        loop {
            let (number, moment) = [(1, Moment::After), (2, Moment::Before)][kills % 2];
            self.proxy.stop_at_call(number, moment);
            let end = tokio::select! {
                () = self.proxy.stopped() => None,
                end = &mut action => Some(end),
            };
            self.restart().await?;
            kills += 1;
            if let Some(end) = end {
                return end.map(|()| kills);
            }
        }
    }

    /// The last lines that it has logged.
    #[must_use]
    pub fn log(&self) -> String {
        const LINES: usize = 30;
        let text = std::fs::read_to_string(self.folder.path().join("operator.log")).unwrap_or_default();
        let lines: Vec<_> = text
            .lines()
            .map(|line| line.split(",\"span\"").next().unwrap_or(line))
            .collect();
        format!(
            "end of the operator's log:\n{}",
            lines[lines.len().saturating_sub(LINES)..].join("\n")
        )
    }
}

fn start_in(folder: &Path, binary: &Path, namespace: &str) -> Result<OperatorProcess> {
    OperatorProcess::start(
        binary,
        &folder.join("kubeconfig"),
        namespace,
        &folder.join("operator.log"),
    )
}
