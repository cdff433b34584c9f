//! [`Catalogue`]: the document that lists the streams with their owners and incarnations, and the rules for changing it. The
//! submodules add brokers, placement and access rules.

mod access;
mod budgets;
mod change;
mod cluster;
mod defaults;
pub(crate) mod format;
mod group_names;
mod groups;
mod growth;
mod limits;
mod locations;
mod moves;
mod placement;
mod planner;
mod removal;
mod replicas;
mod restores;
mod room;
mod shard;
mod share_settings;
mod teams;
mod topics;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};

use felix_access::{Invalid, Trust};
use serde::{Deserialize, Serialize};

use crate::{Release, SpecError, StreamClass, StreamSpec};
pub use access::PutAuthentication;
pub use budgets::BudgetRefusal;
pub use change::Change;
pub use cluster::{Contact, MAX_BROKERS, Member, kafka_node_id};
pub use defaults::Omitted;
pub use group_names::{GroupNames, NameRefusal, NameUse, SharedName, WITHOUT_NAMESPACE};
pub use groups::{GroupEntry, GroupSource, SettingsRefusal};
pub use growth::{Growth, GrowthRefusal};
pub use limits::Limits;
pub use locations::{NODE_GRAMMAR, ZONE_GRAMMAR, is_node, is_zone};
pub use moves::Move;
pub use planner::hosts_coordinator;
pub(crate) use replicas::MAJORITY;
pub use replicas::{REPLICATION_FACTOR, ReplicaEntry, Replicas};
pub use restores::{BeginRestore, Restore, RestoreRefusal, RestoredShard};
pub use room::VolumeRoom;
pub use shard::{ShardEntry, ShardRef};
pub use share_settings::ShareSettings;
pub use teams::{Team, Teams};
pub use topics::TopicExtras;
pub use upgrade::Announcement;
use upgrade::FinalizedLevel;

/// Maximum number of streams. The document is rewritten as a whole on each change.
const MAX_STREAMS: usize = 10_000;
/// Maximum length of an owner in bytes. Two Kubernetes names (253 each) and a kind fit.
const MAX_OWNER_BYTES: usize = 600;

/// The metadata of a cluster, as one versioned document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Catalogue {
    format: u32,
    cluster_id: String,
    version: u64,
    streams: BTreeMap<String, StreamEntry>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    deleted: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    authentication: Option<Trust>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster: Option<cluster::Cluster>,
    /// In a cluster, the ids of the latest changes, by the version that each was applied to.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    changes: BTreeMap<u64, u64>,
    /// Set from level 3 on. The last release writes it too, and the oldest one refuses it.
    #[serde(default, skip_serializing_if = "is_default")]
    stores_groups: bool,
    /// The finalized level. Documents below level 4 lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    finalized_level: Option<FinalizedLevel>,
    #[serde(default, skip_serializing_if = "is_default")]
    limits: Limits,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    restores: BTreeMap<String, Restore>,
    #[serde(default, skip_serializing_if = "is_default")]
    teams: Teams,
    /// The bytes of each broker's file system by its node id, while there are teams.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    volumes: BTreeMap<u64, u64>,
    /// By the name of the group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    share_settings: BTreeMap<String, ShareSettings>,
}

/// The catalogue's entry for one stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StreamEntry {
    /// Distinguishes this stream from earlier ones of the same name: 32 hexadecimal digits.
    pub incarnation: String,
    /// Who may change the stream; `None` after the owner has released it.
    pub owner: Option<String>,
    /// The stream's configuration as it applies.
    pub spec: StreamSpec,
    /// Set while `spec.retention.bytes` is the default that the cluster had when the stream was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_retention_bytes: Option<u64>,
    /// Set while a team's stream has a `spec.maxBytes` that its owner has not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_max_bytes: Option<u64>,
    /// The settings that Kafka's clients have given the topic. A topic that was stored below level 6 has only those for which the spec has no field.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub topic_settings: BTreeMap<String, String>,
    /// The replication factor that Kafka's clients have asked for, if the stream has more replicas than that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic_replicas: Option<u8>,
    /// When the stream was first created, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// One entry for each shard, in order.
    pub shards: Vec<ShardEntry>,
    /// Each rise of the number of shards, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub growths: Vec<Growth>,
    /// Which namespaces use the names of its groups and named subscriptions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub group_names: GroupNames,
    /// The settings of its groups, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, GroupEntry>,
}

