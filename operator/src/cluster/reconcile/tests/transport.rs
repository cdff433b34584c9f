//! The condition ReplicatesOverTcp: with a blocked port, after a stall, and in a restart.

use super::{
    maintenance::{
        ask_for_restart,
        model::{MAX_STEPS, Model},
    },
    membership::start,
    *,
};

const KIND: &str = "ReplicatesOverTcp";

/// Lets the first two brokers report that they reach the third only over UDP, or reach it over TCP again.
fn set_blocked(model: &Model, is_blocked: bool) {
    for member in &mut model.brokers().members[..2] {
        member.peers_over_udp = Vec::from_iter(is_blocked.then_some("demo-broker-2"));
    }
}

/// Dates the last transition of the condition back, and reconciles.
async fn let_pass(lab: &Lab, seconds: i64) {
    let conditions = lab.cluster().unwrap().status.unwrap().conditions;
    let index = conditions.iter().position(|c| c.kind == KIND).unwrap();
    let then = clock::now() - jiff::SignedDuration::from_secs(seconds);
    let pointer = format!("/status/conditions/{index}/lastTransitionTime");
    lab.edit(CLUSTER, &pointer, json!(format!("{then:.0}")));
    lab.settle().await;
}

/// Steps to the end of a restart, and returns the states that the condition has gone through.
async fn states_in_restart(model: &Model, after_step: impl Fn()) -> Vec<String> {
    ask_for_restart(model);
    let mut states = Vec::new();
    for _ in 0..MAX_STEPS {
        let is_over = model.step().await;
        states.push(model.lab.state(KIND));
        if is_over {
            states.dedup();
            return states;
        }
        after_step();
    }
    panic!("it ends with {}", model.reported());
}

#[tokio::test]
async fn a_blocked_port_is_named_with_its_remedy_and_stops_nothing() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    lab.take_events("Warning");
    set_blocked(&model, true);
    lab.settle().await;
    let_pass(lab, 60).await;
    assert_eq!(
        [KIND, "Ready", "Available", "Progressing"].map(|kind| lab.state(kind)),
        [
            "False PortUnreachable",
            "True PortUnreachable",
            "True Healthy",
            "False Settled"
        ]
    );
    let message = lab.condition(KIND).message;
    let links = ": from demo-broker-0 to demo-broker-2; from demo-broker-1 to demo-broker-2. ";
    assert!(
        message.contains(links) && message.contains("TCP port 5001"),
        "{message}"
    );
    assert_eq!(
        lab.take_events("Warning"),
        [format!("{KIND}PortUnreachable: {message}")]
    );
    assert_eq!(
        lab.reconcile().await.unwrap(),
        Action::requeue(Duration::from_secs(60))
    );
    assert_eq!(lab.api.take_writes(), [""; 0]);

    assert_eq!(states_in_restart(&model, || {}).await, ["False PortUnreachable"]);
    assert_eq!(model.brokers().history, ["restart 0", "restart 1", "restart 2"]);
    set_blocked(&model, false);
    lab.settle().await;
    assert_eq!(lab.state(KIND), "True Connected");
}

#[tokio::test]
async fn a_short_stall_is_no_warning() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    lab.take_events("Warning");
    for _ in 0..2 {
        let_pass(lab, 3600).await;
        set_blocked(&model, true);
        lab.settle().await;
        let_pass(lab, 10).await;
        assert_eq!(lab.state(KIND), "Unknown Connecting");
        set_blocked(&model, false);
        lab.settle().await;
        assert_eq!(lab.state(KIND), "True Connected");
    }
    assert_eq!(lab.take_events("Warning"), [""; 0]);
}

#[tokio::test]
async fn a_broker_that_is_not_ready_or_does_not_answer_changes_nothing() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    set_blocked(&model, true);
    start(lab, 2, false);
    lab.settle().await;
    assert_eq!(lab.state(KIND), "True Connected");

    start(lab, 2, true);
    model.brokers().members[1].peers_over_udp.clear();
    lab.settle().await;
    let_pass(lab, 60).await;
    model.brokers().mute = Some(0);
    lab.settle().await;
    assert_eq!(lab.state(KIND), "False PortUnreachable");
}

#[tokio::test]
async fn links_that_reconnect_in_a_restart_do_not_show() {
    let model = Model::of(3).await;
    let reconnect = || {
        let is_catching_up = model.brokers().members.iter().any(|member| member.behind > 0);
        set_blocked(&model, is_catching_up);
    };
    assert_eq!(states_in_restart(&model, reconnect).await, ["True Connected"]);
}
