//! Refuses to lower the `maxBytes` of a team's stream below what a shard holds. That limit deletes nothing, so the team would otherwise
//! keep records for which it is no longer charged.

use felix_catalogue::{Catalogue, SpecError, StreamSpec};
use felix_log::ShardState;

use crate::{
    context::BrokerContext,
    peers::requests::ListShards,
    service::{peers::request_all_peers, shard_report},
};

pub(crate) async fn check(
    context: &BrokerContext,
    catalogue: &Catalogue,
    name: &str,
    spec: &StreamSpec,
) -> Result<(), SpecError> {
    let (Some(wanted), Some(entry)) = (spec.max_bytes, catalogue.streams().get(name)) else {
        return Ok(());
    };
    let is_of_team = entry.spec.team.is_some() && entry.spec.team == spec.team;
    let is_lower = entry.spec.declared_bytes().is_some_and(|former| wanted < former);
    if !is_of_team || !is_lower {
        return Ok(());
    }
    let mut parts = request_all_peers(context, &ListShards(name.to_owned())).await;
    if let Some(stream) = context.catalogue.streams().get(name) {
        parts.push(shard_report::local(context, &stream).await);
    }
    let measured = [ShardState::Open, ShardState::Full].map(ShardState::name);
    for number in 0..entry.shards.len() {
        let mut reports = parts.iter().flat_map(|part| &part.shards);
        let report = reports.find(|shard| shard.shard == number && measured.contains(&shard.state.as_str()));
        let message = match report.map(|shard| shard.bytes) {
            Some(bytes) if bytes <= wanted => continue,
            Some(bytes) => format!(
                "is {wanted}, but shard {number} holds {bytes} bytes; shorten the retention or delete records first"
            ),
            None => format!(
                "cannot be lowered while the size of shard {number} is unknown; try again when it has a leader"
            ),
        };
        let field = "spec.maxBytes";
        return Err(SpecError { field, message });
    }
    Ok(())
}