/// Fields with their default value are not serialised, so that brokers which do not know them can read the document.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A request to create or change a stream.
#[derive(Clone, Debug)]
pub struct PutStream<'a> {
    /// The stream's name, already checked against the name grammar.
    pub name: &'a str,
    /// The owner that makes the request.
    pub owner: &'a str,
    /// The version that the caller has seen; `None` means any.
    pub expected_version: Option<u64>,
    /// The desired configuration.
    pub spec: StreamSpec,
    /// The incarnation to use if the stream is new, or is a memory stream that grows.
    pub incarnation: &'a str,
    /// The time, in milliseconds since 1970.
    pub now_ms: u64,
}

/// What a put did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutOutcome {
    /// The stream is new.
    Created,
    /// Spec or owner changed.
    Changed,
    /// Nothing changed, and the version did not rise.
    Same,
}

/// Why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Another owner holds the stream.
    #[error("the stream belongs to {owner}; ask its owner, or let it release the stream")]
    OwnedByAnother {
        /// That owner.
        owner: String,
    },
    /// The catalogue has changed since the caller read it.
    #[error("the catalogue is at version {actual}, not {expected}; read it again")]
    VersionConflict {
        /// The version that the caller has seen.
        expected: u64,
        /// The version of the catalogue.
        actual: u64,
    },
    /// The request would change an immutable field.
    #[error("{field} cannot change; delete the stream and create it anew")]
    Immutable {
        /// Path of the field.
        field: &'static str,
    },
    /// A field is out of bounds.
    #[error(transparent)]
    Invalid(#[from] SpecError),
    /// A rule, or a field of the authentication, is invalid.
    #[error(transparent)]
    Access(#[from] Invalid),
    /// A new stream names no class, and the cluster cannot have a quorum stream yet.
    #[error(
        "a stream without a class is replicated, so it waits until {REPLICATION_FACTOR} brokers have joined; start them, or name the class durable (for a topic, the replication factor 1)"
    )]
    TooFewBrokers,
    /// The previous release could not read this field.
    #[error(
        "{field} needs a finished upgrade; run {} on all brokers, and remove hold_formats_at (spec.holdFormatsAt in Kubernetes)",
        Release::CURRENT
    )]
    NotFinalized {
        /// Path of the field.
        field: &'static str,
    },
    /// There is no such stream.
    #[error("there is no such stream")]
    NotFound,
    /// The catalogue is full.
    #[error("the catalogue has reached its limit of {MAX_STREAMS} streams; delete some first")]
    Full,
    /// A step of a restore is refused, or a restore has the name.
    #[error(transparent)]
    Restore(#[from] RestoreRefusal),
    /// The number of shards cannot change like this, or not now.
    #[error(transparent)]
    Growth(#[from] GrowthRefusal),
    /// The stream does not fit its team's budget, or the volumes.
    #[error(transparent)]
    Budget(#[from] BudgetRefusal),
    /// A group does not get these settings.
    #[error(transparent)]
    Group(#[from] SettingsRefusal),
}

impl Catalogue {
    /// The first, empty document of a cluster, with the formats of the previous release.
    pub fn new(cluster_id: &str) -> Self {
        Self::with_formats(cluster_id, Release::PREVIOUS)
    }

    /// The same, finalized at a release.
    pub(crate) fn with_formats(cluster_id: &str, release: Release) -> Self {
        let mut first = Self {
            format: format::FIRST_FORMAT,
            cluster_id: cluster_id.to_owned(),
            version: 1,
            streams: BTreeMap::new(),
            deleted: BTreeSet::new(),
            authentication: None,
            cluster: None,
            changes: BTreeMap::new(),
            stores_groups: false,
            finalized_level: None,
            limits: Limits::default(),
            restores: BTreeMap::new(),
            teams: Teams::default(),
            volumes: BTreeMap::new(),
            share_settings: BTreeMap::new(),
        };
        first.set_level(release);
        first
    }

    /// The cluster that this document is about.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Rises by one with each change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// All streams by name.
    pub fn streams(&self) -> &BTreeMap<String, StreamEntry> {
        &self.streams
    }

    /// The durable and quorum streams with their names.
    pub fn durable_streams(&self) -> impl Iterator<Item = (&String, &StreamEntry)> {
        self.streams
            .iter()
            .filter(|(_, entry)| entry.spec.class.has_logs())
    }

    /// The incarnations of deleted streams whose logs a broker has yet to remove.
    pub fn deleted(&self, broker: u64) -> &BTreeSet<String> {
        self.members()
            .get(&broker)
            .map_or(&self.deleted, |member| &member.deleted)
    }

    /// Whether any stream, live or deleted, has logs.
    pub fn has_logs(&self) -> bool {
        !self.deleted.is_empty() || self.durable_streams().next().is_some()
    }

    /// Creates a stream, or changes one that has the same owner or none.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn put_stream(&mut self, put: PutStream<'_>) -> Result<PutOutcome, ChangeError> {
        self.put_stream_avoiding(put, &[])
    }

    /// Like [`Self::put_stream`], but new shards avoid the `unreachable` brokers. The document marks a broker as silent only
    /// after several seconds.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn put_stream_avoiding(
        &mut self,
        put: PutStream<'_>,
        unreachable: &[u64],
    ) -> Result<PutOutcome, ChangeError> {
        let name = put.name;
        let readers = self.readers_before_change(name);
        let outcome =
            self.within_budget(put, unreachable, |next, put| next.write_stream(put, unreachable))?;
        self.remember_readers(name, readers);
        Ok(outcome)
    }

    /// The part of a put that ignores budgets.
    fn write_stream(&mut self, put: PutStream<'_>, unreachable: &[u64]) -> Result<PutOutcome, ChangeError> {
        self.check_version(put.expected_version)?;
        check_owner(put.owner)?;
        put.spec.check()?;
        if put.spec.sync_interval_seconds.is_some() && !self.is_finalized() {
            return Err(ChangeError::NotFinalized {
                field: "spec.syncIntervalSeconds",
            });
        }
        if let Some(rules) = &put.spec.access {
            self.check_access(put.name, rules)?;
            self.check_finalized_for(rules)?;
        }
        if self.restores.contains_key(put.name) {
            return Err(RestoreRefusal::InProgress.into());
        }
        let is_full = self.streams.len() + self.restores.len() + self.deleted.len() >= MAX_STREAMS;
        let Some(entry) = self.streams.get_mut(put.name) else {
            if is_full {
                return Err(ChangeError::Full);
            }
            let mut entry = StreamEntry::new(&put, self.limits);
            if put.spec.class == StreamClass::Quorum {
                self.place_replicas(&mut entry.shards, self.version + 1, unreachable)?;
            }
            self.streams.insert(put.name.to_owned(), entry);
            self.version += 1;
            self.place_shards_avoiding(unreachable);
            return Ok(PutOutcome::Created);
        };
        entry.check_owner(put.owner)?;
        // `check_growth` has a better message for fewer shards.
        if put.spec.shards >= entry.spec.shards
            && let Some(field) = entry.spec.immutable_difference(&put.spec)
        {
            return Err(ChangeError::Immutable { field });
        }
        entry.check_growth(&put.spec)?;
        if put.spec.shards > entry.spec.shards {
            let entry = entry.clone();
            self.grow(entry, put, unreachable)?;
            return Ok(PutOutcome::Changed);
        }
        let before = entry.clone();
        entry.owner = Some(put.owner.to_owned());
        entry.set_spec(put.spec);
        if *entry == before {
            return Ok(PutOutcome::Same);
        }
        self.version += 1;
        Ok(PutOutcome::Changed)
    }

    /// Removes a stream and all that it holds.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn delete_stream(
        &mut self,
        name: &str,
        owner: &str,
        expected_version: Option<u64>,
    ) -> Result<(), ChangeError> {
        self.check_version(expected_version)?;
        self.streams
            .get(name)
            .ok_or(ChangeError::NotFound)?
            .check_owner(owner)?;
        if let Some(entry) = self.streams.remove(name)
            && entry.spec.class.has_logs()
        {
            for broker in entry.shards.iter().flat_map(ShardEntry::holders) {
                self.deleted_mut(broker).insert(entry.incarnation.clone());
            }
        }
        self.version += 1;
        Ok(())
    }

    /// Forgets deleted streams whose logs a broker has removed.
    pub fn forget_deleted(&mut self, broker: u64, incarnations: &BTreeSet<String>) {
        self.version += u64::from(!self.deleted(broker).is_disjoint(incarnations));
        self.deleted_mut(broker)
            .retain(|deleted| !incarnations.contains(deleted));
    }

    fn deleted_mut(&mut self, broker: u64) -> &mut BTreeSet<String> {
        let member = self
            .cluster
            .as_mut()
            .and_then(|cluster| cluster.members.get_mut(&broker));
        member.map_or(&mut self.deleted, |member| &mut member.deleted)
    }

    /// Gives up the ownership of a stream without removing it; the next put adopts it. Returns whether anything changed.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn release_owner(
        &mut self,
        name: &str,
        owner: &str,
        expected_version: Option<u64>,
    ) -> Result<bool, ChangeError> {
        self.check_version(expected_version)?;
        let entry = self.streams.get_mut(name).ok_or(ChangeError::NotFound)?;
        entry.check_owner(owner)?;
        let changed = entry.owner.take().is_some();
        entry.release_groups();
        self.version += u64::from(changed);
        Ok(changed)
    }

    /// Records that a broker without peers has started. Memory streams get a new incarnation, because their records are gone, and
    /// durable ones a new term. Returns whether there is any stream.
    pub fn restart_streams(&mut self, mut incarnation: impl FnMut() -> String) -> bool {
        for entry in self.streams.values_mut() {
            match entry.spec.class {
                StreamClass::Durable => entry.shards.iter_mut().for_each(|shard| shard.term += 1),
                StreamClass::Quorum => {}
                StreamClass::Memory => {
                    entry.incarnation = incarnation();
                    entry.shards.fill(ShardEntry::NEW);
                }
            }
        }
        let changed = !self.streams.is_empty();
        self.version += u64::from(changed);
        changed
    }

    /// Records the offset `jumps` of a broker whose volume was replaced by a volume snapshot. Each jump counts as a loss for every
    /// shard that the broker leads or should lead. `before` returns a shard's losses in the volume snapshot, so that a repeated
    /// start counts nothing twice.
    pub fn record_offset_jumps(
        &mut self,
        broker: u64,
        jumps: u32,
        before: impl Fn(&ShardRef) -> Option<u32>,
    ) {
        let mut has_changed = false;
        for (name, entry) in &mut self.streams {
            for number in 0..entry.shards.len() {
                let at = ShardRef::new(name, entry, number as u32);
                let shard = &mut entry.shards[number];
                if jumps > 0 && shard.broker == broker && entry.spec.class.has_logs() {
                    let losses = before(&at).unwrap_or(shard.losses) + jumps;
                    has_changed |= losses > shard.losses;
                    shard.losses = shard.losses.max(losses);
                }
            }
        }
        self.version += u64::from(has_changed);
    }

    fn check_version(&self, expected: Option<u64>) -> Result<(), ChangeError> {
        match expected {
            Some(expected) if expected != self.version => Err(ChangeError::VersionConflict {
                expected,
                actual: self.version,
            }),
            _ => Ok(()),
        }
    }
}

