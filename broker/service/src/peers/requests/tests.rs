use super::*;

/// Checks that a request is sent as this text, and that the text is read as the same request.
#[track_caller]
fn assert_sent_as(request: impl PeerRequest, text: &str) {
    assert_eq!(serde_json::to_string(&request.message()).unwrap(), text);
    let read: Request = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_string(&read).unwrap(), text);
}

#[test]
fn requests_of_the_cluster_have_the_bytes_of_0_4_0() {
    assert_sent_as(Ping, r#""Ping""#);
    assert_sent_as(Join, r#""Join""#);
    assert_sent_as(CountFullyReplicated, r#""WholeShards""#);
    assert_sent_as(Follow { version: 7 }, r#"{"Follow":{"version":7}}"#);
    assert_sent_as(StatusQuery { version: 7 }, r#"{"Statement":{"version":7}}"#);
    assert_sent_as(
        ConfirmClaim {
            stream: "s".into(),
            incarnation: "i".into(),
            name: "n".into(),
            generation: 7,
        },
        r#"{"Claim":{"stream":"s","incarnation":"i","name":"n","generation":7}}"#,
    );
    assert_sent_as(
        ListTraces {
            stream: "s".into(),
            incarnation: "i".into(),
            name: "n".into(),
        },
        r#"{"Traces":{"stream":"s","incarnation":"i","name":"n"}}"#,
    );
    assert_sent_as(
        GroupQuery {
            stream: "s".into(),
            incarnation: "i".into(),
            shard: 7,
            name: "n".into(),
        },
        r#"{"Group":{"stream":"s","incarnation":"i","shard":7,"name":"n"}}"#,
    );
}

#[test]
fn requests_of_the_admin_api_have_the_bytes_of_0_4_0() {
    assert_sent_as(ListClients, r#"{"Admin":"Clients"}"#);
    assert_sent_as(CheckLogs(None), r#"{"Admin":{"Troubles":null}}"#);
    assert_sent_as(ListShards("s".into()), r#"{"Admin":{"Shards":"s"}}"#);
    assert_sent_as(ListNames("s".into()), r#"{"Admin":{"Names":"s"}}"#);
    assert_sent_as(ListGroups("s".into()), r#"{"Admin":{"Groups":"s"}}"#);
    assert_sent_as(
        DeleteName {
            stream: "s".into(),
            name: "n".into(),
            up_to: 7,
        },
        r#"{"Admin":{"DeleteName":{"stream":"s","name":"n","up_to":7}}}"#,
    );
    assert_sent_as(
        DeleteGroup {
            stream: "s".into(),
            name: "n".into(),
            up_to: 7,
        },
        r#"{"Admin":{"DeleteGroup":{"stream":"s","name":"n","up_to":7}}}"#,
    );
    assert_sent_as(
        ResetGroup {
            stream: "s".into(),
            name: "n".into(),
            to: ResetTo::Time(7),
        },
        r#"{"Admin":{"ResetGroup":{"stream":"s","name":"n","to":{"Time":7}}}}"#,
    );
    let request = RedriveGroup {
        shard: 1,
        incarnation: "i".into(),
        offsets: vec![7],
    };
    assert_sent_as(
        Redrive {
            stream: "s".into(),
            name: "n".into(),
            request,
        },
        r#"{"Admin":{"RedriveGroup":{"stream":"s","name":"n","request":{"shard":1,"incarnation":"i","offsets":[7]}}}}"#,
    );
}

#[test]
fn a_request_for_certain_shards_has_the_bytes_of_0_6_0() {
    let expected = ExpectedShards {
        stream: "s".into(),
        shards: vec![0, 2],
    };
    let request = Request::AdminForShards(expected, AdminRequest::Names(ListNames("s".into())));
    assert_eq!(
        serde_json::to_string(&request).unwrap(),
        r#"{"AdminForShards":[{"stream":"s","shards":[0,2]},{"Names":"s"}]}"#
    );
}

#[test]
fn dead_letters_are_read_and_sent_as_by_the_last_release() {
    let released = include_str!("../../../../../tests/released/0.7.0/peers/Request.jsonl");
    let line = released
        .lines()
        .find(|line| line.contains("DeadLetters"))
        .unwrap();
    let (_, sent): (u64, Value) = serde_json::from_str(line).unwrap();
    let request = PublishDeadLetters::within(&sent["Kafka"]).unwrap();
    assert_eq!(json!(request.message()), sent);
    assert!(PublishDeadLetters::within(&json!({"Groups": "orders"})).is_none());
}
