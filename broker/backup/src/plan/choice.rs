//! Decides which of the streams with one name a restore takes, or that only the user can say that.
//!
//! A restored stream goes on with the line of backups of its origin. The line forks if the origin has gone on too, or was restored twice.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
};

use super::history::{Backups, History};
use crate::format::{manifest::Shard, origin};

/// What the user has asked for. Ids may be abbreviated.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackupSelector<'a> {
    /// Only the stream of this name, also if it was deleted.
    pub stream: Option<&'a str>,
    /// Only the backups of this writer.
    pub writer: Option<&'a str>,
    /// Only this incarnation of `stream`.
    pub incarnation: Option<&'a str>,
    /// Whether a whole cluster waits for the restore. A stream that was deleted and created again then needs no choice.
    pub is_recovery: bool,
}

/// What a restore has to do.
#[derive(Debug, Default)]
pub struct Choice<'a> {
    /// The streams to restore.
    pub restores: Vec<&'a Backups>,
    /// The backups whose name is taken by a stream of the cluster that, by its incarnation, does not come from them.
    pub blocked: Vec<&'a Backups>,
    /// The streams that the cluster has, or has restored before. They are sorted by name.
    pub present: Vec<&'a Backups>,
    /// What is left out, and why.
    pub notes: Vec<String>,
}

/// Why nothing is restored.
#[derive(Debug)]
pub enum Refusal<'a> {
    /// The user has to choose among the backups that have the same name. They are sorted by name.
    Several(Vec<&'a Backups>),
    /// The store does not have what was asked for. The text names the remedy.
    Missing(String),
}

