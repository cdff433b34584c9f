//! Races: another client changes objects in the middle of a reconcile, before each of its requests.

use super::*;

const TOKEN: &str = "/api/v1/namespaces/ns/secrets/demo-admin-token";

/// The requests that one reconcile makes after `prepare`.
async fn requests(prepare: impl AsyncFn(&Lab)) -> Vec<String> {
    let lab = lab(&spec());
    prepare(&lab).await;
    next_requests(&lab).await
}

/// Reconciles once, and returns the requests.
async fn next_requests(lab: &Lab) -> Vec<String> {
    lab.api.take_requests();
    lab.reconcile().await.unwrap();
    lab.api.take_requests()
}

#[tokio::test]
async fn a_ca_that_is_deleted_right_after_its_cluster_stays_away() {
    let new = lab(&spec());
    let without_ca = lab(&spec());
    without_ca.settle().await;
    without_ca.api.remove(CA);
    for prepared in [new, without_ca] {
        for number in 1..=next_requests(&prepared.fork()).await.len() {
            nothing_is_left(&prepared.fork(), number).await;
        }
    }
}

async fn nothing_is_left(lab: &Lab, number: usize) {
    lab.api.before_request(number, |server| {
        server.remove(CLUSTER);
        server.remove(CA);
    });
    // The reconcile may fail or end early.
    let _ = lab.reconcile().await;
    lab.reconcile().await.unwrap();
    lab.api.collect_garbage();
    assert_eq!(
        lab.api.paths(),
        ["/api/v1/namespaces/ns"],
        "before request {number}"
    );
}

#[tokio::test]
async fn slow_test_a_cluster_of_the_same_name_that_follows_at_once_gets_a_ca_of_its_own() {
    for number in 1..=requests(async |_: &Lab| {}).await.len() {
        let lab = lab(&spec());
        let mut next = lab.api.get(CLUSTER).unwrap();
        next["metadata"]["uid"] = json!("uid-of-the-next");
        lab.api.before_request(number, move |server| {
            server.remove(CLUSTER);
            server.remove(CA);
            server.store(CLUSTER, next);
        });
        let _ = lab.reconcile().await;
        // The CA of the previous cluster may block this one until the garbage collector has run.
        let _ = lab.reconcile().await;
        lab.api.collect_garbage();
        lab.settle().await;
        let ca = lab.api.get(CA).unwrap();
        assert_eq!(
            ca["metadata"]["labels"]["felix.dev/cluster-id"], "uid-of-the-next",
            "before request {number}"
        );
        assert!(
            ca["metadata"]["ownerReferences"].is_null(),
            "before request {number}"
        );
    }
}

#[tokio::test]
async fn slow_test_a_key_or_token_that_is_deleted_never_comes_back_as_the_same() {
    let settled = async |lab: &Lab| lab.settle().await;
    let changed = async |lab: &Lab| {
        lab.settle().await;
        lab.edit(
            CLUSTER,
            "/spec",
            json!({ "storage": { "size": "1Gi", "className": "fast" }, "tls": { "managed": {}, "extraNames": ["a.example"] } }),
        );
    };
    for number in 1..=requests(settled).await.len() {
        is_made_anew(settled, number, CA, "tls.key").await;
    }
    for (path, key) in [(SERVER, "tls.key"), (TOKEN, "token")] {
        for number in 1..=requests(changed).await.len() {
            is_made_anew(changed, number, path, key).await;
        }
    }
}

async fn is_made_anew(prepare: impl AsyncFn(&Lab), number: usize, path: &'static str, key: &str) {
    let lab = lab(&spec());
    prepare(&lab).await;
    let old = lab.api.get(path).unwrap()["data"][key].clone();
    lab.api.before_request(number, move |server| {
        server.remove(path);
    });
    let _ = lab.reconcile().await;
    lab.settle().await;
    let new = &lab.api.get(path).unwrap()["data"][key];
    assert!(new.is_string(), "{path} before request {number}");
    assert_ne!(*new, old, "{path} before request {number}");
}

#[tokio::test]
async fn a_ca_that_somebody_puts_there_meanwhile_is_not_overwritten() {
    let other = lab(&spec());
    other.settle().await;
    let theirs = other.api.get(CA).unwrap();
    let requests = requests(async |_: &Lab| {}).await;
    // After the request that creates the CA has been sent, only the API server's own check can prevent the overwrite.
    let birth = requests
        .iter()
        .position(|request| *request == format!("PATCH {CA}"))
        .unwrap();
    for number in 1..=birth {
        let lab = lab(&spec());
        let put = theirs.clone();
        lab.api.before_request(number, move |server| {
            server.store(CA, put);
        });
        let _ = lab.reconcile().await;
        lab.settle().await;
        let held = &lab.api.get(CA).unwrap()["data"]["tls.key"];
        assert_eq!(
            *held,
            theirs["data"]["tls.key"],
            "before {}",
            requests[number - 1]
        );
    }
}

