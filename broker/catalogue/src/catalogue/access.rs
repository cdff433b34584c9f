//! The authentication settings and access rules in the catalogue, and how they are changed.

use std::collections::BTreeMap;

use felix_access::{
    Authentication, Identity, Invalid, Issuer, Mode, ProviderKeys, Right, Rule, Trust, check_stream_rules,
};

use super::{Catalogue, ChangeError, GroupNames, Teams, teams::KAFKA_GROUP_PREFIX};

/// Maximum memory for the rules of all streams together, which is enough for about 45,000 rules. The document is cloned for each
/// change.
const MAX_RULE_BYTES: usize = 8 << 20;

/// A request to change how clients are authenticated.
#[derive(Clone, Debug, Default)]
pub struct PutAuthentication {
    /// The version that the caller has seen; `None` means any.
    pub expected_version: Option<u64>,
    /// The new settings.
    pub spec: Authentication,
    /// New rules for streams, which take effect in the same change. Names of streams that do not exist are skipped.
    pub streams: BTreeMap<String, Vec<Rule>>,
}

impl Catalogue {
    /// The settings and keys for verifying tokens; `None` if tokens are not checked.
    pub fn trust(&self) -> Option<&Trust> {
        self.authentication.as_ref()
    }

    /// Whether clients have to authenticate.
    pub fn mode(&self) -> Mode {
        self.trust().map_or(Mode::None, |trust| trust.spec().mode)
    }

    /// Whether a rule of the stream, one for all streams, or a team gives `who` this right.
    pub fn allows(&self, who: &Identity, stream: &str, right: Right) -> bool {
        self.rules_for(stream).any(|rule| rule.allows(who, right)) || self.allows_as_member(who, stream)
    }

    /// Whether `who` may subscribe to the stream, but only in other groups than this one.
    pub fn limits_to_other_groups(&self, who: &Identity, stream: &str, group: &str) -> bool {
        // A rule names the id, which stays when a consumer group of Kafka becomes a share group.
        let group = group.strip_prefix(KAFKA_GROUP_PREFIX).unwrap_or(group);
        let mut own = self
            .rules_for(stream)
            .filter(|rule| rule.allows(who, Right::Subscribe))
            .peekable();
        own.peek().is_some()
            && !own.any(|rule| rule.covers_group(group))
            && !self.allows_as_member(who, stream)
    }

    fn rules_for<'a>(&'a self, stream: &'a str) -> impl Iterator<Item = &'a Rule> {
        let entry = self.streams.get(stream).filter(|_| !self.is_locked(stream));
        let own = entry.and_then(|entry| entry.spec.access.as_ref());
        own.into_iter().flatten().chain(self.cluster_rules_for(stream))
    }

    pub(super) fn cluster_rules_for<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Rule> {
        let rules = self.trust().into_iter().flat_map(|trust| &trust.spec().access);
        rules.filter(move |rule| rule.covers(name))
    }

    /// Whether a team or a rule of the cluster gives `who` this right for any name, even if no stream has such a name yet.
    pub fn allows_for_some_name(&self, who: &Identity, right: Right) -> bool {
        let mut rules = self.trust().into_iter().flat_map(|trust| &trust.spec().access);
        self.team_of(who).is_some() || rules.any(|rule| rule.allows(who, right))
    }

    /// Sets the authentication at `now`, in seconds since 1970. [`Mode::None`] drops all rules, keys and teams.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn put_authentication(&mut self, mut put: PutAuthentication, now: u64) -> Result<(), ChangeError> {
        self.check_version(put.expected_version)?;
        let mut trust = None;
        if put.spec.mode != Mode::None {
            put.spec.check()?;
            self.check_finalized_for(&put.spec.access)?;
            for (name, rules) in put
                .streams
                .iter()
                .filter(|(name, _)| self.streams.contains_key(*name))
            {
                check_stream_rules(&format!("streams.{name}"), rules)?;
                self.check_finalized_for(rules)?;
            }
            let lists = self
                .streams
                .iter()
                .filter_map(|(name, entry)| put.streams.get(name).or(entry.spec.access.as_ref()));
            check_total_size("streams", lists.flatten())?;
            trust
                .insert(self.authentication.clone().unwrap_or_default())
                .set_spec(put.spec, now);
        }
        let mut changed = trust != self.authentication;
        let names = self.streams.keys();
        let readers = Vec::from_iter(names.map(|name| (name.clone(), self.readers_before_change(name))));
        for (name, entry) in &mut self.streams {
            if trust.is_none() {
                changed |= entry.spec.access.take().is_some();
                entry.group_names = GroupNames::default();
            } else if let Some(rules) = put.streams.remove(name) {
                changed |= entry.spec.access.as_ref() != Some(&rules);
                entry.spec.access = Some(rules);
            }
        }
        if trust.is_none() {
            self.teams = Teams::default();
            self.volumes.clear();
        }
        self.authentication = trust;
        for (name, before) in readers {
            self.remember_readers(&name, before);
        }
        self.update_format();
        self.version += u64::from(changed);
        Ok(())
    }

    /// Stores the keys that were fetched from an identity provider, unless that provider was changed or removed meanwhile.
    pub fn put_provider_keys(&mut self, requested: &Issuer, keys: ProviderKeys) {
        let changed = self
            .authentication
            .as_mut()
            .is_some_and(|trust| trust.set_keys(requested, keys));
        self.version += u64::from(changed);
    }

    /// Refuses rules that the previous release could not read.
    pub(super) fn check_finalized_for(&self, rules: &[Rule]) -> Result<(), ChangeError> {
        let field = if self.is_finalized() {
            return Ok(());
        } else if rules.iter().any(|rule| rule.may.contains(&Right::Read)) {
            "the right read"
        } else if rules.iter().any(|rule| rule.consumer_groups.is_some()) {
            "consumerGroups"
        } else {
            return Ok(());
        };
        Err(ChangeError::NotFinalized { field })
    }

    /// Validates the new rules of a stream.
    pub(super) fn check_access(&self, stream: &str, rules: &[Rule]) -> Result<(), Invalid> {
        let field = "spec.access";
        if self.mode() == Mode::None {
            let message = "would have no effect, since this broker lets everybody in; set the type of its authentication to token or audit first";
            return Err(Invalid::new(field, message));
        }
        check_stream_rules(field, rules)?;
        let others = self.streams.iter().filter(|(name, _)| *name != stream);
        check_total_size(
            field,
            others
                .filter_map(|(_, entry)| entry.spec.access.as_ref())
                .flatten()
                .chain(rules),
        )
    }
}

