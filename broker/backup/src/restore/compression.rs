//! Restores a compressed stream into a cluster that may still have the formats of release 0.4.0.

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

/// A note if [`begin`] has removed the codec from the `spec`.
pub(super) fn note(entry: &Entry, spec: &Value) -> Option<String> {
    let codec = entry.spec[FIELD].as_str().filter(|_| !has_codec(spec))?;
    Some(format!(
        "it lacks its compression, which needs all brokers at 0.5.0 without held formats; once they are, update the stream with `--compression {codec}`"
    ))
}
