//! Drops packets between brokers in the network namespaces of their nodes. Clients, probes and the API server are not affected.

use anyhow::Result;

use super::kube;

const NODES: [&str; 3] = ["1", "2", "3"];

/// The arguments with which `dev/kube` drops all packets of one protocol between the broker on a node and its peers.
pub(super) fn command_to_cut(node: &str, protocol: &str) -> String {
    iptables(
        node,
        &format!("--append PREROUTING {} -j DROP", between_brokers(protocol)),
    )
}

/// Lets each node drop 1 % of the packets that its broker gets from its peers.
pub(super) async fn lose_packets() -> Result<()> {
    for protocol in ["udp", "tcp"] {
        let packets = between_brokers(protocol);
        let some = "-m statistic --mode random --probability 0.01";
        on_each_node(&format!("--append PREROUTING -i eth0 {packets} {some} -j DROP")).await?;
    }
    Ok(())
}

/// Removes all these rules.
pub(super) async fn clear() -> Result<()> {
    on_each_node("--flush PREROUTING").await
}

/// Matches the peers' port at either end.
fn between_brokers(protocol: &str) -> String {
    format!("-p {protocol} -m multiport --ports 5001")
}

async fn on_each_node(arguments: &str) -> Result<()> {
    for node in NODES {
        kube(&Vec::from_iter(iptables(node, arguments).split(' '))).await?;
    }
    Ok(())
}

/// Neither kube-proxy nor the network plug-in uses the table `raw`.
fn iptables(node: &str, arguments: &str) -> String {
    format!("exec-node {node} iptables --wait --table raw {arguments}")
}
