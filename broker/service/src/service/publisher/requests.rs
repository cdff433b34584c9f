//! A publisher whose records are requests, and which gets their replies.

use std::time::Duration;

use felix_core::Requester;
use felix_wire::{RESPONDERS_GROUP, SubscriptionName};

use super::ShardPublisher;
use crate::shards::replies::Replies;

impl ShardPublisher {
    /// Makes the publisher a requester that waits this long for each reply.
    pub fn expect_replies(&mut self, timeout: Duration) {
        let group = SubscriptionName::new(RESPONDERS_GROUP).expect("the name is valid");
        self.shard.open_replies(&self.mailbox);
        self.requester = Some(Box::new(Requester {
            publisher: self.id,
            group,
            timeout,
        }));
    }

    /// The replies that have come; `None` unless it is a requester.
    pub fn replies(&self) -> Option<&Replies> {
        self.mailbox.replies()
    }

    /// Whether a further reply can come.
    pub fn is_owed_replies(&self) -> bool {
        let now = self.context.session_clock.now();
        self.requester
            .as_ref()
            .is_some_and(|requester| self.shard.owes_replies(requester, now))
    }

    /// While a requester is paused, the shard dispatches none of its requests.
    pub fn set_paused(&self, is_paused: bool) {
        if let Some(requester) = &self.requester {
            self.shard
                .set_requester_paused(requester, is_paused, self.context.session_clock.now());
        }
    }
}
