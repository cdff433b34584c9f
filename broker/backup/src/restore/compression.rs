//! Restores a compressed stream where release 0.4.0 plays a part: the cluster may still have its formats, or it has made the backup.

use felix_admin::{BeginRestore, Restore};
use felix_wire::{Compression, ErrorCode};
use serde_json::Value;

use super::Target;
use crate::{Error, format::manifest::Entry};

const FIELD: &str = "compression";
const SMALLEST_SEGMENT_BYTES: u64 = 1 << 20;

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

/// If a shard of the backup is larger than its stream's limit explains, this returns a limit that keeps all records. Release 0.4.0 backs
/// up a compressed stream plain, and no field says which objects it has written.
pub(super) fn raised_retention_bytes(entry: &Entry) -> Option<u64> {
    let limit = entry.retention_bytes().filter(|_| !entry.is_compacted())?;
    // A log exceeds its limit by up to a segment, which has an eighth of it or else the smallest size.
    let explained = limit.saturating_add(limit / 4 + SMALLEST_SEGMENT_BYTES);
    let largest = entry.shards.iter().map(|shard| shard.bytes).max()?;
    // The log puts a frame around each batch.
    (largest > explained).then(|| largest.saturating_add(largest / 2))
}

/// A note for each way in which this module can make the `spec` of a stream differ from that of its backup.
pub(super) fn changes(entry: &Entry, spec: &Value) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(codec) = entry.spec[FIELD].as_str()
        && !has_codec(spec)
    {
        notes.push(format!(
            "it lacks its compression, which needs all brokers at 0.5.0 without held formats; once they are, update the stream with `--compression {codec}`"
        ));
    }
    if let Some(bytes) = raised_retention_bytes(entry)
        && spec["retention"]["bytes"] == bytes
    {
        notes.push(format!(
            "its retention.bytes is raised to {bytes}, because the backup has more than the former limit would keep; set that in any FelixStream too"
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::format::manifest::Shard;

    #[test]
    fn a_backup_that_is_far_beyond_its_limit_gets_more_retention_bytes() {
        const LIMIT: u64 = 8 << 20;
        for (bytes, expected) in [(4 * LIMIT, Some(6 * LIMIT)), (LIMIT + LIMIT / 8, None)] {
            let entry = Entry {
                spec: json!({ "retention": { "bytes": LIMIT } }),
                shards: vec![Shard {
                    bytes,
                    ..Shard::default()
                }],
                ..Entry::default()
            };
            assert_eq!(raised_retention_bytes(&entry), expected);
            let spec = json!({ "retention": { "bytes": expected.unwrap_or(LIMIT) } });
            assert_eq!(changes(&entry, &spec).len(), usize::from(expected.is_some()));
        }
    }
}
