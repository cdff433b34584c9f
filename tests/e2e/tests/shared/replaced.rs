//! Objects are deleted and recreated under the same name, faster than the operator reconciles them.

use anyhow::{Result, ensure};
use felix_e2e::{Kind, QUICK, await_object, cluster, is_full, scenario, stream};
use kube::{ResourceExt, api::DeleteParams};
use serde_json::json;

#[test]
fn each_of_many_benchmarks_of_one_name_gets_a_status_of_its_own() -> Result<()> {
    scenario("replaced", async |space| {
        space.install_operator(&[]).await?;
        let orders = stream("orders", "demo", &json!({}));
        space
            .ready_cluster(&cluster("demo", &json!({})), &[orders])
            .await?;
        let benchmarks = space.felix(Kind::Benchmark);
        // A run without a node has its Job, and no running pod that would take time.
        let again = Kind::Benchmark.object(
            "again",
            &json!({
                "clusterRef": { "name": "demo" }, "streamRef": { "name": "orders" }, "latency": { "preset": "quick" },
                "scheduling": { "nodeSelector": { "no-such-label": "yes" } },
            }),
        );
        for number in 1..=if is_full() { 50 } else { 8 } {
            let uid = space
                .apply(Kind::Benchmark, &again)
                .await?
                .uid()
                .unwrap_or_default();
            let what = format!("the status of benchmark {number}");
            let status = await_object(&benchmarks, "again", &what, QUICK, |benchmark| {
                let benchmark = benchmark.filter(|benchmark| benchmark.uid().as_ref() == Some(&uid))?;
                let status = &benchmark.data["status"];
                (status["jobName"].is_string() || status["phase"] == "Failed").then(|| status.clone())
            })
            .await?;
            let own_job = status["jobName"].as_str().is_some_and(|job| job.ends_with(&uid));
            ensure!(
                status["phase"] == "Pending" && own_job,
                "benchmark {number}, {uid}: {status:#}"
            );
            benchmarks.delete("again", &DeleteParams::default()).await?;
        }
        Ok(())
    })
}
