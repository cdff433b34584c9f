//! The broker processes of a measurement, one or a cluster of three, and their streams. Every command starts them here.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use anyhow::ensure;
use felix_broker::FullStreamSpec;
use felix_latency::Class;

use super::access::Access;
use super::cluster;
use super::felix::BrokerProcess;
use super::filling::{FILLING, fill};
use super::process::broker_program;
use crate::plan::stream::{IDLE_STREAM, stream_of};
use crate::plan::{Case, Way};

/// How the brokers are started.
#[derive(Clone, Copy)]
pub(crate) struct BrokerOptions<'a> {
    /// Without it, `felix-broker` beside this program.
    pub(crate) program: Option<&'a Path>,
    /// Further flags for each broker.
    pub(crate) flags: &'a [String],
    /// Where they wait for clients.
    pub(crate) ip: IpAddr,
    /// Whether there are three.
    pub(crate) is_cluster: bool,
}

impl<'a> BrokerOptions<'a> {
    /// As many brokers as the class needs, on loopback and with their default settings.
    pub(crate) fn new(program: Option<&'a Path>, class: Class) -> Self {
        Self {
            program,
            flags: &[],
            ip: Ipv4Addr::LOCALHOST.into(),
            is_cluster: class == Class::Quorum,
        }
    }
}

/// The brokers. They are killed when this is dropped.
pub(crate) struct Brokers {
    processes: Vec<BrokerProcess>,
    /// Holds the CAs of all. Each broker has made its own, so clients reach only those whose CA they are given.
    all_cas: PathBuf,
}

impl Brokers {
    /// Starts them with their data in `directory`, and waits until they listen and any cluster has formed.
    pub(crate) async fn start(launch: BrokerOptions<'_>, directory: &Path) -> anyhow::Result<Self> {
        let program = broker_program(launch.program)?;
        let processes = if launch.is_cluster {
            cluster::form(&program, launch.ip, launch.flags, directory).await?
        } else {
            vec![BrokerProcess::start(&program, launch.ip, launch.flags, &directory.join("data")).await?]
        };
        let pems: anyhow::Result<Vec<_>> = processes.iter().map(|broker| broker.access().ca_pem()).collect();
        let all_cas = directory.join("all.crt");
        std::fs::write(&all_cas, pems?.concat())?;
        Ok(Self { processes, all_cas })
    }

    /// Creates a stream unless it exists, waits until all its shards have a leader, and returns that of the first.
    pub(crate) async fn create_stream(
        &self,
        name: &str,
        spec: &FullStreamSpec,
    ) -> anyhow::Result<&BrokerProcess> {
        self.processes[0].create_stream(name, spec).await?;
        match &self.processes[..] {
            [only] => Ok(only),
            all => cluster::leader(all, name).await,
        }
    }

    /// Creates the streams of a case. Clients begin at another broker than the first stream's leader if they are to take a `way`.
    pub(crate) async fn prepare_case(&self, case: &Case, way: Option<Way>) -> anyhow::Result<Access> {
        let mut leaders = Vec::new();
        for stream in (0..case.copies).map(stream_of) {
            let leader = self.create_stream(&stream, &case.stream_spec()).await?;
            if let records @ 1.. = case.retention.filling(FILLING.value_bytes) {
                let client = self.access_at(leader).client(case.transport).connect().await?;
                fill(client.publisher(&stream).open().await?, records).await?;
                client.close().await;
            }
            leaders.push(leader);
        }
        ensure!(
            BTreeSet::from_iter(leaders.iter().map(|leader| leader.pid())).len()
                == case.copies.min(self.processes.len()),
            "the streams of --copies were not spread over the brokers"
        );
        if case.idle_connections > 0 {
            self.create_stream(IDLE_STREAM, &FullStreamSpec::memory()).await?;
        }
        let other = || &self.processes[usize::from(self.processes[0].pid() == leaders[0].pid())];
        Ok(match way {
            None => self.access_at(leaders[0]),
            Some(Way::Direct) => self.access_at(other()),
            Some(Way::PassedOn) => other().access(),
        })
    }

    /// For clients that begin at this broker and may move to every other.
    pub(crate) fn access_at(&self, broker: &BrokerProcess) -> Access {
        Access {
            ca: self.all_cas.clone(),
            ..broker.access()
        }
    }

    pub(crate) fn processes(&self) -> &[BrokerProcess] {
        &self.processes
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().filter_map(BrokerProcess::pid).collect()
    }

    /// Kills the brokers and waits until they are gone, so that their folders can be removed.
    pub(crate) async fn kill(self) -> anyhow::Result<()> {
        for broker in self.processes {
            broker.kill().await?;
        }
        Ok(())
    }
}
