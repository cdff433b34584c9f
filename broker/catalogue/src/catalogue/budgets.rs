//! Admits a team's stream only if its charge fits the team's budget and the brokers' volumes. A change that raises no charge always
//! passes, so a team above its budget can still take rights away and shrink its streams.

use std::collections::BTreeMap;

use felix_access::{Rule, printable};

use super::{Catalogue, ChangeError, PutOutcome, PutStream, StreamEntry, Team, teams::prefix_of};
use crate::{Resources, SpecError, StreamSpec};

/// Maximum memory for the rules of a team's stream. All streams share one limit, which a team must not reach with a few streams.
const MAX_RULE_BYTES: usize = 16 << 10;

/// Why a team does not get a new or a larger stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BudgetRefusal {
    /// The cluster has no team of this name.
    #[error(
        "{0} is no team of this cluster, so it gets no new or larger stream; ask the cluster's owner to add it"
    )]
    UnknownTeam(String),
    /// The team's charges would exceed its budget. The text has the sum and the remedy.
    #[error("{0}, delete a stream, or ask for a larger budget")]
    OverBudget(String),
    /// The charges on a volume would exceed its size. The text has the sum.
    #[error("{0}; lower retention.bytes or maxBytes, or ask for larger volumes or more brokers")]
    NoRoom(String),
}

/// A size for messages, rounded up.
pub(super) fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

impl Catalogue {
    /// The charges of each team, also of those whose streams are locked.
    pub fn charges(&self) -> BTreeMap<&str, Resources> {
        let teams = self.teams.teams.keys();
        let mut charges = BTreeMap::from_iter(teams.map(|name| (name.as_str(), Resources::default())));
        for entry in self.charged_entries() {
            if let Some(team) = &entry.spec.team {
                *charges.entry(team).or_default() += entry.spec.charge();
            }
        }
        charges
    }

    /// All streams, also those that are being restored.
    pub(super) fn charged_entries(&self) -> impl Iterator<Item = &StreamEntry> {
        let restored = self.restores.values().map(|restore| &restore.stream);
        self.streams.values().chain(restored)
    }

    /// Makes a `change` of one stream. If the stream has a team, the change is kept only if its result is admitted.
    pub(super) fn within_budget<'a>(
        &mut self,
        put: PutStream<'a>,
        unreachable: &[u64],
        change: impl FnOnce(&mut Self, PutStream<'a>) -> Result<PutOutcome, ChangeError>,
    ) -> Result<PutOutcome, ChangeError> {
        let Some(team) = put.spec.team.clone() else {
            return change(self, put);
        };
        let name = put.name;
        check_team_fields(name, &team, &put.spec)?;
        let before = self.streams.get(name).map(|entry| &entry.spec);
        let mut next = self.clone();
        let outcome = change(&mut next, put)?;
        let mut entry = next.streams.remove(name).ok_or(ChangeError::NotFound)?;
        next.give_default_max_bytes(&mut entry, before)?;
        let former = before.map(StreamSpec::charge).unwrap_or_default();
        next.check_budget(&team, &entry.spec, former)?;
        next.find_room(&mut entry, before, unreachable)?;
        next.streams.insert(name.to_owned(), entry);
        *self = next;
        Ok(outcome)
    }

    fn team(&self, name: &str) -> Result<&Team, BudgetRefusal> {
        let team = self.teams.teams.get(name);
        team.ok_or_else(|| BudgetRefusal::UnknownTeam(name.to_owned()))
    }

    /// Limits a team's stream that has no limit. It may hold as much as it could `before`, so the default is never lower than that.
    pub(super) fn give_default_max_bytes(
        &self,
        entry: &mut StreamEntry,
        before: Option<&StreamSpec>,
    ) -> Result<(), BudgetRefusal> {
        if let Some(team) = &entry.spec.team
            && entry.spec.needs_max_bytes()
        {
            let former = before.and_then(StreamSpec::declared_bytes).unwrap_or(0);
            entry.default_max_bytes = Some(self.team(team)?.default_max_bytes.max(former));
            entry.spec.max_bytes = entry.default_max_bytes;
        }
        Ok(())
    }

    /// Checks a stream that is not among this document's streams, and had the `former` charge.
    fn check_budget(&self, team: &str, spec: &StreamSpec, former: Resources) -> Result<(), BudgetRefusal> {
        let charge = spec.charge();
        let others = self.charges().remove(team).unwrap_or_default();
        let check = |resource: &str, of: fn(Resources) -> u64, show: fn(u64) -> String, remedy: &str| {
            if of(charge) <= of(former) {
                return Ok(());
            }
            let budget = of(self.team(team)?.budget);
            let sum = of(charge).saturating_add(of(others));
            if sum <= budget {
                return Ok(());
            }
            let [own, others, sum, budget] = [of(charge), of(others), sum, budget].map(show);
            Err(BudgetRefusal::OverBudget(format!(
                "team {team} would exceed its budget of {resource}: {own} for this stream + {others} for its others = {sum} of {budget}. {remedy}"
            )))
        };
        let for_memory = "Lower ringBytes or deduplicationWindow, which count for each shard";
        check(
            "shards",
            |all| all.shards,
            |count| count.to_string(),
            "Use fewer shards",
        )?;
        check("memory", |all| all.memory_bytes, mib, for_memory)?;
        check("disk", |all| all.disk_bytes, mib, &disk_remedy(spec))
    }
}

fn disk_remedy(spec: &StreamSpec) -> String {
    let (field, remedy) = match (spec.max_bytes, spec.compaction) {
        (None, _) => ("retention.bytes", "Lower retention.bytes"),
        (Some(_), None) => ("maxBytes", "Set a lower maxBytes or retention.bytes"),
        (Some(_), Some(_)) => ("maxBytes", "Set a lower maxBytes"),
    };
    format!(
        "Even while empty, its replicas count {} x {}, for a {field} of {} with overhead. {remedy}",
        spec.replica_count(),
        mib(spec.replica_charge()),
        mib(spec.declared_bytes().unwrap_or(0))
    )
}

fn check_team_fields(name: &str, team: &str, spec: &StreamSpec) -> Result<(), SpecError> {
    if prefix_of(name) != Some(team) {
        let team = printable(team);
        let message = format!("is `{team}`, so the stream's name must begin with `{team}.`");
        return Err(SpecError::new("spec.team", message));
    }
    if spec.access.iter().flatten().map(Rule::bytes).sum::<usize>() > MAX_RULE_BYTES {
        let message = format!(
            "takes more than the {MAX_RULE_BYTES} bytes that a team's stream has for rules; name whole namespaces or groups"
        );
        return Err(SpecError::new("spec.access", message));
    }
    Ok(())
}