#[tokio::test]
async fn what_is_deleted_between_read_and_write_is_not_recreated_from_the_stale_read() {
    let lab = lab(&spec());
    lab.settle().await;
    lab.edit(STATEFUL_SET, "/spec/updateStrategy/type", json!("RollingUpdate"));
    let before = lab.api.get(STATEFUL_SET).unwrap()["metadata"]["uid"].clone();
    lab.reconcile().await.unwrap();
    lab.edit(STATEFUL_SET, "/spec/updateStrategy/type", json!("RollingUpdate"));
    let requests = requests(async |lab: &Lab| {
        lab.settle().await;
        lab.edit(STATEFUL_SET, "/spec/updateStrategy/type", json!("RollingUpdate"));
    })
    .await;
    for number in 1..=requests.len() {
        lab.edit(STATEFUL_SET, "/spec/updateStrategy/type", json!("RollingUpdate"));
        lab.api.before_request(number, |server| {
            server.remove(STATEFUL_SET);
        });
        let _ = lab.reconcile().await;
        lab.settle().await;
        let set = lab.api.get(STATEFUL_SET).unwrap();
        assert_eq!(
            set["spec"]["updateStrategy"]["type"], "OnDelete",
            "before request {number}"
        );
        assert_ne!(set["metadata"]["uid"], before, "before request {number}");
    }
}

/// The StatefulSet of a cluster that serves, with the generation that a real API server gives it.
async fn served_stateful_set(lab: &Lab) -> Value {
    lab.serve().await;
    let mut set = lab.api.get(STATEFUL_SET).unwrap();
    set["metadata"]["generation"] = json!(1);
    set["status"]["observedGeneration"] = json!(1);
    lab.api.put(STATEFUL_SET, set.clone());
    set
}

#[tokio::test]
async fn a_template_that_another_operator_writes_meanwhile_waits_for_a_restart() {
    let served = lab(&spec());
    let ours = served_stateful_set(&served).await;
    for number in 1..=requests(Lab::serve).await.len() {
        let lab = served.fork();
        let mut theirs = ours.clone();
        theirs["metadata"]["annotations"]["felix.dev/template-hash"] = json!("another");
        lab.api.before_request(number, move |server| {
            server.store(STATEFUL_SET, theirs);
        });
        let _ = lab.reconcile().await;
        lab.settle().await;
        let reason = lab.condition("Progressing").reason;
        assert_eq!(reason, "PendingRestart", "before request {number}");
    }
}

#[tokio::test]
async fn of_the_changes_during_a_reconcile_only_those_of_the_spec_delay_the_stateful_set() {
    let requests = requests(Lab::serve).await;
    let first_read = requests
        .iter()
        .position(|request| *request == format!("GET {STATEFUL_SET}"))
        .unwrap();
    for (generation, expected) in [(1, "OnDelete"), (2, "RollingUpdate")] {
        let lab = lab(&spec());
        let mut set = served_stateful_set(&lab).await;
        set["spec"]["updateStrategy"]["type"] = json!("RollingUpdate");
        lab.api.put(STATEFUL_SET, set.clone());
        set["metadata"]["generation"] = json!(generation);
        set["metadata"]["annotations"]["example.com/seen"] = json!("now");
        set["status"]["collisionCount"] = json!(1);
        lab.api.before_request(first_read + 2, move |server| {
            server.store(STATEFUL_SET, set);
        });
        let _ = lab.reconcile().await;
        let set = lab.api.get(STATEFUL_SET).unwrap();
        assert_eq!(set["spec"]["updateStrategy"]["type"], expected);
    }
}

#[tokio::test]
async fn a_service_that_somebody_makes_in_the_same_moment_is_not_taken_over() {
    const SERVICE: &str = "/api/v1/namespaces/ns/services/demo";
    let requests = requests(async |_: &Lab| {}).await;
    let birth = requests
        .iter()
        .position(|request| *request == format!("PATCH {SERVICE}"))
        .unwrap();
    let lab = lab(&spec());
    let theirs = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "demo", "namespace": "ns" },
        "spec": { "selector": { "app": "theirs" } },
    });
    let put = theirs.clone();
    lab.api.before_request(birth + 1, move |server| {
        server.store(SERVICE, put);
    });
    for _ in 0..2 {
        assert!(lab.reconcile().await.is_err());
    }
    assert_eq!(lab.api.get(SERVICE).unwrap()["spec"], theirs["spec"]);
    assert_eq!(lab.condition("Ready").reason, "NameTaken");
}
