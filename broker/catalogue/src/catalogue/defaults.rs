//! What a stream gets for the fields that a request leaves out. A default never costs a stream its records, and never opens it.

use serde_json::Value;

use super::{Catalogue, ChangeError, REPLICATION_FACTOR};
use crate::{SpecError, StreamClass, StreamSpec};

/// Which fields a request has left out. Its [`StreamSpec`] has the defaults for those.
#[derive(Clone, Copy, Debug)]
pub struct Omitted<'a> {
    sent: Option<&'a Value>,
}

impl<'a> Omitted<'a> {
    /// For a request that has a value for each field.
    pub const NOTHING: Self = Self { sent: None };

    /// The fields that are missing in the JSON of a spec.
    pub const fn in_json(spec: &'a Value) -> Self {
        Self { sent: Some(spec) }
    }

    /// For a field that null removes.
    fn is_absent(self, field: &str) -> bool {
        self.sent.is_some_and(|spec| spec.get(field).is_none())
    }

    fn is_absent_or_null(self, field: &str) -> bool {
        self.sent.is_some_and(|spec| spec[field].is_null())
    }
}

impl Catalogue {
    /// The class of a new stream that names none. `expects_peers` says whether the broker's settings name another broker.
    ///
    /// # Errors
    /// [`ChangeError::TooFewBrokers`] while a cluster is being set up, because a stream that began as durable would stay so.
    pub fn default_class(&self, expects_peers: bool) -> Result<StreamClass, ChangeError> {
        if self.members().len() <= 1 && !expects_peers {
            return Ok(StreamClass::Durable);
        }
        let staying = self.members().values().filter(|member| !member.draining);
        if staying.count() < REPLICATION_FACTOR {
            return Err(ChangeError::TooFewBrokers);
        }
        Ok(StreamClass::Quorum)
    }

    /// The spec that a request stands for.
    ///
    /// # Errors
    /// Those of [`Self::default_class`], and [`ChangeError::Invalid`] if the request has to give a field.
    pub fn complete_spec(
        &self,
        name: &str,
        mut spec: StreamSpec,
        omitted: Omitted<'_>,
        expects_peers: bool,
    ) -> Result<StreamSpec, ChangeError> {
        if let Some(entry) = self.streams.get(name) {
            keep_omitted(&mut spec, &entry.requested_spec(), omitted)?;
        } else if omitted.is_absent_or_null("class") {
            spec.class = self.default_class(expects_peers)?;
        }
        Ok(spec)
    }
}

/// Gives `spec` those values of the `held` spec that an omission must not reset.
fn keep_omitted(spec: &mut StreamSpec, held: &StreamSpec, omitted: Omitted<'_>) -> Result<(), SpecError> {
    // Keeping the rules would be unsafe too, because the request may be meant to revoke them.
    if omitted.is_absent("access") && held.team.is_some() && held.access.is_some() {
        let message = "is missing, and a team's stream without rules is open to the whole team; repeat its rules, or give null to open it";
        return Err(SpecError::new("spec.access", message));
    }
    if omitted.is_absent_or_null("class") {
        spec.class = held.class;
    }
    // The refusal has to name the field that cannot change, and not one that was kept.
    if spec.class != held.class || spec.compaction.is_some() != held.compaction.is_some() {
        return Ok(());
    }
    if omitted.is_absent_or_null("compression") {
        spec.compression = held.compression;
    }
    if omitted.is_absent("deduplicationWindow") {
        spec.deduplication_window = held.deduplication_window;
    }
    if spec.class.has_logs() {
        keep_records_on_disk(spec, held, omitted);
    } else {
        keep_records_in_memory(spec, held, omitted);
    }
    Ok(())
}

fn keep_records_on_disk(spec: &mut StreamSpec, held: &StreamSpec, omitted: Omitted<'_>) {
    let has_age = spec.retention.unwrap_or_default().age_seconds.is_some();
    if !has_age && held.retention_age() > spec.retention_age() {
        spec.retention.get_or_insert_default().age_seconds = held.retention.unwrap_or_default().age_seconds;
    }
    if omitted.is_absent("maxBytes") && !spec.is_limited_by_retention() {
        spec.max_bytes = held.max_bytes;
    }
}

