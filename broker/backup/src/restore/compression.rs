//! Restores a compressed stream where release 0.4.0 plays a part: the cluster may still have its formats, or it has made the backup.

use felix_admin::{BeginRestore, Restore};
use felix_wire::{Compression, ErrorCode};
use serde_json::Value;

use super::Target;
use crate::{
    Error, Store,
    format::manifest::Entry,
    plan::{coverage, origins::Section},
};

const FIELD: &str = "compression";

/// Begins the restore. If the cluster refuses the stream's codec, this removes it from the `request`, unless the backup has
/// compressed batches.
pub(super) async fn begin(
    target: &Target<'_>,
    entry: &Entry,
    request: &mut BeginRestore<Value>,
) -> Result<Restore, Error> {
    if entry.has_compressed_batches() {
        return begin_compressed(target, request).await.map_err(|error| {
            if !may_refuse_codec(&error) {
                return error;
            }
            needs_upgrade()
        });
    }
    match target.begin(request).await {
        Err(error) if has_codec(&request.spec) && may_refuse_codec(&error) => {
            if let Some(fields) = request.spec.as_object_mut() {
                fields.remove(FIELD);
            }
            target.begin(request).await
        }
        begun => begun,
    }
}

/// A cluster takes compressed batches if it takes a spec with a codec. So a stream that has lost its codec is tried with one first.
async fn begin_compressed(target: &Target<'_>, request: &BeginRestore<Value>) -> Result<Restore, Error> {
    if !has_codec(&request.spec) {
        let mut trial = BeginRestore {
            spec: request.spec.clone(),
            default_retention_bytes: request.default_retention_bytes,
            ends: request.ends.clone(),
        };
        trial.spec[FIELD] = Compression::Zstd.name().into();
        let tried = target.begin(&trial).await?;
        // If this fails, the next restore of the name takes over.
        let admin = &target.cluster.admin;
        admin
            .cancel_restore(target.name, Some(&tried.incarnation))
            .await
            .ok();
    }
    target.begin(request).await
}

/// Explains why a broker of 0.4.0 has refused an upload. The part of a backup up to `--until` may or may not have compressed batches.
pub(super) fn explain(error: Error) -> Error {
    if matches!(&error, Error::Admin(refusal) if refusal.is_unknown_codec()) {
        return needs_upgrade();
    }
    error
}

fn needs_upgrade() -> Error {
    Error::Permanent(
        "the backup has compressed batches, which need all brokers at 0.5.0 or later; upgrade them, and remove hold_formats_at (spec.holdFormatsAt in Kubernetes)".to_owned(),
    )
}

fn has_codec(spec: &Value) -> bool {
    !spec[FIELD].is_null()
}

/// A broker of 0.4.0 does not know the field. A later one refuses it while formats are held, or while another broker is older.
fn may_refuse_codec(error: &Error) -> bool {
    let Error::Admin(error) = error else {
        return false;
    };
    error.is_unknown_field(FIELD) || error.code() == Some(ErrorCode::UpgradeInProgress.name())
}

/// Release 0.4.0 backs up a compressed stream plain. If a shard has thus outgrown its limit, this returns one that keeps all records.
/// It lists the objects, because the size in a manifest is an estimate.
pub(super) async fn raised_retention_bytes(
    store: &Store,
    entry: &Entry,
    sections: &[Vec<Section>],
) -> Result<Option<u64>, Error> {
    let Some(limit) = entry.retention_bytes() else {
        return Ok(None);
    };
    let mut largest = 0_u64;
    for (shard, sections) in entry.shards.iter().zip(sections) {
        if shard.unpacked_below.is_none() {
            continue;
        }
        let mut bytes = 0;
        for section in sections {
            let objects = store.objects(&section.folder).await?;
            bytes += coverage::bytes(&objects, section.offsets.clone());
        }
        largest = largest.max(bytes);
    }
    Ok(limit_for(largest, limit))
}

/// A higher limit, if objects with these `bytes` exceed `limit`.
fn limit_for(bytes: u64, limit: u64) -> Option<u64> {
    // The log puts a frame around each batch.
    (bytes > limit).then(|| bytes.saturating_add(bytes / 2))
}

/// A note for each way in which this module can make the `spec` of a stream differ from that of its backup. `raised` is the result of
/// [`raised_retention_bytes`].
pub(super) fn changes(entry: &Entry, spec: &Value, raised: Option<u64>) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(codec) = entry.spec[FIELD].as_str()
        && !has_codec(spec)
    {
        notes.push(format!(
            "it lacks its compression, which needs all brokers at 0.5.0 without held formats; once they are, update the stream with `--compression {codec}`"
        ));
    }
    if let Some(bytes) = raised
        && spec["retention"]["bytes"] == bytes
    {
        notes.push(format!(
            "its retention.bytes is raised to {bytes}, because felix 0.4.0 has backed it up without compression; set that in any FelixStream too"
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unpacked_objects_get_more_retention_bytes_as_soon_as_they_exceed_the_limit() {
        for (bytes, expected) in [(0, None), (100, None), (102, Some(153))] {
            let raised = limit_for(bytes, 100);
            assert_eq!(raised, expected);
            let spec = json!({ "retention": { "bytes": raised.unwrap_or(100) } });
            let notes = changes(&Entry::default(), &spec, raised);
            assert_eq!(notes.len(), usize::from(expected.is_some()));
        }
    }
}
