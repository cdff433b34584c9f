//! Finds the clients behind the members that hold jobs, so that a list of jobs names them as the list of clients does.

use std::collections::HashMap;

use felix_admin::{Job, JobHolder};
use felix_wire::{StreamName, SubscriptionName};
use tokio::task;

use super::Session;
use crate::auth::{report::Detail, sessions::Sessions};

impl Sessions {
    /// Completes the holders of these jobs. A shard's leader has a session of each connected member, also of a forwarded one.
    pub(crate) async fn name_holders(&self, stream: &StreamName, group: &SubscriptionName, jobs: &mut [Job]) {
        let mut holders = HashMap::<_, Vec<_>>::new();
        for holder in jobs.iter_mut().filter_map(|job| job.holder.as_mut()) {
            holders.entry(holder.member.clone()).or_default().push(holder);
        }
        for session in self.all() {
            if holders.is_empty() {
                return;
            }
            for named in session.members_of(stream, group) {
                for holder in holders.remove(&named.member).into_iter().flatten() {
                    holder.clone_from(&named);
                }
            }
            task::consume_budget().await;
        }
    }
}

impl Session {
    /// One for each shard that its members of the group have open.
    fn members_of(&self, stream: &StreamName, group: &SubscriptionName) -> Vec<JobHolder> {
        let state = self.state.lock();
        let members = state.open.values().filter_map(|open| match &open.detail {
            Some(Detail::Member(name, id)) if name == group && open.stream == *stream => Some(id),
            Some(_) | None => None,
        });
        let named = members.map(|id| {
            let client = self.identify(&state.token);
            JobHolder {
                member: format!("{:032x}", id.0),
                who: client.who,
                pod: client.pod,
                address: Some(client.address.to_string()),
                agent: Some(client.agent),
            }
        });
        named.collect()
    }
}
