//! [`GroupBuilder`]: the settings of a member, their checks, and the joining of its group.

use std::{ops::RangeInclusive, sync::Arc, time::Duration};

use felix_wire::{
    ConfigureGroup, FilterError, GroupKind, GroupSettings, MemberId, RESPONDERS_GROUP, SlowPolicy,
    StreamName, SubscriptionName,
};
use tokio::sync::watch;

use super::{
    configure::configure,
    member::Member,
    session::JoinParams,
    shared::Shared,
    state::{Settings, State},
    tasks,
};
use crate::{
    client::Client,
    error::{GroupError, SubscribeError},
    route::Route,
    subscription::{Start, SubscribeBuilder},
};

/// Default for the records that a member holds unacknowledged. Ten members then reach a shard's limit of 10,000.
const MAX_IN_FLIGHT: usize = 1_000;

/// A shard has no more records in progress than this.
const MAX_KEYS_AT_ONCE: usize = 10_000;

/// Default for the time that a handler may take. It only has to end handlers that hang.
const ACK_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Default for the silence after which the brokers remove a member.
const SESSION_TIMEOUT: Duration = Duration::from_secs(3);
/// With a shorter session timeout, a member would be removed again and again. The brokers refuse a longer one.
const SESSION_TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_mins(30);

/// A builder for a [`Member`].
///
/// ```no_run
/// # use std::time::Duration;
/// # async fn example(client: felix_client::Client) -> Result<(), felix_client::SubscribeError> {
/// let member = client
///     .subscribe("orders")
///     .group("billing")
///     .ack_timeout(Duration::from_secs(30))
///     .dead_letters("orders-dead", 5)
///     .open()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct GroupBuilder {
    subscribe: SubscribeBuilder,
    group: String,
    is_responder: bool,
    is_ordered: bool,
    keys_at_once: usize,
    waits_for_deliver_at: bool,
    reports_shards: bool,
    max_in_flight: usize,
    ack_timeout: Duration,
    session_timeout: Duration,
    /// The dead-letter stream, and the attempts that a record gets before it goes there.
    dead_letters: Option<(String, u32)>,
}

impl SubscribeBuilder {
    /// Joins a consumer group, whose members share the stream's records. The first member creates the group, with its
    /// [`start`](Self::start), [`policy`](Self::policy) and [`window_bytes`](Self::window_bytes).
    ///
    /// A name has 1 to 63 ASCII letters, digits, `.`, `_` and `-`, and begins and ends with a letter or a digit.
    pub fn group(self, name: &str) -> GroupBuilder {
        GroupBuilder {
            subscribe: self,
            group: name.to_owned(),
            is_responder: false,
            is_ordered: false,
            keys_at_once: 1,
            waits_for_deliver_at: true,
            reports_shards: false,
            max_in_flight: MAX_IN_FLIGHT,
            ack_timeout: ACK_TIMEOUT,
            session_timeout: SESSION_TIMEOUT,
            dead_letters: None,
        }
    }
}

impl GroupBuilder {
    pub(crate) fn responder(client: &Client, stream: &str) -> Self {
        Self {
            is_responder: true,
            ..client
                .subscribe(stream)
                .start(Start::Latest)
                .group(RESPONDERS_GROUP)
        }
    }

    /// Where the group begins if it is new (earliest unless set).
    #[must_use]
    pub fn start(mut self, start: Start) -> Self {
        self.subscribe = self.subscribe.start(start);
        self
    }

    /// What happens when a new group of a memory stream is slower than the publishers. The default is the stream's policy.
    #[must_use]
    pub fn policy(mut self, policy: SlowPolicy) -> Self {
        self.subscribe = self.subscribe.policy(policy);
        self
    }

    /// How far a new group of a memory stream may fall behind before the policy acts, in bytes. The default is the stream's window.
    #[must_use]
    pub fn window_bytes(mut self, bytes: u64) -> Self {
        self.subscribe = self.subscribe.window_bytes(bytes);
        self
    }

    /// Keeps the records of each shard, and so of each key, in order: the group has one job of a shard in progress at a time. A
    /// failing record holds up its shard until it is acknowledged or a dead letter. All members must set this, unless the group
    /// is declared as an ordered one.
    #[must_use]
    pub fn ordered(mut self) -> Self {
        self.is_ordered = true;
        self
    }

