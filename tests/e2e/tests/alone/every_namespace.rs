//! An operator that watches all namespaces reconciles a foreign one, and removes the finalizers of streams so that the namespace
//! can be deleted. With Roles alone it could not, because they are deleted before the streams.

use anyhow::{Result, ensure};
use felix_e2e::{Kind, cluster, scenario, stream};
use kube::ResourceExt;
use serde_json::json;

#[test]
fn a_watched_namespace_ends_although_its_stream_has_a_finalizer() -> Result<()> {
    let _alone = super::alone();
    scenario("operator", async |home| {
        home.install_operator(&["watchNamespaces=all"]).await?;
        let tenant = home.another("tenant").await?;
        let orders = stream("orders", "demo", &json!({ "deletionPolicy": "Delete" }));
        tenant
            .ready_cluster(&cluster("demo", &json!({})), &[orders])
            .await?;
        let stored = tenant.felix(Kind::Stream).get("orders").await?;
        ensure!(
            !stored.finalizers().is_empty(),
            "a stream that must be deleted with its object has no finalizer"
        );
        tenant.end().await
    })
}
