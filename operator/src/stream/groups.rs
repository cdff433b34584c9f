//! Declares the groups of a FelixStream, or says why they do not work as its spec says.
//!
//! A new stream gets them with its creation. Later changes are a request of their own, so that a refused group holds up no other field.

use std::{collections::BTreeMap, time::Duration};

use felix_admin::{GroupSource, GroupSpec, Stream, StreamResponse};
use felix_crds::{FelixStream, Finding, GroupStart, Reason};

use super::plan::ValidatedStream;
use crate::brokers::{SharedBroker, api::BrokerApiError};

/// The broker stores this as no start. But only a group without one goes on at the offsets of a consumer group of Kafka.
const EARLIEST: &str = "earliest";

/// The groups of the spec, as the broker takes them.
pub(super) fn wanted(stream: &FelixStream) -> BTreeMap<String, GroupSpec> {
    let milliseconds = |delay: Duration| u32::try_from(delay.as_millis()).unwrap_or(u32::MAX);
    let mut groups = BTreeMap::new();
    for group in stream.spec.groups.iter().flatten() {
        let (first, max) = group.backoff.clone().unwrap_or_default().delays();
        let spec = GroupSpec {
            start: group.start.map(|start| match start {
                GroupStart::Earliest => EARLIEST.to_owned(),
                GroupStart::Latest => "latest".to_owned(),
            }),
            ordered: group.ordered == Some(true),
            max_attempts: group.max_attempts.map(i32::unsigned_abs),
            backoff_first_ms: first.map(milliseconds),
            backoff_max_ms: max.map(milliseconds),
            dead_letters: group.dead_letters.clone(),
        };
        groups.insert(group.name.clone(), spec);
    }
    groups
}

/// Whether the broker's stream has exactly these groups of its owner.
pub(super) fn are_up_to_date(stream: &FelixStream, held: &Stream) -> bool {
    let owned = held
        .groups
        .iter()
        .filter(|(_, group)| group.source == GroupSource::Owner);
    let mut wanted = wanted(stream);
    for spec in wanted.values_mut() {
        spec.start.take_if(|start| start == EARLIEST);
    }
    owned.map(|(name, group)| (name, &group.spec)).eq(&wanted)
}

/// Brings the groups of `held` up to date. Returns the condition Ready if the broker has not done that.
pub(super) async fn declare(
    stream: &FelixStream,
    validated: &ValidatedStream,
    held: &mut StreamResponse,
    broker: &SharedBroker,
) -> Result<Option<Finding>, BrokerApiError> {
    if are_up_to_date(stream, &held.stream) {
        return Ok(None);
    }
    let groups = wanted(stream);
    let (status, refusal) = match broker
        .api
        .put_groups_of_owner(&validated.name, &validated.owner, &groups)
        .await
    {
        Ok(response) => {
            *held = response;
            return Ok(None);
        }
        Err(BrokerApiError::Rejected {
            status: status @ (405 | 409 | 422 | 503),
            body,
            ..
        }) => (status, body),
        Err(error) => return Err(error),
    };
    let (reason, why) = match (status, refusal.field) {
        (405, _) => (
            Reason::BrokerTooOld,
            "upgrade the brokers to 0.8.0 or later".to_owned(),
        ),
        (503, _) => (Reason::ShardsWaiting, refusal.message),
        (_, Some(field)) => (Reason::Refused, format!("{field}: {}", refusal.message)),
        (_, None) => (Reason::Refused, refusal.message),
    };
    let message = format!("spec.groups is not applied, and the groups keep their former settings: {why}");
    Ok(Some(Finding::no("Ready", reason, message)))
}

/// The condition Ready if a group of the FelixStream cannot write dead letters. Their stream may be applied a moment later.
pub(super) fn dead_letter_finding(held: &Stream) -> Option<Finding> {
    let mut owned = held
        .groups
        .iter()
        .filter(|(_, group)| group.source == GroupSource::Owner);
    let (name, warning) = owned.find_map(|(name, group)| Some((name, group.warning.as_ref()?)))?;
    let message = format!("the failed jobs of group {name} stay in it for now: {warning}");
    Some(Finding::no("Ready", Reason::NoDeadLetterStream, message))
}
