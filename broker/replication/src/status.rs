//! What a copy says about itself and its group.

use felix_wire::Term;

use crate::{Members, ReplicaId};

/// A copy at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// What it does.
    pub role: Role,
    /// The highest term that it has heard of.
    pub term: Term,
    /// The term of the last batch in its log.
    pub last_term: Term,
    /// The copy that it takes for the leader.
    pub leader: Option<ReplicaId>,
    /// Whether its disk has space and answers.
    pub can_write: bool,
    /// Whether it is a learner, and its disk has no space for it.
    pub is_full_learner: bool,
    /// All members, if it leads.
    pub replicas: Vec<Progress>,
    /// The members that are in force.
    pub members: Members,
    /// The number of the batch that has them, or 0 for the founders.
    pub members_index: u64,
    /// Whether it leads just the wanted copies, and each of them has noted that. No other copy is ever needed again then.
    pub is_membership_final: bool,
}

impl Status {
    /// Whether it leads a majority that has caught up, even without this copy.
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

/// What a copy does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Its log is being recovered or begun.
    Opening,
    /// It has the files of a former copy, and keeps them until a leader speaks to it.
    Waiting,
    /// It copies what a leader sends, or waits for one.
    Follower,
    /// It asks for votes.
    Candidate,
    /// It was elected.
    Leader,
    /// It has lost something that it had answered for, and needs a new id.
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
    /// Which one.
    pub id: ReplicaId,
    /// Whether it is a voter.
    pub votes: bool,
    /// How many committed offsets it lacks.
    pub lag: u64,
    /// Whether it answers, can write, and has what was committed a moment ago.
    pub has_caught_up: bool,
}

/// Whether a copy can lead, or why not. Each message says that of its sender.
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
