//! Decides whether all brokers have the features of a release, and finalizes the upgrade to it before anything is stored that older
//! releases cannot read.

use serde::{Deserialize, Serialize};

use super::{Catalogue, ChangeError, PutStream};
use crate::{Release, Requirement, StreamSpec};

/// Maximum number of shards of a stream up to release 0.4.0.
const MAX_SHARDS_OF_0_4: u16 = 64;
/// The only streams of release 0.4.0 whose names begin or end with punctuation.
const INTERNAL_STREAMS_OF_0_4: [&str; 2] = ["__kafka_groups", "__kafka_groups_durable"];
const MANY_SHARDS: Requirement = Requirement::new("streams with more than 64 shards", Release::V0_5);
const PUNCTUATED_NAMES: Requirement =
    Requirement::new("names that begin or end with punctuation", Release::V0_5);

/// A release as the document stores it: by its feature level. This program refuses a level above its own. So a later release
/// needs no new field to prevent this one from opening its volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub(super) struct FinalizedLevel(pub(super) Release);

impl TryFrom<u32> for FinalizedLevel {
    type Error = String;

    fn try_from(level: u32) -> Result<Self, String> {
        let release = Release::with_level(level);
        if release.level() != level || release <= Release::V0_3 {
            let own = Release::CURRENT;
            return Err(format!(
                "{own} cannot read the finalizedLevel {level}; use the version that wrote it"
            ));
        }
        Ok(Self(release))
    }
}

impl From<FinalizedLevel> for u32 {
    fn from(level: FinalizedLevel) -> Self {
        level.0.level()
    }
}

/// What a broker has said about itself in its latest hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announcement {
    /// The random id of its process.
    pub boot_id: u64,
    /// Its feature level.
    pub level: u32,
}

/// Why a cluster cannot use the features of a release yet. Each variant has the name of a broker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeError {
    /// The broker has a lower feature level than this release.
    #[error(
        "broker {0} is older than {1}, or holds its formats; upgrade all brokers, and remove hold_formats_at (spec.holdFormatsAt in Kubernetes)"
    )]
    Older(String, Release),
    /// The process that the catalogue lists for the broker has sent no hello.
    #[error("broker {0} is not reached, so its version is unknown; start it, or remove it from the cluster")]
    Unreached(String),
}

impl PutStream<'_> {
    /// What the stream's name and spec require.
    pub(super) fn requirements(&self) -> Vec<Requirement> {
        self.spec.requirements_with_name(self.name)
    }
}

impl StreamSpec {
    /// The upgrades that a stream with this spec and this name has to wait for.
    pub fn requirements_with_name(&self, name: &str) -> Vec<Requirement> {
        let is_plain = |end: char| end.is_ascii_alphanumeric();
        let is_older_name = (name.starts_with(is_plain) && name.ends_with(is_plain))
            || INTERNAL_STREAMS_OF_0_4.contains(&name);
        let mut requirements = self.requirements();
        requirements.extend((self.shards > MAX_SHARDS_OF_0_4).then_some(MANY_SHARDS));
        requirements.extend((!is_older_name).then_some(PUNCTUATED_NAMES));
        requirements
    }
}

impl Catalogue {
    /// The newest release whose formats logs and catalogue may have. No rollback below it is possible.
    pub fn finalized_release(&self) -> Release {
        match self.finalized_level {
            Some(FinalizedLevel(release)) => release,
            None if self.stores_groups => Release::V0_3,
            None => Release::V0_2,
        }
    }

    /// Whether the upgrade to `release` is finalized, so that logs and catalogue may use its formats.
    pub fn is_finalized(&self, release: Release) -> bool {
        self.finalized_release() >= release
    }

    /// Refuses a change until the upgrades for all its requirements are finalized. The error names the latest release, so that one
    /// finalization is enough. A change reports it after its other errors, so that a request which fails anyway does not prevent a
    /// rollback.
    pub(super) fn check_finalized(
        &self,
        requirements: impl IntoIterator<Item = Requirement>,
    ) -> Result<(), ChangeError> {
        if let Some(latest) = requirements.into_iter().max_by_key(|needed| needed.release)
            && !self.is_finalized(latest.release)
        {
            return Err(ChangeError::NotFinalized(latest));
        }
        Ok(())
    }

    /// Checks that no broker is known to be older than `release`. A broker without an announcement passes, so that an outage
    /// stops no feature.
    ///
    /// # Errors
    /// [`UpgradeError::Older`].
    pub fn check_upgraded(
        &self,
        release: Release,
        announced: impl Fn(u64) -> Option<Announcement>,
    ) -> Result<(), UpgradeError> {
        let is_older = |broker| announced(broker).is_some_and(|hello| hello.level < release.level());
        let older = self.members().iter().find(|(broker, _)| is_older(**broker));
        match older {
            Some((_, member)) => Err(UpgradeError::Older(member.contact.name.clone(), release)),
            None => Ok(()),
        }
    }

