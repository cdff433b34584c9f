//! The CEL rules for the stream, the schedule and the thresholds of a FelixBenchmark.

use felix_crds::{FelixBenchmark, check, check_update};
use serde_json::{Value, json};

fn benchmark(name: &str, mut spec: Value) -> FelixBenchmark {
    spec["clusterRef"] = json!({ "name": "demo" });
    spec["latency"] = json!({ "preset": "quick" });
    let object = json!({ "apiVersion": "felix.dev/v1alpha1", "kind": "FelixBenchmark", "metadata": { "name": name }, "spec": spec });
    serde_json::from_value(object).unwrap()
}

#[test]
fn fields_that_cannot_work_are_refused_with_their_remedy() {
    check(&benchmark("b", json!({}))).unwrap();
    let regression = json!({ "maxRegressionPercent": 20 });
    for (spec, words) in [
        (
            json!({ "stream": {}, "streamRef": { "name": "s" } }),
            "at most one",
        ),
        (
            json!({ "schedule": "@daily", "streamRef": { "name": "s" } }),
            "spec.stream.like",
        ),
        (
            json!({ "stream": { "like": "s", "shards": 2 } }),
            "which are copied",
        ),
        (json!({ "historyLimit": 5 }), "set spec.schedule"),
        (json!({ "thresholds": regression }), "set spec.schedule"),
        (
            json!({ "thresholds": regression, "schedule": "@daily", "historyLimit": 3 }),
            "at least 4",
        ),
        (
            json!({ "thresholds": { "rows": [{ "batch": 1 }] } }),
            "give each entry",
        ),
        (
            json!({ "thresholds": { "rows": [{ "maxP99": "5" }] } }),
            "with the unit",
        ),
    ] {
        let errors = check(&benchmark("b", spec)).unwrap_err().to_string();
        assert!(errors.contains(words), "{errors}");
    }
    let long = benchmark(&"b".repeat(53), json!({ "schedule": "@daily" }));
    assert!(check(&long).unwrap_err().to_string().contains("at most 52"));
}

#[test]
fn a_schedule_may_change_its_times_and_limits_but_not_its_load() {
    let daily = benchmark("b", json!({ "schedule": "@daily", "stream": { "shards": 2 } }));
    let edited = json!({ "schedule": "@weekly", "stream": { "shards": 2 }, "historyLimit": 5, "thresholds": { "maxRegressionPercent": 9 } });
    check_update(&benchmark("b", edited), &daily).unwrap();
    for spec in [
        json!({ "stream": { "shards": 2 } }),
        json!({ "schedule": "@daily" }),
        json!({ "schedule": "@daily", "stream": { "shards": 3 } }),
    ] {
        let errors = check_update(&benchmark("b", spec), &daily)
            .unwrap_err()
            .to_string();
        assert!(errors.contains("create another FelixBenchmark"), "{errors}");
    }
}

#[test]
fn a_stored_schedule_is_read_whole() {
    let stored: Value = serde_yaml::from_str(include_str!("samples/scheduled-benchmark.yaml")).unwrap();
    let read: FelixBenchmark = serde_json::from_value(stored.clone()).unwrap();
    check_update(&read, &read).unwrap();
    assert_eq!(json!(read.status), stored["status"]);
    for field in ["stream", "schedule", "historyLimit", "thresholds"] {
        assert_eq!(json!(read.spec)[field], stored["spec"][field]);
    }
}
