//! `felix backup`, with `list`, `verify` and `forget`.

pub(crate) mod restore;

use std::{collections::BTreeMap, convert::Infallible, future::pending, path::Path, time::Duration};

use felix_backup::{
    BackupOptions, BackupSelector, Backups, Cluster, Error, History, Location, Refusal, Store,
};
use felix_latency::units;
use jiff::Timestamp;
use rustix::{fs::Mode, process::umask};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::{
    command::{
        Options,
        backup::{Action, Backup},
    },
    connection::{Connection, RESPONSE_TIMEOUT},
    escape,
    exit::{Exit, Failure},
    output, table,
};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// An error names the candidates of this many streams. A pod's termination message has only the end of a long one.
const MAX_LISTED: usize = 3;
const HEADINGS: [&str; 10] = [
    "NAME",
    "CLASS",
    "SHARDS",
    "SIZE",
    "BACKUPS",
    "OLDEST",
    "NEWEST",
    "INCARNATION",
    "WRITER",
    "RESTORED FROM",
];

pub(crate) async fn run(flags: Backup, connection: &Connection, options: Options) -> Result<(), Failure> {
    // A folder as the store gets the modes 700 and 600, like a broker's data. The store's library cannot be given a mode.
    umask(Mode::RWXG | Mode::RWXO);
    let warnings_file = flags.warnings_file.as_deref();
    match (flags.url, flags.action) {
        (Some(url), None) => {
            let run = BackupOptions {
                keep: flags.keep,
                heals: flags.heal,
            };
            let warnings = back_up(&open(url, options)?, run, connection, options).await?;
            save_warnings(warnings_file, &warnings).await
        }
        (None, Some(Action::List { url })) => list(&open(url, options)?, options).await,
        (None, Some(Action::Verify { url, exclusive })) => {
            let warnings = verify(&open(url, options)?, exclusive, options).await?;
            save_warnings(warnings_file, &warnings).await
        }
        (
            None,
            Some(Action::Forget {
                url,
                stream,
                incarnation,
            }),
        ) => forget(&open(url, options)?, (&stream, &incarnation), options).await,
        (None, None) | (Some(_), Some(_)) => Err(Failure::usage(
            "write `backup URL`, `backup list URL` or `backup verify URL`",
        )),
    }
}

/// Returns the warnings.
async fn back_up(
    store: &Store,
    run: BackupOptions,
    connection: &Connection,
    options: Options,
) -> Result<Vec<String>, Failure> {
    let cluster = cluster(connection, options)?;
    let builder = felix_backup::for_backups(connection.builder()?);
    let client = connection.connect(builder, options).await?;
    let backup = felix_backup::back_up(&cluster, &client, store, run);
    let done = tokio::select! {
        done = with_progress(store, "backup", backup) => done?,
        never = name_awaited_transactions(&cluster) => match never {},
    };
    let time = done.time;
    let streams = done.streams;
    let bytes = store.transferred();
    let text = format!(
        "{} backed up as of {time}, {} transferred",
        counted(streams as u64, "stream"),
        units::volume(bytes)
    );
    let json = json!({
        "time": time, "streams": streams, "transferredBytes": bytes, "failures": done.failures.len(), "writer": done.writer,
        "warnings": done.warnings,
    });
    output::result(&text, &json, options.json).await?;
    warn(&done.warnings);
    let failures = done.failures.into_iter();
    conclude(
        failures
            .map(|(what, error)| Failure::from(error).context(&what))
            .collect(),
    )?;
    Ok(done.warnings)
}

/// Names the oldest transaction, as long as one is older than the backup.
async fn name_awaited_transactions(cluster: &Cluster) -> Infallible {
    let began = Instant::now();
    loop {
        sleep(PROGRESS_INTERVAL).await;
        let elapsed = began.elapsed();
        let list = cluster.admin.transactions().await.unwrap_or_default();
        let oldest = list.transactions.iter().find(|found| !found.shards.is_empty());
        let Some(oldest) = oldest.filter(|oldest| Duration::from_millis(oldest.age_ms) >= elapsed) else {
            return pending().await;
        };
        output::note(&format!(
            "backup: waiting for transaction {}, which times out in {}",
            oldest.id,
            table::age(oldest.timeout_ms.saturating_sub(oldest.age_ms) / 1000)
        ));
    }
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        output::note(&format!("warning: {warning}"));
    }
}

