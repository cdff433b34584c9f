//! Finds damage to the small files of a data directory, and names the remedy. It changes nothing. All functions block.

use std::{fs, path::Path};

use super::{
    ADMIN, CATALOGUE, CLUSTER, DataDirError, IDENTITY, Identity, KEY_BYTES, KEY_FILES, KEYS, LOGS,
    RESET_TABLE, TLS, TOKEN, renewal::has_logs,
};
use crate::base::{
    data_dir::GROUP,
    tls::{CA_FILE, CA_KEY_FILE},
};

/// All damage that this module knows of.
pub(crate) fn find_all(directory: &Path) -> Vec<DataDirError> {
    let is_alone = !directory.join(CLUSTER).exists();
    let keys = KEY_FILES.map(|name| key(directory, name));
    let others = [
        identity(directory),
        catalogue(directory, is_alone),
        token(directory),
        own_ca(directory),
        logs(directory),
    ];
    others.into_iter().chain(keys).filter_map(Result::err).collect()
}

/// Whether the directory has the catalogue of a cluster.
pub(crate) fn is_member(directory: &Path) -> bool {
    directory.join(CLUSTER).join(GROUP).exists()
}

/// A member of a cluster must not take a new id, because its votes and shards belong to the old one.
pub(super) fn identity(directory: &Path) -> Result<(), DataDirError> {
    let path = directory.join(IDENTITY);
    let is_missing = !path.exists();
    let problem = match fs::read(&path).map(|bytes| serde_json::from_slice::<Identity>(&bytes)) {
        Ok(Err(_)) => "damaged",
        Err(_) if is_missing && (is_member(directory) || directory.join(CATALOGUE).exists()) => "missing",
        Ok(Ok(_)) | Err(_) => return Ok(()),
    };
    let remedy = if is_member(directory) {
        r#"restore it from a copy, or write {"format":1,"clusterId":"...","brokerId":"..."} there, with the ids that the admin API of a peer shows"#
    } else {
        "a start without that file makes it again"
    };
    Err(damaged(&path, problem, remedy))
}

/// Without its catalogue a broker would start with no streams and no access rules. A member of a cluster keeps its catalogue in another file.
pub(crate) fn catalogue(directory: &Path, starts_alone: bool) -> Result<(), DataDirError> {
    let path = directory.join(CATALOGUE);
    if path.exists() {
        return Ok(());
    }
    if is_member(directory) {
        let refusal = damaged(
            &path,
            "missing",
            "this broker has peers, so set peer_ca, peer_cert and peer_key",
        );
        return if starts_alone { Err(refusal) } else { Ok(()) };
    }
    // A broker without peers makes this file after its catalogue.
    let has_served_alone =
        starts_alone && directory.join(RESET_TABLE).exists() && !directory.join(CLUSTER).exists();
    if has_served_alone || has_logs(directory).unwrap_or(false) {
        let remedy = "restore it from a copy, or move the data directory aside to begin without streams";
        return Err(damaged(&path, "missing", remedy));
    }
    Ok(())
}

fn key(directory: &Path, name: &str) -> Result<(), DataDirError> {
    let path = directory.join(KEYS).join(name);
    let problem = match fs::read(&path) {
        Ok(bytes) if as_key(&bytes).is_none() => "damaged",
        Err(_) if directory.join(KEYS).exists() && !path.exists() => "missing",
        Ok(_) | Err(_) => return Ok(()),
    };
    Err(damaged(&path, problem, "the next start makes a new key"))
}

/// `None` for a wrong length, and for a key of zeros, which anybody could guess.
pub(super) fn as_key(bytes: &[u8]) -> Option<[u8; KEY_BYTES]> {
    bytes.try_into().ok().filter(|key| *key != [0; KEY_BYTES])
}

pub(super) fn token(directory: &Path) -> Result<(), DataDirError> {
    let path = directory.join(ADMIN).join(TOKEN);
    if fs::read(&path).is_ok_and(|bytes| bytes.iter().all(|byte| *byte == 0)) {
        return Err(damaged(
            &path,
            "damaged",
            "remove it, and the next start makes a new token",
        ));
    }
    Ok(())
}

/// Checks the broker's own CA. A missing key is not replaced, because no client could connect with a new key under the old certificate.
pub(super) fn own_ca(directory: &Path) -> Result<(), DataDirError> {
    const REMEDY: &str = "restore it from a copy, or remove its folder and give clients the new ca.crt";
    let [key, certificate] = [CA_KEY_FILE, CA_FILE].map(|name| directory.join(TLS).join(name));
    if certificate.exists() && !key.exists() {
        return Err(damaged(&key, "missing", REMEDY));
    }
    for path in [key, certificate] {
        // The first and the last line of PEM each have ten dashes.
        if fs::read(&path).is_ok_and(|bytes| bytes.split(|byte| *byte == b'-').count() <= 20) {
            return Err(damaged(&path, "damaged", REMEDY));
        }
    }
    Ok(())
}

/// A link to a disk that is not mounted looks like a missing folder.
pub(crate) fn logs(directory: &Path) -> Result<(), DataDirError> {
    let path = directory.join(LOGS);
    match fs::read_link(&path) {
        Ok(target) if !path.exists() => {
            let problem = format!("a link to {}, which is missing", target.display());
            Err(damaged(&path, &problem, "mount or restore that folder"))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

pub(crate) fn damaged(path: &Path, problem: &str, remedy: &str) -> DataDirError {
    DataDirError::Damaged {
        path: path.to_owned(),
        reason: format!("it is {problem}; {remedy}"),
    }
}
