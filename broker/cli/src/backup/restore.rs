//! `felix restore`: chooses the streams, and reports on each.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use felix_admin::{Stream, StreamList};
use felix_backup::{
    BackupSelector, Backups, Cluster, Difference, EarlierRestore, Error, History, Location, Refusal,
    RestoreEvidence, RestoreOptions, Restored, Store,
};
use serde_json::json;

use super::{cluster, conclude, counted, describe, history, open, save_warnings, several, with_progress};
use crate::{
    command::{Options, backup::Restore},
    connection::Connection,
    exit::{Exit, Failure},
    output,
    stop::Stop,
};

/// The remedy if an existing stream is in the way.
const MAKE_ROOM: &str = "delete it, or name the stream and restore it with --as";

/// What the command has to tell beside its results.
#[derive(Default)]
struct Findings {
    /// What is left out or changed.
    notes: Vec<String>,
    failures: Vec<Failure>,
}

impl Findings {
    fn note(&mut self, note: String) {
        output::note(&note);
        self.notes.push(note);
    }

    fn fail(&mut self, backups: &Backups, failure: Failure) {
        self.failures.push(failure.context(&describe(backups)));
    }
}

pub(crate) async fn run(
    url: Location,
    flags: Restore,
    warnings_file: Option<&Path>,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    let store = open(url, options)?;
    let cluster = cluster(connection, options)?;
    let if_empty = if is_recovery(&flags) {
        Exit::NoBackup
    } else {
        Exit::Final
    };
    let history = stop.guard(history(&store, flags.until, if_empty)).await?;
    let mut findings = Findings::default();
    if let Some(what) = history.damaged.first() {
        if !flags.skip_damaged {
            return Err(Failure::permanent(format!(
                "{what}; put an intact version back, or take the other backups with --skip-damaged"
            )));
        }
        let count = counted(history.damaged.len() as u64, "damaged manifest");
        findings.note(format!("{count} left out: {what}"));
    }
    let chosen = stop
        .guard(choose(&cluster, &store, &history, &flags, &mut findings))
        .await?;
    let changes = RestoreOptions {
        accepts_expired: is_recovery(&flags),
        name: flags.name,
        until: flags.until,
        class: flags.class,
        retention_age: flags.retention_age,
        may_shorten_retention: flags.stream.is_some(),
        skip_damaged: flags.skip_damaged,
        kafka_offsets: flags.kafka_offsets,
    };
    for backups in chosen {
        let what = describe(backups);
        let restoring =
            felix_backup::restore(&cluster, &store, &history, backups, &changes, stop.requested());
        let restored = tokio::select! {
            restored = with_progress(&store, &what, restoring) => restored,
            () = stop.requested_twice() => Ok(None),
        };
        match restored {
            Ok(Some(restored)) => report(&restored, backups, options, &mut findings).await?,
            Ok(None) => return Err(Failure::interrupted()),
            Err(error) => findings.fail(backups, explain(error)),
        }
    }
    conclude(findings.failures)?;
    save_warnings(warnings_file, &findings.notes).await
}

/// Whether a new cluster waits for this restore before it serves.
const fn is_recovery(flags: &Restore) -> bool {
    flags.exclusive && flags.stream.is_none()
}

/// The streams to restore. An existing stream that has all records of its backup is no failure, so the command can be repeated.
async fn choose<'a>(
    cluster: &Cluster,
    store: &Store,
    history: &'a History,
    flags: &Restore,
    findings: &mut Findings,
) -> Result<Vec<&'a Backups>, Failure> {
    let selector = BackupSelector {
        stream: flags.stream.as_deref(),
        writer: flags.writer.as_deref(),
        incarnation: flags.incarnation.as_deref(),
        is_recovery: is_recovery(flags),
    };
    let StreamList {
        streams, restoring, ..
    } = cluster.streams().await?;
    let incarnations: BTreeMap<String, String> = streams
        .iter()
        .map(|stream| (stream.name.clone(), stream.incarnation.clone()))
        .collect();
    let sees_all = flags.until.is_none() && flags.writer.is_none() && history.damaged.is_empty();
    let choice = history
        .choose(selector, &incarnations)
        .map_err(|refusal| match refusal {
            Refusal::Several(candidates) => Failure::permanent(several(&candidates)),
            Refusal::Missing(message) if is_recovery(flags) && sees_all => {
                Failure::new(Exit::NoBackup, message)
            }
            Refusal::Missing(message) => Failure::permanent(message),
        })?;
    for note in choice.notes {
        findings.note(note);
    }
    if let Some(note) = history.note_on_other_streams(&choice.restores, &incarnations) {
        findings.note(note);
    }
    if flags.stream.is_none() {
        for stream in &streams {
            let mut chosen = choice.present.iter().chain(&choice.blocked);
            if !chosen.any(|backups| backups.name() == stream.name) {
                check_unchosen(stream, history, flags, findings);
            }
        }
        check_unfinished(cluster, &restoring, &choice.restores, flags, findings).await?;
    }
    let mut present = choice.present;
    for backups in choice.blocked {
        // Only a stream that 0.4.0 has restored does not name its backup. Its records show which backup it may come from, but not
        // from which store, so `--exclusive` does not accept it.
        let is_restored = if flags.exclusive {
            Ok(false)
        } else {
            felix_backup::is_restored(cluster, store, history, backups).await
        };
        match is_restored {
            Ok(true) => present.push(backups),
            Ok(false) => findings.fail(backups, is_in_the_way(&streams, backups.name())),
            Err(error) => findings.fail(backups, explain(error)),
        }
    }
    for name in BTreeSet::from_iter(present.iter().map(|backups| backups.name())) {
        output::note(&format!("stream {name} is there, and stays as it is"));
    }
    for backups in present {
        let existing = &incarnations[backups.name()];
        if history.may_be_ahead(existing, backups) {
            findings.fail(backups, is_ahead());
        } else if let Err(error) = check_present(cluster, store, history, backups, flags, findings).await {
            findings.fail(backups, explain(error));
        }
    }
    Ok(choice.restores)
}

