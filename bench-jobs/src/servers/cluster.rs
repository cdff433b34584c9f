//! Three brokers as processes, their streams, and the ways in which clients reach a shard.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use felix_admin::{ClusterStatus, MemberState, Shard, ShardList, paths};
use felix_broker::FullStreamSpec;
use serde::de::DeserializeOwned;

use super::felix::BrokerProcess;
use crate::plan::stream::stream_of;
use crate::plan::{Case, Way};
use crate::servers::access::Access;

/// Timeout for a broker to join, and for a shard to get a leader.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval at which a broker is polled meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Lets the system choose a port on loopback.
const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// How many free TCP ports are tried until one is free for UDP too.
const MAX_PORT_ATTEMPTS: usize = 100;

/// The brokers. They are killed when this is dropped.
pub(crate) struct Cluster {
    brokers: [BrokerProcess; 3],
    /// Holds the CAs of all three. Each broker has made its own, so clients reach only those whose CA they are given.
    all_cas: PathBuf,
}

impl Cluster {
    /// Starts brokers with `more` flags, and waits until each has joined.
    pub(crate) async fn start(program: &Path, more: &[String], directory: &Path) -> anyhow::Result<Self> {
        let mut flags = peer_flags(directory)?;
        flags.extend_from_slice(more);
        let first_peer = free_address()?;
        flags.push(format!("--join={first_peer}"));
        let start = async |name: &str, peer: SocketAddr| {
            let mut flags = flags.clone();
            flags.push(format!("--peer-bind={peer}"));
            BrokerProcess::start(program, &flags, &directory.join(name)).await
        };
        let first = start("first", first_peer).await?;
        first.admin()?.bootstrap_cluster().await?;
        until_serving(&first).await?;
        let second = start("second", ANY_PORT).await?;
        until_serving(&second).await?;
        let third = start("third", ANY_PORT).await?;
        until_serving(&third).await?;
        let brokers = [first, second, third];
        let pems: anyhow::Result<Vec<_>> = brokers.iter().map(|broker| broker.access().ca_pem()).collect();
        let all_cas = directory.join("all.crt");
        std::fs::write(&all_cas, pems?.concat())?;
        // What the catalogue still has to write for a new member must not be measured.
        wait_for(
            &brokers[0],
            paths::CLUSTER,
            "the brokers did not all get a vote",
            |view: &ClusterStatus| {
                view.brokers
                    .iter()
                    .filter(|broker| broker.up && broker.voter)
                    .count()
                    >= 3
            },
        )
        .await?;
        Ok(Self { brokers, all_cas })
    }

    /// Creates a stream, waits until all its shards have a leader, and returns that of the first.
    pub(crate) async fn create_stream(
        &self,
        name: &str,
        spec: &FullStreamSpec,
    ) -> anyhow::Result<&BrokerProcess> {
        let [first, ..] = &self.brokers;
        first.create_stream(name, spec).await?;
        let view = wait_for(
            first,
            &paths::shards(name),
            "a shard found no leader",
            |view: &ShardList| {
                view.shards
                    .iter()
                    .all(|shard| leader_of(shard).is_some() && shard.state != "waiting")
            },
        )
        .await?;
        let leader = view.shards.first().and_then(leader_of);
        for broker in &self.brokers {
            if Some(&broker.admin()?.broker().await?.broker_id) == leader {
                return Ok(broker);
            }
        }
        anyhow::bail!("none of the brokers leads stream {name:?}")
    }

    /// Creates the streams of a case. Clients begin at another broker than the first stream's leader if they are to take a `way`.
    pub(crate) async fn prepare_case(&self, case: &Case, way: Option<Way>) -> anyhow::Result<Access> {
        let spec = case.stream_spec();
        let leader = self.create_stream(&stream_of(0), &spec).await?;
        let mut leaders = BTreeSet::from([leader.pid()]);
        for copy in 1..case.copies {
            leaders.insert(self.create_stream(&stream_of(copy), &spec).await?.pid());
        }
        ensure!(
            leaders.len() == case.copies.min(self.brokers.len()),
            "the streams of --copies were not spread over the brokers"
        );
        let [first, second, _] = &self.brokers;
        let other = if leader.pid() == first.pid() {
            second
        } else {
            first
        };
        Ok(match way {
            None => self.access_at(leader),
            Some(Way::Direct) => self.access_at(other),
            Some(Way::PassedOn) => other.access(),
        })
    }

    /// For clients that begin at this broker and may move to every other.
    pub(crate) fn access_at(&self, broker: &BrokerProcess) -> Access {
        Access {
            ca: self.all_cas.clone(),
            ..broker.access()
        }
    }

    pub(crate) fn brokers(&self) -> &[BrokerProcess] {
        &self.brokers
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.brokers.iter().filter_map(BrokerProcess::pid).collect()
    }

    /// Fails if the clients, which must still be connected, were forwarded although they should not be, or the reverse.
    pub(crate) async fn check_way(&self, way: Way) -> anyhow::Result<()> {
        let mut forwarded = 0;
        for broker in &self.brokers {
            forwarded += broker.counter("felix_forwarded_streams_open").await?;
        }
        ensure!(
            (forwarded == 0) == (way == Way::Direct),
            "{forwarded} streams were forwarded at the end, which is not what --cluster asks for: measure for longer"
        );
        Ok(())
    }

    /// Kills the brokers and waits until they are gone, so that their folders can be removed.
    pub(crate) async fn kill(self) -> anyhow::Result<()> {
        for broker in self.brokers {
            broker.kill().await?;
        }
        Ok(())
    }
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

async fn until_serving(broker: &BrokerProcess) -> anyhow::Result<()> {
    let serves = |view: &ClusterStatus| view.state == MemberState::Serving;
    wait_for(
        broker,
        paths::CLUSTER,
        "a broker did not join the cluster",
        serves,
    )
    .await?;
    Ok(())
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