fn keep_records_in_memory(spec: &mut StreamSpec, held: &StreamSpec, omitted: Omitted<'_>) {
    if omitted.is_absent("ringBytes") {
        spec.ring_bytes = spec.ring_bytes.max(held.ring_bytes);
    }
    if omitted.is_absent("slowSubscriber") {
        spec.slow_subscriber = held.slow_subscriber.clone();
        // A window may not exceed the ring.
        spec.slow_subscriber.window_bytes = held.slow_subscriber.window_bytes.min(spec.ring_bytes);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::{Contact, Member};

    const DAY: u64 = 86_400;

    fn cluster_of(brokers: u64) -> Catalogue {
        let mut catalogue = Catalogue::new("c");
        catalogue.bootstrap(1, 1, Contact::default());
        let members = &mut catalogue.cluster.as_mut().unwrap().members;
        members.extend((2..=brokers).map(|node_id| (node_id, Member::default())));
        catalogue
    }

    fn after(held: &Value, sent: &Value) -> Result<StreamSpec, SpecError> {
        let mut spec = from_value(sent.clone()).unwrap();
        let held = from_value(held.clone()).unwrap();
        keep_omitted(&mut spec, &held, Omitted::in_json(sent)).map(|()| spec)
    }

    #[test]
    fn a_new_stream_is_durable_on_a_single_broker_and_waits_for_three_in_a_cluster() {
        let class = |catalogue: &Catalogue, sent: Value, expects_peers| {
            let spec = from_value(sent.clone()).unwrap();
            let completed = catalogue.complete_spec("a", spec, Omitted::in_json(&sent), expects_peers);
            completed.map(|spec| spec.class)
        };
        for (catalogue, expects_peers, expected) in [
            (Catalogue::new("c"), false, Ok(StreamClass::Durable)),
            (cluster_of(1), false, Ok(StreamClass::Durable)),
            (cluster_of(1), true, Err(ChangeError::TooFewBrokers)),
            (cluster_of(2), false, Err(ChangeError::TooFewBrokers)),
            (cluster_of(3), false, Ok(StreamClass::Quorum)),
            (cluster_of(3), true, Ok(StreamClass::Quorum)),
        ] {
            assert_eq!(class(&catalogue, json!({}), expects_peers), expected);
            let named = class(&catalogue, json!({"class": "memory"}), expects_peers);
            assert_eq!(named, Ok(StreamClass::Memory));
        }
    }

    #[test]
    fn an_empty_spec_resets_nothing_that_protects_records() {
        for held in [
            json!({"class": "memory", "ringBytes": 1 << 30, "slowSubscriber": {"policy": "block", "allowBlock": true}}),
            json!({"class": "durable", "retention": {"ageSeconds": 8 * DAY}, "deduplicationWindow": 5}),
            json!({"class": "quorum", "maxBytes": 1 << 30, "compression": "lz4"}),
        ] {
            assert_eq!(after(&held, &json!({})), Ok(from_value(held).unwrap()));
        }
    }

    #[test]
    fn an_omitted_age_stays_only_if_it_exceeds_the_default() {
        for (compaction, held, sent, expected) in [
            (Value::Null, None, None, None),
            (Value::Null, Some(7 * DAY), None, None),
            (Value::Null, Some(DAY), None, None),
            (Value::Null, Some(8 * DAY), None, Some(8 * DAY)),
            (Value::Null, Some(8 * DAY), Some(DAY), Some(DAY)),
            (json!({}), Some(DAY), None, Some(DAY)),
        ] {
            let spec = |age: Option<u64>| json!({"compaction": compaction, "retention": {"ageSeconds": age}});
            let retention = after(&spec(held), &spec(sent)).unwrap().retention.unwrap();
            assert_eq!(retention.age_seconds, expected, "{held:?} {sent:?}");
        }
    }

    #[test]
    fn a_given_value_replaces_what_would_be_kept() {
        let held = json!({"deduplicationWindow": 5, "maxBytes": 1 << 30, "compression": "lz4"});
        let sent = json!({"deduplicationWindow": null, "maxBytes": null, "compression": "none"});
        assert_eq!(after(&held, &sent), Ok(StreamSpec::default()));
        let held = json!({"class": "memory", "ringBytes": 1 << 30});
        let smaller = after(&held, &json!({"ringBytes": 1 << 20})).unwrap();
        assert_eq!((smaller.ring_bytes, smaller.check()), (1 << 20, Ok(())));
    }

    #[test]
    fn only_null_opens_a_teams_stream_to_its_team() {
        let held = json!({"team": "shop", "access": []});
        let refused = after(&held, &json!({"team": "shop"})).unwrap_err();
        assert_eq!(refused.field, "spec.access");
        let opened = after(&held, &json!({"team": "shop", "access": null}));
        assert_eq!(opened.unwrap().access, None);
        // Any other stream admits fewer clients without its rules.
        assert_eq!(after(&json!({"access": []}), &json!({})).unwrap().access, None);
    }
}
