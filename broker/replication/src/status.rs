//! The status that a replica reports about itself and its group.

use felix_wire::Term;

use crate::{Members, ReplicaId};

/// The status of a replica at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Its role.
    pub role: Role,
    /// The highest term that it has seen.
    pub term: Term,
    /// The term of the last batch in its log.
    pub last_term: Term,
    /// The leader, as far as it knows.
    pub leader: Option<ReplicaId>,
    /// Whether its disk has free space, and neither hangs nor has failed.
    pub can_write: bool,
    /// Whether it is a learner, and its disk has no space for it.
    pub is_full_learner: bool,
    /// The progress of all members, if it leads.
    pub replicas: Vec<Progress>,
    /// The members as of the last applied change.
    pub members: Members,
    /// The log index of the batch with these members, or 0 for the initial members.
    pub members_index: u64,
    /// Whether it leads exactly the wanted replicas, and each has that change in its hard state. No other replica is ever needed again
    /// then.
    pub is_membership_final: bool,
}

impl Status {
    /// Whether it leads a majority that has caught up, even without the replica `spared`.
    pub fn can_spare(&self, spared: ReplicaId) -> bool {
        self.members.are_majority(|id| {
            id != spared
                && self
                    .replicas
                    .iter()
                    .any(|replica| replica.id == id && replica.has_caught_up)
        })
    }
}

/// The role of a replica in its Raft group, or the reason why it is not in the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Its log is being recovered or reset.
    Opening,
    /// It has the files of a former replica, and keeps them until a leader sends it a message.
    Waiting,
    /// It appends what a leader sends, or waits for a leader.
    Follower,
    /// It asks for votes.
    Candidate,
    /// It was elected.
    Leader,
    /// It has lost a batch or a vote that it had acknowledged, and needs a new id.
    Lost,
    /// Its log has failed. It is silent until the broker restarts.
    Failed,
    /// It has committed batches that the leader lacks. It is silent until the broker restarts, and keeps its id and so its files,
    /// which may be the only ones with those batches.
    Diverged,
}

/// A member as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The member.
    pub id: ReplicaId,
    /// Whether it is a voter.
    pub votes: bool,
    /// How many committed offsets it lacks.
    pub lag: u64,
    /// Whether it responds, can write, and has what was committed a moment ago.
    pub has_caught_up: bool,
}

/// Whether a replica can lead, or why not. Each message carries the health of its sender.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Health {
    #[default]
    Healthy,
    /// Its broker is about to stop.
    Retired,
    Full,
    Hung,
    Failed,
}

impl Health {
    pub(crate) const ALL: [Self; 5] = [Self::Healthy, Self::Retired, Self::Full, Self::Hung, Self::Failed];

    pub(crate) const fn can_write(self) -> bool {
        matches!(self, Self::Healthy | Self::Retired)
    }
}
