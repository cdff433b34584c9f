//! `kubectl felix report`: writes a cluster's resources, events, logs and metrics into one file for a bug report.
//!
//! The file is plain text, so that its sender can read what it gives away. A part that cannot be read is replaced by the reason,
//! because a report is needed most when much is broken.

mod pods;
mod redaction;

use std::{
    collections::BTreeSet,
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use futures::{StreamExt, stream};
use jiff::Timestamp;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::time::timeout;

use self::redaction::Redactor;
use super::{
    cluster::Cluster,
    kubectl::Kubectl,
    object::{name, namespace},
    related,
    scope::Scope,
    status::Status,
};
use crate::{command::Options, escape, exit::Failure, json::text, output};

/// How long one part may take. A request for the log of a pod on a dead node gets no answer.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Each request is a process of kubectl.
const PARALLEL_REQUESTS: usize = 4;
/// The kinds of objects that have the cluster's label, apart from pods. Secrets are never read.
const LABELLED_KINDS: [&str; 7] = [
    "statefulsets",
    "persistentvolumeclaims",
    "services",
    "poddisruptionbudgets",
    "networkpolicies",
    "cronjobs",
    "jobs",
];
const STREAM_EVENTS: [&str; 2] = ["events", "--field-selector=involvedObject.kind=FelixStream"];

#[derive(Args)]
pub(super) struct Report {
    /// File to create [default: felix-report-CLUSTER-TIME.txt]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Report {
    pub(super) async fn run(
        self,
        kubectl: &Kubectl,
        wanted: Option<&str>,
        options: Options,
    ) -> Result<(), Failure> {
        let limit = options.timeout.unwrap_or(DEFAULT_TIMEOUT);
        let scope = within(limit, Scope::find(kubectl, wanted)).await?;
        let (subject, title) = match &scope {
            Scope::Cluster(cluster) => (cluster.name.as_str(), cluster.title()),
            Scope::Streams(streams) => {
                let team = streams.first().map_or("", namespace);
                (team, format!("the FelixStreams of the namespace {team}"))
            }
        };
        let now = Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
        let path = self
            .output
            .unwrap_or_else(|| format!("felix-report-{subject}-{now}.txt").into());
        let cannot_write = |error: io::Error| {
            Failure::permanent(format!(
                "{} cannot be created: {}; choose another file with --output",
                path.display(),
                error.kind()
            ))
        };
        let mut file = temporary_file_beside(&path).map_err(cannot_write)?;

        let version = env!("CARGO_PKG_VERSION");
        let mut parts = Parts {
            limit,
            content: format!("Report on {title} at {now}, by kubectl felix {version}\n"),
            ..Parts::default()
        };
        match scope {
            Scope::Cluster(cluster) => {
                // The report must not go on without this object, which has the values that are removed from all other parts.
                let resource = within(limit, cluster.read(kubectl)).await?;
                parts.collect_cluster(kubectl, &cluster, resource).await;
            }
            Scope::Streams(streams) => parts.collect_streams(kubectl, streams).await,
        }
        file.write_all(parts.redactor.redact_text(parts.content).as_bytes())
            .map_err(cannot_write)?;
        file.persist_noclobber(&path)
            .map_err(|failed| cannot_write(failed.error))?;

        let path = path.display().to_string();
        let line = format!("wrote {path}; it has names and addresses, so read it before you share it");
        output::result(
            &line,
            &json!({ "file": path, "missing": parts.missing }),
            options.json,
        )
        .await
    }
}

/// Only its owner can read the file, and an interrupted command leaves none.
fn temporary_file_beside(path: &Path) -> io::Result<NamedTempFile> {
    if path.exists() {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    NamedTempFile::new_in(path.parent().unwrap_or(path))
}

async fn within<T>(limit: Duration, read: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout(limit, read)
        .await
        .map_err(|_| Failure::retry(format!("Kubernetes has not answered within {limit:?}")))?
}

#[derive(Default)]
struct Parts {
    limit: Duration,
    content: String,
    /// The titles of the parts that could not be read.
    missing: Vec<String>,
    /// The namespaces and names of the objects so far. A broker's former pods had the same name, so their events match too.
    objects: BTreeSet<(String, String)>,
    redactor: Redactor,
}

impl Parts {
    async fn collect_streams(&mut self, kubectl: &Kubectl, streams: Vec<Value>) {
        self.add("status", Ok(Status::of_streams(streams.clone()).screen()));
        self.add("versions", within(self.limit, kubectl.print(&["version"])).await);
        self.add_objects("felixstreams", async { Ok(streams) }).await;
        let events = within(self.limit, kubectl.list(&STREAM_EVENTS)).await;
        self.add("events", events.map(|events| event_lines(events.iter())));
    }

    async fn collect_cluster(&mut self, kubectl: &Kubectl, cluster: &Cluster, resource: Value) {
        let limit = self.limit;
        let status = within(limit, Status::of_cluster(kubectl, cluster)).await;
        self.add("status", status.map(|status| status.screen()));
        self.add("versions", within(limit, kubectl.print(&["version"])).await);
        self.add_objects("felixcluster", async { Ok(vec![resource]) })
            .await;
        self.add_objects("felixstreams", async {
            Ok(related::streams(kubectl, cluster).await?.objects)
        })
        .await;
        let benchmarks = async {
            let mut all = kubectl.list(&["felixbenchmarks.felix.dev"]).await?;
            all.retain(|benchmark| related::refers_to(benchmark, cluster));
            Ok(all)
        };
        self.add_objects("felixbenchmarks", benchmarks).await;
        let settings = format!("--field-selector=metadata.name={}-config", cluster.name);
        self.add_objects("settings", kubectl.list(&["configmaps", &settings]))
            .await;
        let labelled = format!("--selector=felix.dev/cluster={}", cluster.name);
        for kind in LABELLED_KINDS {
            self.add_objects(kind, kubectl.list(&[kind, &labelled])).await;
        }
        let mut pods = self.add_objects("pods", kubectl.list(&["pods", &labelled])).await;
        let operators = async { Ok(related::operators(kubectl, cluster).await?.objects) };
        pods.extend(self.add_objects("pods of the operator", operators).await);
        let events = within(limit, self.events(kubectl, cluster)).await;
        self.add("events", events);

        let reads = stream::iter(pods::parts(&pods))
            .map(async |part| (part.title(), within(limit, part.read(kubectl)).await));
        for (title, content) in reads.buffered(PARALLEL_REQUESTS).collect::<Vec<_>>().await {
            self.add(&title, content);
        }
    }

    fn add(&mut self, title: &str, content: Result<String, Failure>) {
        let content = content.unwrap_or_else(|failure| {
            output::note(&format!("the report lacks the {title}: {}", failure.message));
            self.missing.push(title.to_owned());
            format!("missing: {}", failure.message)
        });
        self.content += &format!("\n===== {title} =====\n");
        self.content
            .extend(content.lines().map(|line| escape::text(line) + "\n"));
    }

    /// Returns the objects, or none if they could not be read.
    async fn add_objects(
        &mut self,
        title: &str,
        read: impl Future<Output = Result<Vec<Value>, Failure>>,
    ) -> Vec<Value> {
        let objects = match within(self.limit, read).await {
            Ok(objects) => objects,
            Err(failure) => {
                self.add(title, Err(failure));
                return Vec::new();
            }
        };
        self.objects.extend(
            objects
                .iter()
                .map(|object| (namespace(object).to_owned(), name(object).to_owned())),
        );
        let mut list = json!(objects);
        self.redactor.redact_object(&mut list);
        self.add(title, Ok(format!("{list:#}")));
        objects
    }

    /// The events about the report's objects.
    async fn events(&self, kubectl: &Kubectl, cluster: &Cluster) -> Result<String, Failure> {
        let own = kubectl.list(&["events"]).await?;
        let of_teams = related::list_everywhere(kubectl, &STREAM_EVENTS).await?;
        let broker_prefix = format!("{}-broker-", cluster.name);
        let belongs = |event: &&Value| {
            let [kind, namespace, name] = involved_object(event);
            let is_broker = kind == "Pod" && name.starts_with(&broker_prefix);
            is_broker || self.objects.contains(&(namespace.to_owned(), name.to_owned()))
        };
        Ok(event_lines(own.iter().chain(&of_teams.objects).filter(belongs)))
    }
}

fn involved_object(event: &Value) -> [&str; 3] {
    ["kind", "namespace", "name"].map(|field| text(&event["involvedObject"][field]))
}

/// One line for each event, oldest first.
fn event_lines<'a>(events: impl Iterator<Item = &'a Value>) -> String {
    let mut lines = BTreeSet::new();
    for event in events {
        let [kind, namespace, name] = involved_object(event);
        let times = [
            &event["series"]["lastObservedTime"],
            &event["lastTimestamp"],
            &event["eventTime"],
        ];
        let time = times.into_iter().find_map(Value::as_str).unwrap_or("-");
        let [severity, reason, message] = ["type", "reason", "message"].map(|field| text(&event[field]));
        lines.insert(format!(
            "{time} {severity} {reason} {kind} {namespace}/{name}: {message}\n"
        ));
    }
    lines.into_iter().collect()
}