impl History {
    /// Chooses what to restore into a cluster. `present` has the incarnation of each of its streams by name.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub fn choose(
        &self,
        selector: BackupSelector<'_>,
        present: &BTreeMap<String, String>,
    ) -> Result<Choice<'_>, Refusal<'_>> {
        match self.choose_among_backups(selector, present) {
            Ok(mut choice) => {
                let notes = self.notes_on_uncopied_beside(&choice, selector, present);
                choice.notes.extend(notes);
                Ok(choice)
            }
            Err(Refusal::Missing(message)) => Err(Refusal::Missing(match self.uncopied_summary(selector) {
                Some(summary) => format!("{summary}, and {message}"),
                None => message,
            })),
            Err(several @ Refusal::Several(_)) => Err(several),
        }
    }

    fn choose_among_backups(
        &self,
        selector: BackupSelector<'_>,
        present: &BTreeMap<String, String>,
    ) -> Result<Choice<'_>, Refusal<'_>> {
        let writer = selector
            .writer
            .map(|beginning| self.writer(beginning))
            .transpose()?;
        if let Some(name) = selector.stream {
            return self.choose_one(name, writer, selector.incarnation);
        }
        let mut choice = Choice::default();
        let mut undecided = Vec::new();
        let mut has_any = false;
        for (name, streams) in self.by_name() {
            let candidates = match writer {
                Some(writer) => {
                    Vec::from_iter(streams.iter().copied().rfind(|stream| stream.writer == writer))
                }
                None if selector.is_recovery => self.candidates_of_recovery(&streams),
                None => self.candidates(&streams, false),
            };
            let existing = present.get(name);
            let origin = existing.and_then(|incarnation| self.origin_of(incarnation));
            let is_origin = |backups: &Backups| {
                origin.is_some_and(|origin| origin.incarnation() == backups.incarnation())
            };
            let is_there = |backups: &Backups| {
                existing.is_some_and(|existing| existing == backups.incarnation()) || is_origin(backups)
            };
            match candidates[..] {
                [] => {
                    let note = format!("stream {name} is left out, because only another writer has it");
                    choice.notes.push(note);
                    continue;
                }
                [only] if is_there(only) => {
                    if only.is_deleted {
                        let note = format!(
                            "stream {name} was deleted later, and stays because it was restored earlier"
                        );
                        choice.notes.push(note);
                    }
                    choice.present.push(only);
                }
                _ if candidates.iter().all(|candidate| candidate.is_deleted) => {
                    let note = format!("stream {name} was deleted; name it to restore it");
                    choice.notes.push(note);
                    continue;
                }
                [only] if existing.is_some() => choice.blocked.push(only),
                [only] => choice.restores.push(only),
                // An earlier restore has made the choice.
                _ if candidates.iter().copied().any(is_origin) => {
                    for candidate in &candidates {
                        if is_there(candidate) {
                            choice.present.push(candidate);
                        } else {
                            choice.notes.push(candidate.left_out_note());
                        }
                    }
                }
                _ => undecided.extend(&candidates),
            }
            has_any = true;
            if let [only] = candidates[..] {
                choice.notes.extend(self.left_out(&streams, only));
            }
        }
        if !undecided.is_empty() {
            return Err(Refusal::Several(undecided));
        } else if !has_any {
            return Err(self.missing("a stream that was not deleted"));
        }
        Ok(choice)
    }

    /// The backups of other writers with records that a recovery would take, or would ask about.
    pub(crate) fn foreign_lines(&self, own_writer: &str) -> Vec<&Backups> {
        let mut foreign = Vec::new();
        for streams in self.by_name().values() {
            let candidates = self.candidates_of_recovery(streams);
            if candidates.iter().any(|candidate| !candidate.is_deleted) {
                foreign.extend(candidates);
            }
        }
        foreign.retain(|backups| backups.writer != own_writer && self.has_had_records(backups));
        foreign
    }

    fn choose_one(
        &self,
        name: &str,
        writer: Option<&str>,
        incarnation: Option<&str>,
    ) -> Result<Choice<'_>, Refusal<'_>> {
        let streams = self.by_name().remove(name).unwrap_or_default();
        let mut meant = streams.clone();
        let mut what = format!("a stream {name}");
        if let Some(writer) = writer {
            meant.retain(|stream| stream.writer == writer);
            what += " of this writer";
        }
        if let Some(beginning) = incarnation {
            meant.retain(|stream| stream.incarnation().starts_with(beginning));
            what += " with this incarnation";
        } else {
            meant = self.candidates(&meant, true);
        }
        match meant[..] {
            [] => Err(self.missing(&what)),
            [only] => Ok(Choice {
                notes: self.left_out(&streams, only),
                restores: meant,
                ..Choice::default()
            }),
            _ => Err(Refusal::Several(meant)),
        }
    }

    fn missing(&self, what: &str) -> Refusal<'_> {
        let when = self.until.map_or("", |_| " that existed at the time of --until");
        Refusal::Missing(format!(
            "there is no backup of {what}{when}; `backup list` shows what can be restored"
        ))
    }

    fn writer(&self, beginning: &str) -> Result<&str, Refusal<'_>> {
        let writers = self
            .by_incarnation
            .values()
            .map(|backups| backups.writer.as_str());
        let meant = BTreeSet::from_iter(writers.filter(|writer| writer.starts_with(beginning)));
        match meant.first() {
            Some(writer) if meant.len() == 1 => Ok(writer),
            _ => Err(Refusal::Missing(format!(
                "--writer {beginning} fits {} of the writers; take one from `backup list`",
                meant.len()
            ))),
        }
    }

    /// The streams that existed at the time of the restore, by name and from the oldest on.
    fn by_name(&self) -> BTreeMap<&str, Vec<&Backups>> {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for backups in self.all() {
            let existed = self.until.is_none_or(|until| backups.newest.created_at <= until);
            if existed || backups.before.is_some() {
                by_name.entry(backups.name()).or_default().push(backups);
            }
        }
        by_name
    }

    /// The last stream of each line among `streams`, which have one name. `is_named` says that the user wants it even if it was deleted.
    fn candidates<'a>(&self, streams: &[&'a Backups], is_named: bool) -> Vec<&'a Backups> {
        let mut last = streams.to_vec();
        last.retain(|stream| !streams.iter().any(|other| self.replaces(other, stream)));
        let running = Vec::from_iter(last.iter().copied().filter(|stream| !stream.is_deleted));
        last.retain(|stream| !running.iter().any(|other| self.is_obsolete_beside(stream, other)));
        // A new cluster creates its streams empty, and may have backed them up already.
        let (mut candidates, empty): (Vec<_>, Vec<_>) = last.iter().copied().partition(|stream| {
            let is_origin = |other: &&Backups| origin::is_from(other.incarnation(), &stream.newest);
            self.has_had_records(stream) || last.iter().any(is_origin)
        });
        if !candidates.iter().any(|stream| is_named || !stream.is_deleted) {
            let newest = empty.into_iter();
            candidates.extend(newest.max_by_key(|stream| (!stream.is_deleted, stream.order)));
        }
        candidates
    }

    /// The candidates without those that their own cluster has deleted and created again. A recovery brings back what the cluster had
    /// last, and any team could otherwise keep it closed for all.
    fn candidates_of_recovery<'a>(&self, streams: &[&'a Backups]) -> Vec<&'a Backups> {
        let has_successor = |earlier: &Backups| {
            streams
                .iter()
                .any(|later| later.writer == earlier.writer && later.order > earlier.order)
        };
        let mut candidates = self.candidates(streams, false);
        if candidates.iter().any(|candidate| !candidate.is_deleted) {
            candidates.retain(|candidate| !(candidate.is_deleted && has_successor(candidate)));
        }
        candidates
    }

    /// Whether `later` has taken the place of `earlier`, so that no restore needs `earlier` unless the user asks for it.
    fn replaces(&self, later: &Backups, earlier: &Backups) -> bool {
        if self.lacks_records_of(later, earlier) {
            return false;
        }
        let is_successor = later.writer == earlier.writer && later.order > earlier.order;
        // The user has deleted one stream, and restored another in its place.
        let is_chosen = is_successor && self.origin_of(later.incarnation()).is_some();
        origin::continues(later.incarnation(), &earlier.newest) || is_chosen
    }

    pub(super) fn has_had_records(&self, stream: &Backups) -> bool {
        let has_had = |shard: &Shard| shard.bytes > 0 || shard.last_batch.is_some();
        self.joined(stream).shards.iter().any(has_had)
    }

    /// Whether `stream` is deleted, and retention would have removed all its records by the time of the other's last backups.
    fn is_obsolete_beside(&self, stream: &Backups, other: &Backups) -> bool {
        let has_expired = |shard: &Shard| stream.newest.has_expired(shard.last_time(), other.steady_time);
        stream.is_deleted && self.joined(stream).shards.iter().all(has_expired)
    }

    /// A note for each stream with records that is neither `taken` nor one of its predecessors in its line.
    fn left_out(&self, streams: &[&Backups], taken: &Backups) -> Vec<String> {
        let line = iter::successors(Some(taken), |stream| {
            let origin = self.origin_of(stream.incarnation())?;
            self.replaces(stream, origin).then_some(origin)
        });
        let line = Vec::from_iter(line.take(streams.len()).map(Backups::incarnation));
        let others = streams
            .iter()
            .filter(|stream| stream.bytes() > 0 && !line.contains(&stream.incarnation()));
        others.map(|other| other.left_out_note()).collect()
    }
}

