//! `spec.teams` in whole reconciles.

use std::sync::Mutex;

use super::*;
use crate::{cluster::teams::groups, testing::fake_broker::broker_info};

/// A cluster that selects `shop` twice, `bank` once and `stranger` not at all. Its broker has an overcommitted volume.
async fn shared() -> Lab {
    let teams = Mutex::new(json!({ "teams": {} }));
    let broker = FakeBroker::start(move |asked| match asked.path {
        "/api/v1/broker" => (200, broker_info(&json!("token"))),
        "/api/v1/teams" => {
            let mut teams = teams.lock().unwrap();
            if asked.method == "PUT" {
                *teams = asked.body["spec"].clone();
            }
            let charged = json!({ "shop": { "diskBytes": 3 << 20, "memoryBytes": 0, "shards": 1 } });
            let volumes = json!([{ "broker": "", "usableBytes": 1 << 20, "chargedBytes": 3 << 20 }]);
            (
                200,
                json!({ "catalogueVersion": 1, "spec": *teams, "charged": charged, "volumes": volumes }),
            )
        }
        "/api/v1/streams" => {
            let access = json!([{ "serviceAccount": "bank/*", "may": ["subscribe"] }]);
            let spec = json!({ "class": "durable", "team": "shop", "maxBytes": 1 << 20, "access": access });
            (
                200,
                json!({ "streams": [{ "name": "shop.topic", "owner": "kafka", "spec": spec }] }),
            )
        }
        "/api/v1/clients" => {
            let loss = |stream| json!({ "pod": "audit-0", "who": "bank/default", "stream": stream });
            (200, json!({ "losses": [loss("prices"), loss("shop.topic")] }))
        }
        "/api/v1/streams/shop.topic/groups" => {
            let groups = json!([{ "name": "bank.audit", "lag": 7 }, { "name": "workers", "lag": 2 }]);
            (200, json!({ "groups": groups }))
        }
        _ => (404, json!({ "code": "NotFound", "message": "no such route" })),
    })
    .await;
    let entry = |selector: Value, disk: &str| json!({ "namespaceSelector": selector, "budget": { "disk": disk, "memory": 0, "shards": 4 } });
    let mut spec = spec();
    spec["authentication"] = json!({ "type": "Token" });
    spec["networkPolicy"] = json!({});
    spec["teams"] = json!([
        entry(json!({ "matchLabels": { "team": "large" } }), "9Gi"),
        entry(
            json!({ "matchExpressions": [{ "key": "team", "operator": "NotIn", "values": ["no"] }] }),
            "1Gi"
        ),
    ]);
    let mut lab = lab(&spec);
    lab.context.admin_port = broker.address.port();
    lab.context.team_clusters = vec!["demo".to_owned()];
    for (namespace, team) in [("shop", "large"), ("bank", "small"), ("stranger", "no")] {
        label(&lab, namespace, team);
    }
    lab.serve().await;
    lab.take_ca_of(&broker).await;
    lab.edit(POD, "/status/podIP", json!("127.0.0.1"));
    lab.settle().await;
    lab
}

fn label(lab: &Lab, namespace: &str, team: &str) {
    let object = json!({ "metadata": { "name": namespace, "labels": { "team": team } } });
    lab.api.put(&format!("/api/v1/namespaces/{namespace}"), object);
}

fn teams(lab: &Lab) -> Vec<String> {
    let teams = lab.cluster().unwrap().status.unwrap().teams.into_iter();
    teams
        .map(|team| format!("{} {}/{}", team.name, team.used.disk, team.budget.disk))
        .collect()
}

fn has_ca(lab: &Lab, namespace: &str) -> bool {
    lab.api
        .get(&format!("/api/v1/namespaces/{namespace}/configmaps/demo-ca"))
        .is_some()
}

