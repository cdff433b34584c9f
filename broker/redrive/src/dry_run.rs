//! A dry run: it counts and names the letters that a redrive would take, and changes nothing.
//!
//! It does not open the named subscription, since that would create it, and end a redrive that is running.

use felix_admin::{GroupKind, Shard, Stream};
use felix_client::Start;

use crate::letter::DeadLetter;
use crate::moved_keys::has_moved;
use crate::progress::Progress;
use crate::run::Report;
use crate::{Action, Error, Note, Redrive};

impl Redrive {
    /// `shards` is the number of shards of the dead-letter stream.
    pub(crate) async fn dry_run(
        &self,
        shards: u32,
        kind: GroupKind,
        mut progress: Progress,
        report: &mut Report<'_>,
    ) -> Result<(), Error> {
        let jobs = self.find_stream(&self.stream).await?;
        let kept = self.retried(|| self.api.shards(&self.stream)).await?;
        let name = self.progress_name();
        let named = self
            .retried(|| self.api.subscriptions(&self.dead_letters))
            .await?;
        let own = named.subscriptions.into_iter().find(|found| found.name == name);
        let commits = own.unwrap_or_default().shards;

        for shard in 0..shards {
            let commit = commits.iter().find(|commit| commit.shard == shard as usize);
            let start = commit.map_or(Start::Earliest, |commit| Start::Offset(commit.committed_offset));
            let builder = self.client.subscribe(&self.dead_letters).shard(shard);
            let mut subscription = builder.start(start).until_end().open().await?;
            loop {
                let (letters, has_more) = self.read(&mut subscription, &mut progress, report).await?;
                for letter in &letters {
                    let if_left = if has_moved(letter, &jobs, kind) {
                        Some("would leave, because its key may have moved to an added shard")
                    } else if has_record(&jobs, &kept.shards, letter) {
                        None
                    } else {
                        Some("would leave, because its record is gone")
                    };
                    self.predict(letter, if_left, report);
                }
                if !has_more {
                    break;
                }
            }
        }
        Ok(())
    }

    /// `if_left` is set if the group cannot take the record back.
    fn predict(&self, letter: &DeadLetter, if_left: Option<&str>, report: &mut Report<'_>) {
        let counts = &mut *report.counts;
        let (count, outcome) = match (self.action, if_left) {
            (Action::Discard, _) => (&mut counts.discarded, "would discard"),
            (_, None) => (&mut counts.redriven, "would hand back"),
            (Action::HandBackOrRepublish, Some(_)) => (&mut counts.republished, "would publish again"),
            (Action::HandBack, Some(outcome)) => (&mut counts.left, outcome),
        };
        *count += 1;
        let record = &letter.record;
        let mut text = format!("{outcome}: shard {}, offset {}", record.shard, record.offset);
        if let Some(key) = &record.key {
            text += &format!(", key {}", String::from_utf8_lossy(key));
        }
        if let Some(reason) = &letter.origin.reason {
            text += &format!(" ({reason})");
        }
        (report.note)(Note::Text(text));
    }
}

/// Whether the stream of the jobs still has the offset of the letter's record. A shard that is down is taken to have it.
fn has_record(stream: &Stream, shards: &[Shard], letter: &DeadLetter) -> bool {
    let origin = &letter.origin;
    let Some(shard) = shards.get(origin.shard as usize) else {
        return false;
    };
    let incarnation = shard
        .placement
        .as_ref()
        .map_or(&stream.incarnation, |placed| &placed.incarnation);
    let has_offset = shard.is_down() || (shard.first_offset..shard.next_offset).contains(&origin.offset);
    has_offset && origin.incarnation.as_ref() == Some(incarnation)
}
