//! The loop of a redrive: it reads some letters, has them delivered, and stores the progress.

use felix_admin::MAX_REDRIVEN_OFFSETS;
use felix_client::{BatchDelivery, ConnectError, ReceivedRef, Start, Subscription};

use crate::delivery::Delivery;
use crate::letter::DeadLetter;
use crate::progress::Progress;
use crate::progress_stream::ProgressStream;
use crate::{Counts, Error, Note, Redrive};

/// A round ends after it has read this many bytes. All records count, because a letter keeps its whole batch in memory.
const MAX_ROUND_BYTES: usize = 8 << 20;

/// Where a run tells what it does.
pub(crate) struct Report<'a> {
    pub(crate) counts: &'a mut Counts,
    pub(crate) note: &'a mut (dyn FnMut(Note) + Send),
}

impl Redrive {
    /// Takes the chosen letters that no earlier run has done. `counts` is current also after an error, or if the future is dropped.
    ///
    /// Letters that are published meanwhile stay for the next run. Otherwise a record that fails again would circle for ever.
    pub async fn run(&self, counts: &mut Counts, note: &mut (dyn FnMut(Note) + Send)) -> Result<(), Error> {
        let Self {
            stream,
            group,
            dead_letters,
            ..
        } = self;
        let (spec, kind) = self.check().await?;
        if !self.is_used_by_group().await? {
            note(Note::Text(format!(
                "{dead_letters} has no dead letter of the group {group} of {stream}"
            )));
            return Ok(());
        }
        let authentication = self.retried(|| self.api.authentication()).await?;
        let mut entries = ProgressStream::new(self, &spec, &authentication.spec.access);
        let mut report = Report { counts, note };
        if self.is_dry_run {
            return self
                .dry_run(spec.shards, kind, entries.load().await?, &mut report)
                .await;
        }
        let delivery = Delivery::open(self, kind).await?;
        let builder = self.client.subscribe(dead_letters).name(&self.progress_name());
        let mut subscription = builder.start(Start::Earliest).until_end().open().await?;
        let mut progress = entries.load().await?;
        loop {
            let (mut letters, has_more) = self.read(&mut subscription, &mut progress, &mut report).await?;
            // A missing right should show before a job is delivered.
            if letters.iter().any(|letter| progress.needs_entry(letter)) {
                entries.open().await?;
            }
            let delivered = delivery.deliver(&mut letters, &mut report).await;
            report.counts.left += letters.iter().filter(|letter| !letter.is_done).count() as u64;
            for some in letters.chunks(MAX_REDRIVEN_OFFSETS) {
                for entry in progress.record(some) {
                    entries.store(&entry).await?;
                }
            }
            subscription
                .commit_up_to(|shard| progress.commit_limit(shard))
                .await?;
            delivered?;
            if !has_more {
                break;
            }
        }
        for id in progress.obsolete() {
            entries.delete(id).await?;
        }
        Ok(())
    }

    /// The chosen letters of the next round, and whether more may follow.
    pub(crate) async fn read(
        &self,
        subscription: &mut Subscription,
        progress: &mut Progress,
        report: &mut Report<'_>,
    ) -> Result<(Vec<DeadLetter>, bool), Error> {
        let mut letters = Vec::new();
        let mut bytes = 0;
        while letters.len() < MAX_REDRIVEN_OFFSETS && bytes < MAX_ROUND_BYTES {
            let batch = match subscription.next_batch().await? {
                Some(BatchDelivery::Batch(batch)) => batch,
                Some(BatchDelivery::Gap(gap)) => {
                    (report.note)(Note::Gap(gap));
                    report.counts.gaps += 1;
                    continue;
                }
                None if subscription.is_caught_up()? => return Ok((letters, false)),
                None => return Err(Error::Letters(ConnectError::Closed.into())),
            };
            for record in batch.records() {
                let record = record?;
                bytes += size(&record);
                let Some(letter) = DeadLetter::parse(&record, batch.stored().append_time()) else {
                    continue;
                };
                if !letter.is_of(&self.stream, &self.group) || progress.was_done(&letter) {
                    continue;
                }
                if self.choice.includes(&letter) {
                    letters.push(letter);
                } else {
                    progress.leave(&letter);
                    report.counts.not_chosen += 1;
                }
            }
        }
        Ok((letters, true))
    }
}

fn size(record: &ReceivedRef<'_>) -> usize {
    let headers = record
        .headers
        .map(|header| header.name.len() + header.value.len());
    headers.sum::<usize>() + record.key.unwrap_or_default().len() + record.value.len()
}