async fn save_warnings(file: Option<&Path>, warnings: &[String]) -> Result<(), Failure> {
    let Some(file) = file else {
        return Ok(());
    };
    let lines = String::from_iter(
        warnings
            .iter()
            .map(|warning| format!("{}\n", escape::text(warning))),
    );
    tokio::fs::write(file, lines).await.map_err(|error| {
        Failure::permanent(format!(
            "{} cannot be written: {error}; check --warnings-file (FELIX_WARNINGS_FILE)",
            file.display()
        ))
    })
}

async fn list(store: &Store, options: Options) -> Result<(), Failure> {
    let history = history(store, None, Exit::Final).await?;
    let mut rows = Vec::new();
    for backups in history.all() {
        let spec = backups.spec()?;
        let [oldest, newest] = backups.times();
        let origin = history.origin_of(backups.incarnation()).map(Backups::incarnation);
        let json = json!({
            "name": backups.name(), "incarnation": backups.incarnation(), "class": spec.class, "shards": spec.shards,
            "bytes": backups.bytes(), "backups": backups.count, "oldest": oldest, "newest": newest, "deleted": backups.is_deleted,
            "writer": backups.writer, "clusterId": backups.cluster_id, "restoredFrom": origin,
        });
        if options.json {
            output::write(escape::json_line(&json)).await?;
        }
        rows.push(vec![
            backups.name().to_owned() + if backups.is_deleted { " (deleted)" } else { "" },
            table::cell(&json["class"]),
            spec.shards.to_string(),
            units::volume(backups.bytes()),
            backups.count.to_string(),
            oldest.to_string(),
            newest.to_string(),
            backups.incarnation().to_owned(),
            backups.writer.clone(),
            format!("{:.8}", origin.unwrap_or("-")),
        ]);
    }
    if !options.json {
        output::write(table::render(&HEADINGS, rows.into_iter())).await?;
    }
    warn(&history.notes_on_uncopied());
    conclude(damaged_manifests(&history))
}

/// Returns the warnings.
async fn verify(store: &Store, is_recovery: bool, options: Options) -> Result<Vec<String>, Failure> {
    let history = history(store, None, Exit::Final).await?;
    let mut failures = damaged_manifests(&history);
    for backups in history.all() {
        let what = describe(backups);
        let found = with_progress(store, &what, felix_backup::verify(store, backups)).await?;
        let records = found.records;
        let gaps = found.gaps;
        let damaged = found.damaged;
        let text = format!(
            "{what}: {} intact, {}",
            counted(records, "record"),
            counted(gaps, "gap")
        );
        let json = json!({ "name": backups.name(), "incarnation": backups.incarnation(), "records": records, "gaps": gaps, "damaged": damaged });
        output::result(&text, &json, options.json).await?;
        failures.extend(found.first_damage.map(|first| {
            Failure::from(Error::Damaged(first))
                .context(&format!("{} damaged or missing", counted(damaged, "object")))
        }));
    }
    let mut warnings = history.notes_on_uncopied();
    let selector = BackupSelector {
        is_recovery,
        ..BackupSelector::default()
    };
    if let Err(Refusal::Several(candidates)) = history.choose(selector, &BTreeMap::new()) {
        warnings.push(format!(
            "unless `backup forget` removes what is not needed, a restore will say: {}",
            several(&candidates)
        ));
    }
    warn(&warnings);
    conclude(failures)?;
    Ok(warnings)
}

async fn forget(store: &Store, (name, incarnation): (&str, &str), options: Options) -> Result<(), Failure> {
    let history = with_progress(store, "manifests", felix_backup::history(store, None)).await?;
    // A damaged manifest may have this stream, or one that needs its backups.
    conclude(damaged_manifests(&history))
        .map_err(|failure| failure.context("nothing is deleted until all manifests can be read"))?;
    let backups = match history.find(name, incarnation)[..] {
        [backups] => backups,
        [] => {
            return Err(Failure::permanent(format!(
                "there is no backup of a stream {name} with this incarnation; `backup list` shows what can be restored"
            )));
        }
        _ => {
            return Err(Failure::permanent(format!(
                "the incarnation fits several streams {name}; give more of its digits, as `backup list` shows them"
            )));
        }
    };
    if let Some(dependent) = history.dependents(backups).last() {
        let remedy = if dependent.has_all_shards() {
            "stop that stream's publishers, back it up, restore it anew, back it up again, and then forget its old backups first"
        } else {
            "back that stream up, or forget it first"
        };
        return Err(Failure::permanent(format!(
            "only this backup has the records that {} was restored with; {remedy}",
            describe(dependent)
        )));
    }
    felix_backup::forget(store, backups).await?;
    let incarnation = backups.incarnation();
    let text = format!("the backups of stream {name} ({incarnation:.8}) are deleted");
    let json = json!({ "name": name, "incarnation": incarnation, "deleted": true });
    output::result(&text, &json, options.json).await
}