impl StreamEntry {
    fn new(put: &PutStream<'_>, limits: Limits) -> Self {
        let mut entry = Self {
            incarnation: put.incarnation.to_owned(),
            owner: Some(put.owner.to_owned()),
            spec: StreamSpec::default(),
            // A team has a default of its own, which fits its budget and deletes nothing.
            default_retention_bytes: limits.default_retention_bytes.filter(|_| put.spec.team.is_none()),
            default_max_bytes: None,
            topic_settings: BTreeMap::new(),
            topic_replicas: None,
            created_at_ms: put.now_ms,
            shards: vec![ShardEntry::NEW; usize::from(put.spec.shards)],
            growths: Vec::new(),
            group_names: GroupNames::default(),
            groups: BTreeMap::new(),
        };
        entry.set_spec(put.spec.clone());
        entry
    }

    fn check_owner(&self, caller: &str) -> Result<(), ChangeError> {
        match &self.owner {
            Some(owner) if owner != caller => Err(ChangeError::OwnedByAnother { owner: owner.clone() }),
            _ => Ok(()),
        }
    }
}

fn check_owner(owner: &str) -> Result<(), SpecError> {
    let printable = owner.bytes().all(|byte| byte.is_ascii_graphic());
    if owner.is_empty() || owner.len() > MAX_OWNER_BYTES || !printable {
        let message = format!("must be 1 to {MAX_OWNER_BYTES} printable ASCII characters without spaces");
        return Err(SpecError::new("owner", message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put<'a>(name: &'a str, owner: &'a str) -> PutStream<'a> {
        PutStream {
            name,
            owner,
            expected_version: None,
            spec: StreamSpec::memory(),
            incarnation: "00000000000000000000000000000001",
            now_ms: 7,
        }
    }

    #[test]
    fn the_first_put_wins_and_a_repeat_changes_nothing() {
        let mut catalogue = Catalogue::new("c");
        assert_eq!(catalogue.put_stream(put("orders", "a")), Ok(PutOutcome::Created));
        assert_eq!(catalogue.version(), 2);
        assert_eq!(catalogue.put_stream(put("orders", "a")), Ok(PutOutcome::Same));
        assert_eq!(catalogue.version(), 2);
        let refused = catalogue.put_stream(put("orders", "b"));
        assert_eq!(refused, Err(ChangeError::OwnedByAnother { owner: "a".into() }));
    }

    #[test]
    fn an_old_version_is_refused_before_anything_else() {
        let mut catalogue = Catalogue::new("c");
        catalogue.put_stream(put("orders", "a")).unwrap();
        let stale = PutStream {
            expected_version: Some(1),
            ..put("other", "a")
        };
        assert_eq!(
            catalogue.put_stream(stale),
            Err(ChangeError::VersionConflict {
                expected: 1,
                actual: 2
            })
        );
        assert!(!catalogue.streams().contains_key("other"));
    }

    #[test]
    fn a_released_stream_keeps_its_incarnation_and_is_adopted() {
        let mut catalogue = Catalogue::new("c");
        catalogue.put_stream(put("orders", "a")).unwrap();
        assert_eq!(catalogue.release_owner("orders", "a", Some(2)), Ok(true));
        assert_eq!(catalogue.release_owner("orders", "a", None), Ok(false));
        assert_eq!(catalogue.version(), 3);
        let adopt = PutStream {
            incarnation: "ffffffffffffffffffffffffffffffff",
            ..put("orders", "b")
        };
        assert_eq!(catalogue.put_stream(adopt), Ok(PutOutcome::Changed));
        let entry = &catalogue.streams()["orders"];
        assert_eq!(entry.owner.as_deref(), Some("b"));
        assert_eq!(entry.incarnation, "00000000000000000000000000000001");
    }

    #[test]
    fn the_class_cannot_change_and_ring_bytes_can() {
        let mut catalogue = Catalogue::new("c");
        catalogue.put_stream(put("orders", "a")).unwrap();
        let mut durable = put("orders", "a");
        durable.spec.class = StreamClass::Durable;
        assert_eq!(
            catalogue.put_stream(durable),
            Err(ChangeError::Immutable { field: "spec.class" })
        );
        let mut larger = put("orders", "a");
        larger.spec.ring_bytes *= 2;
        assert_eq!(catalogue.put_stream(larger), Ok(PutOutcome::Changed));
    }

    #[test]
    fn only_the_owner_deletes() {
        let mut catalogue = Catalogue::new("c");
        catalogue.put_stream(put("orders", "a")).unwrap();
        let refused = catalogue.delete_stream("orders", "b", None);
        assert_eq!(refused, Err(ChangeError::OwnedByAnother { owner: "a".into() }));
        assert_eq!(catalogue.delete_stream("orders", "a", None), Ok(()));
        assert_eq!(
            catalogue.delete_stream("orders", "a", None),
            Err(ChangeError::NotFound)
        );
    }

    #[test]
    fn a_restart_begins_new_incarnations_in_one_change() {
        let mut catalogue = Catalogue::new("c");
        assert!(!catalogue.restart_streams(|| "x".into()));
        assert_eq!(catalogue.version(), 1);
        catalogue.put_stream(put("a", "o")).unwrap();
        catalogue.put_stream(put("b", "o")).unwrap();
        let mut next = 0;
        assert!(catalogue.restart_streams(|| {
            next += 1;
            format!("{next:032x}")
        }));
        assert_eq!(catalogue.version(), 4);
        assert_ne!(
            catalogue.streams()["a"].incarnation,
            catalogue.streams()["b"].incarnation
        );
    }

    #[test]
    fn a_durable_stream_outlives_a_restart_and_is_remembered_until_its_logs_are_gone() {
        let mut catalogue = Catalogue::new("c");
        let mut durable = put("orders", "a");
        durable.spec.class = StreamClass::Durable;
        let incarnations = BTreeSet::from([durable.incarnation.to_owned()]);
        catalogue.put_stream(durable).unwrap();
        catalogue.restart_streams(|| "another".into());
        assert_eq!(
            catalogue.streams()["orders"].shards,
            [ShardEntry {
                term: 2,
                ..ShardEntry::NEW
            }]
        );
        catalogue.delete_stream("orders", "a", None).unwrap();
        assert_eq!(catalogue.deleted(0), &incarnations);
        catalogue.forget_deleted(0, &incarnations);
        let as_released = r#"{"format":13,"clusterId":"c","version":5,"streams":{},"storesGroups":true,"finalizedLevel":7}"#;
        assert_eq!(serde_json::to_string(&catalogue).unwrap(), as_released);
    }

    #[test]
    fn an_offset_jump_is_counted_once_however_often_the_start_is_repeated() {
        let mut catalogue = Catalogue::new("c");
        let mut durable = put("orders", "a");
        durable.spec.class = StreamClass::Durable;
        catalogue.put_stream(durable).unwrap();
        catalogue.put_stream(put("prices", "a")).unwrap();
        for _ in 0..3 {
            catalogue.record_offset_jumps(0, 2, |_| Some(0));
        }
        let losses = |name: &str| catalogue.streams()[name].shards[0].losses;
        assert_eq!(
            (losses("orders"), losses("prices"), catalogue.version()),
            (2, 0, 4)
        );
    }

    #[test]
    fn an_owner_is_bounded() {
        let mut catalogue = Catalogue::new("c");
        for owner in ["", "with space", "new\nline"] {
            let error = catalogue.put_stream(put("a", owner)).unwrap_err();
            assert!(
                matches!(error, ChangeError::Invalid(SpecError { field: "owner", .. })),
                "{owner:?}"
            );
        }
        let long = "x".repeat(MAX_OWNER_BYTES + 1);
        assert!(catalogue.put_stream(put("a", &long)).is_err());
    }

    #[test]
    fn the_number_of_streams_is_bounded() {
        let mut catalogue = Catalogue::new("c");
        for index in 0..MAX_STREAMS {
            catalogue.put_stream(put(&format!("s{index}"), "o")).unwrap();
        }
        assert_eq!(catalogue.put_stream(put("one-more", "o")), Err(ChangeError::Full));
        assert_eq!(catalogue.put_stream(put("s0", "o")), Ok(PutOutcome::Same));
    }
}
