//! Reconciles one FelixStream: makes the broker's stream match the spec, and writes the status.

use std::{collections::BTreeMap, sync::Arc};

use felix_admin::{ErrorBody, Mode, Stream, StreamClass, StreamResponse};
use felix_crds::FelixStream;
use kube::{ResourceExt, runtime::controller::Action};
use tokio::time::Instant;

use super::{
    admission::{self, Admission},
    adoption, creation,
    deletion::{self, Claim, Progress},
    groups,
    growth::{self, Shortfall},
    logs,
    lookup::{find, is_cluster_starting},
    plan::{self, Plan, ValidatedStream},
    refusal::{cannot_change, refused},
    rules,
    stall::stall,
    status::{self, NOT_YET, Outcome},
};
use crate::{
    brokers::{Broker, CachePolicy, SharedBroker, api::BrokerApiError},
    k8s::{
        api_error::{is_conflict, is_not_found},
        events::EventContext,
        names::stream_name,
    },
    runtime::{
        clock,
        context::Context,
        controllers::Reconciler,
        failure::{Failures, reporting},
        finalizer,
        retry::ReconcileError,
        stalled,
        status::{now, write},
    },
};

/// Maximum number of immediate retries after a version conflict with changes of other streams.
pub(super) const MAX_CONFLICTS: usize = 16;

/// Reconciles FelixStreams.
pub(crate) struct StreamReconciler {
    /// The client and the settings.
    pub(crate) context: Arc<Context>,
}

impl Reconciler for StreamReconciler {
    type Object = FelixStream;
    const KIND: &'static str = "FelixStream";

    async fn reconcile(&self, stream: Arc<FelixStream>) -> Result<Action, ReconcileError> {
        let stream = &*stream;
        let report = |obstacle| async move {
            self.write_status(stream, &Outcome::Failed(obstacle, None), None)
                .await
        };
        reporting(
            &self.context,
            stream,
            Box::pin(self.steps(stream.clone())),
            report,
        )
        .await
    }
}

impl StreamReconciler {
    async fn steps(&self, mut stream: FelixStream) -> Result<Action, ReconcileError> {
        if stream.metadata.deletion_timestamp.is_some() {
            return self.finish(&stream).await;
        }
        let admission = admission::check(&self.context, &stream).await?;
        let mut outcome = match (&admission, plan::validate(&stream)) {
            (Admission::Denied(outcome), _) => {
                // Its deletion would delete nothing, and the operator may lose its rights here next.
                finalizer::set(&self.context, &mut stream, false).await?;
                outcome.clone()
            }
            (_, Err(message)) => Outcome::Invalid(message),
            (Admission::Pending(why), Ok(_)) => not_ready(&stream, why),
            (Admission::Local | Admission::Team(..), Ok(validated)) => {
                Box::pin(self.sync(&mut stream, &validated)).await?
            }
        };
        let mut requeue = outcome.requeue(self.context.resync);
        // The write that has made Stalled Unknown has caused this reconcile.
        if stream
            .status
            .as_ref()
            .is_some_and(|status| stalled::is_undecided(&status.conditions))
        {
            requeue = requeue.min(NOT_YET);
        }
        let mut failures = Failures::default();
        if matches!(outcome, Outcome::Ready { .. }) {
            failures.record(deletion::sync_finalizer(&self.context, &mut stream).await)?;
        }
        if let Some(obstacle) = failures.obstacle(None) {
            outcome = Outcome::Failed(obstacle, Some(Box::new(outcome)));
        }
        self.write_status(&stream, &outcome, Some(&admission)).await?;
        failures.into_result(requeue)
    }

