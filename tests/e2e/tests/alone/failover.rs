//! Quorum shards under load go on when a broker is killed, a node is killed, or a node is cut off, also without operator and API
//! server. Needs `dev/kube` (FELIX_KUBE names it).
//!
//! The short form has six cases once, with 48 shards. The long form has 1,000 shards and holds the brokers to the promised time:
//! `dev/measure/failover` sets FAILOVER_ROUNDS, and names its cases in FAILOVER_CASES. Only it has the cases in which a firewall drops
//! packets between the brokers.

mod brokers;
mod firewall;
mod zones;

use std::{
    env,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, SLOW, Space, USUAL, cluster, poll, run, scenario_within, stream};
use felix_load::{Load, Pace, Times};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::{ResourceExt, api::ListParams};
use serde_json::json;

use brokers::Brokers;
pub(crate) use brokers::kube;

/// The p99 of the time without acks stays below this.
const PROMISE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    BrokerKilled,
    NodeKilled,
    CutOff,
    /// A broker has only UDP to its peers, so no leader needs to change.
    TcpCut,
    /// A broker has only TCP to its peers, which carries no heartbeats.
    UdpCut,
    /// A broker is killed while 1 % of the packets between all brokers are lost.
    KilledWithLoss,
}

/// What happens to the API server. Unless it runs, the operator is stopped, too.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Api {
    Runs,
    /// It resumes between the rounds, because a starting node has to fetch its pods.
    Paused,
    Stopped,
}

type Case = (&'static str, Fault, Api);

/// A component that one case stops stays stopped. In this order, the short form kills no broker that the kubelet would then hold
/// in back-off.
const CASES: [Case; 6] = [
    ("broker-killed", Fault::BrokerKilled, Api::Runs),
    ("cut-off", Fault::CutOff, Api::Runs),
    ("node-killed", Fault::NodeKilled, Api::Runs),
    ("node-killed-alone", Fault::NodeKilled, Api::Paused),
    ("broker-killed-alone", Fault::BrokerKilled, Api::Stopped),
    ("cut-off-alone", Fault::CutOff, Api::Stopped),
];

/// They run only if FAILOVER_CASES names them, and before the others.
const FIREWALL_CASES: [Case; 3] = [
    ("tcp-cut", Fault::TcpCut, Api::Runs),
    ("udp-cut", Fault::UdpCut, Api::Runs),
    ("lossy", Fault::KilledWithLoss, Api::Runs),
];

#[test]
fn quorum_shards_go_on_without_a_broker_or_its_node() -> Result<()> {
    let _alone = super::alone();
    let long = env::var("FAILOVER_ROUNDS")
        .ok()
        .map(|text| text.parse())
        .transpose()
        .context("set FAILOVER_ROUNDS to a number")?;
    let (rounds, streams, shards) = long.map_or((1, 1, 48), |rounds: u32| (rounds, 20, 50));
    let cases = chosen_cases()?;
    scenario_within("failover", SLOW * (rounds + 1), async |space| {
        let (brokers, load) = start(space, streams, shards).await?;
        let mut trial = Trial {
            space,
            load,
            brokers,
            api: Api::Runs,
            node: 0,
        };
        let mut too_slow = Vec::new();
        let played = async {
            for case in cases {
                if trial.play(case, rounds).await.context(case.0)? >= PROMISE {
                    too_slow.push(case.0);
                }
            }
            anyhow::Ok(())
        }
        .await;
        if trial.api == Api::Stopped {
            kube(&["restart", "kube-apiserver"]).await?;
        }
        played?;
        let records = trial.load.finish().await?;
        eprintln!("failover: each of {records} records is there once, at its offset and in order");
        ensure!(
            long.is_none() || too_slow.is_empty(),
            "p99 is not below {PROMISE:?} in {too_slow:?}"
        );
        Ok(())
    })
}

fn chosen_cases() -> Result<Vec<Case>> {
    let Ok(names) = env::var("FAILOVER_CASES") else {
        return Ok(CASES.to_vec());
    };
    let cases = FIREWALL_CASES.into_iter().chain(CASES);
    let names = Vec::from_iter(names.split(','));
    let all = Vec::from_iter(cases.clone().map(|case| case.0));
    ensure!(
        names.iter().all(|name| all.contains(name)),
        "FAILOVER_CASES has {names:?}; choose from {all:?}"
    );
    Ok(cases.filter(|case| names.contains(&case.0)).collect())
}

async fn start(space: &Space, streams: usize, shards: usize) -> Result<(Brokers<'_>, Load)> {
    until_nodes_take_pods(space).await?;
    space.install_operator(&[]).await?;
    let three = json!({ "replicas": 3, "storage": { "size": "1Gi" }, "resources": { "limits": { "memory": "1Gi" } } });
    let spec = json!({ "class": "quorum", "shards": shards, "ringBytes": "1Mi" });
    let names: Vec<_> = (0..streams).map(|number| format!("orders-{number}")).collect();
    let objects: Vec<_> = names.iter().map(|name| stream(name, "demo", &spec)).collect();
    space.ready_cluster(&cluster("demo", &three), &objects).await?;
    // Two cores have to stand for three nodes, the control plane and the client. Each shard still has a record under way when its
    // leader is found to be dead.
    let pace = Pace {
        interval: Duration::from_millis(800),
        bytes: 16,
        ..Pace::default()
    };
    // The operator may not read Nodes here, so it reports only on nodes.
    space
        .await_condition((Kind::Cluster, "demo"), "Spread", ("True", Some("Nodes")), USUAL)
        .await?;
    let brokers = Brokers::find(space, streams * shards).await?;
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let load = Load::start(&[brokers.client().await?], &names, pace).await?;
    Ok((brokers, load))
}

/// A node that an earlier run has cut off or killed keeps its taints for a while, and the scheduler would put its broker elsewhere.
pub(crate) async fn until_nodes_take_pods(space: &Space) -> Result<()> {
    let nodes = kube::Api::<Node>::all(space.client.clone());
    poll("all nodes take pods", USUAL, async || {
        for node in nodes.list(&ListParams::default()).await? {
            let name = node.name_any();
            let conditions = node.status.and_then(|status| status.conditions);
            let mut conditions = conditions.into_iter().flatten();
            ensure!(
                conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True"),
                "{name} is not ready"
            );
            let taints = node.spec.and_then(|spec| spec.taints).unwrap_or_default();
            ensure!(taints.is_empty(), "{name} has the taints {taints:?}");
        }
        Ok(Some(()))
    })
    .await
}

struct Trial<'a> {
    space: &'a Space,
    load: Load,
    brokers: Brokers<'a>,
    api: Api,
    /// The number of the node that was hit last. The nodes take turns.
    node: usize,
}

