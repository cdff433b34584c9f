//! The level of the formats that logs and catalogue may have. A start raises it to the previous release, and the end of an upgrade to
//! the current one. It never falls.

use serde::{Deserialize, Serialize};

use super::{Catalogue, format::FIRST_STORED_LEVEL};
use crate::Release;

/// A feature level as the document stores it. A release refuses a level above its own. So a later release needs no new field to
/// prevent this one from opening its volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32")]
pub(super) struct FinalizedLevel(pub(super) u32);

impl TryFrom<u32> for FinalizedLevel {
    type Error = String;

    fn try_from(level: u32) -> Result<Self, String> {
        let own = Release::CURRENT;
        if (FIRST_STORED_LEVEL..=own.level()).contains(&level) {
            return Ok(Self(level));
        }
        Err(format!(
            "{own} cannot read the finalizedLevel {level}; use the version that wrote it"
        ))
    }
}

/// What a running broker has said about itself in its hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announcement {
    /// The random id of its process.
    pub boot_id: u64,
    /// The level of its release, or of the one at which it holds its formats.
    pub level: u32,
}

impl Catalogue {
    /// The oldest release to which the brokers can go back. `None` for a document of an older release, until a start has raised it.
    pub fn finalized_release(&self) -> Option<Release> {
        let FinalizedLevel(level) = self.finalized_level?;
        let releases = [Release::PREVIOUS, Release::CURRENT];
        releases.into_iter().find(|release| release.level() == level)
    }

    /// Whether logs and catalogue may use the formats of the current release. Until then, its new features are refused.
    pub fn is_finalized(&self) -> bool {
        self.finalized_release() == Some(Release::CURRENT)
    }

    /// Raises a document of an older release to the previous one, which can still read it. A start does this before it opens a log,
    /// so no broker serves with older formats.
    pub fn raise_to_previous(&mut self) {
        if self.finalized_release().is_none() {
            self.set_level(Release::PREVIOUS);
            self.version += 1;
        }
    }

    /// Whether the upgrade is unfinished, although each process that the document lists has announced the current release.
    pub fn can_finalize(&self, announced: impl Fn(u64) -> Option<Announcement>) -> bool {
        let level = Release::CURRENT.level();
        let mut members = self.members().iter();
        !self.is_finalized()
            && members.all(|(broker, member)| {
                announced(*broker)
                    .is_some_and(|hello| hello.boot_id == member.boot_id && hello.level >= level)
            })
    }

    /// Finalizes the upgrade if that [is possible](Self::can_finalize). No rollback is possible afterwards.
    ///
    /// Only the processes that this version lists may serve. Any other process first records its start in a later version, which the
    /// previous release cannot read. So it opens no log from now on, even on a volume that has missed this change.
    pub fn finalize_upgrade(&mut self, announced: impl Fn(u64) -> Option<Announcement>) {
        if self.can_finalize(announced) {
            self.set_level(Release::CURRENT);
            self.version += 1;
        }
    }

