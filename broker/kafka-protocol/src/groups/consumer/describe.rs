//! A group of the consumer protocol as tools see it.

use std::collections::BTreeMap;

use super::{ConsumerGroup, Topics, look_up, member::Member};
use crate::{
    TopicId,
    messages::{
        Topic,
        consumer_group_describe::{DescribedConsumer, DescribedConsumerGroup},
        consumer_group_heartbeat::by_topic,
        member::MemberRef,
    },
};

impl ConsumerGroup {
    pub(in crate::groups) fn state(&self) -> &'static str {
        let is_stable = |member: &Member| member.epoch == self.epoch && member.has_reached_target();
        if !self.has_members() {
            "Empty"
        } else if self.assignment_epoch != self.epoch {
            "Assigning"
        } else if self.members.values().all(is_stable) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The group as ConsumerGroupDescribe shows it. Partitions of deleted topics are left out.
    pub fn describe(&self, topics: &dyn Topics) -> DescribedConsumerGroup {
        let subscribed = self.members.values().flat_map(|member| member.profile().topics());
        let names = BTreeMap::from_iter(
            look_up(subscribed, topics)
                .into_iter()
                .map(|(name, (id, _))| (id, name)),
        );
        let named = |(id, partitions): (TopicId, Vec<i32>)| {
            let name = names.get(&id)?.clone();
            Some((id, Topic { name, partitions }))
        };
        let members = self.members.iter().map(|(id, member)| {
            let profile = member.profile();
            DescribedConsumer {
                member: MemberRef {
                    member_id: id.clone(),
                    instance_id: profile.instance_id.clone(),
                },
                epoch: member.epoch,
                client_id: profile.client_id.clone(),
                client_host: profile.client_host.clone(),
                topic_names: profile.topic_names.iter().cloned().collect(),
                pattern: profile.pattern.clone(),
                assignment: by_topic(member.held()).into_iter().filter_map(named).collect(),
                target: by_topic(&member.target).into_iter().filter_map(named).collect(),
            }
        });
        DescribedConsumerGroup {
            state: self.state(),
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor: self.assignor().name(),
            members: members.collect(),
        }
    }
}
