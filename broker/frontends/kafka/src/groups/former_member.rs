//! Keeps a consumer that has lost its membership from committing its former positions over the offsets of a restore.
//!
//! aiokafka then commits once more without its id, and retries that for as long as a topic is missing. The fence of a group stops that
//! only at a coordinator that has known the member, which that of a new cluster has not. Only the connection tells such a commit from
//! that of a tool which resets offsets.

use std::{sync::Mutex, time::Duration};

use felix_broker_service::fatal;
use felix_catalogue::Catalogue;
use felix_kafka_protocol::{
    ErrorCode,
    messages::{member::Membership, offset_commit::OffsetCommitRequest},
};
use tokio::time::Instant;

/// The usual session timeout. A consumer that commits without an id after this time assigns its partitions itself.
const TIME_TO_REJOIN: Duration = Duration::from_secs(45);

/// When the client of a connection was last told that its membership has ended.
#[derive(Default)]
pub(crate) struct FormerMember(Mutex<Option<Instant>>);

impl FormerMember {
    /// Takes the outcome of a heartbeat or a commit.
    pub(super) fn note(&self, membership: &Membership, outcome: Result<(), ErrorCode>) {
        let has_ended = matches!(
            outcome,
            Err(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)
        );
        if has_ended && membership.generation >= 0 {
            *self.0.lock().unwrap_or_else(fatal::poisoned) = Some(Instant::now());
        }
    }

    /// Whether this is a former member's commit without an id, in a topic that was restored or may yet be.
    pub(super) fn may_undo_restore(&self, commit: &OffsetCommitRequest, catalogue: &Catalogue) -> bool {
        let ended_at = *self.0.lock().unwrap_or_else(fatal::poisoned);
        let mut streams = commit
            .topics
            .iter()
            .map(|topic| catalogue.streams().get(topic.name.as_str()));
        commit.membership.generation < 0
            && ended_at.is_some_and(|time| time.elapsed() < TIME_TO_REJOIN)
            && streams.any(|stream| stream.is_none_or(|stream| stream.restored_at_ms().is_some()))
    }
}
