//! Kafka's groups and transactions while this broker leads their shard. Members are in memory, and committed offsets in the shard's table.
//!
//! A change of the table is decided and appended under the lock of the groups. So a commit that was admitted in one generation
//! never overwrites one of the next.

mod capacity;
mod share_members;
mod storage;
mod transactions;
mod users;

use std::{
    collections::BTreeSet,
    ops::Bound::{Included, Unbounded},
    sync::{Arc, Mutex},
    time::Duration,
};

use felix_admin::Restore;
use felix_broker_service::{
    BrokerContext, fatal,
    metrics::Limit,
    streams::Stream,
    table::{ControlStateError, ShardTable},
};
use felix_catalogue::Catalogue;
use felix_core::{Table, TableChange};
use felix_kafka_protocol::{
    ErrorCode, NANOS_PER_MILLI, groups,
    groups::{
        Answer, Now,
        stored::{Commit, Key, StreamStamp},
    },
    messages::{member::Membership, offset_commit::CommittedOffset},
    share,
    transactions::Transactions,
};
use felix_wire::MAX_STREAM_NAME_BYTES;
use tokio::{sync::oneshot, time::timeout};

use super::{CatalogueTopics, home};
use crate::metrics::KafkaMetrics;
use transactions::LoadedTransactions;
pub(crate) use users::namespace_of;

/// Timeout for a sync, as in Kafka. The client then looks for the coordinator again.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) type Waiter = oneshot::Sender<Answer>;
pub(crate) type Groups = groups::Groups<Waiter>;

/// A committed offset with its topic and partition.
pub(crate) type Offset = (String, i32, CommittedOffset);

pub(crate) struct CoordinatorState {
    context: Arc<BrokerContext>,
    pub(super) metrics: Arc<KafkaMetrics>,
    stream: String,
    table: ShardTable,
    /// `None` after [`Self::close`].
    groups: Mutex<Option<Groups>>,
    /// The last version of the catalogue whose [added partitions](super::added_partitions) have their commits. It is locked after `groups`.
    handled_version: Mutex<Option<u64>>,
    transactions: LoadedTransactions,
    /// It is locked after `groups`.
    share_members: Mutex<share::Members>,
}

impl CoordinatorState {
    /// Fails until the shard's log is recovered. Connections with a number below `next_connection` may be older than its leader.
    pub(super) fn load(
        context: &Arc<BrokerContext>,
        metrics: Arc<KafkaMetrics>,
        stream: &Stream,
        table: ShardTable,
        next_connection: u64,
    ) -> Result<Self, ControlStateError> {
        // The clone is decoded without the shard's lock.
        let entries = table.read(Clone::clone)?;
        let mut groups = Groups::load(entries.with_prefix(&[]), now(context));
        for (key, value) in entries.with_prefix(&[]) {
            if let Some(decoded) = Key::decode(key) {
                groups.count_entries(decoded.group, 0, Table::entry_bytes(key, value));
            }
        }
        let mut transactions = Transactions::load(entries.with_prefix(&[]), next_connection, now(context));
        if let Some(time) = context.restored_at() {
            transactions.fence_restored((time.0 / NANOS_PER_MILLI).cast_signed());
        }
        groups.load_pending(transactions.pending_offsets(&[]), now(context));
        table.count_loaded(0, groups.bytes() + transactions.bytes());
        tracing::info!(groups = groups.count(), "this broker coordinates Kafka's groups");
        Ok(Self {
            context: Arc::clone(context),
            metrics,
            stream: stream.name().to_string(),
            table,
            groups: Mutex::new(Some(groups)),
            handled_version: Mutex::new(None),
            transactions: LoadedTransactions::new(transactions),
            share_members: Mutex::default(),
        })
    }

    /// Whether this broker still leads the stream that stores the groups.
    pub(super) fn is_current(&self) -> bool {
        !self.table.has_ended() && home::name(&self.context.catalogue().current()) == Some(&self.stream)
    }

    /// Frees the groups. Members that wait are told to look for the coordinator.
    pub(super) fn close(&self) {
        if let Some(groups) = self.groups.lock().unwrap_or_else(fatal::poisoned).take() {
            self.table.count_loaded(groups.bytes(), 0);
            self.close_transactions();
            self.change_share_members(std::mem::take);
            self.metrics.groups_used.store(Arc::default());
        }
    }