impl Backups {
    fn left_out_note(&self) -> String {
        format!(
            "another stream {} is left out, whose last backup is of {} by writer {}; name it with --incarnation {:.8} to restore it",
            self.name(),
            self.newest.time,
            self.writer,
            self.incarnation()
        )
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::format::manifest::{Entry, Manifest};

    /// A stream whose incarnation repeats `digit`.
    fn entry(name: &str, digit: char, end: u64) -> Entry {
        Entry {
            name: name.to_owned(),
            incarnation: digit.to_string().repeat(32),
            shards: vec![Shard {
                end,
                bytes: end,
                ..Shard::default()
            }],
            ..Entry::default()
        }
    }

    /// What a restore of all streams takes from these runs of 0.4.0, as the first digit of each incarnation.
    fn taken(runs: &[&[Entry]]) -> Option<String> {
        let mut history = History::new(None);
        for entries in runs {
            history.add(Manifest::new("c".into(), Timestamp::UNIX_EPOCH, entries.to_vec()));
        }
        let choice = history.choose(BackupSelector::default(), &BTreeMap::new()).ok()?;
        Some(
            choice
                .restores
                .iter()
                .map(|backups| &backups.incarnation()[..1])
                .collect(),
        )
    }

    #[test]
    fn of_several_streams_of_0_4_0_only_an_empty_one_gives_way() {
        let old = [entry("orders", 'a', 9)];
        assert_eq!(taken(&[&old, &[], &[entry("orders", 'b', 0)]]).unwrap(), "a");
        assert_eq!(taken(&[&old, &[entry("orders", 'b', 1)]]), None);
    }

    #[test]
    fn a_run_of_0_4_0_gives_up_no_lost_volume() {
        const EPOCH: u64 = 1_000_000_000_000_000;
        let mut history = History::new(None);
        for (first, end, first_copied) in [
            (0, 9, Some(0)),
            (EPOCH, EPOCH + 1, None),
            (EPOCH, EPOCH + 2, None),
        ] {
            let mut entry = entry("orders", 'a', end);
            entry.shards[0] = Shard {
                first,
                end,
                bytes: end - first,
                first_copied,
                ..Shard::default()
            };
            entry.subscriptions.insert("audit".into(), vec![end - 1]);
            history.add(Manifest::new("c".into(), Timestamp::UNIX_EPOCH, vec![entry]));
        }
        let entry = history.point(history.all()[0]).unwrap().entry;
        let shard = entry.shards[0];
        assert_eq!((shard.first, shard.bytes, shard.first_copied), (0, 11, Some(0)));
        assert_eq!(entry.subscriptions["audit"], [8]);
    }

    #[test]
    fn a_stream_of_0_4_0_is_deleted_once_another_has_gone_on_without_it() {
        let both = [entry("orders", 'a', 9), entry("other", 'b', 9)];
        assert_eq!(taken(&[&both, &[entry("other", 'b', 9)]]).unwrap(), "b");
        // This run was earlier, but its clock was ahead.
        assert_eq!(taken(&[&both, &[entry("other", 'b', 1)]]).unwrap(), "ab");
    }
}
