//! `felix restore`: chooses the streams, and reports on each.

use felix_backup::{
    BackupSelector, Backups, Cluster, Error, History, Location, Refusal, RestoreOptions, Restored, Store,
};
use serde_json::json;

use super::{cluster, conclude, counted, describe, history, open, several, with_progress};
use crate::{
    command::{Options, backup::Restore},
    connection::Connection,
    exit::Failure,
    output,
    stop::Stop,
};

pub(crate) async fn run(
    (url, flags): (Location, Restore),
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    let (store, cluster) = (open(url, options)?, cluster(connection, options)?);
    let history = stop.guard(history(&store, flags.until)).await?;
    if let Some(what) = history.damaged.first().filter(|_| !flags.skip_damaged) {
        return Err(Failure::permanent(format!(
            "{what}; put an intact version back, or take the other backups with --skip-damaged"
        )));
    }
    let selector = BackupSelector {
        stream: flags.stream.as_deref(),
        writer: flags.writer.as_deref(),
        incarnation: flags.incarnation.as_deref(),
    };
    let (chosen, mut failures) = stop.guard(choose((&cluster, &store), &history, selector)).await?;
    let changes = RestoreOptions {
        name: flags.name,
        until: flags.until,
        class: flags.class,
        retention_age: flags.retention_age,
        may_shorten_retention: flags.stream.is_some(),
        skip_damaged: flags.skip_damaged,
    };
    for backups in chosen {
        let what = describe(backups);
        let restoring =
            felix_backup::restore((&cluster, &store), &history, backups, &changes, stop.requested());
        let restored = tokio::select! {
            restored = with_progress(&store, &what, restoring) => restored,
            () = stop.requested_twice() => Ok(None),
        };
        match restored {
            Ok(Some(restored)) => report(&restored, backups, options).await?,
            Ok(None) => return Err(Failure::interrupted()),
            Err(error) => failures.push(explain(error).context(&what)),
        }
    }
    conclude(failures)
}

/// The streams to restore, and the failures of those whose name is taken. It says what it leaves out. A stream that was restored
/// before is no failure, so the command can be repeated.
async fn choose<'a>(
    (cluster, store): (&Cluster, &Store),
    history: &'a History,
    selector: BackupSelector<'_>,
) -> Result<(Vec<&'a Backups>, Vec<Failure>), Failure> {
    let streams = cluster.streams().await?.into_iter();
    let present = streams.map(|stream| (stream.name, stream.incarnation)).collect();
    let choice = history
        .choose(selector, &present)
        .map_err(|refusal| match refusal {
            Refusal::Several(candidates) => Failure::permanent(several(&candidates)),
            Refusal::Missing(message) => Failure::permanent(message),
        })?;
    choice.notes.iter().for_each(|note| output::note(note));
    let mut failures = Vec::new();
    for backups in choice.blocked {
        match felix_backup::is_restored((cluster, store), history, backups).await {
            Ok(true) => output::note(&format!("stream {} is there, and stays as it is", backups.name())),
            Ok(false) => {
                let message = "a stream of this name exists, and was not restored from this backup; delete it, or name the stream and restore it with --as";
                failures.push(Failure::permanent(message).context(&describe(backups)));
            }
            Err(error) => failures.push(explain(error).context(&describe(backups))),
        }
    }
    Ok((choice.restores, failures))
}

fn explain(error: Error) -> Failure {
    match error {
        Error::Damaged(what) => Failure::permanent(format!(
            "{what}; put an intact version back, or accept a gap with --skip-damaged"
        )),
        Error::Admin(error) if error.code() == Some("NoSuchPath") => {
            Failure::permanent("this broker cannot restore; upgrade it")
        }
        Error::Admin(felix_admin::Error::Rejected { body, .. })
            if body.field.as_deref() == Some("spec.class") =>
        {
            Failure::permanent(format!("its class {} (--class)", body.message))
        }
        Error::Admin(_) | Error::Transient(_) | Error::Permanent(_) => error.into(),
    }
}

async fn report(restored: &Restored, backups: &Backups, options: Options) -> Result<(), Failure> {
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
        output::note(&format!("stream {name}: {note}"));
    }
    if !restored.is_served {
        output::note(&format!(
            "stream {name} is not served yet; a quorum shard waits for its copies on two other brokers. See `streams {name}`"
        ));
    }
    Ok(())
}
