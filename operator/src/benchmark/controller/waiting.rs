//! What a tool that waits for a FelixBenchmark learns in each of its states.

use serde_json::json;

use super::{
    super::summary::tests::document,
    tests::{
        JOB, ORIGINAL, PATH, RESULTS, benchmark, edit, make_streams_ready, put_what_it_names, reconcile,
        start, start_broker,
    },
};
use crate::testing::{
    fake_api::FakeApi,
    states::{
        States,
        Truth::{self, Failed, InProgress, Works},
        let_pass,
    },
};

async fn add(states: &mut States, state: &str, truth: Truth, api: &FakeApi) {
    reconcile(api, api.get(PATH).unwrap()).await.unwrap();
    states.add(state, truth, &api.get(PATH).unwrap());
}

fn suspend(api: &FakeApi, is_suspended: bool, generation: i64) {
    edit(api, PATH, |run| {
        run["spec"]["suspend"] = json!(is_suspended);
        run["metadata"]["generation"] = json!(generation);
    });
}

#[tokio::test]
async fn each_state_of_a_benchmark_says_the_truth() {
    let mut states = States::default();
    let api = FakeApi::default();
    start_broker(&api, 0).await;
    api.put(PATH, benchmark("1", &json!({ "observedGeneration": 0 })));
    states.add_new(api.get(PATH).unwrap());
    add(&mut states, "applied before its cluster", InProgress, &api).await;
    put_what_it_names(&api);
    edit(&api, ORIGINAL, |stream| {
        stream["status"]["conditions"][0]["type"] = json!("Stalled");
    });
    reconcile(&api, api.get(PATH).unwrap()).await.unwrap();
    let_pass(11);
    add(&mut states, "its stream has failed", Failed, &api).await;
    put_what_it_names(&api);
    reconcile(&api, api.get(PATH).unwrap()).await.unwrap();
    make_streams_ready(&api);
    add(&mut states, "its Job is created", InProgress, &api).await;
    suspend(&api, true, 2);
    reconcile(&api, api.get(PATH).unwrap()).await.unwrap();
    add(&mut states, "suspended", Failed, &api).await;
    suspend(&api, false, 3);
    add(&mut states, "just resumed", InProgress, &api).await;
    start(&api, PATH).await;

    for (state, has_passed, truth) in [("passed", true, Works), ("checks failed", false, Failed)] {
        let api = api.fork();
        edit(&api, RESULTS, |results| {
            results["data"] = json!({ "summary.json": document(has_passed) });
        });
        edit(&api, JOB, |job| {
            job["status"] = json!({ "conditions": [{ "type": "Complete", "status": "True" }] });
        });
        add(&mut states, state, truth, &api).await;
        edit(&api, PATH, |run| {
            run["status"]["conditions"].as_array_mut().unwrap().truncate(2);
        });
        add(&mut states, &format!("{state} before 0.7.0"), truth, &api).await;
        suspend(&api, true, 4);
        add(
            &mut states,
            &format!("{state}, and its spec changed"),
            truth,
            &api,
        )
        .await;
        api.take_writes();
        reconcile(&api, api.get(PATH).unwrap()).await.unwrap();
        assert_eq!(api.take_writes(), [""; 0]);
    }
    states.check_file();
}
