//! Three brokers on the three nodes of `dev/kube`, which are watched and killed without the API server.

use std::num::NonZeroU32;

use anyhow::{Context, Result, ensure};
use felix_client::Client;
use felix_e2e::{Samples, Space, USUAL, poll, run};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;

pub(crate) async fn kube(arguments: &[&str]) -> Result<()> {
    ask_kube(arguments).await.map(drop)
}

async fn ask_kube(arguments: &[&str]) -> Result<String> {
    let script =
        std::env::var("FELIX_KUBE").context("FELIX_KUBE must name dev/kube, which can kill nodes")?;
    run(&script, arguments).await
}

pub(super) struct Brokers<'a> {
    space: &'a Space,
    shards: usize,
    /// In the order of the nodes.
    addresses: [String; 3],
}

impl<'a> Brokers<'a> {
    pub(super) async fn find(space: &'a Space, shards: usize) -> Result<Self> {
        let mut brokers = Self {
            space,
            shards,
            addresses: Default::default(),
        };
        brokers.find_addresses().await?;
        Ok(brokers)
    }

    /// Asks the API server. A pod gets another address when its node starts again.
    pub(super) async fn find_addresses(&mut self) -> Result<()> {
        let pods = self.space.api::<Pod>();
        for (node, known) in (1..).zip(&mut self.addresses) {
            let there = ListParams::default()
                .labels("felix.dev/cluster=demo,app.kubernetes.io/component=broker")
                .fields(&format!("spec.nodeName=node-{node}"));
            *known = poll(&format!("a broker answers on node {node}"), USUAL, async || {
                let pod = pods.list(&there).await?.items.pop();
                let address = pod
                    .and_then(|pod| pod.status?.pod_ip)
                    .context("no pod has an address there")?;
                scrape(&address).await?;
                Ok(Some(address))
            })
            .await?;
        }
        Ok(())
    }

    /// A client that knows only the first broker. This machine reaches Services through a node, whose death would also cut a
    /// connection to a healthy broker. That does not happen to a pod, for which its own node translates.
    pub(super) async fn client(&self) -> Result<Client> {
        let client = Client::builder(&format!("{}:5000", self.addresses[0])).server_name("demo");
        Ok(client
            .ca_pem(self.space.ca_bundle("demo").await?)
            .connect()
            .await?)
    }

    /// Waits until all replicas have caught up. Returns how many shards each broker leads.
    pub(super) async fn until_caught_up(&self) -> Result<Vec<usize>> {
        self.until_each_leads(0).await
    }

    /// The same, and until each broker leads its third.
    pub(super) async fn until_balanced(&self) -> Result<Vec<usize>> {
        self.until_each_leads(self.shards / 3).await
    }

    async fn until_each_leads(&self, least: usize) -> Result<Vec<usize>> {
        poll("the brokers share the shards", USUAL, async || {
            let mut leaders = Vec::new();
            for address in &self.addresses {
                let samples = scrape(address).await?;
                let short = samples.value("felix_quorum_shards_short_of_copies", &[]);
                ensure!(short == Some(0.0), "{short:?} shards lack replicas at {address}");
                ensure!(
                    samples.value("felix_ready", &[]) == Some(1.0),
                    "{address} is not ready"
                );
                leaders.push(samples.sum("felix_quorum_leaders") as usize);
            }
            ensure!(leaders.iter().all(|led| *led >= least), "they lead {leaders:?}");
            Ok(Some(leaders))
        })
        .await
    }

    /// Waits until the broker on a node sends records to both its peers over this transport.
    pub(super) async fn until_over(&self, transport: &str, node: usize) -> Result<()> {
        let what = format!("the broker on node {node} has two links over {transport}");
        poll(&what, USUAL, async || {
            let links = scrape(&self.addresses[node - 1]).await?.peers_over(transport);
            Ok((links == 2).then_some(()))
        })
        .await
    }

    /// The number of failovers that the running brokers have counted.
    pub(super) async fn failovers(&self) -> Result<u64> {
        let mut count = 0;
        for address in &self.addresses {
            let counted = scrape(address).await?.value("felix_failovers_total", &[]);
            count += counted.context("a broker does not count failovers")? as u64;
        }
        Ok(count)
    }

    /// The arguments with which `dev/kube` sends SIGKILL to the broker on a node.
    pub(super) async fn command_to_kill(&self, node: &str) -> Result<String> {
        let ctr = format!("ctr -a /run/felix-kube/node-{node}/containerd.sock -n k8s.io");
        let filter = format!(
            r#"labels."io.kubernetes.pod.namespace"=={},labels."io.kubernetes.container.name"==broker"#,
            self.space.name
        );
        // Containers that have ended are still listed, but have no task.
        let script = format!(
            r#"ids=$({ctr} containers list -q '{filter}'); {ctr} tasks list | grep -F "${{ids:?}}" | awk '$3 == "RUNNING" {{ print $2 }}'"#
        );
        let found = ask_kube(&["exec-node", node, "sh", "-euc", &script]).await?;
        let process: NonZeroU32 = found.trim().parse().context("no broker runs on the node")?;
        Ok(format!("exec-node {node} kill -KILL {process}"))
    }
}

pub(super) async fn scrape(address: &str) -> Result<Samples> {
    let url = format!("http://{address}:8080/metrics");
    Samples::parse(
        &run(
            "curl",
            &[
                "-fsS",
                "--noproxy",
                "*",
                "--connect-timeout",
                "0.5",
                "--max-time",
                "10",
                &url,
            ],
        )
        .await?,
    )
}