    /// Makes the broker's stream match the spec. If a cached broker fails, it looks the cluster up again and retries once.
    async fn sync(
        &self,
        stream: &mut FelixStream,
        wanted: &ValidatedStream,
    ) -> Result<Outcome, ReconcileError> {
        let begun = Instant::now();
        let broker = match self.broker(stream, CachePolicy::Shared).await? {
            Ok(broker) => broker,
            Err(outcome) => return Ok(outcome),
        };
        if let Some(outcome) = confirmed_by_list(stream, wanted, &broker).await {
            return Ok(outcome);
        }
        let error = match self.sync_with_retries(stream, wanted, &broker).await {
            Err(ReconcileError::Broker(error)) => error,
            result => return result,
        };
        if broker.looked_up_at >= begun || !may_have_moved(&error) {
            return self.final_outcome(stream, wanted, &broker, error);
        }
        // A failure only counts with a broker that was looked up during this reconcile.
        let found = match self.broker(stream, CachePolicy::After(begun)).await? {
            Ok(found) => found,
            Err(outcome) => return Ok(outcome),
        };
        if matches!(error, BrokerApiError::Timeout { .. }) && found.api.endpoint() == broker.api.endpoint() {
            return self.final_outcome(stream, wanted, &found, error);
        }
        match self.sync_with_retries(stream, wanted, &found).await {
            Err(ReconcileError::Broker(error)) => self.final_outcome(stream, wanted, &found, error),
            result => result,
        }
    }

    /// Finds a broker, or returns the outcome to report if there is none.
    async fn broker(
        &self,
        stream: &FelixStream,
        freshness: CachePolicy,
    ) -> Result<Result<Box<SharedBroker>, Outcome>, ReconcileError> {
        let cluster = &stream.spec.cluster_ref.name;
        Ok(match find(&self.context, stream, freshness).await? {
            Broker::ClusterGone => Err(Outcome::ClusterMissing(cluster.clone())),
            Broker::NotYet(why) => Err(not_ready(stream, &why)),
            Broker::TooOld(version) => Err(Outcome::BrokerTooOld(version)),
            Broker::At(broker) if broker.is_terminating => Err(Outcome::ClusterMissing(cluster.clone())),
            Broker::At(broker) => Ok(broker),
        })
    }

    /// Retries version conflicts at once. One command may revoke a rule in many streams; their updates then conflict with each
    /// other, and a revocation must not wait for a back-off. It also reads a stream again that a client has just created.
    async fn sync_with_retries(
        &self,
        stream: &mut FelixStream,
        wanted: &ValidatedStream,
        shared: &SharedBroker,
    ) -> Result<Outcome, ReconcileError> {
        for _ in 0..MAX_CONFLICTS {
            match self.try_once(stream, wanted, shared).await {
                Err(ReconcileError::Broker(BrokerApiError::Rejected { body: refusal, .. }))
                    if matches!(refusal.code.as_str(), "VersionConflict" | "OwnedByAnother") => {}
                result => return result,
            }
        }
        self.try_once(stream, wanted, shared).await
    }

    /// One attempt, which reads the stream from the broker and not from the cache.
    async fn try_once(
        &self,
        stream: &mut FelixStream,
        wanted: &ValidatedStream,
        shared: &SharedBroker,
    ) -> Result<Outcome, ReconcileError> {
        let broker = &shared.api;
        let mut found: Option<StreamResponse> = broker.stream(&wanted.name).await?;
        self.context.backoff.record(&broker.endpoint().pod, None);
        let is_topic = found
            .as_ref()
            .is_some_and(|found| adoption::is_candidate(wanted, &found.stream));
        let is_unclaimed = is_topic || found.as_ref().is_none_or(|found| found.stream.owner.is_none());
        if shared.is_recovering && is_unclaimed {
            let why = "its streams wait until spec.recovery is complete; the condition Recovered there says how far it is";
            return Ok(not_ready(stream, why));
        }
        let is_enforced = enforces_rules(shared, found.as_ref()).await?;
        let held = found.as_ref().map(|found| &found.stream.spec);
        let wanted = wanted.resolved(stream, held, shared.replicas);
        let wanted = &mut wanted.with_rules(stream, is_enforced);
        if found.is_none()
            && let Some(outcome) = creation::obstacle(&self.context, stream, wanted, shared).await?
        {
            return Ok(outcome);
        }
        wanted.settings.shards = growth::shards_before(stream, found.as_ref());
        if is_topic && let Some(topic) = &mut found {
            if let Some(message) = adoption::obstacle(stream, wanted, &topic.stream, clock::now()) {
                return Ok(Outcome::TopicNotAdopted(message));
            }
            *topic = adoption::release(wanted, topic, broker).await?;
        }
        self.follow_plan(stream, wanted, found, shared).await
    }

