//! `kubectl felix status`: shows on one screen what is wrong and what to do. It starts no pod, so it also works when none can start.

mod diagnosis;

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};
use tokio::time::timeout;

use self::diagnosis::Diagnosis;
use super::{
    cluster::Cluster,
    kubectl::Kubectl,
    object::{condition, is_pod_ready, is_terminating, name},
    related,
    scope::Scope,
};
use crate::{
    command::Options,
    escape,
    exit::Failure,
    json::{items, text},
    output, table,
};

const DEFAULT_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) async fn run(kubectl: &Kubectl, wanted: Option<&str>, options: Options) -> Result<(), Failure> {
    let reading = async {
        match Scope::find(kubectl, wanted).await? {
            Scope::Cluster(cluster) => Status::of_cluster(kubectl, &cluster).await,
            Scope::Streams(streams) => Ok(Status::of_streams(streams)),
        }
    };
    let status = timeout(options.timeout.unwrap_or(DEFAULT_TIMEOUT), reading)
        .await
        .map_err(|_| {
            Failure::retry("the API server has not answered in time; check it, or raise --timeout")
        })??;
    let printed = if options.json {
        escape::json_line(&status.json())
    } else {
        status.screen()
    };
    output::write(printed).await.map(drop)
}

pub(super) struct Status {
    /// The FelixCluster. It is null in a team's namespace.
    cluster: Value,
    pods: Vec<Value>,
    streams: Vec<Value>,
    diagnosis: Diagnosis,
}

impl Status {
    pub(super) async fn of_cluster(kubectl: &Kubectl, cluster: &Cluster) -> Result<Self, Failure> {
        let (cluster, pods, streams, operators) = tokio::try_join!(
            cluster.read(kubectl),
            cluster.broker_pods(kubectl),
            related::streams(kubectl, cluster),
            related::operators(kubectl, cluster),
        )?;
        let diagnosis = Diagnosis::of_cluster(&cluster, &pods, &streams, &operators);
        Ok(Self {
            cluster,
            pods,
            streams: streams.objects,
            diagnosis,
        })
    }

    pub(super) fn of_streams(streams: Vec<Value>) -> Self {
        Self {
            cluster: Value::Null,
            pods: Vec::new(),
            diagnosis: Diagnosis::without_cluster(&streams),
            streams,
        }
    }

    /// A team's budget in each cluster that it uses, by the cluster's address. An owner's teams would not fit on a screen.
    fn budgets(&self) -> BTreeMap<&str, &Value> {
        if !self.cluster.is_null() {
            return BTreeMap::new();
        }
        let statuses = self.streams.iter().map(|stream| &stream["status"]);
        statuses
            .filter_map(|status| Some((status["connection"]["address"].as_str()?, status.get("team")?)))
            .collect()
    }

    fn ready_streams(&self) -> usize {
        let is_ready = |stream: &&Value| condition(stream, "Ready")["status"] == "True";
        self.streams.iter().filter(is_ready).count()
    }

    fn broker(&self, pod: &Value) -> Value {
        let mut reported = items(&self.cluster["status"]["brokers"]).iter();
        let version = reported
            .find(|broker| broker["pod"] == name(pod))
            .map(|broker| &broker["version"]);
        let container = &pod["status"]["containerStatuses"][0];
        let state = if is_terminating(pod) {
            "Terminating"
        } else if is_pod_ready(pod) {
            "Ready"
        } else if let Some(reason) = container["state"]["waiting"]["reason"].as_str() {
            reason
        } else if pod["status"]["phase"] == "Running" {
            "NotReady"
        } else {
            text(&pod["status"]["phase"])
        };
        json!({ "pod": name(pod), "state": state, "restarts": container["restartCount"], "version": version, "node": pod["spec"]["nodeName"] })
    }

    fn json(&self) -> Value {
        json!({
            "cluster": self.cluster["metadata"]["name"],
            "ready": condition(&self.cluster, "Ready")["status"],
            "health": condition(&self.cluster, "Available")["reason"],
            "address": self.cluster["status"]["address"],
            "lastBackupTime": self.cluster["status"]["lastBackupTime"],
            "brokers": Vec::from_iter(self.pods.iter().map(|pod| self.broker(pod))),
            "budgets": self.budgets(),
            "streams": self.streams.len(),
            "readyStreams": self.ready_streams(),
            "problems": self.diagnosis.problems,
            "notes": self.diagnosis.notes,
        })
    }

    /// Messages are not wrapped, so that the commands in them can be copied.
    pub(super) fn screen(&self) -> String {
        let json = self.json();
        let cells = |row: &Value, fields: [&str; 5]| fields.map(|field| table::cell(&row[field])).to_vec();
        let mut parts = Vec::new();
        if !self.cluster.is_null() {
            let row = cells(&json, ["cluster", "ready", "health", "address", "lastBackupTime"]);
            parts.push(table::render(
                &["CLUSTER", "READY", "HEALTH", "ADDRESS", "LAST BACKUP"],
                [row].into_iter(),
            ));
        }
        let budgets = self.budgets();
        if !budgets.is_empty() {
            let rows = budgets
                .into_iter()
                .map(|(address, team)| budget_row(address, team));
            parts.push(table::render(
                &["TEAM", "ADDRESS", "DISK", "MEMORY", "SHARDS"],
                rows,
            ));
        }
        if !self.pods.is_empty() {
            let brokers = items(&json["brokers"]).iter();
            let rows = brokers.map(|broker| cells(broker, ["pod", "state", "restarts", "version", "node"]));
            parts.push(table::render(
                &["BROKER", "STATE", "RESTARTS", "VERSION", "NODE"],
                rows,
            ));
        }
        parts.push(format!(
            "FelixStreams: {} of {} ready\n",
            self.ready_streams(),
            self.streams.len()
        ));
        parts.push(self.diagnosis.render());
        parts.join("\n")
    }
}

fn budget_row(address: &str, team: &Value) -> Vec<String> {
    let mut row = vec![table::cell(&team["name"]), escape::text(address)];
    for resource in ["disk", "memory", "shards"] {
        let [used, budget] = ["used", "budget"].map(|field| table::cell(&team[field][resource]));
        row.push(format!("{used} of {budget}"));
    }
    row
}
