//! ShareAcknowledge, and the acknowledgements that come with a ShareFetch. A success means that they are stored.

use std::collections::BTreeMap;

use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::{
        consumer_group_heartbeat::Partition as Key,
        share_acknowledge::{Acknowledgements, OPENING, ShareAcknowledgeRequest, ShareAcknowledgeResponse},
    },
    share::Settings,
};

use super::{
    registry::InUse,
    session::{explain, joined_in},
    settings, settlements,
};
use crate::client::Client;

pub(crate) async fn acknowledge(
    client: &Client,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let settings = settings::read(&client.context, &request.session.group_id);
    let handled = async {
        if request.session.epoch == OPENING {
            let message = "only a ShareFetch opens a share session";
            return Err(Refusal::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
        let mut in_use = InUse::find(client, &request.session).await?;
        let mut outcomes = apply(client, &mut in_use, &settings, &request.partitions).await;
        in_use.session.forget(&[]);
        in_use.keep()?;
        for key in request.partitions.keys() {
            outcomes.entry(*key).or_insert(Ok(()));
        }
        Ok(outcomes)
    };
    let partitions = handled.await;
    let of_partitions = partitions
        .iter()
        .flatten()
        .filter_map(|(_, outcome)| outcome.as_ref().err());
    for refusal in of_partitions.chain(partitions.as_ref().err()) {
        client.context.count_error(ApiKey::ShareAcknowledge, refusal.code);
    }
    ShareAcknowledgeResponse {
        lock_ms: settings.lock_ms(),
        partitions,
    }
}

/// Returns the outcome for each partition that has acknowledgements.
pub(super) async fn apply(
    client: &Client,
    in_use: &mut InUse,
    settings: &Settings,
    partitions: &Acknowledgements,
) -> BTreeMap<Key, Result<(), Refusal>> {
    let session = &mut *in_use.session;
    let now = client.broker.session_time();
    let mut outcomes = BTreeMap::new();
    let mut decided = Vec::new();
    let closes_with_isolated = in_use.is_closing && session.locks.holds_isolated();
    for (&key, batches) in partitions.iter().filter(|(_, batches)| !batches.is_empty()) {
        let allowed = joined_in(&session.partitions, key).and_then(|joined| {
            joined
                .check_right()
                .map_err(|error| explain(&client.context, error))?;
            Ok((joined.partition.base(), settings::rules(client, settings, joined)))
        });
        match allowed {
            Ok((base, rules)) => {
                let settlements =
                    session
                        .locks
                        .acknowledge(key, batches, base, in_use.is_closing, rules, now);
                decided.push((key, settlements));
            }
            Err(refusal) => {
                outcomes.insert(key, Err(refusal));
            }
        }
    }
    if decided.iter().any(|(_, settled)| settled.has_verdict()) {
        session.note_acceptance();
    }
    // The loss of an isolated record would use up an attempt, although the consumer may only have prefetched it.
    let loses = session.locks.holds_isolated() || decided.iter().any(|(_, settled)| !settled.lost.is_empty());
    let gives_back = closes_with_isolated && loses && Box::pin(session.has_accepted_elsewhere()).await;
    if gives_back {
        for (_, settled) in &mut decided {
            settled.lost.clear();
        }
    }
    outcomes.extend(settlements::carry_out(client, session, decided).await);
    if gives_back {
        for joined in session
            .partitions
            .values()
            .flat_map(|partition| &partition.joined)
        {
            joined.member.leave();
        }
    }
    outcomes
}
