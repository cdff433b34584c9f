//! `felix streams create` and `felix streams delete`.

use felix_admin::{
    Client, Compression, Error, NO_REVISION, PutStream, Retention, Stream, StreamClass, StreamResponse,
    StreamSpec,
};
use felix_fields::{Field, MAX_AGE_SECONDS};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Conflicts, RETRY_PAUSE, about, no_such_stream};
use crate::{
    command::{CreateStream, Options, values::exact_bytes},
    connection::{CONNECT_TIMEOUT, Connection},
    exit::{Exit, Failure},
    output,
};

/// The catalogue records an owner for each stream. Streams that this command creates get this owner.
pub(super) const OWNER: &str = "felix-cli";

/// The prefix of the owner of every stream that the operator manages.
pub(super) const OPERATOR_OWNER: &str = "FelixStream/";

/// Creates the stream unless it exists. Retries until the timeout while the broker is starting, as after `felix-broker &` in a
/// script.
pub(crate) async fn create(
    flags: &CreateStream,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let deadline = Instant::now() + options.timeout.unwrap_or(CONNECT_TIMEOUT);
    let mut is_reported = false;
    loop {
        // A new broker writes its CA and admin token when it starts, so missing files are a reason to retry.
        let has_files = connection.has_admin_files();
        let attempt = async { create_unless_it_exists(&connection.admin(options)?, flags, options).await };
        match attempt.await {
            Ok((spec, is_new)) => return report_created(flags, &spec, is_new, options).await,
            Err(failure) if (failure.exit == Exit::Retry || !has_files) && Instant::now() < deadline => {
                if !has_files && !is_reported {
                    is_reported = true;
                    output::note("waiting for the broker to write its CA and admin token");
                }
                sleep(RETRY_PAUSE).await;
            }
            Err(failure) => return Err(failure),
        }
    }
}

/// Returns the spec that the stream has, and whether it is new.
async fn create_unless_it_exists(
    api: &Client,
    flags: &CreateStream,
    options: Options,
) -> Result<(StreamSpec, bool), Failure> {
    let name = &flags.name;
    let mut conflicts = Conflicts::new(options);
    loop {
        // The version is read first, so that a stream which somebody else creates meanwhile causes a conflict, and is not changed.
        let broker = api.broker().await?;
        if let Some(StreamResponse { mut stream, .. }) = api.stream(name).await? {
            stream.spec.retention.bytes = stream.retention_bytes();
            let existing = stream.spec.clone();
            // The script that has created a stream still works after that has grown.
            let wanted_shards = flags.settings.spec().shards;
            if stream.growths.iter().any(|growth| growth.from == wanted_shards) {
                stream.spec.shards = wanted_shards;
            }
            let update = |changes: &str| format!("felix streams update {name} {changes}");
            flags.settings.check_existing(name, &stream.spec, update)?;
            check_forever(flags.settings.spec().retention, &stream)?;
            return Ok((existing, false));
        }
        let request = PutStream {
            owner: OWNER.to_owned(),
            catalogue_version: Some(broker.catalogue_version),
            spec: flags.settings.spec(),
        };
        if request.spec.class == StreamClass::Unset && broker.version.starts_with("0.7.") {
            return Err(Failure::permanent(
                "a broker of 0.7.0 does not choose the class of a stream; add --class",
            ));
        }
        match api.put_stream_at(name, Some(NO_REVISION), &request).await {
            Ok(created) => return Ok((created.stream.spec, true)),
            Err(error) if conflicts.pause_after(&error).await => {}
            Err(error) if error.code() == Some("Restoring") => {
                return Err(Failure::permanent(
                    "the stream is being restored; wait for that, or cancel it with `streams delete`",
                ));
            }
            Err(error) => return Err(to_usage_error(error)),
        }
    }
}

/// Fails if the `given` retention is for ever, but the stream has the cluster's default size. Brokers before 0.7.0 stored that.
pub(super) fn check_forever(given: Retention, stream: &Stream) -> Result<(), Failure> {
    let is_forever = given.age_seconds == Some(MAX_AGE_SECONDS) && given.bytes.is_none();
    match stream.default_retention_bytes {
        Some(bytes) if is_forever => Err(Failure::permanent(format!(
            "the stream has the age forever, but deletes records beyond {} for each shard, because a broker before 0.7.0 gave it the default size; lift that with `felix streams update {} --retention-bytes none`",
            exact_bytes(bytes),
            stream.name
        ))),
        Some(_) | None => Ok(()),
    }
}

