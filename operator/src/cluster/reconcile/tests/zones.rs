//! The condition Spread, and the zones and nodes that the operator sends to the brokers.

use super::{
    maintenance::{
        ask_for_restart,
        model::{MAX_STEPS, Model},
    },
    membership::pod,
    *,
};

/// Puts the pods on nodes, in the order of their ordinals. Node `a1` is in zone `a`, and `x1` is in none.
fn schedule(model: &Model, nodes: &str) {
    for (ordinal, node) in nodes.split(' ').enumerate() {
        let mut object = model.lab.api.get(&pod(ordinal)).unwrap();
        object["spec"]["nodeName"] = json!(node);
        model.lab.api.put(&pod(ordinal), object);
        let labels = match node.split_at(1).0 {
            "x" => json!({}),
            zone => json!({ "topology.kubernetes.io/zone": zone }),
        };
        let object = json!({ "metadata": { "name": node, "labels": labels } });
        model.lab.api.put(&format!("/api/v1/nodes/{node}"), object);
    }
}

/// Checks the condition once the operator is idle, and returns what it has sent. The cluster must stay Ready.
async fn expect(model: &Model, state: &str, words: &str) -> Vec<String> {
    let history = model.finish().await;
    let message = model.lab.condition("Spread").message;
    assert_eq!(model.lab.state("Spread"), state, "{message}");
    assert!(message.contains(words), "{message}");
    history
}

#[tokio::test]
async fn three_brokers_get_a_condition_and_no_zones() {
    let model = Model::of(3).await;
    expect(&model, "Unknown Unscheduled", "").await;
    for (nodes, state, words) in [
        ("a1 b1 c1", "True Zones", "in a, b, c"),
        (
            "a1 b1 a1",
            "False SharedNode",
            "demo-broker-0 and demo-broker-2 share node a1",
        ),
        ("a1 a2 b1", "False TooFewZones", "in a and b"),
        ("a1 b1 x1", "True Nodes", "node x1 lacks the label"),
    ] {
        schedule(&model, nodes);
        assert_eq!(expect(&model, state, words).await, [""; 0]);
    }
    model.lab.api.refuse("GET /api/v1/nodes/a1", 403, "forbidden");
    expect(&model, "True Nodes", "rbac.readNodes").await;
    schedule(&model, "a1 b1 b1");
    expect(&model, "False SharedNode", "rbac.readNodes").await;
}

#[tokio::test]
async fn the_spec_says_whether_zones_are_missed() {
    for (zones, nodes, state) in [
        ("None", "a1 a2 a3", "True Nodes"),
        ("Preferred", "a1 a2 a3", "False TooFewZones"),
        ("Required", "a1 b1 x1", "Unknown ZonesUnknown"),
    ] {
        let model = Model::of(3).await;
        let mut spec = model.lab.api.get(CLUSTER).unwrap()["spec"].take();
        spec["scheduling"] = json!({ "spread": { "zones": zones } });
        model.lab.edit(CLUSTER, "/spec", spec);
        model.finish().await;
        schedule(&model, nodes);
        expect(&model, state, "").await;
    }
}

#[tokio::test]
async fn five_brokers_get_their_zones_once_they_can_store_them_and_never_lose_them() {
    let model = Model::of(5).await;
    schedule(&model, "a1 a1 b1 b1 c1");
    model.brokers().zone_majorities = 2;
    model.brokers().holds_formats = true;
    expect(&model, "False ZonesNotStored", "remove hold_formats_at").await;

    model.brokers().holds_formats = false;
    schedule(&model, "a1 a2 a3 a4 a5");
    assert_eq!(expect(&model, "False TooFewZones", "").await, [""; 0]);
    schedule(&model, "a1 a1 b1 b1 c1");
    let sent = expect(&model, "False Moving", "").await;
    assert_eq!(sent, ["0 in a", "1 in a", "2 in b", "3 in b", "4 in c"]);
    model.brokers().zone_majorities = 0;
    assert_eq!(expect(&model, "True Zones", "").await, [""; 0]);

    model.lab.api.refuse("GET /api/v1/nodes/b1", 500, "etcd is slow");
    assert_eq!(
        expect(&model, "Unknown ZonesUnknown", "etcd is slow").await,
        [""; 0]
    );
    model.lab.api.refuse_no_more();
    // All five brokers of the model vote.
    schedule(&model, "a1 a1 a2 b1 c1");
    assert_eq!(expect(&model, "False Moving", "").await, ["2 in a"]);
}

#[tokio::test]
async fn four_brokers_on_three_nodes_get_their_nodes_once_they_can_store_them() {
    let model = Model::of(4).await;
    model.lab.api.refuse("GET /api/v1/nodes/x1", 403, "forbidden");
    schedule(&model, "x1 x2 x3 x1");
    assert_eq!(expect(&model, "False SharedNode", "holdFormatsAt").await, [""; 0]);

    model.brokers().node_majorities = Some(0);
    model.step().await;
    assert_eq!(model.lab.state("Progressing"), "True MovingShards");
    assert_eq!(model.lab.state("Spread"), "False Moving");
    model.brokers().node_majorities = Some(2);
    let sent = expect(&model, "False Moving", "a node may still").await;
    assert_eq!(sent, ["0 on x1, 1 on x2, 2 on x3, 3 on x1"]);
    model.brokers().node_majorities = Some(0);
    expect(&model, "True Nodes", "no node has two replicas").await;

    schedule(&model, "x1 x2 x2 x1");
    assert_eq!(expect(&model, "False SharedNode", "add nodes").await, ["2 on x2"]);
}

#[tokio::test]
async fn a_node_with_most_votes_is_a_risk_and_three_brokers_need_no_nodes() {
    for (replicas, nodes, state, changes) in [
        (5, "x1 x1 x1 x2 x3", "False Moving", 1),
        (3, "x1 x2 x3", "True Nodes", 0),
    ] {
        let model = Model::of(replicas).await;
        model.brokers().node_majorities = Some(0);
        schedule(&model, nodes);
        assert_eq!(expect(&model, state, "").await.len(), changes);
    }
}

#[tokio::test]
async fn the_nodes_that_a_restart_changes_are_sent_together_at_its_end() {
    let model = Model::of(4).await;
    model.brokers().node_majorities = Some(0);
    schedule(&model, "x1 x2 x3 x1");
    model.finish().await;
    ask_for_restart(&model);
    for _ in 0..MAX_STEPS {
        if model.step().await {
            break;
        }
        schedule(&model, "x2 x3 x1 x1");
    }
    let history = model.finish().await;
    assert_eq!(history[4..], ["0 on x2, 1 on x3, 2 on x1"], "{history:?}");
}

#[tokio::test]
async fn scaling_down_waits_while_it_would_break_a_required_spread() {
    let model = Model::of(5).await;
    let mut spec = model.lab.api.get(CLUSTER).unwrap()["spec"].take();
    spec["scheduling"] = json!({ "spread": { "zones": "Required" } });
    model.lab.edit(CLUSTER, "/spec", spec);
    model.finish().await;
    schedule(&model, "a1 a2 b1 b2 c1");
    model.scale(4);
    for _ in 0..3 {
        model.step().await;
    }
    assert_eq!(model.brokers().members.len(), 5);
    assert_eq!(model.lab.condition("Ready").reason, "UnevenZones");
    schedule(&model, "a1 a2 b1 c1 b2");
    let mut history = model.finish().await;
    history.retain(|change| !change.contains(" in "));
    assert_eq!(history, ["PUT 4/drain", "DELETE 4"]);
}
