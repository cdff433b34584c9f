//! The limits that hold for a whole cluster, and how a new stream gets the default retention.

use serde::{Deserialize, Serialize};

use super::{Catalogue, ChangeError, StreamEntry};
use crate::{
    MAX_AGE_SECONDS,
    spec::{MIN_RETENTION_BYTES, SpecError, StreamSpec, check_at_least},
};

/// The limits of a cluster. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Limits {
    /// The `retention.bytes` of durable and quorum streams that are created without one, unless they are compacted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_retention_bytes: Option<u64>,
    /// Maximum number of connections of one identity at each broker, while clients need tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections_per_identity: Option<u32>,
}

impl Catalogue {
    /// The limits of the cluster.
    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// Replaces the limits of the cluster. No stream changes.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn put_limits(&mut self, limits: Limits, expected_version: Option<u64>) -> Result<(), ChangeError> {
        self.check_version(expected_version)?;
        limits.check()?;
        self.version += u64::from(limits != self.limits);
        self.limits = limits;
        Ok(())
    }
}

impl Limits {
    fn check(self) -> Result<(), SpecError> {
        let connections = self.connections_per_identity.map(u64::from);
        check_at_least("spec.connectionsPerIdentity", connections, 1)?;
        check_at_least(
            "spec.defaultRetentionBytes",
            self.default_retention_bytes,
            MIN_RETENTION_BYTES,
        )
    }
}

impl StreamEntry {
    /// The spec as its owner has given it, that is, without the defaults of retention and `maxBytes`.
    pub fn requested_spec(&self) -> StreamSpec {
        let mut spec = self.spec.clone();
        if self.default_max_bytes.is_some() {
            spec.max_bytes = None;
        }
        if self.default_retention_bytes.is_some() {
            // The default has set `bytes`, so the owner has given at most the age.
            spec.retention
                .take_if(|retention| retention.age_seconds.is_none());
            if let Some(retention) = &mut spec.retention {
                retention.bytes = None;
            }
        }
        spec
    }

