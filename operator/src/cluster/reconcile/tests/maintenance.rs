//! Restarts, evictions, scaling down and lost volumes in a cluster with quorum shards.

pub(super) mod model;

use self::model::{MAX_STEPS, Model};
use super::*;

pub(super) fn ask_for_restart(model: &Model) {
    model.lab.edit(
        CLUSTER,
        "/metadata/annotations",
        json!({ "felix.dev/restarted-at": "now" }),
    );
}

/// Kills the operator before and after each write of a whole procedure, and so also around its requests to the brokers. Events are
/// left out, because nothing is decided from them.
async fn survives_every_crash(replicas: usize, begin: fn(&Model), expected: &[&str]) {
    let model = Model::of(replicas).await;
    begin(&model);
    let api = &model.lab.api;
    api.take_writes();
    let mut points = Vec::new();
    for _ in 0..MAX_STEPS {
        let start = (api.all(), model.brokers().clone());
        if model.step().await {
            break;
        }
        let writes = (1..)
            .zip(api.take_writes())
            .filter(|(_, write)| !write.contains("/events"));
        points.extend(writes.map(|write| (start.clone(), write)));
    }
    assert_eq!(model.finish().await, expected);
    let end = model.lab.objects();
    for ((objects, brokers), (number, write)) in &points {
        for moment in [Moment::Before, Moment::After] {
            for (path, object) in objects {
                api.put(path, object.clone());
            }
            *model.brokers() = brokers.clone();
            api.crash_at(*number, moment);
            assert_eq!(model.finish().await, expected, "{moment:?} {write}");
            assert_eq!(model.lab.objects(), end, "{moment:?} {write}");
        }
    }
    eprintln!(
        "{expected:?}: the same end after each of {} crashes",
        2 * points.len()
    );
}

#[tokio::test]
async fn slow_test_each_broker_is_restarted_once_and_with_its_consent_wherever_the_operator_dies() {
    survives_every_crash(3, ask_for_restart, &["restart 0", "restart 1", "restart 2"]).await;
}

#[tokio::test]
async fn slow_test_brokers_leave_one_at_a_time_wherever_the_operator_dies() {
    let expected = ["PUT 4/drain", "PUT 3/drain", "DELETE 4", "DELETE 3"];
    survives_every_crash(5, |model| model.scale(3), &expected).await;
}

#[tokio::test]
async fn slow_test_a_lost_volume_is_replaced_wherever_the_operator_dies() {
    survives_every_crash(3, |model| model.brokers().join(1), &["DELETE 1?volumeLost=true"]).await;
}

#[tokio::test]
async fn a_broker_that_lags_forbids_evictions_and_is_restarted_first() {
    let model = Model::of(3).await;
    model.brokers().members[2].behind = u32::MAX;
    model.lab.settle().await;
    assert_eq!(model.reported(), "TooFewCopies CatchingUp TooFewCopies");
    assert!(!model.allows_evictions());
    assert_eq!(
        model.lab.reconcile().await.unwrap(),
        Action::requeue(Duration::from_secs(3))
    );
    ask_for_restart(&model);
    assert_eq!(model.finish().await, ["restart 2", "restart 0", "restart 1"]);
}

#[tokio::test]
async fn restarts_go_on_and_no_drain_gets_in_between_under_a_policy_against_a_budget_of_zero() {
    for (rewrites, words) in [(false, "zero is not allowed"), (true, "a policy rewrites it")] {
        let model = Model::of(3).await;
        model.lab.api.admit(move |_, object| {
            let most = object
                .pointer_mut("/spec/maxUnavailable")
                .filter(|most| **most == 0)?;
            *most = json!(1);
            (!rewrites).then(|| "zero is not allowed".to_owned())
        });
        ask_for_restart(&model);
        assert_eq!(model.finish().await, ["restart 0", "restart 1", "restart 2"]);
        let warnings = model.lab.take_events("Warning");
        assert!(
            matches!(&warnings[..], [only] if only.starts_with("BudgetAppliedApiRefused") && only.contains(words)),
            "{warnings:#?}"
        );

        // The pod that is next loses its reservation when another one fails.
        model.lab.edit(
            CLUSTER,
            "/metadata/annotations",
            json!({ "felix.dev/restarted-at": "again" }),
        );
        model.lab.reconcile().await.unwrap();
        assert_eq!(model.evictable(), [0]);
        model.lose_node(2);
        model.lab.reconcile().await.unwrap();
        assert!(model.evictable().is_empty() && model.lab.api.get(POD).is_some());
        assert_eq!(model.lab.state("Available"), "True Degraded");
        assert!(model.lab.condition("BudgetApplied").message.contains(words));
    }
}

