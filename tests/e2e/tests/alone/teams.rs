//! Two teams and a stranger at one cluster, whose operator has only the chart's rights. They run alone, because that operator sees
//! the FelixStreams of all namespaces.

mod borders;
mod flood;
mod leaving;
mod own_rights;
mod tenant;

use std::time::Duration;

use anyhow::{Context, Result};
use felix_e2e::{Kind, Space, cluster, helm, scenario_within};
use serde_json::json;

use self::tenant::Tenant;

/// The label that makes a namespace a team. Its value is the cluster's namespace.
const LABEL: &str = "felix.dev/team";

/// The cluster's namespace, and those of its users.
struct Platform<'a> {
    home: &'a Space,
    shop: Tenant<'a>,
    reports: Tenant<'a>,
    stranger: Tenant<'a>,
}

#[test]
#[ignore = "takes minutes; the long check teams of the long checks runs it"]
fn nobody_crosses_a_border_and_leaving_deletes_nothing() -> Result<()> {
    with_platform(1, async |platform| {
        borders::check(platform).await.context("borders")?;
        leaving::check(platform).await.context("leaving")
    })
}

#[test]
#[ignore = "takes minutes; the long check teams of the long checks runs it"]
fn a_flood_through_a_failover_harms_only_its_team() -> Result<()> {
    with_platform(3, async |platform| flood::check(platform).await)
}

#[test]
#[ignore = "takes minutes; the long check teams of the long checks runs it"]
fn a_team_looks_after_itself_and_its_leftovers_are_named() -> Result<()> {
    with_platform(1, async |platform| own_rights::check(platform).await)
}

fn with_platform(brokers: u32, body: impl AsyncFnOnce(&Platform<'_>) -> Result<()>) -> Result<()> {
    let _alone = super::alone();
    scenario_within("teams", Duration::from_secs(20 * 60), async |home| {
        home.install_operator(&["teams.clusters={demo}"]).await?;
        let platform = Platform {
            home,
            shop: Tenant::new(home, "shop").await?,
            reports: Tenant::new(home, "reports").await?,
            stranger: Tenant::new(home, "stranger").await?,
        };
        let outcome = async {
            start(&platform, brokers).await?;
            body(&platform).await
        };
        let outcome = outcome.await;
        let ended = tokio::try_join!(
            platform.shop.end(),
            platform.reports.end(),
            platform.stranger.end()
        );
        outcome.and(ended)?;
        // The release has a ClusterRole, which would outlive its namespace.
        home.delete_and_await(&home.felix(Kind::Cluster), "demo").await?;
        helm(&["uninstall", "felix", "--namespace", &home.name])
            .await
            .map(drop)
    })
}

async fn start(platform: &Platform<'_>, brokers: u32) -> Result<()> {
    let teams = json!([{
        "namespaceSelector": { "matchLabels": { LABEL: platform.home.name } },
        "budget": { "disk": "10Gi", "memory": "16Mi", "shards": 16 },
        "defaultMaxBytes": "2Mi",
    }]);
    let spec =
        json!({ "replicas": brokers, "kafka": {}, "authentication": { "type": "Token" }, "teams": teams });
    platform.shop.set_consent(true).await?;
    platform.home.ready_cluster(&cluster("demo", &spec), &[]).await?;
    platform.reports.set_consent(true).await
}