    /// Reads or changes the groups, and then answers the members that need not wait any more.
    pub(crate) fn with_groups<T>(&self, change: impl FnOnce(&mut Groups, Now) -> T) -> Result<T, ErrorCode> {
        let mut groups = self.groups.lock().unwrap_or_else(fatal::poisoned);
        if !self.is_current() {
            return Err(ErrorCode::NotCoordinator);
        }
        let groups = groups.as_mut().ok_or(ErrorCode::NotCoordinator)?;
        let before = groups.bytes();
        let outcome = change(groups, now(&self.context));
        self.table.count_loaded(before, groups.bytes());
        for (waiter, answer) in groups.take_answers() {
            // Sending fails if the member's connection is closed. The member then stays until its session ends.
            waiter.send(answer).ok();
        }
        Ok(outcome)
    }

    /// Like [`Self::with_groups`], for a change that may create or enlarge one group. It gets the bytes by which that may grow. A group
    /// without a team counts for `team` from now on.
    pub(crate) fn with_room<T>(
        &self,
        group_id: &str,
        team: Option<&str>,
        change: impl FnOnce(&mut Groups, Now, u64) -> T,
    ) -> Result<T, ErrorCode> {
        self.with_groups(|groups, now| {
            // The members get half of the room, because their entries in the table need the other half.
            let room = self.room(groups, group_id, team) / 2;
            let outcome = change(groups, now, room);
            groups.charge(group_id, team);
            outcome
        })
    }

    pub(crate) fn group_ids(&self) -> Result<Vec<String>, ErrorCode> {
        self.with_groups(|groups, _| groups.iter().map(|(id, _)| id.to_owned()).collect())
    }

    /// Passes a JoinGroup or SyncGroup request to the groups through `ask`, and waits for its response. `ask` also gets the number of bytes
    /// by which the groups may grow. A group that has become stable is synced first, so that the next coordinator knows who has which
    /// partitions.
    pub(crate) async fn wait(
        &self,
        group_id: &str,
        team: Option<&str>,
        ask: impl FnOnce(&mut Groups, Waiter, Now, u64),
    ) -> Result<Answer, ErrorCode> {
        let (waiter, answer) = oneshot::channel();
        self.with_room(group_id, team, |groups, now, room| ask(groups, waiter, now, room))?;
        let answer = answer.await.map_err(|_| ErrorCode::NotCoordinator)?;
        if let Answer::Refused(error) = &answer {
            self.record_limit(error);
        }
        self.sync().await.map(|()| answer)
    }

    /// Waits until the groups are stored as they are now.
    pub(crate) async fn sync(&self) -> Result<(), ErrorCode> {
        self.sync_after(|_, _| Ok(true)).await
    }

    /// Stores offsets of streams that exist, and waits for their sync.
    pub(crate) async fn commit(
        &self,
        membership: &Membership,
        team: Option<&str>,
        offsets: &[Offset],
    ) -> Result<(), ErrorCode> {
        let group_id = &membership.group_id;
        self.change(group_id, |groups, now| {
            let room = self.room(groups, group_id, team);
            groups.admit_commit(membership, now, room)?;
            groups.charge(group_id, team);
            let catalogue = self.context.catalogue().current();
            if let Some(group) = groups.get(group_id).and_then(groups::Group::consumer) {
                let partitions = offsets.iter().map(|(topic, index, _)| (topic.as_str(), *index));
                group.check_committed(membership, partitions, &CatalogueTopics(&catalogue))?;
            }
            Ok((commits(&catalogue, group_id, offsets, now.wall_ms)?, room))
        })
        .await
    }

    /// The same for a stream that is being restored. The members of a group that subscribes to it have to join anew.
    pub(super) async fn restore(
        &self,
        restore: &Restore,
        group_id: &str,
        offsets: &[Offset],
    ) -> Result<(), ErrorCode> {
        self.change(group_id, |groups, now| {
            let catalogue = self.context.catalogue().current();
            let known = catalogue.restore(&restore.name, &restore.incarnation);
            known.map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
            // A restore ignores the teams' shares, as it does their budgets.
            let room = self.free_bytes(groups);
            groups.admit_restore(group_id, &restore.name, now, room)?;
            Ok((commits(&catalogue, group_id, offsets, now.wall_ms)?, room))
        })
        .await?;
        // The next coordinator must not know the former members either.
        self.sync().await
    }

    /// The committed offsets whose keys begin with `prefix`, without those of deleted streams. They may not be synced yet, and
    /// another coordinator may have later ones, until [`Self::confirm`] has succeeded.
    pub(crate) fn offsets(&self, prefix: &[u8]) -> Result<Vec<Offset>, ErrorCode> {
        let catalogue = self.context.catalogue().current();
        let offsets = self.table.read(|table| {
            let entries = table.with_prefix(prefix);
            entries
                .filter_map(|(key, value)| live_commit(&catalogue, key, value))
                .map(|(topic, partition, commit)| (topic, partition, commit.committed))
                .collect()
        });
        offsets.map_err(error_code)
    }

