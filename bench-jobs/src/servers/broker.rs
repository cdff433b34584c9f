//! The broker that is measured: one at an address, one inside this process, or one or three that are started beside it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use felix_broker::{EmbeddedBroker, EmbeddedConfig, embedded};
use felix_client::{Client, Transport};
use felix_latency::Target;
use tempfile::TempDir;

use crate::cli::{Class, JobArgs, LatencyArgs};
use crate::host::disk;
use crate::plan::stream::stream_spec;
use crate::servers::brokers::{BrokerOptions, Brokers};

/// How results name the brokers that were started for a quorum stream.
pub(crate) const OWN_CLUSTER: &str = "three brokers";

/// How they name one broker that was started as a process.
pub(crate) const OWN_PROCESS: &str = "one broker";

/// Where a broker is reached.
pub(crate) struct Broker {
    address: String,
    ca_pem: Vec<u8>,
    server_name: Option<String>,
    token_file: Option<PathBuf>,
    /// What was started for the run, with the folder that holds its data.
    started: Option<(Started, TempDir)>,
    /// How results name it: `embedded`, [`OWN_PROCESS`], [`OWN_CLUSTER`], or the address.
    name: String,
}

/// The brokers that a run has started.
enum Started {
    Embedded(Box<EmbeddedBroker>),
    Processes(Brokers),
}

impl Broker {
    /// The broker that the flags name, or one that is started here. Fails where the CA file cannot be read.
    pub(crate) async fn from_args(args: &LatencyArgs) -> anyhow::Result<Self> {
        if let Some(broker) = Self::at_address(&args.job)? {
            return Ok(broker);
        }
        if args.class == Class::Quorum || (args.broker.is_some() && !args.embedded) {
            Self::processes(args).await
        } else {
            Self::embedded(&args.job.stream, args.class, &args.data_dir).await
        }
    }

    /// The broker of `--address`, if that is given.
    pub(crate) fn at_address(args: &JobArgs) -> anyhow::Result<Option<Self>> {
        let (Some(address), Some(ca)) = (&args.address, &args.ca) else {
            return Ok(None);
        };
        let ca_pem = std::fs::read(ca).with_context(|| format!("reading --ca {}", ca.display()))?;
        Ok(Some(Self {
            name: address.clone(),
            address: address.clone(),
            ca_pem,
            server_name: args.server_name.clone(),
            token_file: args.token_file.clone(),
            started: None,
        }))
    }

    /// A broker with its stream in this process, on this runtime. A durable stream is kept below `data_dir`.
    async fn embedded(stream: &str, class: Class, data_dir: &Path) -> anyhow::Result<Self> {
        let folder = folder_for(class, data_dir)?;
        let config = EmbeddedConfig {
            data_dir: Some(folder.path().into()),
            ..EmbeddedConfig::default()
        };
        let broker = embedded(config).await.context("starting the embedded broker")?;
        broker
            .put_stream(stream, stream_spec(class))
            .await
            .with_context(|| format!("creating stream {stream:?}"))?;
        let address = broker.addr();
        let ca_pem = broker.ca_pem().to_vec();
        let started = Started::Embedded(Box::new(broker));
        Ok(Self::own(started, folder, address, ca_pem))
    }

    /// The leader of the stream, in a process of its own, so that it does not share the runtime of its clients.
    async fn processes(args: &LatencyArgs) -> anyhow::Result<Self> {
        let folder = folder_for(args.class, &args.data_dir)?;
        let brokers = Brokers::start(
            BrokerOptions::new(args.broker.as_deref(), args.class),
            folder.path(),
        )
        .await?;
        let leader = brokers
            .create_stream(&args.job.stream, &stream_spec(args.class))
            .await?;
        let access = brokers.access_at(leader);
        Ok(Self::own(
            Started::Processes(brokers),
            folder,
            access.address,
            access.ca_pem()?,
        ))
    }

    fn own(started: Started, folder: TempDir, address: SocketAddr, ca_pem: Vec<u8>) -> Self {
        let name = match &started {
            Started::Embedded(_) => "embedded",
            Started::Processes(brokers) if brokers.processes().len() == 1 => OWN_PROCESS,
            Started::Processes(_) => OWN_CLUSTER,
        };
        Self {
            address: address.to_string(),
            ca_pem,
            server_name: Some("localhost".into()),
            token_file: None,
            started: Some((started, folder)),
            name: name.into(),
        }
    }

    /// How the latency matrix connects to it.
    pub(crate) fn target(&self, transport: Transport) -> Target {
        let mut client = Client::builder(&self.address)
            .transport(transport)
            .ca_pem(&self.ca_pem);
        if let Some(name) = &self.server_name {
            client = client.server_name(name);
        }
        if let Some(path) = &self.token_file {
            client = client.token_file(path);
        }
        let name = self.name.clone();
        Target { name, client }
    }

    /// Whether it runs in this process.
    pub(crate) const fn is_embedded(&self) -> bool {
        matches!(self.started, Some((Started::Embedded(_), _)))
    }

    /// Stops the broker if it is ours.
    pub(crate) async fn stop(self) {
        // The folder is removed only after the brokers have ended.
        let Some((started, _folder)) = self.started else {
            return;
        };
        let killed = match started {
            Started::Embedded(broker) => return broker.shutdown().await,
            Started::Processes(brokers) => brokers.kill().await,
        };
        if let Err(error) = killed {
            tracing::warn!(%error, "a broker did not stop");
        }
    }
}

/// A temporary folder for a server. A memory stream needs none below `data_dir`.
pub(crate) fn folder_for(class: Class, data_dir: &Path) -> anyhow::Result<TempDir> {
    match class {
        Class::Memory => Ok(tempfile::tempdir()?),
        Class::Durable | Class::Quorum => disk::folder_in(data_dir),
    }
}
