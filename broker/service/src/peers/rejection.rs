//! Why a broker rejects a link from another. The code tells the rejected broker what to do, and the text is for people.

use felix_catalogue::Release;
use felix_catalogue_raft::UntrustedDisk;
use serde::{Deserialize, Serialize};

/// Why a broker's hello is rejected.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct PeerRejection {
    pub(crate) reason: String,
    /// The fault lies with its data directory, so it has to stop serving.
    pub(crate) is_final: bool,
    pub(crate) code: RejectionCode,
}

/// The reasons that the rejected broker acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RejectionCode {
    /// It has dialled its own address.
    Itself,
    /// It was removed from the cluster.
    Removed,
    /// Its data directory is an older copy.
    Restored,
    /// Any other reason, including the codes of later versions.
    #[serde(other)]
    Other,
}

impl PeerRejection {
    pub(crate) fn itself() -> Self {
        let reason = "this is the broker itself, and join has led to no other";
        Self::new(RejectionCode::Itself, reason, false)
    }

    pub(crate) fn removed() -> Self {
        let reason = "the broker was removed from the cluster; move the data directory aside, so that it joins as a new one";
        Self::new(RejectionCode::Removed, reason, true)
    }

    /// It is temporary, because the older broker has to go on serving.
    pub(crate) fn too_old(name: &str) -> Self {
        let (previous, current) = (Release::PREVIOUS, Release::CURRENT);
        Self::temporary(&format!(
            "broker {name} is older than {previous}, or holds its formats below that; give the upgraded broker its former release and hold again, and first roll all brokers to {previous} with hold_formats_at (spec.holdFormatsAt in Kubernetes) at {previous}; or stop all brokers, and start them with {current} and that hold or none"
        ))
    }

    /// The rejected broker goes on, and dials again later.
    pub(crate) fn temporary(reason: &str) -> Self {
        Self::new(RejectionCode::Other, reason, false)
    }

    /// The rejected broker stops serving.
    pub(crate) fn permanent(reason: &str) -> Self {
        Self::new(RejectionCode::Other, reason, true)
    }

    fn new(code: RejectionCode, reason: &str, is_final: bool) -> Self {
        Self {
            reason: reason.to_owned(),
            is_final,
            code,
        }
    }
}

impl From<UntrustedDisk> for PeerRejection {
    fn from(distrust: UntrustedDisk) -> Self {
        let code = match distrust {
            UntrustedDisk::RolledBack { .. } => RejectionCode::Restored,
            UntrustedDisk::Duplicate => RejectionCode::Other,
        };
        Self::new(code, &distrust.to_string(), true)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(message: Value) -> PeerRejection {
        serde_json::from_value(message).unwrap()
    }

    #[test]
    fn a_code_counts_whatever_the_text_says() {
        let code = |reason, code| read(json!({"reason": reason, "is_final": true, "code": code})).code;
        assert_eq!(code("new words", "Removed"), RejectionCode::Removed);
        assert_eq!(code("removed", "OfALaterVersion"), RejectionCode::Other);
        assert_eq!(json!(PeerRejection::removed())["code"], "Removed");
    }
}
