//! Why a broker rejects a link from another. The code tells the rejected broker what to do, and the text is for people.
//!
//! Brokers of 0.2.0 know no code and compare three texts instead. These texts must not change while such a broker can be a peer.

use felix_catalogue_raft::UntrustedDisk;
use serde::{Deserialize, Serialize};

const ITSELF: &str = "this is the broker itself, and join has led to no other";
const REMOVED: &str =
    "the broker was removed from the cluster; move the data directory aside, so that it joins as a new one";

/// Why a broker's hello is rejected.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct PeerRejection {
    pub(crate) reason: String,
    /// The fault lies with its data directory, so it has to stop serving.
    pub(crate) is_final: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<RejectionCode>,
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
        Self::new(RejectionCode::Itself, ITSELF, false)
    }

    pub(crate) fn removed() -> Self {
        Self::new(RejectionCode::Removed, REMOVED, true)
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
            code: Some(code),
        }
    }

    /// The code that was sent, or the one that a text of 0.2.0 stands for.
    pub(crate) fn code(&self) -> RejectionCode {
        self.code.unwrap_or_else(|| match self.reason.as_str() {
            ITSELF => RejectionCode::Itself,
            REMOVED => RejectionCode::Removed,
            reason if reason.starts_with(UntrustedDisk::ROLLED_BACK) => RejectionCode::Restored,
            _ => RejectionCode::Other,
        })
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
        let code = |reason, code| read(json!({"reason": reason, "is_final": true, "code": code})).code();
        assert_eq!(code("new words", "Removed"), RejectionCode::Removed);
        assert_eq!(code(REMOVED, "OfALaterVersion"), RejectionCode::Other);
        assert_eq!(json!(PeerRejection::removed())["code"], "Removed");
    }
}