    /// Sets the spec. The stream keeps its default retention until a spec has a limit of bytes of its own or keeps records for
    /// ever, and never gets it back, since that could delete records. A team's stream keeps its last `maxBytes` while it has no other limit.
    pub(super) fn set_spec(&mut self, mut spec: StreamSpec) {
        let has_own = spec.declared_bytes().is_some();
        let is_forever = spec.retention_age().as_secs() == MAX_AGE_SECONDS;
        if has_own || is_forever || !spec.class.has_logs() || spec.compaction.is_some() {
            self.default_retention_bytes = None;
        }
        if self.default_retention_bytes.is_some() {
            spec.retention.get_or_insert_default().bytes = self.default_retention_bytes;
        }
        self.default_max_bytes = self.spec.max_bytes.filter(|_| spec.needs_max_bytes());
        spec.max_bytes = spec.max_bytes.or(self.default_max_bytes);
        self.spec = spec;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{PutOutcome, PutStream};

    const MIB: u64 = 1 << 20;

    fn set(catalogue: &mut Catalogue, limits: Value) -> Result<(), ChangeError> {
        catalogue.put_limits(serde_json::from_value(limits).unwrap(), None)
    }

    fn put(catalogue: &mut Catalogue, name: &str, spec: Value) -> Result<PutOutcome, ChangeError> {
        catalogue.put_stream(PutStream {
            name,
            owner: "o",
            expected_version: None,
            spec: serde_json::from_value(spec).unwrap(),
            incarnation: "00000000000000000000000000000001",
            now_ms: 7,
        })
    }

    fn durable(bytes: Option<u64>) -> Value {
        let retention = bytes.map(|bytes| json!({"bytes": bytes}));
        json!({"class": "durable", "retention": retention})
    }

    fn kept(catalogue: &Catalogue, name: &str) -> Option<u64> {
        catalogue.streams()[name].spec.retention?.bytes
    }

    #[test]
    fn the_default_retention_reaches_only_new_streams_with_logs_and_without_their_own() {
        let mut catalogue = Catalogue::new("c");
        put(&mut catalogue, "old", durable(None)).unwrap();
        set(&mut catalogue, json!({"defaultRetentionBytes": 2 * MIB})).unwrap();
        put(&mut catalogue, "new", durable(None)).unwrap();
        put(&mut catalogue, "own", durable(Some(9 * MIB))).unwrap();
        put(&mut catalogue, "memory", json!({"class": "memory"})).unwrap();
        set(&mut catalogue, json!({"defaultRetentionBytes": MIB})).unwrap();
        for name in ["old", "new"] {
            assert_eq!(put(&mut catalogue, name, durable(None)), Ok(PutOutcome::Same));
            catalogue.release_owner(name, "o", None).unwrap();
            assert_eq!(put(&mut catalogue, name, durable(None)), Ok(PutOutcome::Changed));
            assert_eq!(catalogue.streams()[name].requested_spec().retention, None);
        }
        assert_eq!(
            ["old", "new", "own", "memory"].map(|name| kept(&catalogue, name)),
            [None, Some(2 * MIB), Some(9 * MIB), None]
        );
    }

    #[test]
    fn a_stream_that_has_had_its_own_retention_never_falls_back_to_the_default() {
        let mut catalogue = Catalogue::new("c");
        set(&mut catalogue, json!({"defaultRetentionBytes": MIB})).unwrap();
        put(&mut catalogue, "a", durable(None)).unwrap();
        for bytes in [Some(MIB), None] {
            assert_eq!(put(&mut catalogue, "a", durable(bytes)), Ok(PutOutcome::Changed));
            assert_eq!(kept(&catalogue, "a"), bytes);
        }
    }

    #[test]
    fn the_default_deletes_no_record_that_is_to_stay_for_ever() {
        let mut catalogue = Catalogue::new("c");
        set(&mut catalogue, json!({"defaultRetentionBytes": MIB})).unwrap();
        put(&mut catalogue, "old", durable(None)).unwrap();
        for name in ["old", "new"] {
            let forever = json!({"class": "durable", "retention": {"ageSeconds": MAX_AGE_SECONDS}});
            put(&mut catalogue, name, forever).unwrap();
            assert_eq!(kept(&catalogue, name), None);
        }
    }

    #[test]
    fn only_a_valid_limit_asks_for_the_end_of_the_upgrade() {
        let mut catalogue = Catalogue::new("c");
        put(&mut catalogue, "a", json!({})).unwrap();
        let before = catalogue.clone();
        let rate = |bytes: u64, shards: u16| json!({"publishBytesPerSecond": bytes, "shards": shards});
        let field = |error| {
            let (ChangeError::Invalid(SpecError { field, .. }) | ChangeError::Immutable { field }) = error
            else {
                panic!("{error}");
            };
            field
        };
        let invalid = [
            put(&mut catalogue, "a", rate(MIB, 0)).map(drop),
            put(&mut catalogue, "a", rate(1023, 1)).map(drop),
            set(&mut catalogue, json!({"connectionsPerIdentity": 0})),
            set(&mut catalogue, json!({"defaultRetentionBytes": MIB - 1})),
        ];
        assert_eq!(
            invalid.map(|refused| field(refused.unwrap_err())),
            [
                "spec.shards",
                "spec.publishBytesPerSecond",
                "spec.connectionsPerIdentity",
                "spec.defaultRetentionBytes"
            ]
        );
        assert_eq!(set(&mut catalogue, json!({})), Ok(()));
        assert_eq!(catalogue, before);
    }

    #[test]
    fn limits_reach_the_other_brokers_and_are_left_out_while_unset() {
        let mut follower = Catalogue::new("c");
        for limits in [json!({"connectionsPerIdentity": 3}), Value::Null] {
            let mut next = follower.clone();
            let wanted: Option<Limits> = serde_json::from_value(limits.clone()).unwrap();
            next.put_limits(wanted.unwrap_or_default(), None).unwrap();
            let change = json!(follower.change_to(next, 1));
            assert_eq!(change["limits"], limits);
            follower.apply(serde_json::from_value(change).unwrap());
            assert_eq!(json!(follower)["limits"], limits);
        }
    }
}
