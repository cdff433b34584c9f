//! A FelixStream that asks for more shards: what the broker gets, and the status while it refuses.

use super::*;

const NAME: &str = "stream-0";

async fn write(lab: &Lab, shards: u32, overload: &str) {
    let mut spec = json!(lab.stream(NAME).spec);
    spec["shards"] = json!(shards);
    spec["overload"] = json!(overload);
    lab.edit(&path(NAME), "/spec", spec);
    pass(Duration::from_secs(60)).await;
    lab.reconcile(NAME).await;
}

#[track_caller]
fn assert_status(lab: &Lab, reason: &str, shards: i32) {
    assert_eq!(lab.ready(NAME), reason, "{}", lab.message(NAME));
    assert_eq!(lab.stream(NAME).status.unwrap().shards, Some(shards));
    let held = lab.held.0.lock().unwrap()[NAME].clone();
    assert_eq!(held["spec"]["shards"], shards);
    assert_eq!(held["owner"], "FelixStream/ns/stream-0");
}

#[tokio::test]
async fn a_stream_is_ready_when_its_growth_is_complete_and_stays_with_its_owner() {
    let lab = lab(1).await;
    write(&lab, 1, "pace").await;
    write(&lab, 4, "pace").await;
    for (cut, reason) in [(None, "AddingShards"), (Some(7), "Serving")] {
        let growths = json!([{ "from": 1, "to": 4, "atMs": 1, "cuts": [cut] }]);
        lab.held.0.lock().unwrap().get_mut(NAME).unwrap()["growths"] = growths;
        write(&lab, 4, "pace").await;
        assert_status(&lab, reason, 4);
    }
    write(&lab, 2, "pace").await;
    assert_status(&lab, "GrowthRefused", 4);
}

#[tokio::test]
async fn a_refused_growth_holds_up_no_other_field_and_can_be_taken_back() {
    for (code, reason, words) in [
        (
            "GrowthRefused",
            "GrowthRefused",
            "the way out. Until then, set spec.shards back",
        ),
        ("Growing", "GrowthWaiting", "the way out"),
        ("UpgradeInProgress", "GrowthRefused", "the way out"),
        ("OlderClients", "GrowthWaiting", "the way out"),
        ("Immutable", "GrowthRefused", "the way out"),
    ] {
        let lab = lab_with(1, move |asked| {
            let refusal = json!({ "code": code, "field": "spec.shards", "message": "the way out" });
            (asked.body["spec"]["shards"] == 12).then_some((409, refusal))
        })
        .await;
        let durable = json!({ "clusterRef": { "name": "demo" }, "class": "durable" });
        lab.edit(&path(NAME), "/spec", durable);
        write(&lab, 3, "pace").await;
        write(&lab, 12, "shed").await;
        assert_status(&lab, reason, 3);
        assert!(lab.message(NAME).contains(words), "{}", lab.message(NAME));
        assert_eq!(lab.held.0.lock().unwrap()[NAME]["spec"]["overload"], "shed");
        write(&lab, 3, "shed").await;
        assert_status(&lab, "Serving", 3);
    }
}

#[tokio::test]
async fn the_advised_annotation_allows_one_growth_of_a_memory_stream() {
    let lab = lab_with(1, |asked| {
        let grows = asked.body["spec"]["shards"].as_u64() > Some(1);
        let refusal = json!({ "code": "Immutable", "message": "" });
        (grows && !asked.path.contains("discardRecords=true")).then_some((409, refusal))
    })
    .await;
    write(&lab, 1, "pace").await;
    write(&lab, 2, "pace").await;
    assert_status(&lab, "ConsentRequired", 1);
    let message = lab.message(NAME);
    let (key, value) = message.rsplit(' ').next().unwrap().split_once('=').unwrap();
    let mut object = lab.api.get(&path(NAME)).unwrap();
    object["metadata"]["annotations"] = json!({ key: value });
    lab.api.put(&path(NAME), object);
    write(&lab, 2, "pace").await;
    assert_status(&lab, "Serving", 2);
    write(&lab, 4, "pace").await;
    assert_status(&lab, "ConsentRequired", 2);
}

#[tokio::test]
async fn a_stream_that_is_restored_from_before_its_growth_is_adopted_and_grows_again() {
    let lab = lab(1).await;
    write(&lab, 3, "pace").await;
    lab.edit_held(NAME, "/owner", Value::Null);
    lab.edit(&path(NAME), "/status", Value::Null);
    write(&lab, 12, "pace").await;
    assert_status(&lab, "Serving", 12);
}

#[tokio::test]
async fn a_field_that_a_grown_stream_cannot_have_leaves_it_usable() {
    let lab = lab_with(1, |asked| {
        let refusal = json!({ "code": "GrowthRefused", "field": "spec.shards", "message": "the way out" });
        (asked.body["spec"]["overload"] == "shed").then_some((409, refusal))
    })
    .await;
    write(&lab, 2, "pace").await;
    write(&lab, 2, "shed").await;
    assert_status(&lab, "GrowthRefused", 2);
    assert!(
        lab.message(NAME)
            .contains("only its access rules follow the spec: the way out")
    );
}
