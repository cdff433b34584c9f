//! [`ProgressStream`]: the compacted stream that stores the entries of a [`Progress`]. It is created when the first one is needed.
//!
//! The entries are not in the dead-letter stream itself, because its readers expect nothing but dead letters.

use felix_admin::{Compaction, PutStream, Right, Rule, StreamSpec};
use felix_client::{ErrorCode, PublishError, Publisher, Record, SubscribeError, TableError};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::progress::{Entry, EntryId, Progress};
use crate::{Error, RETRY_PAUSE, Redrive};

const OWNER: &str = "felix-redrive";

/// A stream can have this many access rules.
const MAX_RULES: usize = 64;

/// Only a running redrive reads the deletions.
const DELETION_RETENTION_SECONDS: u64 = 86_400;

pub(crate) struct ProgressStream<'a> {
    redrive: &'a Redrive,
    name: String,
    /// The beginning of this group's keys.
    prefix: String,
    spec: StreamSpec,
    exists: bool,
    /// When this run has created the stream, or changed its rules.
    changed_at: Option<Instant>,
    publisher: Option<Publisher>,
}

/// Whoever may read the dead letters may commit the named subscription, and so may store the rest of the progress too.
fn rules_for_readers(dead_letters: &str, own: &[Rule], of_cluster: &[Rule]) -> Vec<Rule> {
    // The name of the progress stream has the same prefix, so a rule of the cluster that allows publishing needs no copy.
    let of_cluster = of_cluster.iter().filter(|rule| {
        let prefix = rule.prefix.as_deref().unwrap_or_default();
        dead_letters.starts_with(prefix) && !rule.may.contains(&Right::Publish)
    });
    let readers = own
        .iter()
        .chain(of_cluster)
        .filter(|rule| rule.may.contains(&Right::Subscribe));
    let widen = |rule: &Rule| Rule {
        may: vec![Right::Publish, Right::Subscribe],
        prefix: None,
        ..rule.clone()
    };
    readers.map(widen).take(MAX_RULES).collect()
}

impl<'a> ProgressStream<'a> {
    /// `letters` is the spec of the dead-letter stream.
    pub(crate) fn new(redrive: &'a Redrive, letters: &StreamSpec, cluster_rules: &[Rule]) -> Self {
        let own_rules = letters.access.as_deref().unwrap_or_default();
        let rules = rules_for_readers(&redrive.dead_letters, own_rules, cluster_rules);
        let spec = StreamSpec {
            class: letters.class.clone(),
            compaction: Some(Compaction {
                deletion_retention_seconds: Some(DELETION_RETENTION_SECONDS),
            }),
            access: (!rules.is_empty()).then_some(rules),
            ..StreamSpec::default()
        };
        Self {
            redrive,
            // A name has at most 253 bytes.
            name: format!("{:.244}.redriven", redrive.dead_letters),
            prefix: format!("{}/", redrive.progress_name()),
            spec,
            exists: false,
            changed_at: None,
            publisher: None,
        }
    }

    /// Reads what earlier runs have stored.
    pub(crate) async fn load(&mut self) -> Result<Progress, Error> {
        let Redrive { api, client, .. } = self.redrive;
        let mut progress = Progress::default();
        let Some(found) = self.redrive.retried(|| api.stream(&self.name)).await? else {
            return Ok(progress);
        };
        self.exists = true;
        let found = found.stream;
        if found.spec.compaction.is_none() {
            return Err(self.foreign("is not compacted"));
        }
        if found.owner.as_deref() == Some(OWNER)
            && found.spec.access != self.spec.access
            && !self.redrive.is_dry_run
        {
            self.spec = StreamSpec {
                access: self.spec.access.take(),
                ..found.spec
            };
            self.put().await?;
        }
        let values = loop {
            match client.table(&self.name).prefix(&self.prefix).open().await {
                Err(TableError::Subscribe(SubscribeError::Refused { code, .. })) if self.may_pass(code) => {
                    sleep(RETRY_PAUSE).await;
                }
                opened => break opened.and_then(|table| table.snapshot()),
            }
        };
        for (_, value) in values.map_err(|error| Error::ReadProgress(self.name.clone(), error))? {
            let entry = serde_json::from_slice(&value).map_err(|_| self.foreign("has other records"))?;
            progress.load(&entry);
        }
        Ok(progress)
    }

    fn foreign(&self, finding: &str) -> Error {
        Error::Unsuitable(format!(
            "redrives store their progress in the stream {}, but that {finding}; move its records elsewhere, and delete it",
            self.name
        ))
    }

    async fn put(&mut self) -> Result<(), Error> {
        let request = PutStream {
            owner: OWNER.to_owned(),
            catalogue_version: None,
            spec: &self.spec,
        };
        let api = &self.redrive.api;
        self.redrive
            .retried(|| api.put_stream(&self.name, &request))
            .await?;
        self.exists = true;
        self.changed_at = Some(Instant::now());
        Ok(())
    }

    /// Whether a refusal may be from a broker that has yet to learn of this run's change.
    fn may_pass(&self, code: ErrorCode) -> bool {
        matches!(code, ErrorCode::UnknownStream | ErrorCode::Forbidden)
            && self
                .changed_at
                .is_some_and(|time| time.elapsed() < self.redrive.timeout)
    }

    /// Creates the stream and opens its publisher, unless that was done before.
    pub(crate) async fn open(&mut self) -> Result<Publisher, Error> {
        if let Some(publisher) = &self.publisher {
            return Ok(publisher.clone());
        }
        if !self.exists {
            self.put().await?;
        }
        loop {
            match self.redrive.client.publisher(&self.name).open().await {
                Ok(publisher) => return Ok(self.publisher.insert(publisher).clone()),
                Err(PublishError::Refused { code, .. }) if self.may_pass(code) => sleep(RETRY_PAUSE).await,
                Err(error) => return Err(Error::StoreProgress(self.name.clone(), error)),
            }
        }
    }

    pub(crate) async fn store(&mut self, entry: &Entry) -> Result<(), Error> {
        let record = Record::new(json!(entry).to_string()).key(self.key(entry.id()));
        self.publish(record).await
    }

    pub(crate) async fn delete(&mut self, id: EntryId) -> Result<(), Error> {
        self.publish(Record::deletion(self.key(id))).await
    }

    fn key(&self, (shard, offset): EntryId) -> String {
        format!("{}{shard}/{offset}", self.prefix)
    }

    async fn publish(&mut self, record: Record<'_>) -> Result<(), Error> {
        let publisher = self.open().await?;
        let failed = |error| Error::StoreProgress(self.name.clone(), error);
        let ack = publisher.send(record).await.map_err(failed)?;
        ack.await.map_err(failed)?;
        Ok(())
    }
}