/// If the broker has rejected a field, returns a usage error that names the flag for that field.
pub(super) fn to_usage_error(error: Error) -> Failure {
    if let Error::Rejected { body, .. } = &error
        && let Some(flag) = body.field.as_deref().and_then(flag_of)
    {
        let message = body
            .message
            .replace("slowSubscriber.allowBlock: true", "--allow-block")
            .replace("name the class memory", "create the stream with --class memory");
        return Failure::usage(about(flag, &message));
    }
    error.into()
}

/// The flag that sets a field of a stream, or of the cluster's limits.
fn flag_of(path: &str) -> Option<&'static str> {
    match path {
        "spec.defaultRetentionBytes" => Some("--default-retention-bytes"),
        "spec.connectionsPerIdentity" => Some("--connections-per-identity"),
        _ => Field::at(path)?.flag,
    }
}

/// Deletes the stream, unless the operator manages it, or cancels its restore. The request names the stream's current owner,
/// because the broker refuses any other.
pub(crate) async fn delete(name: &str, connection: &Connection, options: Options) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let Some(found) = api.stream(name).await? else {
        return match api.cancel_restore(name, None).await {
            Ok(()) => report_deleted(name, options).await,
            Err(error) if error.is_not_found() => Err(no_such_stream(name)),
            Err(error) => Err(error.into()),
        };
    };
    let owner = found.stream.owner.as_deref().unwrap_or(OWNER);
    if owner.starts_with(OPERATOR_OWNER) {
        return Err(Failure::permanent(format!(
            "the stream belongs to {owner}, so the operator would create it again; use `kubectl felix streams delete`"
        )));
    }
    api.delete_stream(name, owner, None).await?;
    report_deleted(name, options).await
}

/// `found` is the spec that the stream has. Its class and shards may differ from those of the flags.
pub(crate) async fn report_created(
    flags: &CreateStream,
    found: &StreamSpec,
    is_new: bool,
    options: Options,
) -> Result<(), Failure> {
    let name = &flags.name;
    let spec = StreamSpec {
        class: found.class.clone(),
        shards: found.shards,
        ..flags.settings.spec()
    };
    let mut json = json!({ "stream": name, "created": is_new, "class": spec.class, "shards": spec.shards });
    let mut class = crate::json::text(&json["class"]).to_owned();
    if let Some(seconds) = spec.sync_interval_seconds {
        json["syncIntervalSeconds"] = json!(seconds);
        class = format!("{class}, synced up to {seconds}s after the ack");
    }
    if spec.compaction.is_some() {
        json["compacted"] = json!(true);
        class += ", compacted";
    }
    if spec.compression != Compression::None {
        json["compression"] = json!(spec.compression);
        class = format!("{class}, {}", crate::json::text(&json["compression"]));
    }
    let shards = if spec.shards == 1 { "shard" } else { "shards" };
    let outcome = if is_new { "created" } else { "exists already" };
    let text = format!("stream {name} {outcome} ({class}, {} {shards})", spec.shards);
    warn(name, found);
    output::result(&text, &json, options.json).await
}

pub(super) fn warn(name: &str, spec: &StreamSpec) {
    if let Some(warning) = spec.warning() {
        output::note(&format!("stream {name}: {warning}"));
    }
}

pub(crate) async fn report_deleted(name: &str, options: Options) -> Result<(), Failure> {
    let json = json!({ "stream": name, "deleted": true });
    output::result(&format!("stream {name} deleted"), &json, options.json).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forever_with_the_default_size_fails_unless_a_size_was_given() {
        let stream = Stream {
            default_retention_bytes: Some(1 << 20),
            ..Stream::default()
        };
        let forever = Some(MAX_AGE_SECONDS);
        for (age_seconds, bytes, fails) in [
            (forever, None, true),
            (forever, Some(1 << 20), false),
            (None, None, false),
        ] {
            let given = Retention { age_seconds, bytes };
            assert_eq!(check_forever(given, &stream).is_err(), fails);
            assert!(check_forever(given, &Stream::default()).is_ok());
        }
    }
}
