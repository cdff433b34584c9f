//! Golden tests: the objects of two clusters, and the rules that every pod template keeps.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{build, services};
use crate::cluster::{
    build::ClaimTemplate,
    certificates::material::{KeyPairPem, Material, Replacement},
    restarts::template::choose,
    test_support::{defaults, observed, validated},
    validate::validate,
    validated::ValidatedCluster,
};

fn material() -> Material {
    let pair = |what: &str| KeyPairPem {
        certificate: format!("{what} certificate\n"),
        key: format!("{what} key\n"),
    };
    Material {
        ca: pair("CA"),
        bundle: vec!["CA certificate\n".to_owned(), "older CA certificate\n".to_owned()],
        replacement: Replacement::default(),
        server: pair("server"),
        own: None,
        admin_token: "token".to_owned(),
    }
}

fn checked(spec: &Value) -> ValidatedCluster {
    validate(&observed(spec), &defaults()).unwrap()
}

fn claims(cluster: &ValidatedCluster) -> ClaimTemplate {
    ClaimTemplate {
        size: cluster.storage.size.clone(),
        class: cluster.storage.class.clone(),
    }
}

/// Every object, the StatefulSet last.
fn objects(cluster: &ValidatedCluster) -> Vec<Value> {
    let objects = build(cluster, &material(), &claims(cluster), choose(None, cluster)).unwrap();
    // The order of the snapshots: the bundle follows the CA that it comes from.
    let budget = super::Desired::new(&super::disruption_budget(cluster, &cluster.evictions)).unwrap();
    let keys = [
        &objects.ca,
        &objects.ca_bundle,
        &objects.server_certificate,
        &objects.admin_token,
    ];
    let rest = [
        &objects.config,
        &objects.headless_service,
        &objects.client_service,
        &budget,
        &objects.stateful_set,
    ];
    let all = keys.into_iter().chain(&objects.identity).chain(rest);
    all.map(|desired| desired.value().clone()).collect()
}

fn template(cluster: &ValidatedCluster) -> Value {
    objects(cluster).pop().unwrap()["spec"]["template"].clone()
}

fn full() -> Value {
    json!({
        "image": { "repository": "registry.example.com/felix-broker", "tag": "0.2.0", "pullPolicy": "Always" },
        "imagePullSecrets": [{ "name": "registry" }],
        "resources": { "requests": { "cpu": "0.5", "memory": "1024Mi" }, "limits": { "cpu": "2", "memory": "2Gi" } },
        "storage": { "size": "1.5Gi", "className": "fast", "deletionPolicy": "Delete" },
        "udpBuffers": { "receiveBytes": 1_048_576, "sendBytes": 2_097_152 },
        "tls": { "managed": {}, "extraNames": ["felix.example.com", "10.0.0.1"] },
        "clientService": { "labels": { "team": "a", "felix.dev/cluster": "mine" }, "annotations": { "note": "b" } },
        "commonLabels": { "cost-centre": "7" },
        "podLabels": { "team": "a", "app.kubernetes.io/name": "mine" },
        "podAnnotations": { "karpenter.sh/do-not-disrupt": "true" },
        "scheduling": {
            "nodeSelector": { "disk": "nvme" },
            "tolerations": [{ "key": "dedicated", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 60 }],
            "nodeAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [
                    { "matchExpressions": [{ "key": "pool", "operator": "NotIn", "values": ["spot", "gpu"] }] },
                ] },
                "preferredDuringSchedulingIgnoredDuringExecution": [
                    { "weight": 10, "preference": { "matchExpressions": [{ "key": "nvme", "operator": "Exists" }] } },
                ],
            },
            "priorityClassName": "high",
        },
        "config": { "memoryBudgetBytes": 67_108_864, "drainTimeoutSeconds": 30, "logFormat": "text", "logLevel": "debug" },
    })
}

#[test]
fn the_smallest_cluster() {
    let mut cluster = checked(&json!({ "storage": { "size": "1Gi" }, "authentication": {} }));
    cluster.awaits_authentication = false;
    insta::assert_yaml_snapshot!(objects(&cluster));
}