fn check_total_size<'a>(field: &str, all: impl Iterator<Item = &'a Rule>) -> Result<(), Invalid> {
    if all.map(Rule::bytes).sum::<usize>() <= MAX_RULE_BYTES {
        return Ok(());
    }
    let message = format!(
        "the rules of all streams would take more than {MAX_RULE_BYTES} bytes; name whole namespaces or groups, or use rules for all streams"
    );
    Err(Invalid::new(field, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PutStream, StreamClass, StreamSpec};

    fn set(catalogue: &mut Catalogue, mode: Mode) {
        let mut put = PutAuthentication::default();
        put.spec.mode = mode;
        catalogue.put_authentication(put, 0).unwrap();
    }

    fn put(
        catalogue: &mut Catalogue,
        name: &str,
        class: StreamClass,
        rules: usize,
    ) -> Result<(), ChangeError> {
        let rule = Rule {
            user: Some(format!("company:{}", "a".repeat(2000))),
            may: vec![Right::Publish],
            ..Rule::default()
        };
        let spec = StreamSpec {
            class,
            access: Some(vec![rule; rules]),
            ..StreamSpec::memory()
        };
        let put = PutStream {
            name,
            owner: "o",
            expected_version: None,
            spec,
            incarnation: name,
            now_ms: 0,
        };
        catalogue.put_stream(put).map(drop)
    }

    #[test]
    fn the_format_says_whether_tokens_are_checked() {
        for class in [StreamClass::Memory, StreamClass::Durable] {
            let mut catalogue = Catalogue::new("c");
            set(&mut catalogue, Mode::Token);
            put(&mut catalogue, "orders", class, 1).unwrap();
            assert_eq!(
                (catalogue.format, catalogue.has_logs()),
                (14, class == StreamClass::Durable)
            );
            catalogue.forget_deleted(0, &[].into());
            assert_eq!(catalogue.format, 14);
            set(&mut catalogue, Mode::None);
            assert_eq!(catalogue.format, 13);
            let stored = serde_json::to_string(&catalogue).unwrap();
            assert!(
                !stored.contains("access") && !stored.contains("authentication"),
                "{stored}"
            );
        }
    }

    #[test]
    fn a_prefix_and_the_right_manage_are_only_for_rules_of_the_cluster() {
        for rule in [
            r#"{"serviceAccount": "shop/*", "may": ["manage"]}"#,
            r#"{"serviceAccount": "shop/*", "may": ["publish"], "prefix": "shop-"}"#,
        ] {
            let rule: Rule = serde_json::from_str(rule).unwrap();
            let mut put = PutAuthentication::default();
            put.spec.mode = Mode::Token;
            put.spec.access = vec![rule.clone()];
            let mut catalogue = Catalogue::new("c");
            catalogue.put_authentication(put, 0).unwrap();
            let of_a_stream = catalogue.check_access("orders", &[rule]);
            assert_eq!(of_a_stream.unwrap_err().field, "spec.access[0]");
        }
    }

    #[test]
    fn all_rules_together_are_bounded_but_one_can_always_be_taken_away() {
        let mut catalogue = Catalogue::new("c");
        set(&mut catalogue, Mode::Token);
        let refused = (0..100)
            .find_map(|number| put(&mut catalogue, &format!("s{number}"), StreamClass::Memory, 64).err());
        assert!(
            refused
                .unwrap()
                .to_string()
                .starts_with("spec.access: the rules of all streams")
        );
        put(&mut catalogue, "s0", StreamClass::Memory, 63).unwrap();
    }
}
