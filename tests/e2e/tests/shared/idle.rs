//! An operator that has nothing to do writes nothing.

use anyhow::{Result, ensure};
use felix_e2e::{AuditLog, Kind, QUICK, Samples, cluster, poll, resync_often, scenario, stream};
use jiff::Timestamp;
use serde_json::json;

#[test]
fn two_resyncs_of_an_idle_cluster_write_nothing() -> Result<()> {
    scenario("idle", async |space| {
        let audit = AuditLog::open()?;
        space.install_operator(&[]).await?;
        resync_often(space).await?;
        let closed = json!({
            "authentication": { "type": "Token" }, "external": { "type": "NodePort", "names": ["felix.example.com"] },
        });
        space
            .ready_cluster(
                &cluster("demo", &closed),
                &[
                    stream("orders", "demo", &json!({})),
                    stream(
                        "ledger",
                        "demo",
                        &json!({ "class": "durable", "retention": { "age": "36h" } }),
                    ),
                ],
            )
            .await?;
        space
            .await_condition((Kind::Cluster, "demo"), "StorageWritable", ("True", None), QUICK)
            .await?;
        space
            .await_condition((Kind::Cluster, "demo"), "ExternalReady", ("True", None), QUICK)
            .await?;
        let user = format!("system:serviceaccount:{}:felix-operator", space.name);

        // An event or a last status may still follow Ready, so the check begins after one more resync.
        let operator = space.operator_pod().await?;
        let reconciles = async || Ok::<_, anyhow::Error>(of_cluster(&space.scrape(&operator, 8080).await?));
        let await_one_more = async |than: f64| {
            poll("one more reconcile of the cluster", QUICK, async || {
                let now = reconciles().await?;
                Ok((now > than).then_some(now))
            })
            .await
        };
        let ready = Timestamp::now();
        ensure!(
            !audit.writes_of(&user, Timestamp::MIN)?.is_empty(),
            "the audit log has no write of {user} at all"
        );
        let settled = await_one_more(reconciles().await?).await?;

        let begin = Timestamp::now();
        let one = await_one_more(settled).await?;
        await_one_more(one).await?;
        // The API server writes its audit log before it responds, and a reconcile is counted when it ends. So the log is
        // complete.
        let writes = audit.writes_of(&user, begin)?;
        ensure!(
            writes.is_empty(),
            "written in two idle resyncs (ready at {ready}): {writes:#?}"
        );
        Ok(())
    })
}

fn of_cluster(samples: &Samples) -> f64 {
    let clusters = samples.0.iter().filter(|sample| {
        sample.name == "felix_operator_reconciles_total"
            && sample
                .labels
                .get("kind")
                .is_some_and(|kind| kind == "FelixCluster")
    });
    clusters.map(|sample| sample.value).sum()
}