#[tokio::test]
async fn a_broker_that_does_not_serve_is_restarted_without_asking() {
    let model = Model::of(3).await;
    model.brokers().mute = Some(1);
    membership::start(&model.lab, 1, false);
    ask_for_restart(&model);
    model.step().await;
    assert_eq!(model.brokers().history, ["restart 1"]);
}

#[tokio::test]
async fn scaling_down_can_be_taken_back_at_each_step() {
    for steps in 1..=5 {
        let model = Model::of(4).await;
        model.scale(3);
        for _ in 0..steps {
            model.step().await;
        }
        assert!(model.lab.api.get(&CLAIM.replace("-0", "-3")).is_some());
        model.scale(4);
        let second = if steps == 1 { "DELETE 3/drain" } else { "DELETE 3" };
        assert_eq!(model.finish().await, ["PUT 3/drain", second]);
        assert_eq!(model.brokers().members.len(), 4);
    }
}

#[tokio::test]
async fn a_broker_stays_while_streams_need_it_or_its_shards_move() {
    let model = Model::of(4).await;
    model.brokers().refuses = true;
    model.scale(3);
    model.lab.settle().await;
    let ready = model.lab.condition("Ready");
    assert!(
        ready
            .message
            .ends_with("orders needs it. To keep all brokers, set spec.replicas to 4"),
        "{ready:?}"
    );
    model.brokers().refuses = false;
    model.lab.settle().await;
    assert_eq!(model.reported(), "ScalingDown ScalingDown Replicated");
    assert_eq!(model.brokers().history, ["PUT 3/drain"]);
}

#[tokio::test]
async fn no_volume_is_given_up_in_doubt() {
    type Doubt = fn(&Model);
    let doubts: [(Doubt, &str); 4] = [
        (|model| model.brokers().mute = Some(2), "once all pods"),
        (
            |model| model.lab.edit(CLUSTER, "/spec/paused", json!(true)),
            "a new volume",
        ),
        (|model| model.brokers().join(2), "half of the pods"),
        (|model| model.brokers().refuses = true, "orders needs it"),
    ];
    for (doubt, words) in doubts {
        let model = Model::of(3).await;
        model.brokers().join(1);
        doubt(&model);
        model.lab.settle().await;
        let ready = model.lab.condition("Ready");
        assert!(
            ready.reason == "VolumeLost" && ready.message.contains(words),
            "{ready:?}"
        );
        assert!(model.brokers().history.is_empty());
    }
}

#[tokio::test]
async fn a_broker_that_has_joined_unseen_is_drained_too() {
    let model = Model::of(3).await;
    model.scale(4);
    model.step().await;
    model.scale(3);
    assert_eq!(model.finish().await, ["PUT 3/drain", "DELETE 3"]);
}

#[tokio::test]
async fn all_surplus_brokers_are_drained_at_once_even_if_one_is_down() {
    for is_down in [false, true] {
        let model = Model::of(5).await;
        if is_down {
            model.brokers().volumes.insert(3, usize::MAX);
        }
        model.scale(3);
        model.lab.reconcile().await.unwrap();
        assert_eq!(model.brokers().history, ["PUT 4/drain", "PUT 3/drain"]);
    }
}

#[tokio::test]
async fn no_message_says_that_shards_go_on_while_some_may_have_stopped() {
    let model = Model::of(5).await;
    for (away, leaderless, words) in [
        (4, 0, "go on"),
        (4, 1, "have stopped"),
        (3, 0, "stops if two"),
        (3, 22, "have stopped"),
    ] {
        model.brokers().volumes.insert(away, usize::MAX);
        model.brokers().leaderless = leaderless;
        model.lab.reconcile().await.unwrap();
        let message = model.lab.condition("BrokersConnected").message;
        assert!(message.contains(words), "{message}");
        let status = model.lab.api.get(CLUSTER).unwrap()["status"].to_string();
        assert_eq!(status.contains("go on"), words == "go on", "{status}");
    }
}

#[tokio::test]
async fn a_refused_admin_token_is_not_blamed_on_the_network() {
    let model = Model::of(3).await;
    model.brokers().has_old_token = true;
    model.lab.reconcile().await.unwrap();
    let message = model.lab.condition("BrokersConnected").message;
    assert!(
        message.contains("Secret demo-admin-token") && !message.contains("port"),
        "{message}"
    );
}

#[tokio::test]
async fn the_successor_of_a_lost_volume_leaves_only_after_that_is_given_up() {
    let model = Model::of(4).await;
    model.brokers().join(3);
    model.brokers().mute = Some(2);
    model.scale(3);
    model.lab.settle().await;
    model.brokers().mute = None;
    assert_eq!(
        model.finish().await,
        ["DELETE 3?volumeLost=true", "PUT 4/drain", "DELETE 4"]
    );
}
