//! What a tool that waits for a FelixCluster learns in each of its states.

use super::{
    backup::exit,
    kafka::set,
    maintenance::{ask_for_restart, model::Model},
    *,
};
use crate::testing::states::{
    States,
    Truth::{self, Failed, InProgress, Works},
    let_pass,
};

async fn add(states: &mut States, state: &str, truth: Truth, lab: &Lab) {
    lab.settle().await;
    states.add(state, truth, &lab.api.get(CLUSTER).unwrap());
}

async fn add_later(states: &mut States, state: &str, truth: Truth, lab: &Lab) {
    lab.settle().await;
    let_pass(61);
    add(states, &format!("{state}, a minute later"), truth, lab).await;
}

async fn one_broker(states: &mut States) {
    let lab = lab(&spec());
    states.add_new(lab.api.get(CLUSTER).unwrap());
    add(states, "starting", InProgress, &lab).await;
    lab.serve().await;
    add(states, "serving", Works, &lab).await;

    let changed = lab.fork();
    set(&changed, "replicas", json!(2));
    states.add(
        "spec just changed",
        InProgress,
        &changed.api.get(CLUSTER).unwrap(),
    );
    add(states, "invalid spec", Failed, &changed).await;
    set(&changed, "replicas", json!(1));
    states.add(
        "spec just corrected",
        InProgress,
        &changed.api.get(CLUSTER).unwrap(),
    );
    add(states, "serving again", Works, &changed).await;

    let stopped = lab.fork();
    set(&stopped, "replicas", json!(0));
    stopped.api.remove(POD);
    add(states, "stopped", Failed, &stopped).await;

    let waiting = json!({ "state": { "waiting": { "reason": "ImagePullBackOff" } } });
    lab.edit(POD, "/status", json!({ "containerStatuses": [waiting] }));
    add(states, "image missing", InProgress, &lab).await;
    add_later(states, "image missing", Failed, &lab).await;
}

async fn three_brokers(states: &mut States) {
    let model = Model::of(3).await;
    ask_for_restart(&model);
    add_later(states, "rolling restart", InProgress, &model.lab).await;

    let model = Model::of(3).await;
    model.kill(1);
    add_later(states, "a broker is away", InProgress, &model.lab).await;
}

async fn recoveries(states: &mut States) {
    let restoring = recovery::restoring().await;
    add_later(states, "recovering", InProgress, &restoring).await;
    for (state, code, truth) in [
        ("recovery is repeated", 3, InProgress),
        ("recovery has failed", 1, Failed),
        ("recovery finds no backup", 5, Failed),
    ] {
        let lab = restoring.fork();
        lab.set_job("demo-recovery", &exit(code, "why"), Some(("Failed", -10)));
        add_later(states, state, truth, &lab).await;
    }
}

async fn unapplied_teams(states: &mut States) {
    let served = authentication::served().await;
    let budget = json!({ "disk": "1Gi", "memory": 0, "shards": 4 });
    let teams = json!([{ "namespaceSelector": {}, "budget": budget }]);
    served
        .write(json!({ "authentication": { "type": "Token" }, "teams": teams }))
        .await;
    assert_eq!(served.lab.state("Ready"), "False TeamsNotEnabled");
    add_later(states, "teams not enabled", Failed, &served.lab).await;
}

#[tokio::test]
async fn each_state_of_a_cluster_says_the_truth() {
    let mut states = States::default();
    Box::pin(one_broker(&mut states)).await;
    Box::pin(three_brokers(&mut states)).await;
    Box::pin(recoveries(&mut states)).await;
    Box::pin(unapplied_teams(&mut states)).await;
    states.check_file();
}
