//! A stream of brokers that are already running, on which a case is measured.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use felix_client::{Builder, Client};
use felix_latency::PolicyChoice;
use felix_latency::stream::{allowed_policy, class_of, content_for};
use felix_logging::eprintln;
use serde::{Deserialize, Serialize};

use crate::plan::stream::STREAM;
use crate::plan::{Case, Pattern, Transport};

/// How clients reach it.
#[derive(Clone, Debug, Args, Deserialize, Serialize)]
pub struct GivenStream {
    /// Felix: measure the running broker at `host:port`, and start none.
    #[arg(long, value_name = "HOST:PORT", requires = "ca")]
    pub address: Option<String>,
    /// PEM file with the certificate authority that the brokers' certificates must chain to.
    #[arg(long, value_name = "FILE", requires = "address")]
    pub ca: Option<PathBuf>,
    /// Name the broker's certificate must carry. Without it, the host part of the address.
    #[arg(long, value_name = "NAME", requires = "address")]
    pub server_name: Option<String>,
    /// File with the token for a broker that asks for one.
    #[arg(long, value_name = "FILE", requires = "address")]
    pub token_file: Option<PathBuf>,
    /// With --address: the stream. It must exist, and records of other publishers fail the run.
    #[arg(long, value_name = "NAME", default_value = STREAM, requires = "address")]
    pub stream: String,
    /// Whether subscribers ask for the policy `block`.
    #[arg(skip)]
    pub blocks: bool,
}

impl GivenStream {
    pub(crate) fn client(&self, transport: Transport) -> anyhow::Result<Builder> {
        let mut client = Client::builder(self.address.as_ref().context("no --address")?)
            .transport(transport.into())
            .ca_file(self.ca.as_ref().context("no --ca")?);
        if let Some(name) = &self.server_name {
            client = client.server_name(name);
        }
        if let Some(path) = &self.token_file {
            client = client.token_file(path);
        }
        Ok(client)
    }

    /// Asks the broker about the stream, and gives the case its class, its shards, and the content for its codec.
    pub(crate) async fn adapt(&mut self, case: &mut Case) -> anyhow::Result<()> {
        let client = self
            .client(case.transport)?
            .connect()
            .await
            .context("connecting")?;
        case.class = class_of(&client, &self.stream).await?;
        if case.pattern == Pattern::Keyed {
            case.keyed.shards = client.metadata(&self.stream).await?.shards;
        }
        let mut warnings = Vec::new();
        let wanted = PolicyChoice::Block.for_class(case.class);
        self.blocks = allowed_policy(&client, &self.stream, wanted, &mut warnings)
            .await?
            .is_some();
        let publisher = client.publisher(&self.stream).open().await;
        case.content = content_for(&publisher.context("opening a publisher")?, &mut warnings);
        for warning in warnings {
            eprintln!("warning: {warning}");
        }
        Ok(())
    }
}
