//! The groups of a FelixStream: what the broker gets, and the status while they do not work.

use super::*;

const NAME: &str = "stream-0";

/// The groups of a request, as the broker then shows them.
pub(super) fn stored(groups: &Value) -> Value {
    let groups = groups.as_object().into_iter().flatten();
    Value::Object(
        groups
            .map(|(name, spec)| (name.clone(), json!({ "source": "owner", "spec": spec })))
            .collect(),
    )
}

async fn write(lab: &Lab, groups: Value) -> Vec<String> {
    lab.edit(
        &path(NAME),
        "/spec",
        json!({ "clusterRef": { "name": "demo" }, "groups": groups }),
    );
    pass(Duration::from_secs(60)).await;
    lab.count_from_here();
    lab.reconcile(NAME).await;
    let requests = lab.broker.take_requests().into_iter();
    requests.filter(|request| request.starts_with("PUT")).collect()
}

fn held(lab: &Lab) -> Value {
    lab.held.0.lock().unwrap()[NAME]["groups"].clone()
}

#[tokio::test]
async fn a_new_stream_gets_its_groups_at_once_and_changes_follow_separately() {
    let lab = lab(1).await;
    let payers =
        json!([{ "name": "payers", "start": "latest", "backoff": { "first": "500ms", "max": "1m30s" } }]);
    assert_eq!(
        write(&lab, payers.clone()).await,
        ["PUT /api/v1/streams/stream-0"]
    );
    assert_eq!(
        held(&lab)["payers"]["spec"],
        json!({ "start": "latest", "backoffFirstMs": 500, "backoffMaxMs": 90_000 })
    );
    assert!(write(&lab, payers).await.is_empty());
    assert_eq!(
        write(&lab, json!([])).await,
        ["PUT /api/v1/streams/stream-0/groups"]
    );
    assert_eq!((held(&lab), lab.ready(NAME).as_str()), (json!({}), "Serving"));
}

#[tokio::test]
async fn a_stream_is_not_ready_while_the_dead_letter_stream_of_a_group_is_missing() {
    let lab = lab(1).await;
    let payers = json!([{ "name": "payers", "deadLetters": "dead" }]);
    write(&lab, payers.clone()).await;
    for (warning, reason) in [
        (json!("dead does not exist"), "NoDeadLetterStream"),
        (json!(null), "Serving"),
    ] {
        let mut groups = held(&lab);
        groups["payers"]["warning"] = warning;
        lab.edit_held(NAME, "/groups", groups);
        write(&lab, payers.clone()).await;
        assert_eq!(lab.ready(NAME), reason);
    }
}

#[tokio::test]
async fn a_refused_group_is_reported_with_the_reason() {
    let lab = lab_with(1, |asked| {
        let refusal = json!({ "code": "Immutable", "message": "ordered cannot change" });
        asked.path.ends_with("/groups").then_some((409, refusal))
    })
    .await;
    write(&lab, json!([{ "name": "payers" }])).await;
    write(&lab, json!([{ "name": "payers", "ordered": true }])).await;
    assert_eq!(lab.ready(NAME), "Refused");
    assert!(lab.message(NAME).contains("ordered cannot change"));
}
