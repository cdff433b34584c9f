//! Each fact that keeps a pod from the only free volume, alone.

use serde_json::{Value, json};

use super::*;
use crate::cluster::{
    test_support::{defaults, observed},
    validate::validate,
};

fn node(name: &str) -> Value {
    let labels =
        json!({ "kubernetes.io/hostname": name, ZONE_LABEL: name, "dedicated": "felix", "disks": "2" });
    json!({
        "metadata": { "name": name, "labels": labels },
        "spec": { "taints": [{ "key": "dedicated", "value": "felix", "effect": "NoSchedule" }] },
        "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
    })
}

fn terms(key: &str, operator: &str, values: &[&str]) -> Value {
    json!({ "nodeSelectorTerms": [{ "matchExpressions": [{ "key": key, "operator": operator, "values": values }] }] })
}

fn require(world: &mut Value, operator: &str, values: &[&str]) {
    world["pod"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
        terms("disks", operator, values);
}

fn move_volume_to(world: &mut Value, host: &str) {
    world["volume"]["spec"]["nodeAffinity"]["required"] = terms("kubernetes.io/hostname", "In", &[host]);
}

/// Brokers run on the nodes a and b. The new node c has the free volume.
fn has_vacancy(change: fn(&mut Value)) -> bool {
    let mut world = json!({
        "spread": { "nodes": "Required", "zones": "Required" },
        "pod": {
            "containers": [], "nodeSelector": { "dedicated": "felix" },
            "tolerations": [{ "key": "dedicated", "value": "felix", "effect": "NoSchedule" }],
        },
        "node": node("c"),
        "volume": {
            "spec": { "storageClassName": "nvme", "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"] },
            "status": { "phase": "Available" },
        },
    });
    move_volume_to(&mut world, "c");
    change(&mut world);
    let spec =
        json!({ "replicas": 3, "storage": { "size": "1Gi" }, "scheduling": { "spread": world["spread"] } });
    let cluster = validate(&observed(&spec), &defaults()).unwrap();
    let pod = serde_json::from_value(world["pod"].take()).unwrap();
    let pods = ["a", "b"].map(|node| json!({ "spec": { "containers": [], "nodeName": node } }));
    let pods: Vec<Pod> = serde_json::from_value(json!(pods)).unwrap();
    let mut nodes: Vec<Node> = serde_json::from_value(json!([node("a"), node("b"), world["node"]])).unwrap();
    nodes.retain(|node| is_eligible(node, &pod));
    let mut volumes = vec![serde_json::from_value(world["volume"].take()).unwrap()];
    volumes.retain(|volume| is_free(volume, "nvme", cluster.storage.size_bytes));
    exists(&cluster, &pods, &nodes, &volumes)
}

#[test]
fn a_free_volume_on_a_node_that_takes_the_pod_is_a_vacancy() {
    let changes: &[fn(&mut Value)] = &[
        |_| {},
        |w| w["volume"]["spec"]["nodeAffinity"] = Value::Null,
        |w| w["volume"]["spec"]["capacity"]["storage"] = json!("1920383410176"),
        |w| w["pod"]["tolerations"] = json!([{ "operator": "Exists" }]),
        |w| w["node"]["spec"]["taints"] = json!([{ "key": "other", "effect": "PreferNoSchedule" }]),
        |w| require(w, "Gt", &["1"]),
        |w| require(w, "Exists", &[]),
        |w| require(w, "NotIn", &["3"]),
        |w| {
            let by_name = json!([{ "key": "metadata.name", "operator": "In", "values": ["c"] }]);
            w["volume"]["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] =
                json!([{ "matchFields": by_name }]);
        },
        |w| {
            w["spread"] = json!({});
            move_volume_to(w, "a");
        },
    ];
    for (number, change) in changes.iter().enumerate() {
        assert!(has_vacancy(*change), "change {number}");
    }
}

#[test]
fn a_volume_or_a_node_that_the_scheduler_would_refuse_is_none() {
    let changes: &[fn(&mut Value)] = &[
        |w| w["volume"]["status"]["phase"] = json!("Released"),
        |w| w["volume"]["spec"]["claimRef"] = json!({ "name": "reserved" }),
        |w| w["volume"]["spec"]["storageClassName"] = json!("other"),
        |w| w["volume"]["spec"]["capacity"]["storage"] = json!("1G"),
        |w| w["volume"]["spec"]["volumeMode"] = json!("Block"),
        |w| w["volume"]["spec"]["accessModes"] = json!(["ReadOnlyMany"]),
        |w| w["volume"]["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] = json!([{}]),
        |w| move_volume_to(w, "the node that is gone"),
        |w| w["node"]["status"]["conditions"][0]["status"] = json!("Unknown"),
        |w| w["node"]["spec"]["unschedulable"] = json!(true),
        |w| w["node"]["spec"]["taints"][0]["value"] = json!("other"),
        |w| w["node"]["spec"]["taints"][0]["effect"] = json!("NoExecute"),
        |w| w["node"]["metadata"]["labels"]["dedicated"] = json!("other"),
        |w| w["node"]["metadata"]["labels"][ZONE_LABEL] = json!("a"),
        |w| require(w, "Lt", &["2"]),
        |w| require(w, "DoesNotExist", &[]),
        |w| {
            w["spread"] = json!({ "nodes": "Required" });
            move_volume_to(w, "a");
        },
        |w| {
            w["spread"] = json!({ "zones": "Required" });
            move_volume_to(w, "a");
        },
    ];
    for (number, change) in changes.iter().enumerate() {
        assert!(!has_vacancy(*change), "change {number}");
    }
}
