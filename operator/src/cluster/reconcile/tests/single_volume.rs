//! The only broker of a cluster starts on an empty directory, because its node has booted without the disk.

use std::sync::{Arc, Mutex};

use super::{
    membership::{single, start},
    *,
};
use crate::{k8s::names::LOST_BROKERS, testing::fake_broker::broker_info};

struct SingleBroker {
    lab: Lab,
    broker: FakeBroker,
    /// The ID in the directory that the pod runs on.
    id: Arc<Mutex<&'static str>>,
}

/// A cluster whose broker has this ID. Only the broker `disk` has logs.
async fn on(first: &'static str) -> SingleBroker {
    let id = Arc::new(Mutex::new(first));
    let running = id.clone();
    let broker = FakeBroker::start(move |asked| {
        let id = *running.lock().unwrap();
        let mut info = broker_info(&json!("none"));
        info["brokerId"] = json!(id);
        if id == "disk" {
            info["storage"] = json!(felix_admin::Storage::<u64>::default());
        }
        match asked.path {
            "/api/v1/broker" => (200, info),
            "/api/v1/streams" => (200, json!({ "streams": [] })),
            _ => (
                200,
                json!({ "brokerId": id, "state": "waiting", "leader": null, "brokers": [] }),
            ),
        }
    })
    .await;
    let lab = single(&broker).await;
    start(&lab, 0, true);
    lab.settle().await;
    SingleBroker { lab, broker, id }
}

impl SingleBroker {
    async fn run_on(&self, id: &'static str) {
        *self.id.lock().unwrap() = id;
        self.lab.settle().await;
    }

    fn recorded(&self) -> Vec<String> {
        let claims = self.lab.cluster().unwrap().status.unwrap().broker_claims;
        claims.into_iter().map(|claim| claim.id).collect()
    }

    fn gets_clients(&self) -> bool {
        let service = self.lab.api.get("/api/v1/namespaces/ns/services/demo").unwrap();
        service["spec"]["selector"]["felix.dev/awaits-recovery"].is_null()
    }

    #[track_caller]
    fn assert_serves(&self) {
        assert_eq!(self.lab.state("Ready"), "True Serving");
        assert!(self.gets_clients());
    }
}

#[tokio::test]
async fn clients_wait_until_the_disk_is_back() {
    let single = on("disk").await;
    single.run_on("empty").await;
    assert_eq!(single.lab.state("Ready"), "False VolumeLost");
    assert_eq!(single.lab.state("Available"), "False Down");
    let message = single.lab.condition("Ready").message;
    assert!(message.ends_with("felix.dev/lost-brokers=disk"), "{message}");
    assert_eq!(single.recorded(), ["disk"]);
    assert!(!single.gets_clients());

    single.run_on("disk").await;
    single.assert_serves();
}

#[tokio::test]
async fn each_kind_of_consent_lets_the_empty_broker_serve() {
    let storage =
        json!({ "size": "1Gi", "className": "fast", "replaceLostVolumes": { "allowDurableLoss": true } });
    for (path, pointer, value) in [
        (CLUSTER, "/metadata/annotations", json!({ LOST_BROKERS: "disk" })),
        (CLUSTER, "/spec/storage", storage),
        (CLAIM, "/metadata/uid", json!("another")),
    ] {
        let single = on("disk").await;
        single.run_on("empty").await;
        single.lab.edit(path, pointer, value);
        single.lab.settle().await;
        assert_eq!(single.lab.condition("Ready").status, ConditionStatus::True);
        assert!(single.gets_clients());
        assert_eq!(single.recorded(), [""; 0]);
    }
}

#[tokio::test]
async fn a_broker_with_only_memory_streams_is_not_awaited() {
    let single = on("memory").await;
    single.run_on("empty").await;
    single.assert_serves();
}

#[tokio::test]
async fn no_cluster_is_bootstrapped_from_the_empty_directory() {
    let single = on("disk").await;
    single.run_on("empty").await;
    single.lab.edit(CLUSTER, "/spec/replicas", json!(3));
    single.lab.settle().await;
    for ordinal in 0..3 {
        start(&single.lab, ordinal, false);
    }
    for (id, is_bootstrapped) in [("empty", false), ("disk", true)] {
        single.broker.take_requests();
        *single.id.lock().unwrap() = id;
        single.lab.reconcile().await.unwrap();
        let requests = single.broker.take_requests();
        assert_eq!(
            requests.iter().any(|request| request.ends_with("/found")),
            is_bootstrapped
        );
    }
}
