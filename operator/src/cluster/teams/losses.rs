//! Decides what a team is told of those who lose records. Pure.

use felix_admin::{Loss, Stream};

use super::collector::namespace_of;

/// Maximum number of losses in a team's report.
const MAX_REPORTED: usize = 20;

/// The first of these losses that concern the team's streams or its own clients. Of another namespace's client, it learns only the identity.
pub(super) fn of_team(team: &str, losses: &[Loss], streams: &[Stream]) -> Vec<Loss> {
    let own_streams = Vec::from_iter(
        streams
            .iter()
            .filter(|stream| stream.spec.team.as_deref() == Some(team)),
    );
    let shown = losses.iter().filter_map(|loss| {
        if namespace_of(loss.who.as_deref()) == Some(team) {
            return Some(loss.clone());
        }
        own_streams
            .iter()
            .any(|stream| stream.name == loss.stream)
            .then(|| Loss {
                pod: None,
                address: None,
                agent: String::new(),
                members: [].into(),
                ..loss.clone()
            })
    });
    shown.take(MAX_REPORTED).collect()
}