/// Reports how a stream that stays as it is differs from its `backups`, and what its restore has changed.
async fn check_present(
    cluster: &Cluster,
    store: &Store,
    history: &History,
    backups: &Backups,
    flags: &Restore,
    findings: &mut Findings,
) -> Result<(), Error> {
    let name = backups.name();
    match felix_backup::difference(cluster, history, backups).await? {
        None => {}
        Some(Difference::Changed(reason)) => {
            let message = format!("{reason}; {MAKE_ROOM}. To keep it, restore the other streams by name");
            findings.fail(backups, Failure::permanent(message));
        }
        Some(Difference::Incomplete(reason)) if flags.allow_incomplete => {
            findings.note(format!("stream {name}: {reason}"));
        }
        Some(Difference::Incomplete(reason)) => {
            let message = format!("{reason}; {MAKE_ROOM}, or accept it with --allow-incomplete");
            findings.fail(backups, Failure::permanent(message));
        }
    }
    for note in felix_backup::earlier_notes(cluster, store, history, backups, flags.skip_damaged).await? {
        findings.note(format!("stream {name}: {note}"));
    }
    Ok(())
}

/// Reports a stream that this restore does not choose, if an earlier one with another URL or other flags has created it.
fn check_unchosen(stream: &Stream, history: &History, flags: &Restore, findings: &mut Findings) {
    let name = &stream.name;
    let source = match history.earlier_restore(stream, flags.writer.as_deref(), flags.exclusive) {
        None => return,
        Some(EarlierRestore::Ahead(origin)) => return findings.fail(origin, is_ahead()),
        Some(EarlierRestore::FromThisWriter) => {
            return findings.note(format!(
                "stream {name} was restored earlier, and stays although this restore would not create it"
            ));
        }
        Some(EarlierRestore::FromAnotherStore) => "a backup that is not in this store",
        Some(EarlierRestore::FromAnotherWriter) => "a backup of another writer",
    };
    let fact = format!("stream {name} was restored from {source}");
    if flags.exclusive {
        findings.failures.push(Failure::permanent(format!(
            "{fact}; delete it, and restore again"
        )));
    } else {
        findings.note(format!("{fact}, and stays as it is"));
    }
}

/// A restore that was killed keeps its stream's name taken. Only a restore of the same name takes it over.
async fn check_unfinished(
    cluster: &Cluster,
    restoring: &[String],
    chosen: &[&Backups],
    flags: &Restore,
    findings: &mut Findings,
) -> Result<(), Failure> {
    for name in restoring {
        if chosen.iter().any(|backups| backups.name() == name) {
            continue;
        }
        if flags.exclusive {
            cluster.cancel_restore(name).await?;
            findings.note(format!("the unfinished restore of stream {name} is cancelled, because this restore does not create it"));
        } else {
            findings.note(format!("another restore of stream {name} is not finished; if it no longer runs, cancel it with `streams delete {name}`"));
        }
    }
    Ok(())
}

fn is_in_the_way(streams: &[Stream], name: &str) -> Failure {
    let existing = streams.iter().find(|stream| stream.name == name);
    let fact = match existing.map(RestoreEvidence::of) {
        Some(RestoreEvidence::Recorded | RestoreEvidence::Loss) => {
            "does not record that it comes from this backup"
        }
        Some(RestoreEvidence::None) | None => "was not restored from this backup",
    };
    let is_topic = existing.is_some_and(|stream| stream.owner.as_deref() == Some(felix_admin::KAFKA_OWNER));
    let first = if is_topic {
        "a Kafka client has created it and may do so again, so first stop its clients or switch off kafka_auto_create_topics; then "
    } else {
        ""
    };
    Failure::permanent(format!(
        "a stream of this name exists, and {fact}; {first}{MAKE_ROOM}"
    ))
}

fn is_ahead() -> Failure {
    Failure::permanent(format!(
        "it was restored as of another time, and may have records or positions from after --until; {MAKE_ROOM}"
    ))
}

fn explain(error: Error) -> Failure {
    match error {
        Error::Damaged(what) => Failure::permanent(format!(
            "{what}; put an intact version back, or accept a gap or repeated jobs with --skip-damaged"
        )),
        Error::Admin(felix_admin::Error::Rejected { body, .. })
            if body.field.as_deref() == Some("spec.class") =>
        {
            Failure::permanent(format!("its class {} (--class)", body.message))
        }
        Error::Admin(_) | Error::Transient(_) | Error::Permanent(_) => error.into(),
    }
}

async fn report(
    restored: &Restored,
    backups: &Backups,
    options: Options,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let Restored {
        name,
        time,
        records,
        gaps,
        ..
    } = restored;
    let text = format!(
        "stream {name} restored as of {time}: {}, {}",
        counted(*records, "record"),
        counted(*gaps, "gap")
    );
    let json = json!({
        "stream": name, "from": backups.incarnation(), "writer": backups.writer, "time": time, "records": records, "gaps": gaps,
        "notes": restored.notes,
    });
    output::result(&text, &json, options.json).await?;
    for note in &restored.notes {
        findings.note(format!("stream {name}: {note}"));
    }
    if !restored.is_served {
        output::note(&format!(
            "stream {name} is not served yet; a quorum shard waits for its copies on two other brokers. See `streams {name}`"
        ));
    }
    Ok(())
}
