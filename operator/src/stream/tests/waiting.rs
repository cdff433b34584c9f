//! What a tool that waits for a FelixStream learns in each of its states.

use felix_crds::{Finding, Reason, merge};

use super::{
    teams::{ORDERS, reconcile, shared},
    *,
};
use crate::testing::states::{
    States,
    Truth::{self, Failed, InProgress, Works},
    let_pass,
};

/// Adds the state that the stream has after its grace period.
async fn add(states: &mut States, state: &str, truth: Truth, lab: &Lab) {
    for _ in 0..2 {
        // That also ends the cached lookup of the cluster.
        pass(Duration::from_secs(3600)).await;
        let_pass(11);
        reconcile(lab).await;
    }
    states.add(state, truth, &lab.api.get(ORDERS).unwrap());
}

fn report_of_cluster(lab: &Lab, findings: &[Finding]) {
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["metadata"]["generation"] = json!(1);
    cluster["status"]["observedGeneration"] = json!(1);
    cluster["status"]["conditions"] = json!(merge(&[], findings, 1, "2026-01-01T00:00:00Z"));
    lab.api.put(CLUSTER, cluster);
}

#[tokio::test]
async fn each_state_of_a_stream_says_the_truth() {
    let mut states = States::default();
    let lab = shared().await;
    states.add_new(lab.api.get(ORDERS).unwrap());
    let cluster = lab.api.remove(CLUSTER).unwrap();
    add(&mut states, "applied before its cluster", InProgress, &lab).await;
    lab.api.put(CLUSTER, cluster);
    let pod = lab.api.remove(POD).unwrap();
    add(&mut states, "its cluster starts", InProgress, &lab).await;
    report_of_cluster(&lab, &[Finding::yes("Stalled", Reason::ImagePull, "")]);
    add(&mut states, "its cluster has failed", Failed, &lab).await;
    lab.api.put(POD, pod);

    lab.edit(ORDERS, "/spec/ringBytes", json!("1Gi"));
    report_of_cluster(&lab, &[Finding::yes("Progressing", Reason::Restarting, "")]);
    add(
        &mut states,
        "over budget while its cluster changes",
        InProgress,
        &lab,
    )
    .await;
    report_of_cluster(&lab, &[]);
    add(&mut states, "over budget", Failed, &lab).await;
    lab.edit(CLUSTER, "/metadata/generation", json!(2));
    add(
        &mut states,
        "over budget, and its cluster has a new spec",
        InProgress,
        &lab,
    )
    .await;
    report_of_cluster(&lab, &[]);
    lab.edit(ORDERS, "/spec/ringBytes", json!("64Mi"));
    add(&mut states, "serving", Works, &lab).await;

    for (state, pointer, value) in [
        ("no room for more shards", "/spec/shards", json!(2)),
        ("invalid spec", "/spec/streamName", json!("bank.orders")),
        (
            "its cluster takes no teams",
            "/spec/clusterRef/name",
            json!("private"),
        ),
        ("no operator", "/spec/clusterRef/namespace", json!("typo")),
    ] {
        let lab = shared().await;
        let mut new = lab.api.get(ORDERS).unwrap();
        new["status"] = json!({ "observedGeneration": 0 });
        lab.api.put(ORDERS, new);
        lab.edit(ORDERS, pointer, value);
        add(&mut states, state, Failed, &lab).await;
    }
    states.check_file();
}