    /// Lets a member of an [ordered](Self::ordered) group work on up to this many records of each shard at a time, but never on two
    /// with the same key (1 unless set). Then only each key keeps its order. Records without a key count as one key.
    ///
    /// A job that fails or is slow holds up only its own key, and the member keeps that key's later records meanwhile. The program has to
    /// run the jobs concurrently, up to [`max_in_flight`](Self::max_in_flight). The members of a group may differ in this setting.
    #[must_use]
    pub fn keys_at_once(mut self, keys: usize) -> Self {
        self.keys_at_once = keys.min(MAX_KEYS_AT_ONCE);
        self
    }

    /// Lets a member of an [ordered](Self::ordered) group wait for the time of a [scheduled](crate::Record::deliver_at) record, which is
    /// the default. The record holds up its shard until then, or with [`keys_at_once`](Self::keys_at_once) only its key.
    #[must_use]
    pub fn wait_for_deliver_at(mut self) -> Self {
        self.waits_for_deliver_at = true;
        self
    }

    /// Gives a member of an [ordered](Self::ordered) group [scheduled](crate::Record::deliver_at) records at once, for example to keep an
    /// audit of what was scheduled. Other groups always wait.
    #[must_use]
    pub fn ignore_deliver_at(mut self) -> Self {
        self.waits_for_deliver_at = false;
        self
    }

    /// Lets a member of an [ordered](Self::ordered) group tell when it gains or loses a shard. The program then has to call
    /// [`Member::next_shard_change`] in a loop, because the jobs of a shard wait until it has handled the gain.
    #[must_use]
    pub fn shard_changes(mut self) -> Self {
        self.reports_shards = true;
        self
    }

    /// Maximum number of records that the member holds, in progress and prefetched together (1,000 unless set). Below that, it
    /// prefetches only what it has recently processed in about 50 ms. With [`keys_at_once`](Self::keys_at_once), only the jobs in progress count.
    #[must_use]
    pub fn max_in_flight(mut self, records: usize) -> Self {
        self.max_in_flight = records;
        self
    }

    /// How long a job may take before it counts as failed, from when the program gets it (5 minutes unless set). See
    /// [`Job::extend`](crate::Job::extend).
    #[must_use]
    pub fn ack_timeout(mut self, timeout: Duration) -> Self {
        self.ack_timeout = timeout;
        self
    }