impl Trial<'_> {
    /// Returns the p99 of the time without acks, of the shards that lost their leader.
    async fn play(&mut self, (name, fault, api): Case, rounds: u32) -> Result<Duration> {
        self.take_away(api).await?;
        let [mut hit, mut slowest] = <[Times; 2]>::default();
        let mut leaders = self.brokers.until_balanced().await?;
        let began = Instant::now();
        for round in 1..=rounds {
            self.node = self.node % 3 + 1;
            let pauses = self.pauses_under(fault).await;
            self.mend(fault).await?;
            let mut pauses = pauses?;
            // The other shards would dilute the percentile. Taking the longest pauses errs on the safe side.
            pauses.sort_unstable();
            slowest.extend(pauses.last().copied());
            hit.extend(pauses.into_iter().rev().take(leaders[self.node - 1]));
            // The next fault comes while leaderships are still returning, so it hits more than a third of them.
            leaders = self.brokers.until_caught_up().await?;
            eprintln!(
                "failover: {name}, round {round} after {:.0?}: time without acks {hit}",
                began.elapsed()
            );
        }
        eprintln!("failover: {name}: the slowest shard of each round: {slowest}");
        self.load.take_latencies();
        self.brokers.until_balanced().await?;
        self.load.until_acks().await?;
        eprintln!(
            "failover: {name}: acks while the leaderships returned at the end: {}",
            self.load.take_latencies()
        );
        Ok(hit.percentile(99))
    }

    async fn take_away(&mut self, api: Api) -> Result<()> {
        let before = std::mem::replace(&mut self.api, api);
        if before == Api::Runs && api != Api::Runs {
            let space = self.space;
            let operator = self.space.operator_pod().await?;
            run(
                "kubectl",
                &[
                    "scale",
                    "deployment/felix-operator",
                    "--replicas=0",
                    "-n",
                    &space.name,
                ],
            )
            .await?;
            space.delete_and_await(&space.api::<Pod>(), &operator).await?;
        }
        if api == Api::Stopped {
            kube(&["stop", "kube-apiserver"]).await?;
        }
        Ok(())
    }

    async fn pauses_under(&self, fault: Fault) -> Result<Vec<Duration>> {
        let node = self.node.to_string();
        if self.api == Api::Paused {
            kube(&["pause", "kube-apiserver"]).await?;
        }
        let failovers = self.prepare(fault).await?;
        let command = match fault {
            Fault::BrokerKilled | Fault::KilledWithLoss => self.brokers.command_to_kill(&node).await?,
            Fault::NodeKilled => format!("kill-node {node}"),
            Fault::CutOff => format!("cut-node {node}"),
            Fault::TcpCut => firewall::command_to_cut(&node, "tcp"),
            Fault::UdpCut => firewall::command_to_cut(&node, "udp"),
        };
        self.load.count_pauses_from_now();
        kube(&Vec::from_iter(command.split(' '))).await?;
        self.load.until_acks().await?;
        self.load.until_read().await?;
        let pauses = self.load.take_pauses().into_values().collect();
        if let Some(before) = failovers {
            self.brokers.until_over("udp", self.node).await?;
            let after = self.brokers.failovers().await?;
            ensure!(
                after == before,
                "the failovers went from {before} to {after}, although UDP works"
            );
        }
        Ok(pauses)
    }

    /// Returns the number of failovers so far, if the fault must cause none.
    async fn prepare(&self, fault: Fault) -> Result<Option<u64>> {
        // After the last round, links may not have returned to TCP yet.
        if FIREWALL_CASES.iter().any(|case| case.1 == fault) {
            for node in 1..=3 {
                self.brokers.until_over("tcp", node).await?;
            }
        }
        if fault == Fault::KilledWithLoss {
            firewall::lose_packets().await?;
        }
        if fault == Fault::TcpCut {
            return self.brokers.failovers().await.map(Some);
        }
        Ok(None)
    }

    async fn mend(&mut self, fault: Fault) -> Result<()> {
        let node = self.node.to_string();
        if self.api == Api::Paused {
            kube(&["resume", "kube-apiserver"]).await?;
        }
        match fault {
            Fault::BrokerKilled => Ok(()),
            Fault::NodeKilled => {
                kube(&["start-node", &node]).await?;
                self.brokers.find_addresses().await
            }
            Fault::CutOff => kube(&["join-node", &node]).await,
            Fault::TcpCut | Fault::UdpCut | Fault::KilledWithLoss => firewall::clear().await,
        }
    }
}
