//! The zones of the brokers in the catalogue.

use super::{Catalogue, ChangeError, Replicas};
use crate::{FailureDomains, SpecError, StreamClass};

/// What a zone's name must be, for messages. Every value of a Kubernetes label but the empty one is such a name.
pub const ZONE_GRAMMAR: &str = "1 to 63 letters, digits, dashes, dots and underscores, such as eu-west-1a";

/// Whether a text is the name of a zone; see [`ZONE_GRAMMAR`].
pub fn is_zone(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    (1..=63).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl Catalogue {
    /// The zones of all brokers.
    pub fn failure_domains(&self) -> FailureDomains {
        let members = self.members().iter();
        FailureDomains::new(members.filter_map(|(node_id, member)| Some((*node_id, member.zone.as_deref()?))))
    }

    /// Sets or removes the zone of a broker. The planner then moves the replicas that this leaves badly spread.
    ///
    /// # Errors
    /// There is no such broker, or the name is invalid.
    pub fn set_zone(&mut self, broker: u64, zone: Option<&str>) -> Result<(), ChangeError> {
        self.member(broker)?;
        if zone.is_some_and(|name| !is_zone(name)) {
            let message = format!("must be {ZONE_GRAMMAR}");
            return Err(SpecError::new("zone", message).into());
        }
        if let Some(member) = self
            .member_mut(broker)
            .filter(|member| member.zone.as_deref() != zone)
        {
            member.zone = zone.map(str::to_owned);
            self.version += 1;
        }
        Ok(())
    }

    /// The number of quorum shards with a majority of their replicas in one zone. A shard that moves out of it counts until the
    /// move is finished.
    pub fn shards_with_zone_majority(&self) -> usize {
        let zones = self.failure_domains();
        let has_one = |replicas: &&Replicas| {
            let voters = replicas.all().filter(|replica| replicas.has_voted(*replica));
            let voters: Vec<_> = voters.map(|replica| replica.broker).collect();
            zones.has_majority_in_one(&voters) || zones.has_majority_in_one(&replicas.brokers())
        };
        let shards = self.shards_of(StreamClass::Quorum);
        shards
            .filter_map(|shard| shard.replicas.as_ref())
            .filter(has_one)
            .count()
    }
}
