//! Turns a broker's refusal into the outcome of a FelixStream, with advice. Pure.

use felix_admin::{ErrorBody, StreamSpec};
use felix_crds::FelixStream;
use felix_fields::{Field, Kind, exact_age};
use serde_json::json;

use super::{
    plan::ValidatedStream,
    status::{Outcome, RENAME},
};
use crate::{
    brokers::api::BrokerApiError, cluster::how_to_delete_streams, k8s::names::stream_name,
    runtime::retry::ReconcileError,
};

/// Maps a broker's error to an outcome. A version conflict stays an error, so that the reconcile is retried.
pub(super) fn refused(wanted: &ValidatedStream, error: BrokerApiError) -> Result<Outcome, ReconcileError> {
    let BrokerApiError::Rejected {
        status,
        body: refusal,
        ..
    } = &error
    else {
        return Ok(Outcome::ClusterNotReady(error.to_string()));
    };
    match (refusal.code.as_str(), &refusal.owner) {
        ("VersionConflict", _) => Err(error.into()),
        ("UnknownTeam", _) => Ok(Outcome::ClusterNotReady(refusal.message.clone())),
        ("OverBudget", _) => Ok(Outcome::OverBudget(refusal.message.clone())),
        ("NoRoom", _) => Ok(Outcome::NoRoom(refusal.message.clone())),
        ("OwnedByAnother", Some(owner)) => Ok(Outcome::NameTaken {
            name: wanted.name.clone(),
            owner: owner.clone(),
        }),
        _ if matches!(status, 409 | 422) => Ok(Outcome::Refused(refusal_message(refusal))),
        _ => Ok(Outcome::ClusterNotReady(error.to_string())),
    }
}

/// The message for a stream that differs in an immutable field, with the command that deletes it.
pub(super) fn cannot_change(stream: &FelixStream, refusal: &ErrorBody, held: &StreamSpec) -> String {
    let path = refusal.field.as_deref().unwrap_or_default();
    let known = Field::at(path);
    let field = known
        .map_or(path, |field| field.resource_path)
        .trim_start_matches("spec.");
    let mut value = known.map(|field| field.read(&json!(held))).unwrap_or_default();
    if known.is_some_and(|field| field.kind == Kind::Seconds) {
        value = json!(value.as_u64().map(exact_age));
    }
    let delete = if stream.team().is_some() {
        format!(
            "first replace this FelixStream by one with {field}: {value} and deletionPolicy: Delete, and delete that once it is ready"
        )
    } else {
        how_to_delete_streams(
            stream.cluster_namespace(),
            &stream.spec.cluster_ref.name,
            &stream_name(stream),
        )
    };
    let change = if path == "spec.shards" {
        "be lowered"
    } else {
        "change"
    };
    format!(
        "the broker keeps the stream of a deleted FelixStream of this name, with {field}: {value}, which cannot {change}. To keep \
         that stream, {RENAME}. To delete it with its records, so that this one can be created: {delete}"
    )
}

/// The broker's error message, with the field that it concerns.
fn refusal_message(refusal: &ErrorBody) -> String {
    match &refusal.field {
        Some(field) if !refusal.message.contains(field) => {
            format!("the broker refused {field}: {}", refusal.message)
        }
        _ => format!("the broker refused: {}", refusal.message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::plan;

    fn wanted() -> ValidatedStream {
        let stream: FelixStream = serde_json::from_value(json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream",
            "metadata": { "name": "orders", "namespace": "team-a" },
            "spec": { "clusterRef": { "name": "main" } },
        }))
        .unwrap();
        plan::identify(&stream)
    }

    fn refusal(status: u16, code: &str) -> BrokerApiError {
        let refusal = ErrorBody {
            code: code.to_owned(),
            message: "class cannot change".to_owned(),
            field: Some("spec.class".to_owned()),
            owner: Some("FelixStream/team-a/first".to_owned()),
            ..ErrorBody::default()
        };
        BrokerApiError::Rejected {
            host: "h".to_owned(),
            status,
            body: Box::new(refusal),
        }
    }

    #[test]
    fn a_refusal_becomes_a_condition_that_says_what_is_wrong() {
        let outcome = |status, code| refused(&wanted(), refusal(status, code)).unwrap();
        assert_eq!(
            outcome(409, "OwnedByAnother"),
            Outcome::NameTaken {
                name: "orders".to_owned(),
                owner: "FelixStream/team-a/first".to_owned()
            }
        );
        for (status, code) in [(409, "Immutable"), (422, "Invalid")] {
            let Outcome::Refused(message) = outcome(status, code) else {
                panic!("{code}")
            };
            assert!(
                message.contains("spec.class") && message.contains("cannot change"),
                "{message}"
            );
        }
    }

    #[test]
    fn a_race_is_run_again_and_a_broker_that_is_away_is_waited_for() {
        assert!(refused(&wanted(), refusal(409, "VersionConflict")).is_err());
        for error in [
            refusal(401, "Unauthenticated"),
            refusal(503, ""),
            BrokerApiError::Unreachable {
                host: "h".to_owned(),
                message: "refused".to_owned(),
            },
        ] {
            assert!(matches!(
                refused(&wanted(), error),
                Ok(Outcome::ClusterNotReady(_))
            ));
        }
    }
}
