//! An absent, an empty and a null group of settings all give the same defaults, which equal those that the API server stores.

use felix_crds::{AuthenticationSpec, FelixBenchmarkSpec, FelixClusterSpec, FelixStreamSpec};
use kube::core::cel::{Validator, compile_schema};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

/// The schema of `spec` of a kind.
fn spec_schema(kind: &str) -> Value {
    let definition = felix_crds::definitions()
        .into_iter()
        .find(|d| d.spec.names.kind == kind)
        .unwrap();
    let schema = serde_json::to_value(&definition.spec.versions[0].schema).unwrap();
    schema["openAPIV3Schema"]["properties"]["spec"].clone()
}

/// Drops nulls and applies defaults, as the API server does before it stores an object.
fn stored(schema: &Value, value: &Value) -> Value {
    let Some(fields) = value.as_object() else {
        return value.clone();
    };
    let mut out: serde_json::Map<String, Value> = fields
        .iter()
        .filter(|(_, v)| !v.is_null())
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        if let Some(default) = field.get("default") {
            out.entry(name.clone()).or_insert_with(|| default.clone());
        }
        if let Some(inner) = out.get(name) {
            let inner = stored(field, inner);
            out.insert(name.clone(), inner);
        }
    }
    Value::Object(out)
}

/// The stored form of the smallest spec must be what the type itself would write, for each way to leave `group` out.
fn check<S: Serialize + DeserializeOwned>(kind: &str, smallest: &Value, groups: &[&str]) {
    let schema = spec_schema(kind);
    let expected = stored(&schema, smallest);
    let typed: S = serde_json::from_value(smallest.clone()).unwrap();
    assert_eq!(
        serde_json::to_value(&typed).unwrap(),
        expected,
        "{kind}: the type and the schema disagree"
    );
    for group in groups {
        for left_out in [json!({}), Value::Null] {
            let mut spec = smallest.clone();
            spec[*group] = left_out.clone();
            let got = stored(&schema, &spec);
            assert_eq!(got, expected, "{kind}: {group} as {left_out}");
            let typed: S = serde_json::from_value(got).unwrap();
            assert_eq!(
                serde_json::to_value(&typed).unwrap(),
                expected,
                "{kind}: {group} as {left_out}"
            );
        }
    }
}

#[test]
fn clusters() {
    let smallest = json!({ "storage": { "size": "1Gi" }, "authentication": {} });
    check::<FelixClusterSpec>("FelixCluster", &smallest, &["config"]);
}

#[test]
fn a_cluster_needs_tokens_however_their_type_is_left_out() {
    let schema = spec_schema("FelixCluster");
    for authentication in [Value::Null, json!({}), json!({ "type": null })] {
        let spec = json!({ "storage": { "size": "1Gi" }, "authentication": authentication });
        let spec = stored(&schema, &spec);
        assert_eq!(spec["authentication"]["type"], "Token");
        let typed: FelixClusterSpec = serde_json::from_value(spec).unwrap();
        assert_eq!(typed.authentication, AuthenticationSpec::default());
    }
}

/// `kubectl replace` drops what the manifest lacks, and the rules see the defaults in its place.
#[test]
fn only_a_written_type_closes_an_open_cluster() {
    let schema = spec_schema("FelixCluster");
    let object = |kind: Option<&str>| {
        let authentication = kind.map(|kind| json!({ "type": kind }));
        stored(
            &schema,
            &json!({ "storage": { "size": "1Gi" }, "authentication": authentication }),
        )
    };
    let compiled = compile_schema(&schema);
    let replace = |old, new| Validator::new().validate_compiled(&compiled, &object(new), Some(&object(old)));
    for open in [Some("None"), Some("Audit")] {
        let refusal = replace(open, None).unwrap_err().to_string();
        assert!(refusal.contains("`authentication: {type: None}`"), "{refusal}");
        replace(open, Some("Token")).unwrap();
        replace(None, open).unwrap();
    }
    replace(Some("Token"), None).unwrap();
    replace(None, None).unwrap();
}

#[test]
fn streams() {
    check::<FelixStreamSpec>(
        "FelixStream",
        &json!({ "clusterRef": { "name": "demo" } }),
        &["slowSubscriber"],
    );
}

#[test]
fn benchmarks() {
    let smallest = json!({
        "clusterRef": { "name": "demo" }, "streamRef": { "name": "s" }, "latency": { "preset": "quick" },
    });
    check::<FelixBenchmarkSpec>("FelixBenchmark", &smallest, &[]);
}

#[test]
fn defaults_are_stored_so_that_other_ones_later_change_no_cluster() {
    let spec = stored(
        &spec_schema("FelixCluster"),
        &json!({ "storage": { "size": "1Gi" } }),
    );
    assert_eq!(spec["authentication"]["type"], "Token");
    assert_eq!(spec["tls"], json!({ "managed": {} }));
    assert_eq!(spec["storage"]["deletionPolicy"], "Retain");
}

#[test]
fn no_udp_buffer_is_stored_that_the_user_has_not_asked_for() {
    for buffers in [Value::Null, json!({}), json!({ "sendBytes": "1Mi" })] {
        let spec = json!({ "storage": { "size": "1Gi" }, "udpBuffers": buffers });
        assert_eq!(stored(&spec_schema("FelixCluster"), &spec)["udpBuffers"], buffers);
    }
}

#[test]
fn an_absent_storage_class_is_not_an_empty_one() {
    let absent: FelixClusterSpec = serde_json::from_value(json!({ "storage": { "size": "1Gi" } })).unwrap();
    assert_eq!(absent.storage.class_name, None);
    let empty: FelixClusterSpec =
        serde_json::from_value(json!({ "storage": { "size": "1Gi", "className": "" } })).unwrap();
    assert_eq!(serde_json::to_value(&empty).unwrap()["storage"]["className"], "");
}
