//! The settings of Kafka's share groups. They are in the catalogue because clients set them before a group exists, and every leader of its
//! shards needs them. As in Kafka, they hold for the group of that name on all streams.

use std::collections::BTreeMap;

use super::{Catalogue, ChangeError};
use crate::SpecError;

/// The most groups that have settings. The document is rewritten as a whole on each change.
const MAX_GROUPS: usize = 1000;
/// The most of them under the prefix of one team, so that no team keeps the others from having any.
const MAX_GROUPS_OF_TEAM: usize = 100;
/// The most groups that a refusal names.
const MAX_EXAMPLES: usize = 20;

/// The names and values of a group's settings.
pub type ShareSettings = BTreeMap<String, String>;

impl Catalogue {
    /// The settings of a share group, if it has any.
    pub fn share_settings(&self, group: &str) -> Option<&ShareSettings> {
        self.share_settings.get(group)
    }

    /// Replaces the settings of a share group. The caller has checked them.
    ///
    /// # Errors
    /// Too many groups have settings. The document is then unchanged.
    pub fn put_share_settings(&mut self, group: &str, settings: ShareSettings) -> Result<(), ChangeError> {
        if settings.is_empty() {
            self.version += u64::from(self.share_settings.remove(group).is_some());
            return Ok(());
        }
        match self.share_settings.get(group) {
            Some(stored) if *stored == settings => return Ok(()),
            Some(_) => {}
            None => self.check_room_for_settings(group)?,
        }
        self.share_settings.insert(group.to_owned(), settings);
        self.version += 1;
        Ok(())
    }

    fn check_room_for_settings(&self, group: &str) -> Result<(), SpecError> {
        let team = self.team_of_name(group);
        let names = self.share_settings.keys();
        let own = Vec::from_iter(
            names
                .map(String::as_str)
                .filter(|name| self.team_of_name(name) == team),
        );
        let limit = if self.share_settings.len() >= MAX_GROUPS {
            format!("{MAX_GROUPS} share groups")
        } else if team.is_some() && own.len() >= MAX_GROUPS_OF_TEAM {
            format!("{MAX_GROUPS_OF_TEAM} share groups of a team")
        } else {
            return Ok(());
        };
        // Nothing else lists the groups that have only settings.
        let examples = &own[..own.len().min(MAX_EXAMPLES)];
        let message = format!(
            "at most {limit} can have settings; delete those of groups that are not needed, perhaps among {examples:?}"
        );
        Err(SpecError::new("settings", message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(attempts: &str) -> ShareSettings {
        [("share.delivery.count.limit".to_owned(), attempts.to_owned())].into()
    }

    #[test]
    fn settings_reach_followers() {
        let mut follower = Catalogue::new("c");
        for settings in [limit("3"), limit("4"), ShareSettings::new()] {
            let mut next = follower.clone();
            next.put_share_settings("workers", settings.clone()).unwrap();
            next.put_share_settings("workers", settings.clone()).unwrap();
            assert_eq!(next.version(), follower.version() + 1);
            follower.apply(follower.change_to(next, 1));
            assert_eq!(
                follower.share_settings("workers").cloned().unwrap_or_default(),
                settings
            );
        }
    }

    #[test]
    fn the_number_of_groups_is_limited() {
        let mut catalogue = Catalogue::new("c");
        for number in 0..MAX_GROUPS {
            catalogue
                .put_share_settings(&number.to_string(), limit("3"))
                .unwrap();
        }
        catalogue.put_share_settings("more", limit("3")).unwrap_err();
        catalogue.put_share_settings("0", limit("4")).unwrap();
    }
}
