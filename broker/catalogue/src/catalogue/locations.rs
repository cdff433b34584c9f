//! The zones and the nodes of the brokers in the catalogue.

use super::{Catalogue, ChangeError, Replicas};
use crate::{Domain, FailureDomains, SpecError, StreamClass};

/// What a zone's name must be, for messages. Every value of a Kubernetes label but the empty one is such a name.
pub const ZONE_GRAMMAR: &str = "1 to 63 letters, digits, dashes, dots and underscores, such as eu-west-1a";
/// What a node's name must be, for messages. Every host name and every name of a Kubernetes Node is such a name.
pub const NODE_GRAMMAR: &str = "1 to 253 letters, digits, dashes, dots and underscores, such as node-1";

/// Whether a text is the name of a zone; see [`ZONE_GRAMMAR`].
pub fn is_zone(name: &str) -> bool {
    is_name(name, 63)
}

/// Whether a text is the name of a node; see [`NODE_GRAMMAR`].
pub fn is_node(name: &str) -> bool {
    is_name(name, 253)
}

fn is_name(name: &str, max_bytes: usize) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    (1..=max_bytes).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl Catalogue {
    /// The zones and the nodes of all brokers.
    pub fn failure_domains(&self) -> FailureDomains {
        let members = || self.members().iter();
        FailureDomains::new(
            members().filter_map(|(broker, member)| Some((*broker, member.zone.as_deref()?))),
            members().filter_map(|(broker, member)| Some((*broker, member.node.as_deref()?))),
        )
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

    /// Sets or removes the node of a broker. The planner then moves the replicas that this leaves badly spread.
    ///
    /// # Errors
    /// There is no such broker, the name is invalid, or the upgrade is not finalized.
    pub fn set_node(&mut self, broker: u64, node: Option<&str>) -> Result<(), ChangeError> {
        if self.member(broker)?.node.as_deref() == node {
            return Ok(());
        }
        if node.is_some_and(|name| !is_node(name)) {
            return Err(SpecError::new("node", format!("must be {NODE_GRAMMAR}")).into());
        }
        if !self.is_finalized() {
            return Err(ChangeError::NotFinalized { field: "node" });
        }
        if let Some(member) = self.member_mut(broker) {
            member.node = node.map(str::to_owned);
        }
        self.version += 1;
        Ok(())
    }

    /// Whether a broker lacks its node although others have theirs. It has probably just joined, and may share a node with any of them.
    pub fn awaits_node(&self, broker: u64) -> bool {
        let members = self.members();
        members.get(&broker).is_some_and(|member| member.node.is_none())
            && members.values().any(|member| member.node.is_some())
    }

    /// The number of quorum shards with a majority of their replicas in one zone, or on one node. A shard that moves out of it counts
    /// until the move is finished.
    pub fn shards_with_majority_in_one(&self, domain: Domain) -> usize {
        let domains = self.failure_domains();
        let has_one = |replicas: &&Replicas| {
            let voters = replicas.all().filter(|replica| replicas.has_voted(*replica));
            let voters: Vec<_> = voters.map(|replica| replica.broker).collect();
            domains.has_majority_in_one(domain, &voters)
                || domains.has_majority_in_one(domain, &replicas.brokers())
        };
        let shards = self.shards_of(StreamClass::Quorum);
        shards
            .filter_map(|shard| shard.replicas.as_ref())
            .filter(has_one)
            .count()
    }
}