/// Compares names, keys, ports and immutable fields.
#[test]
fn objects_of_a_released_operator_are_taken_over() {
    let released = felix_released::text("cluster-objects.yaml");
    let released: Vec<Value> = serde_yaml::from_str(&released).unwrap();
    let today = objects(&validated());
    for old in &released {
        let kind = &old["kind"];
        let name = &old["metadata"]["name"];
        let new = today
            .iter()
            .find(|new| (&new["kind"], &new["metadata"]["name"]) == (kind, name));
        let new = new.unwrap_or_else(|| panic!("{kind} {name} is gone"));
        for field in [
            "/type",
            "/roleRef",
            "/spec/clusterIP",
            "/spec/podManagementPolicy",
            "/spec/selector",
            "/spec/serviceName",
            "/spec/volumeClaimTemplates",
        ] {
            // The selector of a Service may change; see the next test.
            if (kind.as_str(), field) != (Some("Service"), "/spec/selector") {
                assert_eq!(old.pointer(field), new.pointer(field), "{kind} {name}{field}");
            }
        }
        for key in old["data"].as_object().into_iter().flat_map(|data| data.keys()) {
            assert!(!new["data"][key].is_null(), "{kind} {name} has no {key}");
        }
        for port in old["spec"]["ports"].as_array().into_iter().flatten() {
            let ports = new["spec"]["ports"].as_array().unwrap();
            assert!(ports.contains(port), "{kind} {name} has no port {port}");
        }
    }
}

#[test]
fn each_service_has_a_selector_of_its_own_which_selects_released_pods() {
    let released = felix_released::text("cluster-objects.yaml");
    let released: Vec<Value> = serde_yaml::from_str(&released).unwrap();
    let released = released
        .iter()
        .find(|object| object["kind"] == "StatefulSet")
        .unwrap();
    let cluster = validated();
    let external = serde_json::from_value(json!({ "type": "LoadBalancer" })).unwrap();
    let services = [
        services::headless(&cluster),
        services::client(&cluster),
        services::external(&cluster, &external, None),
    ];
    let selectors = BTreeSet::from(services.map(|service| service.spec.unwrap().selector.unwrap()));
    assert_eq!(selectors.len(), 3);
    for template in [&released["spec"]["template"], &template(&cluster)] {
        for (key, value) in selectors.iter().flatten() {
            assert_eq!(template["metadata"]["labels"][key], value.as_str());
        }
    }
}

#[test]
fn a_cluster_that_sets_everything() {
    insta::assert_yaml_snapshot!(objects(&checked(&full())));
}

#[test]
fn the_template_depends_on_neither_the_number_of_peers_nor_labels_nor_storage() {
    let mut base = validated();
    base.replicas = 3;
    let mut other = base.clone();
    other.replicas = 5;
    other.service_labels.insert("a".to_owned(), "b".to_owned());
    other.certificate_names.push("more".to_owned());
    other.storage.size = "2Gi".to_owned();
    other.deletion_policy = felix_crds::DeletionPolicy::Delete;
    assert_eq!(template(&base), template(&other));
}

#[test]
fn clients_are_sent_to_a_name_that_the_certificate_has() {
    let mut cluster = validated();
    cluster.replicas = 3;
    let arguments = template(&cluster)["spec"]["containers"][0]["args"].to_string();
    let (_, rest) = arguments.split_once("--advertised-tls-name=$(POD_NAME)").unwrap();
    let (domain, _) = rest.split_once('"').unwrap();
    assert!(cluster.certificate_names.contains(&format!("*{domain}")));
}

#[test]
fn equal_spellings_of_quantities_give_equal_templates() {
    let spelled = |cpu: &str, memory: &str| {
        template(&checked(&json!({
            "storage": { "size": "1Gi" },
            "resources": { "limits": { "cpu": cpu, "memory": memory } },
        })))
    };
    assert_eq!(spelled("0.5", "2048Mi"), spelled("500m", "2Gi"));
    assert_ne!(spelled("0.5", "2048Mi"), spelled("501m", "2Gi"));
}

