//! Forms a cluster of three broker processes, and asks it who leads and who forwards.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use felix_admin::{ClusterStatus, MemberState, Shard, ShardList, paths};
use serde::de::DeserializeOwned;

use super::felix::BrokerProcess;
use crate::plan::Way;

/// Timeout for a broker to join, and for a shard to get a leader.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval at which a broker is polled meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Lets the system choose a port on loopback.
const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// How many free TCP ports are tried until one is free for UDP too.
const MAX_PORT_ATTEMPTS: usize = 100;

/// Starts three brokers with `more` flags, and waits until each has joined.
pub(super) async fn form(
    program: &Path,
    ip: IpAddr,
    more: &[String],
    directory: &Path,
) -> anyhow::Result<Vec<BrokerProcess>> {
    let mut flags = peer_flags(directory)?;
    flags.extend_from_slice(more);
    let first_peer = free_address()?;
    flags.push(format!("--join={first_peer}"));
    let mut brokers = Vec::new();
    for (name, peer) in [("first", first_peer), ("second", ANY_PORT), ("third", ANY_PORT)] {
        let mut flags = flags.clone();
        flags.push(format!("--peer-bind={peer}"));
        let broker = BrokerProcess::start(program, ip, &flags, &directory.join(name)).await?;
        if brokers.is_empty() {
            broker.admin()?.bootstrap_cluster().await?;
        }
        let serves = |view: &ClusterStatus| view.state == MemberState::Serving;
        wait_for(
            &broker,
            paths::CLUSTER,
            "a broker did not join the cluster",
            serves,
        )
        .await?;
        brokers.push(broker);
    }
    // What the catalogue still has to write for a new member must not be measured.
    let all_vote = |view: &ClusterStatus| {
        view.brokers
            .iter()
            .filter(|broker| broker.up && broker.voter)
            .count()
            >= 3
    };
    wait_for(
        &brokers[0],
        paths::CLUSTER,
        "the brokers did not all get a vote",
        all_vote,
    )
    .await?;
    Ok(brokers)
}

/// Waits until all shards of a stream have a leader, and returns that of the first.
pub(super) async fn leader<'a>(
    brokers: &'a [BrokerProcess],
    stream: &str,
) -> anyhow::Result<&'a BrokerProcess> {
    let is_led = |shard: &Shard| leader_of(shard).is_some() && shard.state != "waiting";
    let all_are_led = |view: &ShardList| view.shards.iter().all(is_led);
    let view = wait_for(
        &brokers[0],
        &paths::shards(stream),
        "a shard found no leader",
        all_are_led,
    )
    .await?;
    let leader = view.shards.first().and_then(leader_of);
    for broker in brokers {
        if Some(&broker.admin()?.broker().await?.broker_id) == leader {
            return Ok(broker);
        }
    }
    anyhow::bail!("none of the brokers leads stream {stream:?}")
}

/// Fails if the clients, which must still be connected, were forwarded although they should not be, or the reverse.
pub(crate) async fn check_way(brokers: &[BrokerProcess], way: Way) -> anyhow::Result<()> {
    let mut forwarded = 0;
    for broker in brokers {
        forwarded += broker.counter("felix_forwarded_streams_open").await?;
    }
    ensure!(
        (forwarded == 0) == (way == Way::Direct),
        "{forwarded} streams were forwarded at the end, which is not what --cluster asks for: measure for longer"
    );
    Ok(())
}

/// Makes the certificate that the brokers show each other.
fn peer_flags(directory: &Path) -> anyhow::Result<Vec<String>> {
    let made = rcgen::generate_simple_self_signed(vec!["peer.bench.felix.internal".into()])?;
    let certificate = directory.join("peer.crt");
    let key = directory.join("peer.key");
    std::fs::write(&certificate, made.cert.pem())?;
    std::fs::write(&key, made.signing_key.serialize_pem())?;
    Ok(vec![
        "--cluster-id=bench".into(),
        format!("--peer-ca={}", certificate.display()),
        format!("--peer-cert={}", certificate.display()),
        format!("--peer-key={}", key.display()),
    ])
}

/// An address whose UDP and TCP ports are free. The first broker has to name its own peer port before it starts.
fn free_address() -> anyhow::Result<SocketAddr> {
    for _ in 0..MAX_PORT_ATTEMPTS {
        let tcp = TcpListener::bind(ANY_PORT)?;
        let address = tcp.local_addr()?;
        if UdpSocket::bind(address).is_ok() {
            return Ok(address);
        }
    }
    anyhow::bail!("no port of 127.0.0.1 is free for both UDP and TCP")
}

/// Polls the admin API until its response is the wanted one.
async fn wait_for<T: DeserializeOwned>(
    broker: &BrokerProcess,
    path: &str,
    failure: &'static str,
    is_wanted: impl Fn(&T) -> bool,
) -> anyhow::Result<T> {
    let admin = broker.admin()?;
    let asking = async {
        loop {
            let view = admin.get(path).await?;
            if is_wanted(&view) {
                return Ok(view);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(JOIN_TIMEOUT, asking)
        .await
        .context(failure)?
}

fn leader_of(shard: &Shard) -> Option<&String> {
    shard.placement.as_ref()?.leader.as_ref()
}
