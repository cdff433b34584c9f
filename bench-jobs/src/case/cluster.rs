//! Three brokers as processes. The first owns the shard, and clients are given the address of the second.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use hyper::Method;
use serde_json::Value;

use super::ends::Access;
use super::felix::STREAM;
use super::servers::BrokerProcess;
use crate::broker::stream_spec;
use crate::cli::CaseArgs;

/// How long a broker may take to join.
const JOINING: Duration = Duration::from_secs(60);

/// Time between two questions to a broker that joins.
const LOOK: Duration = Duration::from_millis(20);

/// How clients reach the shard.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Way {
    /// They find its owner and move there.
    Direct,
    /// They cannot connect to its owner, so another broker passes everything on.
    PassedOn,
}

/// The brokers. They are killed when this is dropped.
pub(super) struct Cluster {
    brokers: [BrokerProcess; 3],
    way: Way,
}

impl Cluster {
    pub(super) async fn start(
        program: &Path,
        args: &CaseArgs,
        way: Way,
        directory: &Path,
    ) -> anyhow::Result<(Self, Access)> {
        let mut flags = peer_flags(directory)?;
        flags.extend_from_slice(&args.broker_arg);
        let (owner, view) = member(program, &flags, &directory.join("owner")).await?;
        owner.create_stream(STREAM, &stream_spec(args.class)).await?;
        let peer = view["brokers"][0]["peerAddress"]
            .as_str()
            .context("the broker names no address for its peers")?;
        flags.push(format!("--join={peer}"));
        let (entry, _) = member(program, &flags, &directory.join("entry")).await?;
        let (third, _) = member(program, &flags, &directory.join("third")).await?;
        // Each broker has made its own CA, so clients reach only those whose CA they are given.
        let mut access = entry.access();
        if way == Way::Direct {
            let both = [access.ca_pem()?, owner.access().ca_pem()?].concat();
            access.ca = directory.join("both.crt");
            std::fs::write(&access.ca, both)?;
        }
        Ok((
            Self {
                brokers: [owner, entry, third],
                way,
            },
            access,
        ))
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.brokers.iter().filter_map(BrokerProcess::pid).collect()
    }

    /// Fails if the clients, which must still be there, have taken the other way.
    pub(super) async fn check_way(&self) -> anyhow::Result<()> {
        let [_, entry, _] = &self.brokers;
        let passed_on = entry.counter("felix_forwarded_streams_open").await?;
        ensure!(
            (passed_on == 0) == (self.way == Way::Direct),
            "{passed_on} streams were passed on at the end, which is not what --cluster asks for: measure for longer"
        );
        Ok(())
    }
}

/// Makes the certificate that the brokers show each other.
fn peer_flags(directory: &Path) -> anyhow::Result<Vec<String>> {
    let made = rcgen::generate_simple_self_signed(vec!["peer.bench.felix.internal".into()])?;
    let (certificate, key) = (directory.join("peer.crt"), directory.join("peer.key"));
    std::fs::write(&certificate, made.cert.pem())?;
    std::fs::write(&key, made.signing_key.serialize_pem())?;
    Ok(vec![
        "--cluster-id=bench".into(),
        "--peer-bind=127.0.0.1:0".into(),
        format!("--peer-ca={}", certificate.display()),
        format!("--peer-cert={}", certificate.display()),
        format!("--peer-key={}", key.display()),
    ])
}

/// Starts a broker, waits until it serves, and returns it with its view of the cluster.
async fn member(program: &Path, flags: &[String], data: &Path) -> anyhow::Result<(BrokerProcess, Value)> {
    let broker = BrokerProcess::start(program, flags, data).await?;
    let serving = async {
        loop {
            let view: Value =
                serde_json::from_str(&broker.admin(Method::GET, "cluster", String::new()).await?)?;
            if view["state"] == "serving" {
                return anyhow::Ok(view);
            }
            tokio::time::sleep(LOOK).await;
        }
    };
    let view = tokio::time::timeout(JOINING, serving)
        .await
        .context("a broker did not join the cluster")??;
    Ok((broker, view))
}
