//! Claims that the operator must leave alone: clones, those of another cluster, and those in a terminating namespace.

use super::*;

#[tokio::test]
async fn a_copy_of_a_claim_outlives_a_correction_an_expansion_and_the_cluster() {
    let lab = lab(&json!({ "storage": { "size": "1Gi", "deletionPolicy": "Delete" } }));
    lab.settle().await;
    put_pending_pod(&lab);
    // As `kubectl get pvc --output yaml` writes it, under another name.
    let mut copy = lab.api.get(CLAIM).unwrap();
    copy["metadata"]["name"] = json!("data-demo-broker-0-copy");
    copy["metadata"]["uid"] = Value::Null;
    let path = format!("{CLAIM}-copy");
    lab.api.put(&path, copy);
    let before = lab.api.get(&path);
    lab.edit(CLUSTER, "/spec/storage/size", json!("2Gi"));
    lab.settle().await;
    assert!(lab.api.get(CLAIM).is_none(), "the claim itself is made again");
    assert_eq!(lab.api.get(&path), before);
    put_pending_pod(&lab);
    lab.edit(
        CLAIM,
        "/status",
        json!({ "phase": "Bound", "capacity": { "storage": "2Gi" } }),
    );
    lab.edit(CLUSTER, "/spec/storage/size", json!("3Gi"));
    lab.settle().await;
    assert_eq!(lab.api.get(&path), before);
    delete(&lab);
    lab.reconcile().await.unwrap();
    lab.api.remove(POD);
    lab.settle().await;
    assert!(lab.api.get(CLAIM).is_none(), "the cluster's own claim goes");
    assert_eq!(lab.api.get(&path), before);
}

#[tokio::test]
async fn who_follows_the_message_about_a_foreign_claim_gets_its_data() {
    for policy in ["Retain", "Delete"] {
        let lab = lab(&json!({ "storage": { "size": "1Gi", "deletionPolicy": policy } }));
        lab.settle().await;
        put_pending_pod(&lab);
        lab.edit(
            CLAIM,
            "/metadata/labels/felix.dev~1cluster-id",
            json!("of-the-data"),
        );
        lab.settle().await;
        let ready = |lab: &Lab| {
            let conditions = lab.cluster().unwrap().status.unwrap().conditions;
            conditions.into_iter().find(|c| c.kind == "Ready").unwrap()
        };
        let reported = ready(&lab);
        assert_eq!(reported.reason, "ForeignClaim");
        let steps = [
            "delete this FelixCluster",
            "then the Secret demo-ca",
            "apply the FelixCluster again",
        ];
        let targets = steps.map(|step| {
            reported
                .message
                .find(step)
                .unwrap_or_else(|| panic!("{}", reported.message))
        });
        assert!(targets.is_sorted(), "{}", reported.message);

        let applied = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster",
            "metadata": { "name": "demo", "namespace": "ns", "generation": 1 },
            "spec": lab.api.get(CLUSTER).unwrap()["spec"],
        });
        delete(&lab);
        lab.api.remove(POD);
        lab.settle().await;
        lab.api.remove(CLUSTER);
        lab.api.collect_garbage();
        lab.api.remove(CA);
        lab.api.put(CLUSTER, applied);
        lab.settle().await;
        let status = lab.cluster().unwrap().status.unwrap();
        assert_eq!(status.cluster_id.as_deref(), Some("of-the-data"), "{policy}");
        assert_ne!(ready(&lab).reason, "ForeignClaim");
        assert!(lab.api.get(CLAIM).is_some());
    }
}

#[tokio::test]
async fn in_a_namespace_that_ends_the_finalizers_go_first_and_nothing_is_deleted() {
    const STREAM: &str = "/apis/felix.dev/v1alpha1/namespaces/ns/felixstreams/orders";
    for deleted in [false, true] {
        let lab = lab(&json!({ "storage": { "size": "1Gi", "deletionPolicy": "Delete" } }));
        lab.settle().await;
        put_pending_pod(&lab);
        let finalizers = ["felix.dev/operator", "theirs"];
        lab.api.put(
            STREAM,
            json!({
                "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream",
                "metadata": { "name": "orders", "namespace": "ns", "finalizers": finalizers },
                "spec": { "clusterRef": { "name": "demo" } },
            }),
        );
        if deleted {
            delete(&lab);
        }
        let namespace = json!({ "metadata": { "name": "ns", "deletionTimestamp": "2026-01-01T00:00:00Z" } });
        lab.api.put("/api/v1/namespaces/ns", namespace);
        lab.api.take_writes();
        lab.reconcile().await.unwrap();
        let writes = lab.api.take_writes();
        assert_eq!(writes, [format!("PATCH {STREAM}"), format!("PATCH {CLUSTER}")]);
        let left = |path| lab.api.get(path).unwrap()["metadata"]["finalizers"].clone();
        assert_eq!((left(STREAM), left(CLUSTER)), (json!(["theirs"]), json!([])));
    }
}
