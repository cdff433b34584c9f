//! Which offsets of transactions a group accepts. Producers give up at several errors that consumers handle, so the rules differ from
//! those of other commits, as in Kafka.

use super::{Group, Groups, Now, Topics, stored::Key};
use crate::{ErrorCode, messages::member::Membership};

impl<W> Groups<W> {
    /// Adds the groups of which the table has nothing but offsets in open transactions, by the keys of those.
    pub fn load_pending<'a>(&mut self, keys: impl Iterator<Item = &'a [u8]>, now: Now) {
        for key in keys.filter_map(Key::decode) {
            // The former coordinator has admitted them.
            self.create(key.group, now, u64::MAX).ok();
        }
    }

    /// Decides whether a transaction may take offsets of these partitions, and creates the group if the producer names no member.
    pub fn admit_transactional_commit<'a>(
        &mut self,
        membership: &Membership,
        partitions: impl IntoIterator<Item = (&'a str, i32)>,
        topics: &dyn Topics,
        now: Now,
        room: u64,
    ) -> Result<(), ErrorCode> {
        // Producers from before KIP-447 do not know the member for which they commit. A consumer that assigns its own partitions may
        // have drawn an id without joining, so an id counts only in a group with members, as for other commits.
        let has_members = self.get(&membership.group_id).is_some_and(Group::has_members);
        let names_member =
            membership.generation >= 0 || (has_members && !membership.member.member_id.is_empty());
        if !names_member {
            self.create(&membership.group_id, now, room)?;
        }
        let group = self.groups.get_mut(&membership.group_id);
        let group = group.ok_or(ErrorCode::IllegalGeneration)?;
        match group {
            Group::Classic(group) => {
                if names_member || group.is_guarded(now) {
                    group.renew(membership, now)?;
                }
                if group.withholds_partitions {
                    return Err(ErrorCode::IllegalGeneration);
                }
            }
            Group::Consumer(group) if names_member => {
                let admitted = group.admit_commit(membership, now);
                match admitted.and_then(|()| group.check_committed(membership, partitions, topics)) {
                    Ok(()) => {}
                    Err(ErrorCode::UnknownMemberId) => return Err(ErrorCode::UnknownMemberId),
                    Err(_) => return Err(ErrorCode::IllegalGeneration),
                }
            }
            Group::Consumer(_) => {}
        }
        group.set_used_at(now.wall_ms);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        TopicId,
        groups::tests::{GROUP, World, ids, membership},
    };

    struct NoTopics;

    impl Topics for NoTopics {
        fn version(&self) -> u64 {
            0
        }

        fn find(&self, _: &str) -> Option<(TopicId, i32)> {
            None
        }
    }

    fn admit(world: &mut World, generation: i32, member_id: &str) -> Result<(), ErrorCode> {
        let sender = membership(generation, ids(member_id, None));
        world
            .groups
            .admit_transactional_commit(&sender, [("orders", 0)], &NoTopics, world.now, world.room)
    }

    #[test]
    fn a_consumer_that_has_an_id_without_joining_commits_while_the_group_has_no_members() {
        let mut world = World::new();
        assert_eq!(admit(&mut world, 1, "drawn"), Err(ErrorCode::IllegalGeneration));
        for group in ["missing", "empty"] {
            assert_eq!(admit(&mut world, -1, "drawn"), Ok(()), "{group}");
        }
        world.stable([None]);
        assert_eq!(admit(&mut world, -1, "drawn"), Err(ErrorCode::UnknownMemberId));
        assert_eq!(admit(&mut world, -1, ""), Ok(()));
        world
            .groups
            .admit_restore(GROUP, "orders", world.now, world.room)
            .unwrap();
        assert_eq!(
            admit(&mut world, -1, "drawn"),
            Err(ErrorCode::UnknownMemberId),
            "it is fenced"
        );
    }
}
