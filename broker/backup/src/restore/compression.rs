//! Restores a compressed stream where release 0.4.0 plays a part: the cluster may still have its formats, or it has made the backup.

use felix_admin::{BeginRestore, Restore};
use felix_wire::{Compression, ErrorCode};
use serde_json::Value;

use super::Target;
use crate::{Error, format::manifest::Entry};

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
            Error::Permanent(
                "the backup has compressed batches, which need all brokers at 0.5.0 or later; upgrade them, and remove hold_formats_at (spec.holdFormatsAt in Kubernetes)".to_owned(),
            )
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
pub(super) fn raised_retention_bytes(entry: &Entry) -> Option<u64> {
    let limit = entry.retention_bytes().filter(|_| has_codec(&entry.spec))?;
    // Later releases set this field for each shard with records.
    let of_0_4 = entry.shards.iter().filter(|shard| shard.first_copied.is_none());
    let largest = of_0_4.map(|shard| shard.bytes).max()?;
    // The log puts a frame around each batch.
    (largest > limit).then(|| largest.saturating_add(largest / 2))
}

/// A note for each way in which this module can make the `spec` of a stream differ from that of its backup.
pub(super) fn changes(entry: &Entry, spec: &Value) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(codec) = entry.spec[FIELD].as_str()
        && !has_codec(spec)
    {
        notes.push(format!(
            "it lacks its compression, which needs all brokers at 0.5.0 without held formats; once they are, set it with `streams update NAME --compression {codec}`"
        ));
    }
    if let Some(bytes) = raised_retention_bytes(entry)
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
    use crate::format::manifest::Shard;

    #[test]
    fn only_a_plain_backup_by_0_4_gets_more_retention_bytes() {
        for (codec, bytes, first_copied, expected) in [
            (Some("zstd"), 400, None, Some(600)),
            (Some("zstd"), 100, None, None),
            (Some("zstd"), 400, Some(0), None),
            (None, 400, None, None),
        ] {
            let entry = Entry {
                spec: json!({ "compression": codec, "retention": { "bytes": 100 } }),
                shards: vec![Shard {
                    bytes,
                    first_copied,
                    ..Shard::default()
                }],
                ..Entry::default()
            };
            assert_eq!(raised_retention_bytes(&entry), expected);
            let spec = json!({ "compression": codec, "retention": { "bytes": expected.unwrap_or(100) } });
            assert_eq!(changes(&entry, &spec).len(), usize::from(expected.is_some()));
        }
    }
}
