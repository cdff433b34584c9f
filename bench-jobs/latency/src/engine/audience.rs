//! Which subscriber is to get which record. Pure.

use super::keys::Keys;

/// How records are routed to subscribers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Routing {
    /// Each subscriber gets every record.
    Broadcast,
    /// Each record goes to one subscriber, in any order.
    Group,
    /// Records have random keys. Each goes to the one subscriber that reads its shard, in the order of its key.
    Keyed(Keys),
    /// The records of each publisher go to this many topics in turn, and the subscribers are spread over the topics.
    Topics(u64),
}

/// The subscribers of a run.
#[derive(Clone, Copy, Debug)]
pub struct Audience {
    /// How records are routed to them.
    pub routing: Routing,
    /// The subscribers that get records. With topics, those with higher numbers are idle: each has a topic without records.
    pub subscribers: usize,
    /// The subscribers in the pods before this one. Topics are dealt to the subscribers of all pods in turn.
    pub before: usize,
}

/// The topic of one subscriber.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Topic {
    /// Its number. Only those below `topics` get records.
    pub number: u64,
    topics: u64,
}

impl Audience {
    /// Subscribers that each get every record.
    pub const fn broadcast(subscribers: usize) -> Self {
        Self {
            routing: Routing::Broadcast,
            subscribers,
            before: 0,
        }
    }

    /// The topic of a subscriber, if there are topics.
    pub fn topic_of(&self, subscriber: usize) -> Option<Topic> {
        let Routing::Topics(topics) = self.routing else {
            return None;
        };
        let number = match subscriber.checked_sub(self.subscribers) {
            Some(idle) => topics + idle as u64,
            None => (self.before + subscriber) as u64 % topics,
        };
        Some(Topic { number, topics })
    }

    /// The deliveries that are due to all subscribers together, given the records of each publisher.
    pub fn deliveries(&self, published: &[u64]) -> u64 {
        let due = |subscriber| {
            let topic = self.topic_of(subscriber);
            published
                .iter()
                .map(move |&sent| topic.map_or(sent, |topic| topic.records_of(sent)))
        };
        (0..self.independent_readers()).flat_map(due).sum()
    }

    /// The number of positions in the stream that a publisher must wait for. A group has one.
    pub const fn independent_readers(&self) -> usize {
        match self.routing {
            Routing::Broadcast | Routing::Topics(_) => self.subscribers,
            Routing::Group | Routing::Keyed(_) => 1,
        }
    }
}

impl Topic {
    /// The position of a publisher's record among those in this topic; `None` if it belongs to another.
    pub(super) fn index_of(self, sequence: u64) -> Option<u64> {
        (sequence % self.topics == self.number).then(|| sequence / self.topics)
    }

    /// How many of a publisher's first `sent` records are in this topic.
    pub(super) fn records_of(self, sent: u64) -> u64 {
        if self.number < self.topics {
            sent.saturating_sub(self.number).div_ceil(self.topics)
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deliveries_follow_from_the_routing() {
        let due = |routing| {
            Audience {
                routing,
                subscribers: 4,
                before: 0,
            }
            .deliveries(&[7, 1])
        };
        assert_eq!(due(Routing::Broadcast), 32);
        assert_eq!(due(Routing::Group), 8);
        // Two subscribers have topic 0, with the records 0, 3 and 6 of one publisher and 0 of the other.
        assert_eq!(due(Routing::Topics(3)), 2 * 4 + 2 + 2);
    }

    #[test]
    fn a_pod_goes_on_with_the_topic_after_those_of_the_pods_before() {
        let audience = Audience {
            routing: Routing::Topics(3),
            subscribers: 2,
            before: 2,
        };
        assert_eq!(
            [0, 1].map(|subscriber| audience.topic_of(subscriber).unwrap().number),
            [2, 0]
        );
    }

    #[test]
    fn a_topic_counts_the_records_that_it_takes_and_an_idle_one_takes_none() {
        let audience = Audience {
            routing: Routing::Topics(3),
            subscribers: 4,
            before: 0,
        };
        for subscriber in 0..6 {
            let topic = audience.topic_of(subscriber).unwrap();
            for sent in 0..10 {
                let indices = (0..sent).filter_map(|sequence| topic.index_of(sequence));
                assert!(indices.eq(0..topic.records_of(sent)));
            }
            assert_eq!(topic.records_of(10) == 0, subscriber >= 4);
        }
    }
}
