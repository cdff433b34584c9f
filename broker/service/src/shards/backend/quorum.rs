//! The backend of a quorum stream's shard: a replica, which acknowledges a batch when Raft has committed it.

mod assignment;
mod host;

use std::collections::BTreeSet;

use felix_catalogue::{LeaderStatus, ReplicaStatus, Voters};
use felix_replication::{Driver, Replica, ReplicaId, Role};
use felix_wire::Offset;

pub(crate) use assignment::Assignment;
pub(crate) use host::BrokerHost;

#[derive(Debug)]
pub(crate) struct QuorumBackend {
    pub(crate) driver: Driver<BrokerHost>,
    assignment: Assignment,
}

impl QuorumBackend {
    /// `replica` was made with the placement of `assignment`.
    pub(crate) fn new(replica: Replica, host: BrokerHost, assignment: Assignment) -> Self {
        Self {
            driver: Driver::new(replica, host),
            assignment,
        }
    }

    /// Takes what the catalogue says now.
    pub(crate) fn assign(&mut self, assignment: Assignment) {
        if self.assignment != assignment {
            self.driver.place(assignment.placement());
            self.assignment = assignment;
        }
    }

    /// The brokers that have the other replicas.
    pub(crate) fn other_brokers(&self) -> Vec<u64> {
        let Assignment { own, replicas, .. } = &self.assignment;
        let others = replicas.all().filter(|replica| replica.id != own.0);
        others.map(|replica| replica.broker).collect()
    }

    pub(super) fn links_are_behind(&self) -> bool {
        let brokers = self.assignment.replicas.all().map(|replica| replica.broker);
        !self.driver.host().context.replication.any_keeps_up(brokers)
    }

    /// What the rebalancer is told about this replica, whose log ends at `end`. `None` while the log is being opened.
    pub(crate) fn status(&self, end: Offset) -> Option<ReplicaStatus> {
        let replica = self.driver.replica();
        let own = self.assignment.own;
        let status = replica.status();
        let ids = |replicas: &BTreeSet<ReplicaId>| replicas.iter().map(|id| id.0).collect();
        let caught_up = status.replicas.iter().filter(|progress| progress.has_caught_up);
        (status.role != Role::Opening).then(|| ReplicaStatus {
            id: own.0,
            changed: self.assignment.replicas.changed,
            is_lost: status.role == Role::Lost,
            has_failed: matches!(status.role, Role::Failed | Role::Diverged),
            is_full_learner: status.is_full_learner,
            last_term: status.last_term.0,
            next_offset: end.0,
            // If the members lack this replica, the log is that of a former one, or has not reached the batch that adds this one.
            voters: status.members.all().any(|id| id == own).then(|| Voters {
                since: status.members_index,
                current: ids(&status.members.voters),
                outgoing: ids(&status.members.outgoing),
            }),
            leader_status: replica.serving_term().map(|_| LeaderStatus {
                voters: ids(&status.members.voters),
                outgoing: ids(&status.members.outgoing),
                learners: ids(&status.members.learners),
                caught_up: caught_up.map(|progress| progress.id.0).collect(),
                is_applied: status.is_membership_final,
                lag_records: status
                    .replicas
                    .iter()
                    .map(|progress| progress.lag)
                    .max()
                    .unwrap_or(0),
            }),
        })
    }
}