    /// Writes each field in which some release looks for the level.
    pub(super) fn set_level(&mut self, release: Release) {
        self.stores_groups = true;
        self.finalized_level = Some(FinalizedLevel(release.level()));
        if let Some(cluster) = &mut self.cluster {
            cluster.level = Some(release.level());
        }
        self.update_format();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{ChangeError, Contact, PutAuthentication, PutOutcome, PutStream};

    const BOOT_ID: u64 = 70;

    const fn hello(boot_id: u64, release: Release) -> Option<Announcement> {
        let level = release.level();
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
        catalogue
    }

    fn levels(catalogue: &Catalogue) -> Value {
        let stored = json!(catalogue);
        json!([
            stored["format"],
            stored["storesGroups"],
            stored["finalizedLevel"],
            stored["cluster"]["level"]
        ])
    }

    #[test]
    fn the_upgrade_is_finalized_only_when_every_listed_process_has_announced_it() {
        for (third, is_finalized) in [
            (hello(BOOT_ID, Release::PREVIOUS), false),
            (None, false),
            (hello(BOOT_ID + 1, Release::CURRENT), false),
            (hello(BOOT_ID, Release::CURRENT), true),
        ] {
            let announced = |broker| {
                if broker == 3 {
                    third
                } else {
                    hello(BOOT_ID, Release::CURRENT)
                }
            };
            let mut catalogue = three_brokers();
            catalogue.finalize_upgrade(announced);
            assert_eq!(catalogue.is_finalized(), is_finalized, "{third:?}");
            assert_eq!(catalogue == three_brokers(), !is_finalized);
            assert!(!catalogue.can_finalize(announced));
        }
    }

    #[test]
    fn every_later_change_has_the_level_that_the_previous_release_refuses() {
        let mut follower = three_brokers();
        assert!(follower.check_can_join(Release::PREVIOUS.level()).is_ok());
        let mut next = follower.clone();
        next.finalize_upgrade(|_| hello(BOOT_ID, Release::CURRENT));
        follower.apply(follower.change_to(next.clone(), 1));
        assert_eq!(levels(&follower), json!([4, true, 8, 8]));
        assert!(follower.check_can_join(Release::PREVIOUS.level()).is_err());
        next.record_running(3, BOOT_ID + 1, &contact(3));
        next.raise_to_previous();
        assert_eq!(json!(follower.change_to(next, 2))["finalizedLevel"], 8);
    }

    #[test]
    fn a_start_raises_each_older_document_once_to_what_the_previous_release_writes() {
        let cluster = json!({"founding": 7, "members": {}, "removed": [], "level": 2});
        for (fields, raised) in [
            (json!({"format": 1}), json!([13, true, 7, null])),
            (
                json!({"format": 5, "storesGroups": true}),
                json!([13, true, 7, null]),
            ),
            (
                json!({"format": 11, "storesGroups": true, "finalizedLevel": 6}),
                json!([13, true, 7, null]),
            ),
            (json!({"format": 4, "cluster": cluster}), json!([4, true, 7, 7])),
        ] {
            let mut stored = json!({"clusterId": "c", "version": 5, "streams": {}});
            stored
                .as_object_mut()
                .unwrap()
                .extend(fields.as_object().unwrap().clone());
            let mut catalogue: Catalogue = serde_json::from_value(stored).unwrap();
            assert_eq!(catalogue.finalized_release(), None);
            catalogue.raise_to_previous();
            catalogue.raise_to_previous();
            assert_eq!((levels(&catalogue), catalogue.version()), (raised, 6));
        }
    }

    #[test]
    fn the_level_of_a_later_release_is_refused() {
        let mut document = json!(three_brokers());
        document["finalizedLevel"] = (Release::CURRENT.level() + 1).into();
        let refused = serde_json::from_value::<Catalogue>(document)
            .unwrap_err()
            .to_string();
        assert!(refused.contains("use the version that wrote it"), "{refused}");
    }

    #[test]
    fn a_single_broker_keeps_its_level_when_it_gets_peers() {
        let mut catalogue = Catalogue::new("c");
        catalogue.finalize_upgrade(|_| None);
        assert_eq!(levels(&catalogue), json!([15, true, 8, null]));
        catalogue.bootstrap(7, 1, contact(1));
        assert_eq!(levels(&catalogue), json!([4, true, 8, 8]));
    }

    #[test]
    fn the_right_read_waits_for_the_upgrade() {
        let field = "the right read";
        let rules = json!([{"user": "password:ann", "may": ["read"]}]);
        let issuers = json!([{"name": "company", "url": "https://login.test", "audience": "felix"}]);
        for (release, expected) in [
            (Release::PREVIOUS, Err(ChangeError::NotFinalized { field })),
            (Release::CURRENT, Ok(())),
        ] {
            let mut catalogue = Catalogue::with_formats("c", release);
            let mut authenticate = |access| {
                let spec = json!({"type": "token", "issuers": issuers, "access": access});
                let put = PutAuthentication {
                    spec: serde_json::from_value(spec).unwrap(),
                    ..PutAuthentication::default()
                };
                catalogue.put_authentication(put, 0)
            };
            authenticate(json!([])).unwrap();
            assert_eq!(authenticate(rules.clone()), expected);
            let outcome = catalogue.put_stream(PutStream {
                name: "payments",
                owner: "o",
                expected_version: None,
                spec: serde_json::from_value(json!({"access": rules})).unwrap(),
                incarnation: "1",
                now_ms: 0,
            });
            assert_eq!(outcome.map(drop), expected);
        }
    }

    #[test]
    fn a_sync_interval_waits_for_the_upgrade() {
        let field = "spec.syncIntervalSeconds";
        for (release, expected) in [
            (Release::PREVIOUS, Err(ChangeError::NotFinalized { field })),
            (Release::CURRENT, Ok(PutOutcome::Created)),
        ] {
            let spec = serde_json::from_value(json!({"syncIntervalSeconds": 1})).unwrap();
            let outcome = Catalogue::with_formats("c", release).put_stream(PutStream {
                name: "clicks",
                owner: "o",
                expected_version: None,
                spec,
                incarnation: "1",
                now_ms: 0,
            });
            assert_eq!(outcome, expected);
        }
    }
}