    /// Raises the format to that of `release` for good, which ends the possibility of a rollback to an older one.
    ///
    /// Only the processes that this version lists may serve, and each of them has to be new enough. Any other process first records
    /// its start in a later version, which older releases cannot read. So they open no log from now on, even on a volume that has
    /// missed this change.
    ///
    /// # Errors
    /// See [`UpgradeError`]; the document is then unchanged.
    pub fn finalize_upgrade(
        &mut self,
        release: Release,
        announced: impl Fn(u64) -> Option<Announcement>,
    ) -> Result<(), UpgradeError> {
        if self.is_finalized(release) {
            return Ok(());
        }
        self.check_upgraded(release, &announced)?;
        for (broker, member) in self.members() {
            let has_started = member.boot_id != 0;
            if has_started && announced(*broker).is_none_or(|hello| hello.boot_id != member.boot_id) {
                return Err(UpgradeError::Unreached(member.contact.name.clone()));
            }
        }
        self.raise_to(release);
        Ok(())
    }

    /// Raises a document of an older release to the previous one. A start does this before it opens a log, so brokers never serve
    /// with older formats. It does not wait for absent brokers, since a lost volume would then lock the others.
    pub fn raise_to_previous(&mut self) {
        if !self.is_finalized(Release::PREVIOUS) {
            self.raise_to(Release::PREVIOUS);
        }
    }

    fn raise_to(&mut self, release: Release) {
        self.stores_groups = true;
        self.finalized_level = Some(FinalizedLevel(release));
        self.format = self.oldest_format();
        self.version += 1;
        self.raise_level(release.level());
    }

    /// Like [`Self::finalize_upgrade`], as a part of a change that has raised the version already.
    ///
    /// # Errors
    /// See [`UpgradeError`]; the document is then unchanged.
    pub fn finalize_in_same_version(
        &mut self,
        release: Release,
        announced: impl Fn(u64) -> Option<Announcement>,
    ) -> Result<(), UpgradeError> {
        let version = self.version;
        self.finalize_upgrade(release, announced)?;
        self.version = version;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Contact, REPLICATION_LEVEL};

    const BOOT_ID: u64 = 70;
    const UPGRADED: Option<Announcement> = hello(BOOT_ID, Release::CURRENT.level());

    const fn hello(boot_id: u64, level: u32) -> Option<Announcement> {
        Some(Announcement { boot_id, level })
    }

    fn contact(broker: u64) -> Contact {
        Contact {
            id: broker.to_string(),
            name: format!("b{broker}"),
            ..Contact::default()
        }
    }

    fn three_brokers() -> Catalogue {
        let mut catalogue = Catalogue::new("c");
        catalogue.bootstrap(7, 1, contact(1));
        for broker in 1..=3 {
            catalogue.admit(broker, &contact(broker)).unwrap();
            catalogue.record_running(broker, BOOT_ID, &contact(broker));
        }
        catalogue.raise_level(REPLICATION_LEVEL);
        catalogue
    }

    /// Each release with the one before it, and the field that this one refuses.
    const UPGRADES: [(Release, Release, &str); 2] = [
        (Release::V0_3, Release::V0_2, "storesGroups"),
        (Release::V0_4, Release::V0_3, "finalizedLevel"),
    ];

    #[test]
    fn the_format_rises_only_when_every_listed_process_is_known_to_be_new() {
        for (release, former, _) in UPGRADES {
            let mut before = three_brokers();
            before.finalize_upgrade(former, |_| UPGRADED).unwrap();
            let older = || Err(UpgradeError::Older("b3".into(), release));
            let unreached = || Err(UpgradeError::Unreached("b3".into()));
            for (third, checked, raised) in [
                (hello(BOOT_ID, former.level()), older(), older()),
                (None, Ok(()), unreached()),
                (hello(BOOT_ID + 1, release.level()), Ok(()), unreached()),
                (hello(BOOT_ID, release.level()), Ok(()), Ok(())),
            ] {
                let announced = |broker| if broker == 3 { third } else { UPGRADED };
                let mut catalogue = before.clone();
                assert_eq!(catalogue.check_upgraded(release, announced), checked);
                assert_eq!(catalogue.finalize_upgrade(release, announced), raised);
                assert_eq!(catalogue == before, raised.is_err());
                assert_eq!(catalogue.is_finalized(release), raised.is_ok());
            }
        }
    }

