//! What all measurements of `durable` have in common.

use std::path::Path;

use felix_client::Client;
use felix_latency::Class;

use crate::plan::Transport;
use crate::plan::stream::STREAM;
use crate::servers::access::Access;
use crate::servers::brokers::{BrokerOptions, Brokers};

/// The servers' programs and data, and how clients reach Felix.
#[derive(Clone, Copy)]
pub(super) struct Setup<'a> {
    pub(super) broker: Option<&'a Path>,
    pub(super) nats_server: Option<&'a Path>,
    pub(super) data: &'a Path,
    pub(super) transport: Transport,
}

impl Setup<'_> {
    pub(super) async fn start_brokers(self, class: Class) -> anyhow::Result<Brokers> {
        Brokers::start(BrokerOptions::new(self.broker, class), self.data).await
    }

    /// The client asks for the lane of the stream's first shard, so that runs do not differ by the lane that they get.
    pub(super) async fn connect(self, access: &Access) -> anyhow::Result<Client> {
        Ok(access
            .client(self.transport)
            .near_shard(STREAM, 0)
            .connect()
            .await?)
    }
}