#[test]
fn additions_join_what_the_operator_puts_into_the_pods_of_brokers() {
    let term = json!({ "labelSelector": { "matchLabels": { "app": "db" } }, "topologyKey": "kubernetes.io/hostname" });
    let preferred = json!({ "weight": 1, "podAffinityTerm": term });
    let mut spec = json!({
        "replicas": 3, "storage": { "size": "1Gi" },
        "env": [{ "name": "EMPTY", "value": "" }],
        "volumes": [{ "name": "scratch", "emptyDir": { "sizeLimit": "1024Mi" } }],
        "volumeMounts": [{ "name": "scratch", "mountPath": "/tmp", "readOnly": false }],
        "scheduling": { "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [preferred] } },
    });
    let pod = template(&checked(&spec))["spec"].take();
    // They are spelled as the API server stores them, or each reconcile would find a difference.
    assert_eq!(
        pod["containers"][0]["env"].as_array().unwrap().last().unwrap(),
        &json!({ "name": "EMPTY" })
    );
    assert_eq!(
        pod["containers"][0]["volumeMounts"][2],
        json!({ "name": "scratch", "mountPath": "/tmp" })
    );
    assert_eq!(pod["volumes"][1]["emptyDir"]["sizeLimit"], "1Gi");
    let rules = &pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
    assert_eq!((&rules[0]["weight"], &rules[1]), (&json!(100), &preferred));
    assert_eq!(
        crate::k8s::pods::scheduling(&checked(&spec).scheduling).affinity,
        None,
        "Jobs inherit this"
    );
    for (source, words) in [
        (
            json!({ "name": "scratch", "secret": { "secretName": "demo-ca" } }),
            "the CA's key",
        ),
        (
            json!({ "name": "scratch", "persistentVolumeClaim": { "claimName": "data-demo-broker-1" } }),
            "data of a broker",
        ),
    ] {
        spec["volumes"] = json!([source]);
        let refusal = validate(&observed(&spec), &defaults()).unwrap_err().to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[test]
fn a_changed_setting_image_or_resource_changes_the_template() {
    let base = template(&validated());
    for (field, value) in [
        ("config", json!({ "maxConnections": 7 })),
        ("udpBuffers", json!({ "sendBytes": 65_536 })),
        ("image", json!({ "repository": "other", "tag": "1" })),
        ("resources", json!({ "limits": { "memory": "3Gi" } })),
        ("scheduling", json!({ "nodeSelector": { "a": "b" } })),
        (
            "scheduling",
            json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": {
                "nodeSelectorTerms": [{ "matchExpressions": [{ "key": "a", "operator": "Exists" }] }],
            } } }),
        ),
    ] {
        let mut spec = json!({ "storage": { "size": "1Gi" } });
        spec[field] = value;
        assert_ne!(base, template(&checked(&spec)), "{field}");
    }
}

#[test]
fn spread_becomes_rules_for_the_scheduler_and_what_is_unset_changes_nothing() {
    let pod = |spread: Value| {
        let spec = json!({ "replicas": 3, "storage": { "size": "1Gi" }, "scheduling": { "spread": spread } });
        template(&checked(&spec))["spec"].clone()
    };
    let unset = pod(Value::Null);
    assert_eq!(pod(json!({})), unset);
    assert_eq!(pod(json!({ "nodes": "Preferred", "zones": "None" })), unset);
    assert!(unset["topologySpreadConstraints"].is_null());
    assert!(pod(json!({ "nodes": "None" }))["affinity"].is_null());

    let preferred = &unset["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
    let term = &preferred[0]["podAffinityTerm"];
    let required = pod(json!({ "nodes": "Required", "zones": "Required" }));
    assert_eq!(
        required["affinity"]["podAntiAffinity"],
        json!({ "requiredDuringSchedulingIgnoredDuringExecution": [term] })
    );
    let mut rule = json!({
        "labelSelector": term["labelSelector"], "topologyKey": "topology.kubernetes.io/zone",
        "maxSkew": 1, "nodeTaintsPolicy": "Honor", "whenUnsatisfiable": "ScheduleAnyway",
    });
    assert_eq!(
        pod(json!({ "zones": "Preferred" }))["topologySpreadConstraints"],
        json!([rule])
    );
    rule["whenUnsatisfiable"] = json!("DoNotSchedule");
    rule["minDomains"] = json!(3);
    assert_eq!(required["topologySpreadConstraints"], json!([rule]));
}

#[test]
fn the_pod_is_restricted_and_has_time_to_stop() {
    let pod = template(&checked(&full()))["spec"].clone();
    let container = &pod["containers"][0];
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
    assert_eq!(container["securityContext"]["allowPrivilegeEscalation"], false);
    assert_eq!(
        container["securityContext"]["capabilities"]["drop"],
        json!(["ALL"])
    );
    assert_eq!(container["securityContext"]["readOnlyRootFilesystem"], true);
    assert_eq!(pod["enableServiceLinks"], false);
    assert_eq!(pod["automountServiceAccountToken"], false);
    assert!(
        pod["securityContext"].get("sysctls").is_none(),
        "no pod sysctl raises UDP buffers"
    );
    let sleep = container["lifecycle"]["preStop"]["sleep"]["seconds"]
        .as_i64()
        .unwrap();
    assert!(
        sleep + 30 < pod["terminationGracePeriodSeconds"].as_i64().unwrap(),
        "sleep and drain fit the grace period"
    );
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        assert!(
            container[probe]["httpGet"].is_object(),
            "{probe} is no HTTP probe"
        );
    }
}

