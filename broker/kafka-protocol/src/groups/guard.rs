//! Which of its committed offsets guard an idle group against strangers.
//!
//! Rules name topics and not groups. So only its offsets tell whose an idle group is. But a group keeps them in topics that it has left,
//! and its application may lose the rights to those.

use std::collections::BTreeSet;

use super::{
    Groups,
    stored::{Key, encode_user},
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

    /// The topics to which a client needs the right, if the idle group has offsets in these.
    pub fn guarded_topics(
        self,
        committed: BTreeSet<String>,
        may_read: impl Fn(&str) -> bool,
    ) -> BTreeSet<String> {
        let is_admitted = match self {
            Self::Same => true,
            Self::Other => false,
            // A restore must not lock an application out because of a topic that it has left.
            Self::Unknown => committed.iter().any(|topic| may_read(topic)),
        };
        if is_admitted { BTreeSet::new() } else { committed }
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
    use crate::groups::tests::{GROUP, World};

    #[test]
    fn the_right_to_a_shared_topic_admits_no_stranger() {
        let committed = BTreeSet::from(["orders", "prices"].map(String::from));
        for (user, readable, expected) in [
            (LastUser::Other, "prices", &["orders", "prices"][..]),
            (LastUser::Unknown, "own", &["orders", "prices"]),
            (LastUser::Unknown, "prices", &[]),
            (LastUser::Same, "own", &[]),
        ] {
            let guarded = user.guarded_topics(committed.clone(), |topic| topic == readable);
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
