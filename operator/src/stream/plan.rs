//! Decides which request a stream needs, from its FelixStream and the broker's current state. Pure.

use felix_admin::{PutStream, Stream, StreamClass, StreamResponse, StreamSpec};
use felix_crds::{DeletionPolicy, FelixStream};
use felix_fields::MAX_AGE_SECONDS;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::{
    brokers::convert,
    k8s::names::{owner_of, stream_name, team_prefix},
};

/// A FelixStream in the form of the admin API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ValidatedStream {
    /// The name that clients use.
    pub(crate) name: String,
    /// The owner to record. It does not contain the FelixStream's uid, so that a recreated FelixStream adopts its stream.
    pub(crate) owner: String,
    /// The desired settings.
    pub(crate) settings: StreamSpec,
    /// What happens to the stream when the FelixStream is deleted.
    pub(crate) deletion_policy: DeletionPolicy,
}

impl ValidatedStream {
    /// Returns a clone with what the FelixStream leaves open. `held` is the spec of the stream that the brokers have under its name,
    /// and `brokers` their number. The class is always explicit, because brokers before 0.8.0 take an absent one for memory.
    pub(crate) fn resolved(&self, stream: &FelixStream, held: Option<&StreamSpec>, brokers: u32) -> Self {
        let mut wanted = self.clone();
        wanted.settings.class = match (stream.spec.class, held) {
            (Some(class), _) => convert::class(class),
            (None, Some(held)) => held.class.clone(),
            (None, None) if brokers > 1 => StreamClass::Quorum,
            (None, None) => StreamClass::Durable,
        };
        if let Some(held) = held {
            wanted.keep_longer_retention(held);
        }
        wanted
    }

    /// Adds the access rules of `stream`, if `is_enforced` says that the broker enforces them.
    pub(crate) fn with_rules(mut self, stream: &FelixStream, is_enforced: bool) -> Self {
        self.settings.access = is_enforced.then(|| convert::rules(stream.rules()));
        self
    }

    /// Only an age in the FelixStream shortens the retention of the stream that the broker has. The default would delete the records
    /// of an adopted stream, or of one whose age was removed in order to lift the limit.
    fn keep_longer_retention(&mut self, held: &StreamSpec) {
        let default = self.settings.retention_age();
        let age = &mut self.settings.retention.age_seconds;
        if age.is_none() && self.settings.class == held.class {
            *age = held.retention.age_seconds.filter(|held| *held > default);
        }
    }
}

/// What to do about a stream that should exist.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "a reconcile has one")]
pub(crate) enum Plan {
    /// Create or update the stream.
    Put(PutStream<Value>),
    /// The stream already matches.
    Keep(StreamResponse),
    /// Only one of the stream and the FelixStream belongs to a team, so it can never be adopted.
    OtherTeam,
    /// The broker has recorded another owner.
    Taken {
        /// The stream's present owner.
        owner: String,
        /// The catalogue version that this was read from.
        catalogue_version: u64,
    },
}

/// What to do about the stream of a FelixStream that is being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeletionAction {
    /// Delete it with all its records.
    Delete {
        /// The catalogue version that the decision is based on.
        catalogue_version: u64,
    },
    /// Release it: the stream stays, and the next owner adopts it.
    Release {
        /// The catalogue version that the decision is based on.
        catalogue_version: u64,
    },
    /// The stream does not exist, or has another owner.
    Nothing,
}

/// Checks a FelixStream against the CRD's rules, because an older CRD in Kubernetes may have accepted an invalid one.
pub(crate) fn validate(stream: &FelixStream) -> Result<ValidatedStream, String> {
    felix_crds::check(stream).map_err(|errors| errors.to_string())?;
    let validated = identify(stream);
    let name = &validated.name;
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if !(1..=253).contains(&name.len()) || !name.chars().all(plain) {
        return Err(format!(
            "streamName {name:?}: use 1 to 253 ASCII letters, digits, '.', '_' and '-'"
        ));
    }
    if let Some(prefix) = stream.team().map(team_prefix)
        && !name.starts_with(&prefix)
    {
        return Err(format!(
            "streamName {name:?}: the streams of this namespace begin with {prefix:?}. Delete this FelixStream, and create it again \
             with such a streamName or without one"
        ));
    }
    Ok(validated)
}

