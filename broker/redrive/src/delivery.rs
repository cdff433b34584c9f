//! [`Delivery`]: brings the jobs of dead letters to their group, through the admin API or by publishing them again.

use std::collections::BTreeMap;

use felix_admin::{GroupKind, MAX_REDRIVEN_OFFSETS, RedriveGroup};
use felix_client::{ErrorKind, PublishError, Publisher};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::letter::DeadLetter;
use crate::moved_keys::has_moved;
use crate::run::Report;
use crate::{Action, Error, Note, RETRY_PAUSE, Redrive};

/// The letters of one job. There is at least one, and more if a member was lost before its ack.
type Job<'a> = Vec<&'a mut DeadLetter>;

/// By shard and its incarnation, and then by offset.
type JobsByShard<'a> = BTreeMap<(u32, String), BTreeMap<u64, Job<'a>>>;

/// Each request waits for a sync, which the shards of one broker share.
const SHARDS_AT_ONCE: usize = 16;

pub(crate) struct Delivery<'a> {
    redrive: &'a Redrive,
    kind: GroupKind,
    /// Set if jobs may be published again.
    publisher: Option<Publisher>,
}

fn mark_done(job: Job<'_>) {
    for letter in job {
        letter.is_done = true;
    }
}

impl<'a> Delivery<'a> {
    pub(crate) async fn open(redrive: &'a Redrive, kind: GroupKind) -> Result<Self, Error> {
        let mut publisher = None;
        if redrive.action == Action::HandBackOrRepublish {
            let opened = redrive.client.publisher(&redrive.stream).open().await;
            publisher = Some(opened.map_err(Error::Republish)?);
        }
        Ok(Self {
            redrive,
            kind,
            publisher,
        })
    }

    /// Marks the letters that it has done, also if it fails.
    pub(crate) async fn deliver(
        &self,
        letters: &mut [DeadLetter],
        report: &mut Report<'_>,
    ) -> Result<(), Error> {
        if self.redrive.action == Action::Discard {
            report.counts.discarded += letters.len() as u64;
            mark_done(letters.iter_mut().collect());
            return Ok(());
        }
        // The stream may grow during a long run.
        let stream = self.redrive.find_stream(&self.redrive.stream).await?;
        let mut shards = JobsByShard::new();
        let mut gone = Vec::new();
        for letter in letters {
            match letter.incarnation() {
                Some(incarnation) => {
                    let jobs = shards
                        .entry((letter.origin.shard, incarnation.to_string()))
                        .or_default();
                    jobs.entry(letter.origin.offset).or_default().push(letter);
                }
                None => gone.push(vec![letter]),
            }
        }
        for jobs in shards.values_mut() {
            let moved = jobs.extract_if(.., |_, job| has_moved(job[0], &stream, self.kind));
            gone.extend(moved.map(|(_, job)| job));
        }
        gone.extend(self.hand_back_all(shards, report).await?);
        if let Some(publisher) = &self.publisher {
            return self.republish(publisher, gone, report).await;
        }
        for job in gone {
            let reason = match job[0].origin.incarnation {
                Some(_) if has_moved(job[0], &stream, self.kind) => &format!(
                    "{} has grown, and the ordered group may now get its key from another shard; republish or discard it",
                    self.redrive.stream
                ),
                Some(_) => &format!(
                    "{} no longer has its record, or was restored since",
                    self.redrive.stream
                ),
                None => "it was written by a client of 0.3.0, which does not identify the original record",
            };
            self.note_left(&job, reason, report);
        }
        Ok(())
    }

    /// Returns the jobs that can only be published again.
    async fn hand_back_all<'l>(
        &self,
        mut shards: JobsByShard<'l>,
        report: &mut Report<'_>,
    ) -> Result<Vec<Job<'l>>, Error> {
        let redriven = Mutex::new(&mut report.counts.redriven);
        let mut gone = Vec::new();
        while !shards.is_empty() {
            let mut requests = Vec::new();
            while requests.len() < SHARDS_AT_ONCE
                && let Some(((shard, incarnation), jobs)) = shards.pop_first()
            {
                requests.push(self.hand_back(shard, incarnation, jobs, &redriven));
            }
            // One failure does not cancel the others, because the broker may have taken their jobs.
            for outcome in join_all(requests).await {
                gone.extend(outcome?);
            }
        }
        Ok(gone)
    }

    /// Asks the broker until it has taken all records of one shard, or has taken none for too long. Returns the jobs that can only
    /// be published again.
    async fn hand_back<'l>(
        &self,
        shard: u32,
        incarnation: String,
        mut jobs: BTreeMap<u64, Job<'l>>,
        redriven: &Mutex<&mut u64>,
    ) -> Result<Vec<Job<'l>>, Error> {
        let Redrive {
            api,
            stream,
            group,
            timeout,
            ..
        } = self.redrive;
        let mut gone = Vec::new();
        let mut last_progress = Instant::now();
        while !jobs.is_empty() {
            let request = RedriveGroup {
                shard,
                incarnation: incarnation.clone(),
                offsets: jobs.keys().copied().take(MAX_REDRIVEN_OFFSETS).collect(),
            };
            let response = self
                .redrive
                .retried(|| api.redrive_group(stream, group, &request))
                .await;
            let response = response.map_err(|error| self.redrive.explain(error))?;
            for offset in &response.gone {
                gone.extend(jobs.remove(offset));
            }
            for offset in &request.offsets {
                if !response.busy.contains(offset)
                    && let Some(job) = jobs.remove(offset)
                {
                    mark_done(job);
                    **redriven.lock() += 1;
                }
            }
            if response.busy.len() < request.offsets.len() {
                last_progress = Instant::now();
            } else if last_progress.elapsed() >= *timeout {
                return Err(Error::Busy(group.clone()));
            }
            if !response.busy.is_empty() {
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(gone)
    }

    /// A job that the stream refuses is left, and holds up no other.
    async fn republish(
        &self,
        publisher: &Publisher,
        jobs: Vec<Job<'_>>,
        report: &mut Report<'_>,
    ) -> Result<(), Error> {
        let is_outage = |error: &PublishError| error.kind() != ErrorKind::DoNotRetry;
        let mut sent = Vec::new();
        let mut outcome = Ok(());
        for job in jobs {
            match publisher.send(job[0].job()).await {
                Err(error) if is_outage(&error) => {
                    outcome = Err(Error::Republish(error));
                    break;
                }
                ack => sent.push((job, ack)),
            }
        }
        for (job, ack) in sent {
            let stored = async { ack?.await }.await;
            match stored {
                Ok(_) => {
                    mark_done(job);
                    report.counts.republished += 1;
                }
                Err(error) if is_outage(&error) => outcome = Err(Error::Republish(error)),
                Err(error) => self.note_left(&job, &format!("it cannot be published again: {error}"), report),
            }
        }
        outcome
    }

    fn note_left(&self, job: &Job<'_>, reason: &str, report: &mut Report<'_>) {
        for letter in job {
            (report.note)(Note::Text(format!(
                "the dead letter at shard {}, offset {} of {} is left there: {reason}",
                letter.record.shard, letter.record.offset, self.redrive.dead_letters
            )));
        }
    }
}