/// Lists the backups among which the user has to choose, in one line, and names the flags for that.
fn several(candidates: &[&Backups]) -> String {
    let mut listed = Vec::new();
    let mut is_one_writer = false;
    for streams in candidates.chunk_by(|one, other| one.name() == other.name()) {
        let describe = |backups: &&Backups| {
            format!(
                "writer {} (cluster {}), incarnation {:.8}, as of {}, {}{}",
                backups.writer,
                backups.cluster_id,
                backups.incarnation(),
                backups.times()[1],
                units::volume(backups.bytes()),
                if backups.is_deleted { ", deleted" } else { "" }
            )
        };
        let each = Vec::from_iter(streams.iter().map(describe));
        listed.push(format!("stream {} has {}", streams[0].name(), each.join(", or ")));
        is_one_writer |= streams.iter().all(|backups| backups.writer == streams[0].writer);
    }
    if listed.len() > MAX_LISTED {
        let more = listed.split_off(MAX_LISTED).len();
        listed.push(format!(
            "`backup list` shows {}",
            counted(more as u64, "more stream")
        ));
    }
    let latest = if is_one_writer {
        ", which takes the latest stream of each name"
    } else {
        ""
    };
    format!(
        "there are several lineages of backups; choose with --writer ID{latest}, or name a stream and give --incarnation ID: {}",
        listed.join("; ")
    )
}

fn damaged_manifests(history: &History) -> Vec<Failure> {
    history
        .damaged
        .iter()
        .map(|what| Error::Damaged(what.clone()).into())
        .collect()
}

fn open(url: Location, options: Options) -> Result<Store, Failure> {
    Ok(Store::open(url, options.timeout.unwrap_or(RESPONSE_TIMEOUT))?)
}

fn cluster(connection: &Connection, options: Options) -> Result<Cluster, Failure> {
    connection.check_admin_is_known()?;
    Ok(Cluster {
        admin: connection.admin(options)?,
        timeout: options.timeout.unwrap_or(RESPONSE_TIMEOUT),
    })
}

/// Reads all manifests. `if_empty` is the exit code for a store without a backup.
async fn history(store: &Store, until: Option<Timestamp>, if_empty: Exit) -> Result<History, Failure> {
    let history = with_progress(store, "manifests", felix_backup::history(store, until)).await?;
    if history.all().is_empty() && history.damaged.is_empty() {
        let fact = format!("{} has no backup of a stream", store.location());
        let message = match history.uncopied_summary(BackupSelector::default()) {
            Some(summary) => format!("{fact}, because {summary}; see the errors of `backup`"),
            None => format!("{fact}; check its bucket and prefix"),
        };
        return Err(Failure::new(if_empty, message));
    }
    Ok(history)
}

/// Says every few seconds how much was transferred.
async fn with_progress<T>(store: &Store, what: &str, work: impl Future<Output = T>) -> T {
    let began = Instant::now();
    let before = store.transferred();
    let report = async {
        loop {
            sleep(PROGRESS_INTERVAL).await;
            let bytes = store.transferred() - before;
            let seconds = began.elapsed().as_secs();
            output::note(&format!("{what}: {} in {seconds} s so far", units::volume(bytes)));
        }
    };
    tokio::select! {
        done = work => done,
        never = report => never,
    }
}

/// Prints all failures but the last, which ends the command. It may succeed later only if all of them may.
fn conclude(mut failures: Vec<Failure>) -> Result<(), Failure> {
    failures.sort_by_key(|failure| failure.exit != Exit::Retry);
    let last = failures.pop();
    failures.iter().for_each(|failure| output::note(&failure.message));
    last.map_or(Ok(()), Err)
}

fn describe(backups: &Backups) -> String {
    format!("stream {} ({:.8})", backups.name(), backups.incarnation())
}

fn counted(count: u64, noun: &str) -> String {
    format!(
        "{} {noun}{}",
        units::grouped(count),
        if count == 1 { "" } else { "s" }
    )
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Admin(error) => error.into(),
            Error::Transient(message) => Self::retry(message),
            Error::Permanent(message) => Self::permanent(message),
            Error::Damaged(what) => Self::permanent(format!(
                "{what}; put an intact version back, or remove a damaged one, and `backup --heal` copies what the stream still has"
            )),
        }
    }
}