/// Converts a FelixStream without validating it. That is enough to release or delete its stream.
pub(crate) fn identify(stream: &FelixStream) -> ValidatedStream {
    ValidatedStream {
        owner: owner_of(&stream.namespace().unwrap_or_default(), &stream.name_any()),
        name: stream_name(stream),
        settings: StreamSpec {
            team: stream.team().map(str::to_owned),
            ..convert::stream_spec(&stream.spec)
        },
        deletion_policy: stream.spec.deletion_policy,
    }
}

/// Decides about a stream that should exist. `found` is what the broker holds under its name.
pub(crate) fn plan(stream: &ValidatedStream, found: Option<&StreamResponse>) -> Plan {
    if let Some(found) = found {
        if found.stream.spec.team != stream.settings.team {
            return Plan::OtherTeam;
        }
        match &found.stream.owner {
            Some(owner) if *owner != stream.owner => {
                let catalogue_version = found.catalogue_version;
                return Plan::Taken {
                    owner: owner.clone(),
                    catalogue_version,
                };
            }
            Some(_) if is_up_to_date(stream, &found.stream) => {
                return Plan::Keep(found.clone());
            }
            _ => {}
        }
    }
    Plan::Put(PutStream {
        owner: stream.owner.clone(),
        catalogue_version: found.map(|found| found.catalogue_version),
        spec: match found {
            Some(found) => stream.settings.replacing(&found.stream.spec),
            None => json!(stream.settings),
        },
    })
}

/// A request that changes only the access rules, if they differ. The rules are sent separately, so that a revocation
/// takes effect even if the broker refuses another field.
pub(crate) fn rules_only_request(stream: &ValidatedStream, found: &StreamResponse) -> Option<PutStream> {
    let held = &found.stream;
    let spec = StreamSpec {
        access: stream.settings.access.clone(),
        ..held.spec.clone()
    };
    (held.owner.as_ref() == Some(&stream.owner) && spec != held.spec).then(|| PutStream {
        owner: stream.owner.clone(),
        catalogue_version: Some(found.catalogue_version),
        spec,
    })
}

/// Whether the broker's stream has this owner and the desired settings.
pub(crate) fn is_up_to_date(stream: &ValidatedStream, held: &Stream) -> bool {
    // A catalogue from before 0.7.0 may have the default size also for a stream that keeps records for ever. A put lifts it.
    let has_wrong_default =
        held.default_retention_bytes.is_some() && held.spec.retention_age() == MAX_AGE_SECONDS;
    held.owner.as_ref() == Some(&stream.owner) && held.spec == stream.settings && !has_wrong_default
}

/// Decides about the stream of a FelixStream that is being deleted.
pub(crate) fn plan_deletion(stream: &ValidatedStream, found: Option<&StreamResponse>) -> DeletionAction {
    let Some(found) = found else {
        return DeletionAction::Nothing;
    };
    if found.stream.owner.as_ref() != Some(&stream.owner) || found.stream.spec.team != stream.settings.team {
        return DeletionAction::Nothing;
    }
    let catalogue_version = found.catalogue_version;
    match stream.deletion_policy {
        DeletionPolicy::Delete => DeletionAction::Delete { catalogue_version },
        DeletionPolicy::Retain => DeletionAction::Release { catalogue_version },
    }
}