    /// Like [`Self::offsets`], for one partition.
    pub(crate) fn offset(
        &self,
        group_id: &str,
        topic: &str,
        partition: i32,
    ) -> Result<Option<CommittedOffset>, ErrorCode> {
        if topic.len() > MAX_STREAM_NAME_BYTES {
            return Ok(None);
        }
        let mut found = self.offsets(&Key::of_partition(group_id, topic, partition))?;
        Ok(found.pop().map(|(.., committed)| committed))
    }

    /// Makes [`Self::offsets`] cover the partitions that were added since the last tick.
    pub(crate) fn cover_added_partitions(&self) -> Result<(), ErrorCode> {
        let appended = self.with_groups(|groups, _| self.commit_added_partitions(groups))?;
        if !appended.map_err(error_code)? {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        Ok(())
    }

    /// Makes sure that what was read before is synced, and was the latest.
    pub(crate) async fn confirm(&self) -> Result<(), ErrorCode> {
        within_timeout(self.table.confirm()).await?;
        self.with_groups(|_, _| ())
    }

    /// Deletes the entries whose keys begin with one of the prefixes, if `check` agrees and no open transaction has offsets of the group.
    /// A group that has nothing left is gone.
    pub(crate) async fn delete(
        &self,
        group_id: &str,
        prefixes: &[Vec<u8>],
        check: impl Fn(&groups::Group<Waiter>, Now) -> Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let own = Key::of_group(group_id);
        let prefixes = BTreeSet::from_iter(prefixes.iter().map(Vec::as_slice));
        // No prefix begins with another, so only the last one before a key can match.
        let is_deleted = |key: &[u8]| {
            let mut before = prefixes.range::<[u8], _>((Unbounded, Included(key)));
            before.next_back().is_some_and(|prefix| key.starts_with(prefix))
        };
        let mut refusal = Ok(());
        let synced = self.sync_after(|groups, now| {
            let group = groups.get(group_id).ok_or(ErrorCode::GroupIdNotFound);
            refusal = group.and_then(|group| check(group, now));
            if self.change_transactions(|transactions| transactions.pending_offsets(&own).next().is_some()) {
                refusal = Err(ErrorCode::NonEmptyGroup);
            }
            let (Ok(group), Ok(())) = (group, refusal) else {
                return Ok(true);
            };
            let mut keys = self.keys(&own, |_, _| true)?;
            let is_gone = !group.has_members()
                && keys
                    .iter()
                    .all(|(key, _)| !Key::is_offset(key) || is_deleted(key));
            keys.retain(|(key, _)| is_gone || is_deleted(key));
            let is_appended = self.append(groups, group_id, &keys, 0)?;
            if is_appended && is_gone {
                groups.remove(group_id);
            }
            Ok(is_appended)
        });
        synced.await.and(refusal)
    }

    /// Runs the timers of groups and transactions. Fails once this broker is no longer the coordinator.
    pub(super) fn tick(&self) -> Result<(), ErrorCode> {
        self.with_groups(|groups, now| {
            if !self.context.catalogue().current().restores().is_empty() {
                groups.renew_restore_guards(now);
            }
            groups.tick(now);
            self.change_share_members(|members| members.tick(now.session));
            self.change_transactions(|transactions| transactions.tick(now));
            // What the log does not take now is offered again.
            self.store(groups).ok();
        })
    }

    /// Deletes the offsets of deleted streams, and the groups that have been idle for too long.
    pub(super) async fn sweep(&self) -> Result<(), ErrorCode> {
        for group_id in self.group_ids()? {
            let own = [Key::of_group(&group_id)];
            self.change(&group_id, |_, _| {
                let catalogue = self.context.catalogue().current();
                let is_dead = |key: &[u8], value: &[u8]| {
                    Key::is_offset(key) && live_commit(&catalogue, key, value).is_none()
                };
                Ok((self.keys(&own[0], is_dead).map_err(error_code)?, 0))
            })
            .await?;
            let has_offsets = !self.offsets(&own[0])?.is_empty();
            let check = |group: &groups::Group<Waiter>, now| {
                if !group.has_expired(now, has_offsets) {
                    return Err(ErrorCode::NonEmptyGroup);
                }
                Ok(())
            };
            if self.delete(&group_id, &own, check).await.is_ok() && has_offsets {
                tracing::warn!(
                    group = group_id,
                    "a Kafka group was idle for 7 days; its committed offsets are deleted"
                );
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Appends the changes of a group that `decide` returns with their room in bytes, and waits for the sync.
    /// `decide` is called again if the log has had no space.
    async fn change(
        &self,
        group_id: &str,
        mut decide: impl FnMut(&mut Groups, Now) -> Result<(Vec<TableChange>, u64), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let mut refusal = Ok(());
        let synced = self.sync_after(|groups, now| match decide(groups, now) {
            Ok((changes, room)) => {
                if !self.append(groups, group_id, &changes, room)? {
                    return Ok(false);
                }
                self.change_transactions(|transactions| transactions.supersede_offsets(&changes));
                self.store_transactions(groups)
            }
            Err(error) => {
                refusal = Err(error);
                Ok(true)
            }
        });
        let synced = synced.await;
        refusal.and(synced).inspect_err(|error| self.record_limit(error))
    }

    /// Stores the groups that have changed, repeats `attempt` until it returns true, and waits for the sync.
    async fn sync_after(
        &self,
        mut attempt: impl FnMut(&mut Groups, Now) -> Result<bool, ControlStateError>,
    ) -> Result<(), ErrorCode> {
        let mut attempt = |groups: &mut Groups, now| Ok(self.store(groups)? && attempt(groups, now)?);
        let locked = || {
            self.with_groups(&mut attempt)
                .unwrap_or(Err(ControlStateError::NotLeader))
        };
        within_timeout(self.table.sync(locked)).await
    }

    /// Counts and logs a refusal at a limit, because Kafka's responses have no place for a reason.
    pub(crate) fn record_limit(&self, error: &ErrorCode) {
        if matches!(
            error,
            ErrorCode::GroupMaxSizeReached | ErrorCode::InvalidCommitOffsetSize
        ) {
            self.context.limits().record_refusal(Limit::KafkaGroups);
        }
    }
}

impl Drop for CoordinatorState {
    fn drop(&mut self) {
        self.close();
    }
}

fn now(context: &BrokerContext) -> Now {
    Now {
        session: context.session_time(),
        wall_ms: (context.clock().now().0 / NANOS_PER_MILLI).cast_signed(),
    }
}

/// The offsets that the broker commits for a group, from pairs of partition and offset.
pub(super) fn without_metadata(stream: &str, offsets: impl IntoIterator<Item = (i32, i64)>) -> Vec<Offset> {
    let commit = |(partition, offset)| {
        let metadata = String::new();
        (stream.to_owned(), partition, CommittedOffset { offset, metadata })
    };
    offsets.into_iter().map(commit).collect()
}

fn commits(
    catalogue: &Catalogue,
    group_id: &str,
    offsets: &[Offset],
    time_ms: i64,
) -> Result<Vec<TableChange>, ErrorCode> {
    let change = |(topic, partition, committed): &Offset| {
        let commit = Commit {
            committed: committed.clone(),
            time_ms,
            stream: StreamStamp {
                created_at_ms: catalogue.stream_or_restore(topic)?.created_at_ms,
                catalogue_version: catalogue.version(),
            },
        };
        Some((Key::of_partition(group_id, topic, *partition), commit.encode()))
    };
    let changes = offsets.iter().map(change).collect::<Option<_>>();
    changes.ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn live_commit(catalogue: &Catalogue, key: &[u8], value: &[u8]) -> Option<(String, i32, Commit)> {
    let (topic, partition) = Key::decode(key)?.partition?;
    let commit = Commit::decode(value)?;
    let created_at_ms = catalogue
        .stream_or_restore(topic)
        .map(|entry| entry.created_at_ms);
    let is_deleted = commit.stream.is_deleted(catalogue.version(), created_at_ms);
    (!is_deleted).then(|| (topic.to_owned(), partition, commit))
}

async fn within_timeout(sync: impl Future<Output = Result<(), ControlStateError>>) -> Result<(), ErrorCode> {
    let outcome = timeout(SYNC_TIMEOUT, sync).await;
    outcome
        .map_err(|_| ErrorCode::CoordinatorNotAvailable)?
        .map_err(error_code)
}

const fn error_code(error: ControlStateError) -> ErrorCode {
    match error {
        ControlStateError::Opening => ErrorCode::CoordinatorLoadInProgress,
        ControlStateError::NoMemory => ErrorCode::InvalidCommitOffsetSize,
        ControlStateError::Full | ControlStateError::Failed => ErrorCode::CoordinatorNotAvailable,
        ControlStateError::NotLeader | ControlStateError::NotDurable | ControlStateError::Refused(_) => {
            ErrorCode::NotCoordinator
        }
    }
}
