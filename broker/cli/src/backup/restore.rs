//! `felix restore`: chooses the streams, and reports on each.

use felix_backup::{Backups, Cluster, Error, History, Location, RestoreOptions, Restored};
use serde_json::json;

use super::{cluster, conclude, counted, describe, find, history, open, with_progress};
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
    let when = flags.until.map_or("", |_| " that existed at the time of --until");
    let chosen = match &flags.stream {
        Some(name) => vec![find(&history, name, flags.incarnation.as_deref(), when)?],
        None if history.chosen().is_empty() => {
            return Err(Failure::permanent(format!(
                "there is no backup of a stream{when}"
            )));
        }
        None => stop.guard(lacking(&history, &cluster)).await?,
    };
    let changes = RestoreOptions {
        name: flags.name,
        until: flags.until,
        class: flags.class,
        retention_age: flags.retention_age,
        skip_damaged: flags.skip_damaged,
    };
    let mut failures = Vec::new();
    for backups in chosen {
        let what = describe(backups);
        let restoring = felix_backup::restore((&cluster, &store), backups, &changes, stop.requested());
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

/// All streams but those that were deleted, are still there, or were restored before. So the command can be repeated. Any other
/// stream of the same name is an error of its restore, since it may be an empty one in the place of the lost one.
async fn lacking<'a>(history: &'a History, cluster: &Cluster) -> Result<Vec<&'a Backups>, Failure> {
    let (present, mut lacking) = (cluster.streams().await?, Vec::new());
    for (name, backups) in history.chosen() {
        let found = present.iter().find(|stream| stream.name == name);
        if found.is_some_and(|stream| stream.incarnation == backups.incarnation() || stream.losses.is_some())
        {
            output::note(&format!("stream {name} is there, and stays as it is"));
        } else if backups.is_deleted {
            output::note(&format!("stream {name} was deleted; name it to restore it"));
        } else {
            lacking.push(backups);
        }
    }
    Ok(lacking)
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
        "stream {name} restored as of {time:.0}: {}, {}",
        counted(*records, "record"),
        counted(*gaps, "gap")
    );
    let json = json!({ "stream": name, "from": backups.incarnation(), "time": time, "records": records, "gaps": gaps });
    output::result(&text, &json, options.json).await?;
    if restored.lacks_rules {
        output::note(&format!(
            "stream {name} has lost its access rules, because this cluster checks no tokens"
        ));
    }
    if !restored.is_served {
        output::note(&format!(
            "stream {name} is not served yet; a quorum shard waits for its copies on two other brokers. See `streams {name}`"
        ));
    }
    Ok(())
}