    /// How long the brokers wait for a heartbeat before they give the member's records to others (3 s unless set; 100 ms to 30 minutes).
    #[must_use]
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = timeout;
        self
    }

    /// Has the broker copy a record that has failed `max_attempts` times to `stream`, and then acknowledge it. The group stores this
    /// setting for all its members. If it has none, a failing record is redelivered for ever.
    ///
    /// The member needs the right to publish to `stream`. It fails to open if the group is declared with other values.
    ///
    /// `stream` must not be compacted, have a sync interval, or have a weaker class than the group's stream. Otherwise the member fails to
    /// open. If it becomes such a stream later, failed records stay in the group.
    ///
    /// The dead letter has the record's key, value, timestamp and headers. Its header `felix.dead-letter` adds a line of JSON with
    /// `stream`, `shard`, `incarnation`, `offset`, `group`, `attempts`, `reason`, and the time `failed_at`.
    /// If the record has 64 headers, the name and value of the last one follow that line instead, and `displaced_name_bytes` is
    /// the length of the name.
    #[must_use]
    pub fn dead_letters(mut self, stream: &str, max_attempts: u32) -> Self {
        self.dead_letters = Some((stream.to_owned(), max_attempts));
        self
    }

    /// Joins the group on every shard, within the delivery timeout. Shards other than 0 whose leader is unavailable are joined
    /// later; with the start `Latest`, it first waits 10 s for them. See
    /// [`Builder::ready_timeout`](crate::Builder::ready_timeout) for a stream that does not exist yet.
    pub async fn open(self) -> Result<Member, SubscribeError> {
        self.check()?;
        let SubscribeBuilder { client, stream, .. } = &self.subscribe;
        client.when_ready(stream, || self.open_once()).await
    }

    fn check(&self) -> Result<(), SubscribeError> {
        let subscribe = &self.subscribe;
        if !subscribe.patterns.is_empty() {
            return Err(FilterError::NotAllowed.into());
        }
        let conflicts = [
            (subscribe.name.is_some(), "group()", "name()"),
            (subscribe.shard.is_some(), "group()", "shard()"),
            (subscribe.position.is_some(), "group()", "resume()"),
            (
                subscribe.start.is_some_and(|start| start.last_records() > 0),
                "group()",
                "Start::Last",
            ),
            (subscribe.until_end, "group()", "until_end()"),
            (self.is_responder && self.is_ordered, "responder()", "ordered()"),
        ];
        if let Some((_, one, other)) = conflicts.into_iter().find(|(is_set, ..)| *is_set) {
            return Err(GroupError::Conflict { one, other }.into());
        }
        let zeros = [
            (self.max_in_flight == 0, "max_in_flight"),
            (self.keys_at_once == 0, "keys_at_once"),
            (self.ack_timeout.is_zero(), "ack_timeout"),
            (matches!(self.dead_letters, Some((_, 0))), "max_attempts"),
        ];
        if let Some((_, setting)) = zeros.into_iter().find(|(is_zero, _)| *is_zero) {
            return Err(GroupError::Zero { setting }.into());
        }
        subscribe.start.map_or(Ok(()), Start::check)?;
        if !SESSION_TIMEOUTS.contains(&self.session_timeout) {
            return Err(GroupError::SessionTimeout.into());
        }
        if !self.is_responder && self.group == RESPONDERS_GROUP {
            return Err(GroupError::ReservedName.into());
        }
        match &self.dead_letters {
            Some((stream, _)) if *stream == subscribe.stream => {
                let stream = stream.clone();
                Err(GroupError::DeadLetterLoop { stream }.into())
            }
            _ => Ok(()),
        }
    }

    /// Fails if the member has settings that only an ordered group has.
    fn kind(&self, group: &GroupSettings) -> Result<GroupKind, GroupError> {
        if self.is_ordered || group.is_ordered {
            Ok(GroupKind::Ordered)
        } else if self.reports_shards {
            Err(GroupError::Conflict {
                one: "a group without ordered()",
                other: "shard_changes()",
            })
        } else if self.keys_at_once > 1 {
            Err(GroupError::KeysWithoutOrder)
        } else if self.is_responder {
            Ok(GroupKind::Responders)
        } else {
            Ok(GroupKind::Shared)
        }
    }

    fn wanted(&self) -> Result<ConfigureGroup, SubscribeError> {
        let dead_letters = match &self.dead_letters {
            Some((stream, attempts)) => Some((StreamName::new(stream)?, *attempts)),
            None => None,
        };
        Ok(ConfigureGroup {
            stream: StreamName::new(&self.subscribe.stream)?,
            group: SubscriptionName::new(&self.group).map_err(|_| GroupError::Name {
                name: self.group.clone(),
            })?,
            resumes: false,
            is_ordered: self.is_ordered,
            dead_letters,
        })
    }

    async fn open_once(&self) -> Result<Member, SubscribeError> {
        let client = &self.subscribe.client;
        let wanted = self.wanted()?;
        let layout = client.links().describe(&wanted.stream).await?;
        let shards = layout.shards();
        let routes = Route::to_shards(client.links(), &layout.metadata);
        let group = configure(client, &routes[0], &wanted).await?;
        let kind = self.kind(&group)?;
        let settings = Settings {
            is_ordered: kind == GroupKind::Ordered,
            keys_at_once: self.keys_at_once,
            waits_for_deliver_at: self.waits_for_deliver_at,
            reports_shards: self.reports_shards,
            max_in_flight: self.max_in_flight,
            group,
            ack_timeout: self.ack_timeout,
            session_timeout: self.session_timeout,
            close_timeout: client.delivery_timeout(),
        };
        let shared = Arc::new(Shared::new(State::new(settings, shards), shards, kind));
        // From here on, dropping the member ends its tasks.
        let member = Member::new(shared.clone());
        let params = JoinParams {
            links: client.links().clone(),
            stream: wanted.stream.clone(),
            layout: watch::Sender::new(Arc::new(layout)),
            first_shards: shards,
            group: wanted.group.clone(),
            kind,
            member: MemberId(rand::random()),
            start: self.subscribe.start.unwrap_or(Start::Earliest).into(),
            policy: self.subscribe.policy,
            window: self.subscribe.window,
            settings,
            wanted,
            delivery_timeout: client.delivery_timeout(),
        };
        tasks::start(shared, params, routes).await?;
        Ok(member)
    }
}