    #[test]
    fn every_later_change_has_the_field_that_older_brokers_refuse() {
        let mut follower = three_brokers();
        for (release, former, field) in UPGRADES {
            let mut next = follower.clone();
            let has_field = |change: &_| serde_json::to_value(change).unwrap().get(field).is_some();
            assert!(!has_field(&follower.change_to(next.clone(), 1)));
            assert!(follower.check_can_join(former.level()).is_ok());
            next.finalize_upgrade(release, |_| UPGRADED).unwrap();
            follower.apply(follower.change_to(next.clone(), 1));
            assert_eq!(follower.finalized_release(), release);
            assert!(follower.check_can_join(former.level()).is_err());
            next.record_running(3, BOOT_ID + 1, &contact(3));
            assert!(has_field(&follower.change_to(next, 2)));
        }
    }

    #[test]
    fn a_feature_of_an_older_release_does_not_lower_the_level() {
        let mut catalogue = three_brokers();
        catalogue.finalize_upgrade(Release::V0_4, |_| UPGRADED).unwrap();
        let raised = catalogue.clone();
        catalogue.finalize_upgrade(Release::V0_3, |_| None).unwrap();
        assert_eq!(catalogue, raised);
    }

    #[test]
    fn a_stream_that_0_4_cannot_serve_waits_for_the_upgrade() {
        for (name, shards, needed) in [
            ("orders", 64, None),
            ("__kafka_groups", 1, None),
            ("orders", 65, Some(MANY_SHARDS)),
            ("_schemas", 1, Some(PUNCTUATED_NAMES)),
            ("orders-", 1, Some(PUNCTUATED_NAMES)),
        ] {
            let put = PutStream {
                name,
                owner: "o",
                expected_version: None,
                spec: StreamSpec {
                    shards,
                    ..StreamSpec::memory()
                },
                incarnation: "00000000000000000000000000000001",
                now_ms: 7,
            };
            let mut catalogue = Catalogue::new("c");
            catalogue.finalize_upgrade(Release::V0_4, |_| None).unwrap();
            let refused = catalogue.put_stream(put.clone()).err();
            assert_eq!(refused, needed.map(ChangeError::NotFinalized), "{name}");
            catalogue.finalize_upgrade(Release::V0_5, |_| None).unwrap();
            catalogue.put_stream(put).unwrap();
        }
    }

    #[test]
    fn the_level_of_a_later_release_is_refused() {
        let mut document = serde_json::to_value(three_brokers()).unwrap();
        document["finalizedLevel"] = (Release::CURRENT.level() + 1).into();
        let refused = serde_json::from_value::<Catalogue>(document)
            .unwrap_err()
            .to_string();
        assert!(refused.contains("use the version that wrote it"), "{refused}");
    }

    /// A release reports an unknown format as such, but an unknown field or level as damage.
    #[test]
    fn the_current_level_has_a_format_that_the_release_before_it_lacks() {
        let format_at = |release| {
            let mut catalogue = Catalogue::new("c");
            catalogue.finalize_upgrade(release, |_| None).unwrap();
            catalogue.format
        };
        // The next number is the same format with authentication.
        let known = format_at(Release::with_level(Release::CURRENT.level() - 1)) + 1;
        assert!(format_at(Release::CURRENT) > known);
    }

    #[test]
    fn the_formats_of_released_levels_keep_their_numbers() {
        use crate::catalogue::{level_format, needs_authentication};

        for (release, open, closed) in [
            (Release::V0_4, 7, 8),
            (Release::V0_5, 9, 10),
            (Release::V0_6, 11, 12),
            (Release::V0_7, 13, 14),
        ] {
            assert_eq!(level_format(release, false), open);
            assert_eq!(level_format(release, true), closed);
        }
        let closed: Vec<u32> = (1..=14).filter(|format| needs_authentication(*format)).collect();
        assert_eq!(closed, [3, 6, 8, 10, 12, 14]);
    }

    #[test]
    fn a_single_broker_keeps_the_format_when_it_gets_peers() {
        for ((release, former, _), format) in UPGRADES.into_iter().zip([5, 7]) {
            let mut catalogue = Catalogue::new("c");
            catalogue.finalize_upgrade(release, |_| None).unwrap();
            let raised = catalogue.clone();
            catalogue.finalize_upgrade(release, |_| None).unwrap();
            catalogue.forget_deleted(0, &[].into());
            assert_eq!((&catalogue, catalogue.format), (&raised, format));
            catalogue.bootstrap(7, 1, contact(1));
            assert!(catalogue.is_finalized(release));
            assert!(catalogue.check_can_join(former.level()).is_err());
        }
    }
}