/// Namespace and name of the FelixStream that `owner` stands for, if it stands for one.
pub(crate) fn stream_of_owner(owner: &str) -> Option<(&str, &str)> {
    owner.strip_prefix("FelixStream/")?.split_once('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(spec: Value) -> FelixStream {
        serde_json::from_value(json!({
            "apiVersion": "felix.dev/v1alpha1",
            "kind": "FelixStream",
            "metadata": { "name": "orders", "namespace": "team-a" },
            "spec": spec,
        }))
        .unwrap()
    }

    fn orders() -> ValidatedStream {
        validate(&stream(json!({ "clusterRef": { "name": "main" } }))).unwrap()
    }

    fn found(owner: Option<&str>, settings: &StreamSpec) -> StreamResponse {
        let stream = Stream {
            incarnation: "1".to_owned(),
            owner: owner.map(str::to_owned),
            spec: settings.clone(),
            ..Stream::default()
        };
        StreamResponse {
            catalogue_version: 7,
            stream,
        }
    }

    #[test]
    fn the_name_is_the_objects_unless_the_spec_has_another() {
        assert_eq!(orders().name, "orders");
        assert_eq!(orders().owner, "FelixStream/team-a/orders");
        let named = stream(json!({ "clusterRef": { "name": "main" }, "streamName": "_Orders.EU_1" }));
        assert_eq!(validate(&named).unwrap().name, "_Orders.EU_1");
    }

    #[test]
    fn odd_names_are_refused_with_the_rule() {
        let long = "a".repeat(254);
        for name in ["", "../etc", "a/b", "заказы", "a b", "e\u{301}", long.as_str()] {
            let spec = json!({ "clusterRef": { "name": "main" }, "streamName": name });
            let refusal = validate(&stream(spec)).unwrap_err();
            assert!(
                refusal.contains("streamName") && refusal.contains("letters"),
                "{name:?}: {refusal}"
            );
        }
    }

    #[test]
    fn what_is_missing_is_asked_for() {
        let Plan::Put(put) = plan(&orders(), None) else {
            panic!("no request")
        };
        assert_eq!(
            (put.catalogue_version, put.owner.as_str()),
            (None, "FelixStream/team-a/orders")
        );
        assert_eq!(
            put.spec,
            json!({
                "class": "durable", "shards": 1, "ringBytes": 67_108_864,
                "slowSubscriber": { "policy": "drop_new", "windowBytes": 8_388_608, "allowBlock": false },
            })
        );
    }

    #[test]
    fn drift_is_corrected_from_the_version_it_was_seen_in_and_nothing_is_asked_without_it() {
        let orders = orders();
        assert_eq!(
            plan(&orders, Some(&found(Some(&orders.owner), &orders.settings))),
            Plan::Keep(found(Some(&orders.owner), &orders.settings))
        );
        let mut drifted = orders.settings.clone();
        drifted.ring_bytes = Some(1 << 20);
        let Plan::Put(put) = plan(&orders, Some(&found(Some(&orders.owner), &drifted))) else {
            panic!("no request")
        };
        assert_eq!(put.catalogue_version, Some(7));
    }

    #[test]
    fn a_stream_that_keeps_records_for_ever_is_put_until_it_has_no_default_size() {
        for (age, is_put) in [(MAX_AGE_SECONDS, true), (3600, false)] {
            let mut orders = orders();
            orders.settings.retention.age_seconds = Some(age);
            let mut held = found(Some(&orders.owner), &orders.settings);
            assert!(is_up_to_date(&orders, &held.stream));
            held.stream.default_retention_bytes = Some(1 << 20);
            assert_eq!(matches!(plan(&orders, Some(&held)), Plan::Put(_)), is_put);
        }
    }

    #[test]
    fn a_released_stream_is_adopted() {
        let orders = orders();
        assert!(matches!(
            plan(&orders, Some(&found(None, &orders.settings))),
            Plan::Put(_)
        ));
    }

    #[test]
    fn the_recorded_owner_keeps_the_name_and_the_loser_never_touches_it() {
        let orders = orders();
        let theirs = found(Some("FelixStream/team-a/first"), &orders.settings);
        let taken = Plan::Taken {
            owner: "FelixStream/team-a/first".to_owned(),
            catalogue_version: 7,
        };
        assert_eq!(plan(&orders, Some(&theirs)), taken);
        let mut terminating = orders;
        terminating.deletion_policy = DeletionPolicy::Delete;
        assert_eq!(
            plan_deletion(&terminating, Some(&theirs)),
            DeletionAction::Nothing
        );
    }

    #[test]
    fn the_deletion_policy_decides_between_delete_and_release() {
        let mut orders = orders();
        let ours = found(Some(&orders.owner), &orders.settings);
        assert_eq!(
            plan_deletion(&orders, Some(&ours)),
            DeletionAction::Release { catalogue_version: 7 },
            "it stays by default"
        );
        orders.deletion_policy = DeletionPolicy::Delete;
        assert_eq!(
            plan_deletion(&orders, Some(&ours)),
            DeletionAction::Delete { catalogue_version: 7 }
        );
        assert_eq!(plan_deletion(&orders, None), DeletionAction::Nothing);
    }

    #[test]
    fn an_owner_is_traced_to_its_object() {
        assert_eq!(stream_of_owner(&orders().owner), Some(("team-a", "orders")));
        assert_eq!(stream_of_owner("someone/team-a/orders"), None);
    }
}
