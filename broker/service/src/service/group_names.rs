//! Keeps the catalogue's records of who uses the names of groups and named subscriptions, while the cluster has teams.

use std::{collections::BTreeSet, time::Duration};

use felix_access::Identity;
use felix_catalogue::{Catalogue, NameUse};
use felix_wire::{ErrorCode, ShardId, StreamClass, StreamName, SubscriptionName};
use tokio::time::sleep;

use super::{leaders::request_shards, local_shard::LocalShard};
use crate::{
    auth::session::Session,
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::{ListGroups, ListNames},
    shards::{lookup::find_location, streams::Stream},
};

/// How often the running consumers are compared with the records.
const INTERVAL: Duration = Duration::from_secs(2);
/// The time after a broker's start in which the consumers of its memory streams come back. Kubernetes delays the restart of a
/// container by up to five minutes.
const RETURN_TIME: Duration = Duration::from_secs(600);

/// A client that is about to join a group, or to claim a named subscription.
pub struct Consumer<'a> {
    /// The name of the group or the subscription.
    pub name: &'a SubscriptionName,
    /// Whether the client says that it has had the name before, and is only reconnecting.
    pub resumes: bool,
}

/// Records the client's namespace as a user of the name, or refuses the client. The record of a new name precedes its group, so a group
/// without one is older than the records.
pub(super) async fn record_user(
    context: &BrokerContext,
    session: &Session,
    stream: &Stream,
    shard: Option<&LocalShard>,
    consumer: &Consumer<'_>,
) -> Result<(), RequestError> {
    let stream_name = stream.name().as_str();
    let name = consumer.name.as_str();
    let Some(who) = session.identity() else {
        return Ok(());
    };
    let catalogue = context.catalogue.current();
    // The mode `audit` lets a refused client go on.
    let is_refused = catalogue.name_refusal(&who, name, Some(stream_name)).is_some();
    if is_refused || !catalogue.lacks_name_user(&who, stream_name, name) {
        return Ok(());
    }
    let is_here = match shard {
        Some(shard) => is_in_shard(context, shard, consumer.name).await,
        None => false,
    };
    let allows = |kind| {
        catalogue
            .first_use_refusal(&who, stream_name, name, kind)
            .is_none()
    };
    // A memory shard loses its groups in a restart, so only their members know of them.
    let may_be_lost = stream.class() == StreamClass::Memory && allows(NameUse::New);
    if consumer.resumes && (is_here || may_be_lost) && allows(NameUse::Running) {
        // It does not wait for the catalogue, because `record_running_consumers` records it.
        return Ok(());
    }
    let in_use = if is_here {
        None
    } else {
        Some(names_in_use(context, stream).await?)
    };
    let may_be_old = has_lost_unrecorded_names(context, stream) && allows(NameUse::Existing);
    let kind = match &in_use {
        Some(_) | None if catalogue.is_name_unused(stream_name, name) => NameUse::New,
        Some(names) if !names.contains(name) && !may_be_old => NameUse::New,
        Some(_) | None if consumer.resumes => NameUse::Running,
        Some(_) | None => NameUse::Existing,
    };
    let recorded = update(context, |next| {
        if let Some(in_use) = &in_use {
            next.forget_unused_names(&who, stream_name, in_use);
        }
        next.record_name_user(&who, stream_name, name, kind);
    });
    match recorded.await {
        Ok(()) => {}
        Err(error) if kind == NameUse::New => return Err(error),
        // An existing group goes on while the catalogue is unavailable.
        Err(error) => context.warnings.warn("group_names", error.message),
    }
    session.check_first_use(stream.name(), name, kind)
}

/// Whether this broker has just restarted after a release without such records, and a memory stream has thereby lost its groups.
fn has_lost_unrecorded_names(context: &BrokerContext, stream: &Stream) -> bool {
    let uptime = context.clock.uptime();
    let started_at = Duration::from_nanos(context.clock.now().0).saturating_sub(uptime);
    let catalogue = context.catalogue.current();
    let entry = catalogue.streams().get(stream.name().as_str());
    stream.class() == StreamClass::Memory
        && context.has_found_older_catalogue
        && uptime < RETURN_TIME
        && entry.is_some_and(|entry| Duration::from_millis(entry.created_at_ms) < started_at)
}