#[test]
fn no_pod_mounts_the_key_of_the_ca() {
    let text = template(&checked(&full())).to_string();
    assert!(!text.contains("demo-ca"), "{text}");
}

#[test]
fn what_outlives_a_cluster_has_no_owner_and_all_else_has() {
    for object in objects(&checked(&full())) {
        let retained = object["kind"] == "Secret" && object["metadata"]["name"] == "demo-ca";
        assert_eq!(
            object["metadata"].get("ownerReferences").is_none(),
            retained,
            "{object}"
        );
        if object["kind"] == "StatefulSet" {
            let policy = &object["spec"]["persistentVolumeClaimRetentionPolicy"];
            assert_eq!(
                *policy,
                json!({ "whenDeleted": "Retain", "whenScaled": "Retain" })
            );
            assert!(
                object["spec"]["volumeClaimTemplates"][0]["metadata"]
                    .get("ownerReferences")
                    .is_none()
            );
        }
    }
}

#[test]
fn the_settings_file_is_yaml_with_the_settings_of_the_spec() {
    let objects = objects(&checked(&full()));
    let config = objects
        .iter()
        .find(|o| o["metadata"]["name"] == "demo-config")
        .unwrap();
    let file: Value = serde_yaml::from_str(config["data"]["config.yaml"].as_str().unwrap()).unwrap();
    assert_eq!(file["udp_recv_buffer"], 1_048_576);
    assert_eq!(file["memory_budget"], 67_108_864);
    assert_eq!(file["shutdown_drain_timeout_ms"], 30_000);
    assert_eq!(file["cluster_id"], crate::cluster::test_support::CLUSTER_ID);
}

#[test]
fn common_labels_are_on_everything_but_selectors_and_claims() {
    for object in objects(&checked(&full())) {
        let spec = &object["spec"];
        assert_eq!(object["metadata"]["labels"]["cost-centre"], "7", "{object}");
        assert!(!spec["selector"].to_string().contains("cost-centre"), "{object}");
        assert!(
            !spec["volumeClaimTemplates"].to_string().contains("cost-centre"),
            "{object}"
        );
        if object["kind"] == "StatefulSet" {
            assert_eq!(spec["template"]["metadata"]["labels"]["cost-centre"], "7");
        }
    }
}

#[test]
fn labels_of_the_user_never_win_over_ours() {
    let objects = objects(&checked(&full()));
    let service = objects
        .iter()
        .find(|o| o["kind"] == "Service" && o["metadata"]["name"] == "demo")
        .unwrap();
    assert_eq!(service["metadata"]["labels"]["felix.dev/cluster"], "demo");
    assert_eq!(service["metadata"]["labels"]["team"], "a");
    assert_eq!(service["metadata"]["annotations"]["note"], "b");
}

#[test]
fn busy_polling_is_set_by_a_variable() {
    let cluster =
        checked(&json!({ "storage": { "size": "1Gi" }, "config": { "busyPollMicroseconds": 200 } }));
    let variable = json!({ "name": "OPTIONAL_FELIX_BUSY_POLL_US", "value": "200" });
    assert_eq!(template(&cluster)["spec"]["containers"][0]["env"][0], variable);
    assert!(
        !serde_json::to_string(&objects(&cluster))
            .unwrap()
            .contains("busy_poll_us")
    );
}

#[test]
fn the_larger_share_for_connections_is_set_by_a_variable_only_if_it_is_asked_for() {
    let variables = |is_on: bool| {
        let cluster =
            checked(&json!({ "storage": { "size": "1Gi" }, "config": { "manyConnections": is_on } }));
        template(&cluster)["spec"]["containers"][0]["env"].to_string()
    };
    assert!(variables(true).contains("OPTIONAL_FELIX_MANY_CONNECTIONS"));
    assert!(!variables(false).contains("MANY_CONNECTIONS"));
}

#[test]
fn formats_are_held_by_a_variable() {
    for replicas in [1, 3] {
        let spec = json!({ "replicas": replicas, "storage": { "size": "1Gi" }, "holdFormatsAt": "0.7.0" });
        let held = checked(&spec);
        let variable = json!({ "name": "OPTIONAL_FELIX_HOLD_FORMATS_AT", "value": "0.7.0" });
        assert_eq!(template(&held)["spec"]["containers"][0]["env"][0], variable);
        let everything = serde_json::to_string(&objects(&held)).unwrap();
        assert!(!everything.contains("hold_formats_at") && !everything.contains("hold-formats-at"));
    }
}