    /// Makes the request that the stream needs. `found` is what the broker holds under its name.
    async fn follow_plan(
        &self,
        stream: &mut FelixStream,
        wanted: &ValidatedStream,
        found: Option<StreamResponse>,
        shared: &SharedBroker,
    ) -> Result<Outcome, ReconcileError> {
        let broker = &shared.api;
        match plan::plan(wanted, found.as_ref()) {
            Plan::Keep(held) => Ok(grown(stream, wanted, held, shared).await?),
            Plan::Put(request) => {
                // The finalizer comes first, so that no stream is created that nobody would delete. An update goes ahead without
                // it, because it may revoke a permission.
                let kept = deletion::sync_finalizer(&self.context, stream).await;
                if found.is_none() || kept.as_ref().is_err_and(is_conflict) {
                    kept?;
                }
                tracing::info!(stream = %wanted.name, owner = %wanted.owner, "putting the stream");
                let new_groups = if found.is_none() {
                    groups::wanted(stream)
                } else {
                    BTreeMap::new()
                };
                let response = broker
                    .put_stream_with_groups(&wanted.name, &request, &new_groups)
                    .await;
                match (response, found) {
                    (Ok(response), found) => {
                        if found.is_some_and(|found| found.stream.owner.is_none()) {
                            deletion::list_kept_streams(&self.context, stream, broker).await;
                        }
                        Ok(grown(stream, wanted, response, shared).await?)
                    }
                    (Err(BrokerApiError::Rejected { body: refusal, .. }), Some(found))
                        if refusal.code == "Immutable" =>
                    {
                        Ok(release_immutable(stream, shared, &found, &refusal).await?)
                    }
                    (Err(error), Some(found)) if refuses_a_field(&error) => {
                        Ok(with_former_settings(stream, wanted, found, error, shared).await?)
                    }
                    (Err(error), _) => Err(error.into()),
                }
            }
            Plan::OtherTeam => Ok(Outcome::OtherTeam(wanted.name.clone())),
            Plan::Taken {
                owner,
                catalogue_version,
            } => {
                let claim = Claim {
                    stream: &wanted.name,
                    owner: &owner,
                    catalogue_version,
                };
                deletion::release_if_orphaned(&self.context, stream, broker, &claim).await?;
                Ok(Outcome::NameTaken {
                    name: wanted.name.clone(),
                    owner,
                })
            }
        }
    }

    /// The outcome of a request that is not retried now. All streams report a timeout with the same message, whether they sent
    /// the request or shared the back-off, so that their status does not flap.
    fn final_outcome(
        &self,
        stream: &FelixStream,
        wanted: &ValidatedStream,
        broker: &SharedBroker,
        error: BrokerApiError,
    ) -> Result<Outcome, ReconcileError> {
        let pod = &broker.api.endpoint().pod;
        self.context.backoff.record(pod, Some(&error));
        if matches!(error, BrokerApiError::Timeout { .. }) {
            return Ok(not_ready(stream, &error.to_string()));
        }
        refused(wanted, error)
    }

    /// Handles a FelixStream that is being deleted.
    async fn finish(&self, stream: &FelixStream) -> Result<Action, ReconcileError> {
        match deletion::finish(&self.context, stream).await? {
            Progress::Done => Ok(Action::await_change()),
            Progress::BrokerTooOld(version) => {
                self.write_status(stream, &Outcome::BrokerTooOld(version), None)
                    .await?;
                Ok(Action::requeue(NOT_YET))
            }
            Progress::Waiting(why) => {
                let message = format!(
                    "the broker of FelixCluster {} cannot be asked to delete the stream: {why}. The FelixStream is removed once the \
                     broker responds, or when its FelixCluster is deleted",
                    stream.spec.cluster_ref.name
                );
                self.write_status(stream, &Outcome::Terminating(message), None)
                    .await?;
                Ok(Action::requeue(NOT_YET))
            }
        }
    }

