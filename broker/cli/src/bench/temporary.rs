//! Creates and deletes the stream of one run, and deletes those that killed runs have left.

use felix_admin::{Client, PutStream, Stream, StreamSpec};
use felix_fields::{benchmark_stream, is_benchmark_stream};
use jiff::{SignedDuration, Timestamp};
use uuid::Uuid;

use crate::{exit::Failure, output};

/// The owner of temporary streams in the catalogue.
const OWNER: &str = "felix-bench";

/// No run takes this long.
const ABANDONED_AFTER: SignedDuration = SignedDuration::from_hours(1);

/// Runs `work` with the name of a new stream. Ctrl-C cancels neither request, since that could leave the stream behind.
pub(super) async fn with_stream(
    api: &Client,
    spec: StreamSpec,
    work: impl AsyncFnOnce(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let name = new_name();
    let request = PutStream {
        owner: OWNER.to_owned(),
        catalogue_version: None,
        spec,
    };
    let ended = match api.put_stream(&name, &request).await {
        Ok(_) => work(&name).await,
        Err(error) => Err(error.into()),
    };
    // A request that has failed may have created the stream all the same.
    let deleted = delete(api, &name).await.map_err(Failure::report);
    ended.and(deleted)
}

/// Deletes the streams of killed runs. One whose run may still go on is only named.
pub(super) async fn remove_abandoned(api: &Client) -> Result<(), Failure> {
    for stream in api.streams().await?.streams {
        let name = &stream.name;
        match is_abandoned(&stream, Timestamp::now()) {
            Some(true) => {
                delete(api, name).await?;
                output::note(&format!("deleted the stream {name}, which a killed run has left"));
            }
            Some(false) => output::note(&format!(
                "another run has the stream {name}; if that run was killed, delete it with `felix streams delete {name}`"
            )),
            None => {}
        }
    }
    Ok(())
}

/// `None` for a stream that this command has not created.
fn is_abandoned(stream: &Stream, now: Timestamp) -> Option<bool> {
    let created: Timestamp = stream.created_at.parse().ok()?;
    let is_temporary = stream.owner.as_deref() == Some(OWNER) && is_benchmark_stream(&stream.name);
    is_temporary.then(|| now.duration_since(created) > ABANDONED_AFTER)
}

/// It has the form of a FelixBenchmark's stream, which backups leave out.
fn new_name() -> String {
    benchmark_stream(&Uuid::new_v4().to_string())
}

async fn delete(api: &Client, name: &str) -> Result<(), Failure> {
    match api.delete_stream(name, OWNER, None).await {
        Err(error) if !error.is_not_found() => Err(Failure::from(error).context(&format!(
            "a temporary stream may be left; delete it with `felix streams delete {name}`"
        ))),
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_old_stream_of_this_command_is_abandoned() {
        for (name, owner, age_seconds, expected) in [
            (new_name(), OWNER, 3601, Some(true)),
            (new_name(), OWNER, 3600, Some(false)),
            (new_name(), "FelixStream/shop/bench", 3601, None),
            ("orders".to_owned(), OWNER, 3601, None),
        ] {
            let stream = Stream {
                name,
                owner: Some(owner.to_owned()),
                created_at: Timestamp::UNIX_EPOCH.to_string(),
                ..Stream::default()
            };
            let now = Timestamp::from_second(age_seconds).unwrap();
            assert_eq!(is_abandoned(&stream, now), expected, "{stream:?}");
        }
    }
}
