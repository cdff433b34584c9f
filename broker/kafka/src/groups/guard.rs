//! Which of its committed offsets guard an idle group against strangers.
//!
//! Rules name topics and not groups. So only its offsets tell whose an idle group is. But a group keeps them in topics that it has left,
//! and its application may lose the rights to those.

use std::collections::BTreeSet;

use super::{
    Groups,
    stored::{Commit, Key, encode_user},
};

/// Who has last joined a group, or committed in it without being a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastUser {
    /// The identity of the client that asks.
    Same,
    /// Another identity.
    Other,
    /// The group was restored, or was last used with an older release or without tokens.
    Unknown,
}

impl LastUser {
    /// Compares the value at [`Key::of_user`] with a client's identity.
    pub fn of(stored: Option<&[u8]>, identity: &str) -> Self {
        match stored {
            Some(value) if value == encode_user(identity) => Self::Same,
            Some(_) => Self::Other,
            None => Self::Unknown,
        }
    }

    /// The topics to which a client needs the right, if the idle group has these commits by topic.
    pub fn guarded_topics(
        self,
        commits: Vec<(String, Commit)>,
        may_read: impl Fn(&str) -> bool,
    ) -> BTreeSet<String> {
        let is_admitted = match self {
            Self::Same => true,
            Self::Other => false,
            // The times of restored commits do not tell which topic the group has read last.
            Self::Unknown => commits.iter().any(|(topic, _)| may_read(topic)),
        };
        if is_admitted {
            return BTreeSet::new();
        }
        // The coordinator itself commits 0 in added partitions, also in a topic that the group has left.
        let recency = |commit: &Commit| (commit.committed.offset != 0, commit.time_ms);
        let newest = commits.iter().map(|(_, commit)| recency(commit)).max();
        let last = commits
            .into_iter()
            .filter(|(_, commit)| Some(recency(commit)) == newest);
        last.map(|(topic, _)| topic).collect()
    }
}

impl<W> Groups<W> {
    /// Has the last user of a group stored, if the group exists.
    pub fn set_last_user(&mut self, group_id: &str, identity: &str) {
        if self.groups.contains_key(group_id) {
            self.queue(group_id, Key::of_user(group_id), encode_user(identity));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        groups::{
            stored::StreamStamp,
            tests::{GROUP, World},
        },
        messages::offset_commit::CommittedOffset,
    };

    fn commit((topic, offset, time_ms): (&str, i64, i64)) -> (String, Commit) {
        let commit = Commit {
            committed: CommittedOffset {
                offset,
                metadata: String::new(),
            },
            time_ms,
            stream: StreamStamp {
                created_at_ms: 0,
                catalogue_version: 0,
            },
        };
        (topic.to_owned(), commit)
    }

    #[test]
    fn the_topics_of_the_last_commit_guard_a_group_against_others() {
        let commits = [
            ("left", 5, 10),
            ("left", 0, 30),
            ("orders", 7, 20),
            ("prices", 1, 20),
        ]
        .map(commit);
        for (user, readable, expected) in [
            (LastUser::Other, "left", &["orders", "prices"][..]),
            (LastUser::Unknown, "own", &["orders", "prices"]),
            (LastUser::Unknown, "left", &[]),
            (LastUser::Same, "own", &[]),
        ] {
            let guarded = user.guarded_topics(commits.to_vec(), |topic| topic == readable);
            assert_eq!(Vec::from_iter(guarded), expected, "{user:?} {readable}");
        }
    }

    #[test]
    fn the_last_user_is_stored_beside_the_members_and_the_team() {
        let mut world = World::new();
        let [member] = world.stable([None]);
        world.groups.charge(GROUP, Some("shop"));
        for group_id in [GROUP, "missing"] {
            world.groups.set_last_user(group_id, "ann");
        }
        world.answers();
        world.fail_over();
        let stored = world.table.get(&b"\x07billing\x00\xff"[..]).map(Vec::as_slice);
        assert_eq!(stored, Some(&b"\x06ann"[..]));
        assert_eq!(
            ["ann", "bob"].map(|identity| LastUser::of(stored, identity)),
            [LastUser::Same, LastUser::Other]
        );
        assert_eq!(
            (world.groups.count(), world.groups.team_of(GROUP)),
            (1, Some("shop"))
        );
        assert_eq!(world.groups.heartbeat(&member, world.now), Ok(()));
    }
}