    /// Writes the status if it has changed, and an event for each condition with a new reason. Without `admission`, what the status
    /// says about the team stays.
    pub(super) async fn write_status(
        &self,
        stream: &FelixStream,
        outcome: &Outcome,
        admission: Option<&Admission>,
    ) -> Result<(), ReconcileError> {
        let before = stream.status.clone().unwrap_or_default();
        let mut after = status::next_status(stream, outcome, &now());
        let stall = Box::pin(stall(&self.context, stream, &after.conditions)).await;
        stalled::set(&mut after.conditions, &before.conditions, stall, &now());
        if let Some(admission) = admission {
            admission.describe(&mut after);
        }
        let api = self
            .context
            .api::<FelixStream>(&stream.namespace().unwrap_or_default());
        match write(&api, stream, stream.status.as_ref(), &after).await {
            // The FelixStream was deleted meanwhile.
            Err(error) if is_not_found(&error) => return Ok(()),
            result => result?,
        };
        let waits = matches!(
            outcome,
            Outcome::ClusterNotReady(_) | Outcome::Ready { waiting: Some(_), .. }
        );
        let situation = EventContext {
            is_planned: waits && before != after && is_cluster_starting(&self.context, stream).await,
            ..EventContext::default()
        };
        self.context
            .events
            .transitions(stream, &before.conditions, &after.conditions, situation)
            .await;
        Ok(())
    }
}

/// Applies only the access rules after the broker has refused another field. A team often asks for more because a shard is full,
/// so the outcome of a refused size still has the stream's state.
async fn with_former_settings(
    stream: &FelixStream,
    wanted: &ValidatedStream,
    mut held: StreamResponse,
    refusal: BrokerApiError,
    broker: &SharedBroker,
) -> Result<Outcome, BrokerApiError> {
    if let Some(request) = plan::rules_only_request(wanted, &held) {
        held = broker.api.put_stream(&wanted.name, &request).await?;
    }
    let shortfall = Shortfall::of_size(&refusal);
    if shortfall.is_none() || held.stream.owner.is_none() {
        return Err(refusal);
    }
    Ok(ready(stream, wanted, held.stream, shortfall, broker))
}

/// Releases the stream of a deleted FelixStream of this name whose immutable fields differ. One command can then delete it.
async fn release_immutable(
    stream: &FelixStream,
    broker: &SharedBroker,
    found: &StreamResponse,
    refusal: &ErrorBody,
) -> Result<Outcome, BrokerApiError> {
    if let Some(owner) = &found.stream.owner {
        broker
            .api
            .release_stream(&stream_name(stream), owner, Some(found.catalogue_version))
            .await?;
    }
    Ok(Outcome::Refused(cannot_change(
        stream,
        refusal,
        &found.stream.spec,
    )))
}

/// Whether the broker enforces access rules. The broker is asked, because it may be ahead of or behind the cached state of its
/// cluster. A stream that is stored without rules at the wrong moment would lose all its clients.
async fn enforces_rules(
    broker: &SharedBroker,
    found: Option<&StreamResponse>,
) -> Result<bool, BrokerApiError> {
    let has_rules = found.is_some_and(|found| found.stream.spec.access.is_some());
    if has_rules || broker.is_open {
        return Ok(has_rules);
    }
    Ok(broker.api.broker().await?.authentication.unwrap_or_default() != Mode::None)
}

/// Whether the broker may take the same request without one of its fields. The first two codes refuse a first rate limit while
/// the formats are held or another broker is away.
fn refuses_a_field(error: &BrokerApiError) -> bool {
    matches!(error, BrokerApiError::Rejected { status: 422, .. })
        || matches!(
            error.code(),
            Some("UpgradeInProgress" | "NotLeader" | "OverBudget" | "NoRoom" | "GrowthRefused")
        )
}

