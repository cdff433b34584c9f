//! Decides whether all brokers have the features of 0.3.0, and finalizes the upgrade before anything is stored that 0.2.0 cannot read.

use super::{Catalogue, GROUPS_LEVEL};

/// What a broker has said about itself in its latest hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announcement {
    /// The random id of its process.
    pub boot_id: u64,
    /// Its feature level.
    pub level: u32,
}

/// Why a cluster cannot use the features of [`GROUPS_LEVEL`] yet. Each variant has the name of a broker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeError {
    /// The broker has a lower feature level.
    #[error(
        "broker {0} is older than 0.3.0, or holds its formats; upgrade all brokers, and remove hold_formats_at (spec.holdFormatsAt in Kubernetes)"
    )]
    Older(String),
    /// The process that the catalogue lists for the broker has sent no hello.
    #[error("broker {0} is not reached, so its version is unknown; start it, or remove it from the cluster")]
    Unreached(String),
}

impl Catalogue {
    /// Whether the upgrade to 0.3.0 is finalized, so that logs and catalogue may use formats that 0.2.0 cannot read.
    pub fn is_finalized(&self) -> bool {
        self.is_finalized
    }

    /// Checks that no broker is known to be older than [`GROUPS_LEVEL`]. A broker without an announcement passes, so that an outage
    /// stops no feature.
    ///
    /// # Errors
    /// [`UpgradeError::Older`].
    pub fn check_upgraded(
        &self,
        announced: impl Fn(u64) -> Option<Announcement>,
    ) -> Result<(), UpgradeError> {
        let is_older = |broker| announced(broker).is_some_and(|hello| hello.level < GROUPS_LEVEL);
        let older = self.members().iter().find(|(broker, _)| is_older(**broker));
        older.map_or(Ok(()), |(_, member)| {
            Err(UpgradeError::Older(member.contact.name.clone()))
        })
    }

    /// Raises the format for good, which ends the possibility of a rollback to 0.2.0.
    ///
    /// Only the processes that this version lists may serve, and each of them has to be new enough. Any other process first records
    /// its start in a later version, which 0.2.0 cannot read. So 0.2.0 opens no log from now on, even on a volume that has missed
    /// this change.
    ///
    /// # Errors
    /// See [`UpgradeError`]; the document is then unchanged.
    pub fn finalize_upgrade(
        &mut self,
        announced: impl Fn(u64) -> Option<Announcement>,
    ) -> Result<(), UpgradeError> {
        if self.is_finalized {
            return Ok(());
        }
        self.check_upgraded(&announced)?;
        for (broker, member) in self.members() {
            let has_started = member.boot_id != 0;
            if has_started && announced(*broker).is_none_or(|hello| hello.boot_id != member.boot_id) {
                return Err(UpgradeError::Unreached(member.contact.name.clone()));
            }
        }
        self.is_finalized = true;
        self.format = self.oldest_format();
        self.version += 1;
        self.raise_level(GROUPS_LEVEL);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Contact, REPLICATION_LEVEL};

    const BOOT_ID: u64 = 70;
    const UPGRADED: Option<Announcement> = hello(BOOT_ID, GROUPS_LEVEL);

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

    #[test]
    fn the_format_rises_only_when_every_listed_process_is_known_to_be_new() {
        let older = || Err(UpgradeError::Older("b3".into()));
        let unreached = || Err(UpgradeError::Unreached("b3".into()));
        for (third, checked, raised) in [
            (hello(BOOT_ID, REPLICATION_LEVEL), older(), older()),
            (None, Ok(()), unreached()),
            (hello(BOOT_ID + 1, GROUPS_LEVEL), Ok(()), unreached()),
            (UPGRADED, Ok(()), Ok(())),
        ] {
            let announced = |broker| if broker == 3 { third } else { UPGRADED };
            let mut catalogue = three_brokers();
            assert_eq!(catalogue.check_upgraded(announced), checked);
            assert_eq!(catalogue.finalize_upgrade(announced), raised);
            assert_eq!(catalogue == three_brokers(), raised.is_err());
        }
    }

    #[test]
    fn every_later_change_has_the_field_that_older_brokers_refuse() {
        let mut follower = three_brokers();
        let mut next = follower.clone();
        let has_field = |change: &_| {
            serde_json::to_value(change)
                .unwrap()
                .get("storesGroups")
                .is_some()
        };
        assert!(!has_field(&follower.change_to(next.clone(), 1)));
        next.finalize_upgrade(|_| UPGRADED).unwrap();
        follower.apply(follower.change_to(next.clone(), 1));
        assert!(follower.is_finalized());
        assert!(follower.check_can_join(REPLICATION_LEVEL).is_err());
        next.record_running(3, BOOT_ID + 1, &contact(3));
        assert!(has_field(&follower.change_to(next, 2)));
    }

    #[test]
    fn a_single_broker_keeps_the_format_when_it_gets_peers() {
        let mut catalogue = Catalogue::new("c");
        catalogue.finalize_upgrade(|_| None).unwrap();
        let raised = catalogue.clone();
        catalogue.finalize_upgrade(|_| None).unwrap();
        catalogue.forget_deleted(0, &[].into());
        assert_eq!((&catalogue, catalogue.format), (&raised, 5));
        catalogue.bootstrap(7, 1, contact(1));
        assert!(catalogue.is_finalized());
        assert!(catalogue.check_can_join(REPLICATION_LEVEL).is_err());
    }
}
