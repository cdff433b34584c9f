//! The conditions and events during a start, a rolling restart and a failure.

use super::{
    maintenance::{ask_for_restart, model::Model},
    membership::{pod, start},
    *,
};

fn set_metadata(lab: &Lab, ordinal: usize, field: &str, value: &str) {
    let mut object = lab.api.get(&pod(ordinal)).unwrap();
    object["metadata"][field] = json!(value);
    lab.api.put(&pod(ordinal), object);
}

/// Makes the broker in a pod unreachable for its peers, or reachable again.
fn set_up(model: &Model, ordinal: usize, up: bool) {
    model
        .brokers()
        .volumes
        .insert(ordinal, if up { ordinal } else { usize::MAX });
    model.brokers().mute = (!up).then_some(ordinal);
}

#[tokio::test]
async fn a_restart_reads_as_progress_from_the_first_pod_to_the_last() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    lab.take_events("Warning");
    ask_for_restart(&model);
    for ordinal in 0..3 {
        let expect = async || {
            lab.settle().await;
            let reported = format!("{ordinal} of 3 restarted; pod demo-broker-{ordinal} is restarting");
            assert_eq!(
                [lab.state("Ready"), lab.state("Available")],
                ["False Updating", "True Restarting"]
            );
            assert_eq!(lab.condition("Progressing").message, reported);
            assert_eq!(lab.condition("Ready").message, reported);
        };
        let stopping = lab.api.get(&pod(ordinal)).unwrap();
        lab.settle().await;
        assert_eq!(lab.api.get(&pod(ordinal)), None);
        lab.api.put(&pod(ordinal), stopping);
        set_metadata(lab, ordinal, "deletionTimestamp", &crate::runtime::status::now());
        expect().await;
        set_up(&model, ordinal, false);
        lab.api.remove(&pod(ordinal));
        expect().await;
        start(lab, ordinal, false);
        expect().await;
        start(lab, ordinal, true);
        set_up(&model, ordinal, true);
        model.brokers().members[ordinal].behind = 1;
        lab.settle().await;
        assert_eq!(lab.state("Available"), "True Restarting");
        assert_eq!(
            lab.condition("Ready").status,
            ConditionStatus::from_bool(ordinal == 2)
        );
        model.brokers().members[ordinal].behind = 0;
    }
    lab.settle().await;
    assert_eq!(lab.state("Available"), "True Healthy");
    assert_eq!(lab.take_events("Warning"), Vec::<String>::new());
}

#[tokio::test]
async fn a_restart_that_is_stuck_reads_as_a_failure() {
    type Fault = fn(&Lab);
    let faults: [Fault; 2] = [
        |lab| set_metadata(lab, 0, "creationTimestamp", "2020-01-01T00:00:00Z"),
        |lab| {
            lab.edit(
                POD,
                "/status/containerStatuses/0",
                json!({ "state": { "waiting": { "reason": "CrashLoopBackOff" } } }),
            )
        },
    ];
    for fault in faults {
        let model = Model::of(3).await;
        let lab = &model.lab;
        ask_for_restart(&model);
        lab.settle().await;
        start(lab, 0, false);
        set_up(&model, 0, false);
        lab.settle().await;
        lab.take_events("Warning");
        fault(lab);
        lab.settle().await;
        assert_eq!(lab.state("Available"), "True Degraded");
        assert!(
            lab.take_events("Warning")
                .iter()
                .any(|event| event.starts_with("AvailableDegraded"))
        );
    }
}

#[tokio::test]
async fn a_dead_node_is_named_and_degraded_is_not_down() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    let mut object = lab.api.get(&pod(1)).unwrap();
    object["spec"]["nodeName"] = json!("node-b");
    lab.api.put(&pod(1), object);
    model.kill(1);
    lab.settle().await;
    assert_eq!(
        [lab.state("Ready"), lab.state("Available")],
        ["False BrokerAway", "True Degraded"]
    );
    assert!(
        lab.condition("Ready")
            .message
            .contains("lacks demo-broker-1 on node node-b.")
    );

    model.lose_node(1);
    lab.settle().await;
    assert_eq!(
        [lab.state("Ready"), lab.state("Available")],
        ["False NodeNotReady", "True Degraded"]
    );
    for kind in ["Ready", "Progressing", "BrokersConnected"] {
        let message = lab.condition(kind).message;
        assert!(
            message.contains("Node node-b of pod demo-broker-1 is not ready") && !message.contains("UDP"),
            "{message}"
        );
    }
}

#[tokio::test]
async fn a_first_start_warns_of_nothing() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    lab.take_events("Warning");
    lab.edit(CLUSTER, "/status", json!({}));
    // The last one has joined, and has not answered a heartbeat yet.
    start(lab, 2, false);
    set_up(&model, 2, false);
    lab.settle().await;
    assert_eq!(
        [lab.state("Ready"), lab.state("Available")],
        ["False Joining", "True Starting"]
    );
    start(lab, 2, true);
    set_up(&model, 2, true);
    model.brokers().members[2].behind = 1;
    lab.settle().await;
    assert_eq!(lab.take_events("Warning"), Vec::<String>::new());
}

#[tokio::test]
async fn full_volumes_show_through_a_restart_which_goes_on_only_if_it_enlarges_them() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    for member in &mut model.brokers().members[1..] {
        member.is_full = true;
        member.behind = u32::MAX;
    }
    lab.settle().await;
    assert_eq!(lab.state("Ready"), "True DiskFull");
    lab.assert_says(
        "StorageWritable",
        "False DiskFull",
        "demo-broker-1 is full, and its largest stream is flood",
    );
    ask_for_restart(&model);
    for created in [crate::runtime::status::now().as_str(), "2020-01-01T00:00:00Z"] {
        for ordinal in 0..3 {
            set_metadata(lab, ordinal, "creationTimestamp", created);
        }
        lab.settle().await;
        lab.assert_says("Ready", "False DiskFull", "the next pod is restarted once");
    }

    for ordinal in 0..3 {
        let path = CLAIM.replace("-0", &format!("-{ordinal}"));
        let mut claim = lab.api.get(&path).unwrap();
        claim["status"]["conditions"] = json!([{ "type": "FileSystemResizePending", "status": "True" }]);
        lab.api.put(&path, claim);
    }
    let running = || [0, 1, 2].map(|ordinal| lab.api.get(&pod(ordinal)).is_some());
    for (is_up, expected) in [(false, [true, true, true]), (true, [true, false, true])] {
        set_up(&model, 0, is_up);
        lab.settle().await;
        assert_eq!(running(), expected);
    }
}
