//! The types read what older and newer brokers write, and write what older brokers accept.

use felix_released::{lost, text, texts};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, from_value, json};

use crate::*;

fn round_trip<T: Serialize + DeserializeOwned>(json: &Value) -> Value {
    json!(from_value::<T>(json.clone()).unwrap())
}

#[test]
fn responses_of_released_brokers_are_read_and_written_without_loss() {
    let files = [texts("admin-api"), vec![text("samples/level-7/volumes-api.json")]].concat();
    let exchanges = files
        .iter()
        .flat_map(|text| serde_json::from_str::<Vec<Value>>(text).unwrap());
    let mut checked = 0;
    for exchange in exchanges {
        let path = exchange["path"].as_str().unwrap();
        let released = &exchange["answer"];
        let has = |field| released.get(field).is_some();
        // As in the broker, the specs of streams are written by another type.
        let written = match path.rsplit('/').next().unwrap() {
            _ if exchange["status"].as_u64() >= Some(400) => round_trip::<ErrorBody>(released),
            _ if has("stream") => {
                round_trip::<StreamResponse>(released);
                let mut written = round_trip::<StreamResponse<Value>>(released);
                // The broker writes the revision beside this type. The requests in `tests/released` check that.
                if has("revision") {
                    written["revision"] = released["revision"].clone();
                }
                written
            }
            _ if has("brokers") => round_trip::<ClusterStatus>(released),
            "broker" => round_trip::<BrokerInfo>(released),
            "streams" => round_trip::<StreamList<Value>>(released),
            "shards" => round_trip::<ShardList>(released),
            "subscriptions" => round_trip::<SubscriptionList>(released),
            "clients" => round_trip::<ClientList>(released),
            "authentication" => round_trip::<AuthenticationResponse>(released),
            "groups" => round_trip::<GroupList>(released),
            "limits" => round_trip::<LimitsResponse>(released),
            "teams" => round_trip::<TeamsResponse>(released),
            "transactions" => round_trip::<TransactionList>(released),
            _ if has("runs") => round_trip::<UnfinishedJobs>(released),
            "delete-records" => round_trip::<DeletedRecords>(released),
            "may-stop" => round_trip::<MayStop>(released),
            _ if has("catalogueVersion") => round_trip::<CatalogueVersion>(released),
            _ => continue,
        };
        assert_eq!(lost(released, &written, &[]), [""; 0], "{path}");
        checked += 1;
    }
    assert!(checked > 60, "{checked}");
}

#[test]
fn fields_and_values_of_later_versions_are_tolerated() {
    let spec = json!({
        "class": "tiered", "shards": 2, "overload": "spill", "zones": 3,
        "slowSubscriber": {"policy": "sample", "allowBlock": false},
        "access": [{"user": "a:b", "may": ["publish", "reply"]}],
    });
    let stream: Stream = from_value(json!({"name": "orders", "spec": spec, "labels": {}})).unwrap();
    assert_eq!(stream.spec.class, StreamClass::Unknown("tiered".to_owned()));
    assert_eq!(lost(&spec, &json!(stream.spec), &[]), ["/zones is gone"]);

    let cluster: ClusterStatus = from_value(json!({"state": "upgrading", "zones": []})).unwrap();
    assert_eq!(cluster.state, MemberState::Unknown);
    let authentication: Authentication = from_value(json!({"type": "certificate"})).unwrap();
    assert_eq!(authentication.mode, Mode::Unknown);
}

#[test]
fn a_member_is_not_taken_for_empty_because_a_field_is_missing() {
    let member = json!({"id": "a", "name": "b", "voter": true, "up": false});
    assert!(from_value::<Member>(member).is_err());
}

#[test]
fn a_shard_has_a_placement_only_in_a_cluster() {
    let placement = |json| from_value::<Shard>(json).unwrap().placement;
    assert_eq!(placement(json!({"shard": 0, "state": "open"})), None);
    assert_eq!(
        placement(json!({"leader": null, "copies": ["a"]}))
            .unwrap()
            .replicas,
        ["a"]
    );
}

#[test]
fn a_default_spec_has_a_null_class_and_only_fields_that_the_first_release_knows() {
    assert_eq!(
        json!(StreamSpec::default()),
        json!({"class": null, "shards": 1, "slowSubscriber": {"policy": "drop_new", "allowBlock": false}})
    );
}