#[tokio::test]
async fn teams_follow_labels_and_spec_and_get_the_ca_and_the_network() {
    let lab = shared().await;
    assert_eq!(lab.state("TeamsApplied"), "True Applied");
    assert_eq!(teams(&lab), ["bank 0/1Gi", "shop 3Mi/9Gi"]);
    assert_eq!(
        lab.cluster().unwrap().status.unwrap().teams[1].other_streams,
        ["shop.topic"]
    );
    assert_eq!(lab.state("RetentionFits"), "False VolumeTooSmall");
    assert!(has_ca(&lab, "shop") && !has_ca(&lab, "stranger"));
    let policy = lab
        .api
        .get("/apis/networking.k8s.io/v1/namespaces/ns/networkpolicies/demo-broker");
    assert!(
        policy
            .unwrap()
            .to_string()
            .contains(r#"{"namespaceSelector":{"matchLabels":{"team":"large"}}}"#)
    );

    label(&lab, "shop", "no");
    lab.settle().await;
    assert_eq!(teams(&lab), ["bank 0/1Gi"]);
    assert!(has_ca(&lab, "shop"));
    lab.edit(CLUSTER, "/spec/teams", json!([]));
    lab.settle().await;
    assert!(teams(&lab).is_empty());
}

/// Runs one round of the reports, and the reconciles that follow it.
async fn report_groups(lab: &Lab) {
    let cluster = lab.cluster().unwrap();
    groups::report(&lab.context, &cluster).await.unwrap();
    lab.settle().await;
}

fn annotations(lab: &Lab, team: &str) -> Value {
    let path = format!("/api/v1/namespaces/{team}/configmaps/demo-ca");
    lab.api.get(&path).unwrap()["metadata"]["annotations"].clone()
}

#[tokio::test]
async fn a_team_learns_the_image_and_the_lag_of_its_own_groups() {
    let lab = shared().await;
    report_groups(&lab).await;
    for (team, name, lag) in [("bank", "bank.audit", 7), ("shop", "workers", 2)] {
        let annotations = annotations(&lab, team);
        assert_eq!(annotations["felix.dev/image"], lab.context.broker_image);
        let report: Value = serde_json::from_str(annotations["felix.dev/groups"].as_str().unwrap()).unwrap();
        assert_eq!(report["complete"], true);
        assert_eq!(report["count"], 1);
        assert_eq!(report["groups"][0]["name"], name);
        assert_eq!(report["groups"][0]["lag"], lag);
        let (stream, pod) = if team == "bank" {
            ("prices", json!("audit-0"))
        } else {
            ("shop.topic", Value::Null)
        };
        let loss = &report["losses"][0];
        assert_eq!(
            json!([loss["stream"], loss["who"], loss["pod"]]),
            json!([stream, "bank/default", pod])
        );
    }
    let cluster = lab.cluster().unwrap();
    groups::report(&lab.context, &cluster).await.unwrap();
    assert_eq!(lab.api.take_writes(), Vec::<String>::new());

    lab.edit(POD, "/status/conditions", json!([]));
    groups::report(&lab.context, &cluster).await.unwrap();
    let report = annotations(&lab, "shop")["felix.dev/groups"].take();
    assert!(report.as_str().unwrap().contains(r#""complete":false"#));
}

#[tokio::test]
async fn a_config_map_of_the_team_itself_gets_no_report() {
    let lab = shared().await;
    let theirs = json!({ "metadata": { "name": "demo-ca" } });
    lab.api.put("/api/v1/namespaces/bank/configmaps/demo-ca", theirs);
    report_groups(&lab).await;
    assert!(annotations(&lab, "bank").is_null());
    assert!(annotations(&lab, "shop")["felix.dev/groups"].is_string());
}

#[tokio::test]
async fn what_a_team_has_left_behind_is_named_until_it_returns() {
    let lab = shared().await;
    for (team, command) in [
        ("bank", "-- shop.topic bank.audit`"),
        ("shop", "delete-streams=shop.topic`"),
    ] {
        lab.api.remove(&format!("/api/v1/namespaces/{team}"));
        lab.settle().await;
        report_groups(&lab).await;
        let message = lab.condition("Leftovers").message;
        assert!(message.ends_with(command), "{message}");
        label(&lab, team, "small");
        lab.settle().await;
        report_groups(&lab).await;
        let conditions = lab.cluster().unwrap().status.unwrap().conditions;
        assert!(conditions.iter().all(|c| c.kind != "Leftovers"));
    }
}

#[tokio::test]
async fn no_team_is_removed_while_the_namespaces_are_unknown() {
    let mut lab = shared().await;
    let before = teams(&lab);
    lab.api.refuse("GET /api/v1/namespaces", 500, "not now");
    lab.settle().await;
    assert_eq!(lab.state("TeamsApplied"), "False ApiRefused");
    lab.context.team_clusters.clear();
    lab.settle().await;
    assert_eq!(lab.state("TeamsApplied"), "False TeamsNotEnabled");
    assert_eq!(teams(&lab), before);
}

#[tokio::test]
async fn an_amount_beyond_its_range_changes_no_team() {
    let lab = shared().await;
    let before = teams(&lab);
    for (disk, default) in [("2Pi", "1Mi"), ("1Pi", "1023Ki")] {
        let budget = json!({ "disk": disk, "memory": 0, "shards": 4 });
        let team = json!({ "namespaceSelector": {}, "budget": budget, "defaultMaxBytes": default });
        lab.edit(CLUSTER, "/spec/teams", json!([team]));
        lab.settle().await;
        assert_eq!(lab.state("TeamsApplied"), "False TeamsRefused");
        assert!(lab.state("CaCopied").starts_with("True"));
        assert_eq!(teams(&lab), before);
    }
}

#[tokio::test]
async fn too_many_namespaces_displace_no_team() {
    let lab = shared().await;
    for number in 0..felix_crds::MAX_TEAMS {
        label(&lab, &format!("a{number}"), "small");
    }
    lab.settle().await;
    assert_eq!(lab.state("TeamsApplied"), "False TooManyTeams");
    assert_eq!(teams(&lab).last().unwrap(), "shop 3Mi/9Gi");
}

#[tokio::test]
async fn a_deleted_cluster_first_frees_the_felixstreams_of_its_teams() {
    let lab = shared().await;
    let path = |name| format!("/apis/felix.dev/v1alpha1/namespaces/shop/felixstreams/{name}");
    for (name, cluster) in [("blocked", "demo"), ("orders", "demo"), ("other", "second")] {
        let stream = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream",
            "metadata": { "name": name, "namespace": "shop", "finalizers": ["felix.dev/operator"] },
            "spec": { "clusterRef": { "name": cluster, "namespace": "ns" }, "deletionPolicy": "Delete" },
        });
        lab.api.put(&path(name), stream);
    }
    lab.settle().await;
    lab.api
        .refuse(&format!("PATCH {}", path("blocked")), 403, "a policy of the team");
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["metadata"]["deletionTimestamp"] = json!("2020-01-01T00:00:00Z");
    lab.api.put(CLUSTER, cluster);
    lab.settle().await;
    let has_finalizer = |path: &str| {
        lab.api
            .get(path)
            .is_some_and(|object| object["metadata"]["finalizers"][0].is_string())
    };
    assert!(!has_finalizer(CLUSTER));
    assert!(!has_finalizer(&path("orders")));
    assert!(has_finalizer(&path("other")));
}
