//! What a redrive checks before it changes anything.

use felix_admin::{GroupKind, Stream, StreamClass, StreamSpec};
use felix_client::{BatchDelivery, Start};

use crate::letter::DeadLetter;
use crate::{Action, Error, Redrive};

impl Redrive {
    /// Checks the streams, the group and the choice. Returns the spec of the dead-letter stream, and the kind of the group.
    pub(crate) async fn check(&self) -> Result<(StreamSpec, GroupKind), Error> {
        let Self {
            stream, dead_letters, ..
        } = self;
        if stream == dead_letters {
            return Err(Error::Arguments(format!(
                "{stream} is the stream of the jobs; name the stream to which the group's members publish their dead letters"
            )));
        }
        let jobs = self.find_stream(stream).await?.spec;
        if jobs.compaction.is_some() && self.action == Action::HandBackOrRepublish {
            return Err(Error::Unsuitable(format!(
                "{stream} is compacted, so a job that is published again would replace a later value of its key; redrive without \
                 republishing, and discard the dead letters that are left"
            )));
        }
        let kind = self.check_group().await?;

        let letters = self.find_stream(dead_letters).await?.spec;
        if letters.class == StreamClass::Memory {
            return Err(Error::Unsuitable(format!(
                "the memory stream {dead_letters} cannot store which dead letters were handed back; use a durable or quorum dead-letter stream"
            )));
        }
        if letters.compaction.is_some() {
            return Err(Error::Unsuitable(format!(
                "the compacted stream {dead_letters} keeps only the last dead letter of each key; use a dead-letter stream that is not compacted"
            )));
        }
        self.choice
            .check(dead_letters, letters.shards)
            .map_err(Error::Arguments)?;
        Ok((letters, kind))
    }

    pub(crate) async fn find_stream(&self, stream: &str) -> Result<Stream, Error> {
        match self.retried(|| self.api.stream(stream)).await? {
            Some(found) => Ok(found.stream),
            None => Err(Error::NotFound(format!(
                "there is no stream {stream}; `felix streams` lists them"
            ))),
        }
    }

    async fn check_group(&self) -> Result<GroupKind, Error> {
        let listed = self.retried(|| self.api.groups(&self.stream)).await;
        let groups = listed.map_err(|error| self.explain(error))?.groups;
        match groups.iter().find(|group| group.name == self.group) {
            None => Err(self.no_such_group()),
            Some(group) if matches!(group.kind, GroupKind::Shared | GroupKind::Ordered) => Ok(group.kind),
            Some(_) => Err(Error::Unsuitable(format!(
                "only shared and ordered groups can be redriven, and {} is neither; read its dead letters with `felix tail`",
                self.group
            ))),
        }
    }

    /// The error for a failed request about the group.
    pub(crate) fn explain(&self, error: felix_admin::Error) -> Error {
        if error.is_missing() {
            self.no_such_group()
        } else {
            error.into()
        }
    }

    fn no_such_group(&self) -> Error {
        let Self { stream, group, .. } = self;
        Error::NotFound(format!(
            "{stream} has no group {group}; `felix groups {stream}` lists them"
        ))
    }

    /// Whether the dead-letter stream has or had letters of the group. No other stream gets a named subscription. Refuses a stream
    /// that has only ordinary records.
    pub(crate) async fn is_used_by_group(&self) -> Result<bool, Error> {
        let source = &self.dead_letters;
        let name = self.progress_name();
        let named = self.retried(|| self.api.subscriptions(source)).await?;
        if named.subscriptions.iter().any(|found| found.name == name) {
            return Ok(true);
        }
        let builder = self.client.subscribe(source).start(Start::Earliest);
        let mut subscription = builder.until_end().open().await?;
        let mut has_letters = false;
        let mut has_other_records = false;
        while let Some(delivery) = subscription.next_batch().await? {
            let BatchDelivery::Batch(batch) = delivery else {
                // The group's letters may have been in the gap, which the run has to report.
                return Ok(true);
            };
            for record in batch.records() {
                match DeadLetter::parse(&record?, batch.stored().append_time()) {
                    Some(letter) if letter.is_of(&self.stream, &self.group) => return Ok(true),
                    Some(_) => has_letters = true,
                    None => has_other_records = true,
                }
            }
        }
        if has_other_records && !has_letters {
            return Err(Error::Unsuitable(format!(
                "no record of {source} is a dead letter; name the stream to which the group's members publish their dead letters"
            )));
        }
        Ok(false)
    }
}