/// The fast path: if the cached stream list confirms the status, returns that outcome without another request.
async fn confirmed_by_list(
    stream: &FelixStream,
    wanted: &ValidatedStream,
    broker: &SharedBroker,
) -> Option<Outcome> {
    let incarnation = status::incarnation_in_status(stream, &wanted.name)?;
    let held = broker.listed(&wanted.name).await?;
    let wanted = wanted.resolved(stream, Some(&held.spec), broker.replicas);
    let wanted = &wanted.with_rules(stream, !broker.is_open);
    if !plan::is_up_to_date(wanted, &held) || held.incarnation != incarnation || held.is_growing() {
        return None;
    }
    if !groups::are_up_to_date(stream, &held) {
        return None;
    }
    let outcome = ready(stream, wanted, held, None, broker);
    // The list may be older than the status, so it must never change the status.
    (stream.status == Some(status::next_status(stream, &outcome, &now()))).then_some(outcome)
}

pub(super) fn not_ready(stream: &FelixStream, why: &str) -> Outcome {
    Outcome::ClusterNotReady(format!("FelixCluster {}: {why}", stream.spec.cluster_ref.name))
}

/// Whether the error may come from a stale address, CA or token, so that a new lookup could help.
fn may_have_moved(error: &BrokerApiError) -> bool {
    match error {
        BrokerApiError::Unreachable { .. }
        | BrokerApiError::Tls { .. }
        | BrokerApiError::BadResponse { .. }
        | BrokerApiError::Timeout { .. } => true,
        BrokerApiError::Rejected { status, .. } => matches!(status, 401 | 503),
        BrokerApiError::Config { .. } | BrokerApiError::BadRequest { .. } => false,
    }
}

/// The outcome for a stream that matches its spec in all but perhaps its shards, after an attempt to add those and its groups.
async fn grown(
    stream: &FelixStream,
    wanted: &ValidatedStream,
    mut held: StreamResponse,
    broker: &SharedBroker,
) -> Result<Outcome, BrokerApiError> {
    let refusal = groups::declare(stream, wanted, &mut held, broker).await?;
    let shortfall = growth::grow(stream, wanted, &mut held, broker).await?;
    let mut outcome = ready(stream, wanted, held.stream, shortfall, broker);
    if let Outcome::Ready { bad_group, .. } = &mut outcome
        && refusal.is_some()
    {
        *bad_group = refusal;
    }
    Ok(outcome)
}

/// The outcome for a stream that is served. It warns if the rings do not fit into a broker's memory.
fn ready(
    stream: &FelixStream,
    wanted: &ValidatedStream,
    held: Stream,
    shortfall: Option<Shortfall>,
    broker: &SharedBroker,
) -> Outcome {
    let brokers = i64::from(broker.replicas.max(1));
    let shards_each = (i64::from(stream.spec.shards) + brokers - 1) / brokers;
    let asked = shards_each.saturating_mul(stream.spec.ring_bytes);
    // A durable stream loses nothing with a smaller ring.
    let memory = if held.spec.class == StreamClass::Memory {
        broker.memory
    } else {
        None
    };
    let too_much = memory.filter(|memory| asked > *memory).map(|memory| {
        format!(
            "{} shards with rings of {} bytes each need more than the {memory} bytes of memory that a broker of this cluster has in \
             total, so the rings will keep fewer records. Lower spec.ringBytes to at most {}, or raise resources.limits.memory of \
             the FelixCluster",
            shards_each,
            stream.spec.ring_bytes,
            memory / shards_each.max(1),
        )
    });
    Outcome::Ready {
        name: wanted.name.clone(),
        bad_rule: rules::unknown_issuer(stream, &broker.authentication),
        bad_group: groups::dead_letter_finding(&held),
        unchecked: rules::unchecked(stream, &held),
        unlimited_history: logs::unlimited_history(&held),
        waiting: logs::waiting(stream, &held),
        class: held.spec.class.clone(),
        shards: held.spec.shards,
        shortfall,
        incarnation: held.incarnation,
        losses: held.losses,
        is_restored: held.restored_at.is_some(),
        sync_interval: held.spec.sync_interval_seconds,
        retention_age: (held.spec.class != StreamClass::Memory).then(|| held.spec.retention_age()),
        default_retention_bytes: held.default_retention_bytes,
        default_max_bytes: held.default_max_bytes,
        charge: held.charge,
        storage: Box::new(held.storage.unwrap_or_default()),
        too_much,
    }
}