/// Records the consumers of a cluster with teams that began without a record. Never completes.
pub(crate) async fn record_running_consumers(context: &BrokerContext) {
    if let Some(cluster) = &context.cluster {
        cluster.status.until_serving().await;
    }
    let mut catalogues = context.catalogue.watch();
    let mut earlier = Vec::new();
    loop {
        catalogues
            .wait_for(|catalogue| !catalogue.teams().teams.is_empty())
            .await
            .ok();
        if let Err(error) = record_unrecorded(context, &mut earlier).await {
            context.warnings.warn("group_names", error.message);
        }
        sleep(INTERVAL).await;
    }
}

/// Records those that were running in the `earlier` round too. So a reset, which opens a subscription for a moment, is not among them.
async fn record_unrecorded(
    context: &BrokerContext,
    earlier: &mut Vec<(Identity, StreamName, SubscriptionName)>,
) -> Result<(), RequestError> {
    let running = context.sessions.unrecorded_consumers();
    let names = BTreeSet::from_iter(
        earlier
            .iter()
            .map(|(_, stream, name)| (stream.as_str(), name.as_str())),
    );
    let mut consumers = running.clone();
    consumers.retain(|(_, stream, name)| names.contains(&(stream.as_str(), name.as_str())));
    *earlier = running;
    if consumers.is_empty() {
        return Ok(());
    }
    let recorded = update(context, |next| {
        for (who, stream, name) in &consumers {
            next.record_name_user(who, stream.as_str(), name.as_str(), NameUse::Served);
        }
    });
    recorded.await
}

/// Records that a client uses a group of Kafka's clients after another namespace. A failure is only logged.
pub async fn record_shared(
    context: &BrokerContext,
    session: &Session,
    stream: &str,
    name: &str,
    other: &str,
) {
    let Some(who) = session.identity() else {
        return;
    };
    let catalogue = context.catalogue.current();
    if catalogue.lacks_name_user(&who, stream, name)
        && catalogue.name_refusal(&who, name, Some(stream)).is_none()
        && let Err(error) = update(context, |next| next.record_shared_name(&who, stream, name, other)).await
    {
        context.warnings.warn("group_names", error.message);
    }
}

/// Frees the name of a deleted group, unless a named subscription has it too. Returns whether it had a record that is gone now.
pub(crate) async fn forget_if_unused(
    context: &BrokerContext,
    stream: &Stream,
    name: &str,
) -> Result<bool, RequestError> {
    let stream_name = stream.name().as_str();
    if !context.catalogue.current().has_name_users(stream_name, name)
        || names_in_use(context, stream).await?.contains(name)
    {
        return Ok(false);
    }
    update(context, |next| next.forget_name(stream_name, name)).await?;
    Ok(true)
}

/// See [`Catalogue::record_deleted_subscription`].
pub(crate) async fn record_deletion(
    context: &BrokerContext,
    stream: &Stream,
    name: &str,
) -> Result<(), RequestError> {
    let stream_name = stream.name().as_str();
    if !context.catalogue.current().records_name(stream_name, name) {
        return Ok(());
    }
    let in_use = names_in_use(context, stream).await?;
    update(context, |next| {
        next.record_deleted_subscription(stream_name, name, &in_use)
    })
    .await
}

async fn update(context: &BrokerContext, update: impl Fn(&mut Catalogue)) -> Result<(), RequestError> {
    context.catalogue.update(update).await.map(drop).map_err(|error| {
        let message = format!("the catalogue cannot record who uses the name of a group: {error}");
        RequestError::new(ErrorCode::NotLeader, message)
    })
}

async fn is_in_shard(context: &BrokerContext, shard: &LocalShard, name: &SubscriptionName) -> bool {
    // A log that cannot be read shows no names.
    shard.recovered().await.ok();
    let found = shard.0.lookup_group(name, context.session_clock.now());
    found.is_ok_and(|found| found.group.is_some())
        || shard
            .0
            .with_named_subscriptions(|names, _| names.claim(name).is_some())
}

/// The groups and named subscriptions at the leader of shard 0, which decides whether a name exists.
pub(super) async fn names_in_use(
    context: &BrokerContext,
    stream: &Stream,
) -> Result<BTreeSet<String>, RequestError> {
    let first = [ShardId(0)];
    let leader = find_location(stream, ShardId(0))?.broker;
    let groups = ListGroups(stream.name().to_string());
    let groups = request_shards(context, stream, leader, &first, &groups).await?;
    let subscriptions = ListNames(stream.name().to_string());
    let subscriptions = request_shards(context, stream, leader, &first, &subscriptions).await?;
    let names = groups.into_iter().map(|group| group.name);
    Ok(names
        .chain(subscriptions.into_iter().map(|named| named.name))
        .collect())
}
