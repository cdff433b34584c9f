//! The late joiner of a JetStream stream that keeps one message for each subject, as a key-value bucket does.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use async_nats::ConnectOptions;
use async_nats::jetstream::consumer::{DeliverPolicy, push};
use async_nats::jetstream::context::ContextBuilder;
use async_nats::jetstream::stream::Config;
use bytes::Bytes;
use futures::StreamExt;

use super::{Joined, LatestUpdates, updates};
use crate::cli::Class;
use crate::experiments::cli::Table;
use crate::plan::jetstream::{JetStreamOptions, SyncPolicy};
use crate::servers::nats::JetStreamServers;
use crate::servers::process::Server;
use crate::systems::jetstream::streams::Streams;
use crate::systems::nats::connect_to;

const SUBJECTS: &str = "table.>";
/// The publisher waits for an ack after this many messages, so that the server drops none.
const IN_FLIGHT: usize = 4000;
/// The server may look at every subject before it answers a request for a consumer.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) async fn join(program: &Path, data: &Path, keys: u64, from: Table) -> anyhow::Result<Joined> {
    // Only reading is measured, and a sync for each message would take hours.
    let options = JetStreamOptions {
        sync: SyncPolicy::Periodic,
        ..JetStreamOptions::default()
    };
    let none = Streams {
        count: 0,
        class: Class::Durable,
        options,
        has_workers: false,
    };
    let started = JetStreamServers::start(program, Ipv4Addr::LOCALHOST.into(), none, data).await?;
    let client = connect_to(&started.accesses[0], ConnectOptions::new(), true).await?;
    let context = ContextBuilder::new().timeout(TIMEOUT).build(client.clone());
    let config = Config {
        name: "table".into(),
        subjects: vec![SUBJECTS.into()],
        max_messages_per_subject: 1,
        ..Config::default()
    };
    let stream = context.create_stream(config).await?;
    let mut updates = updates(keys).enumerate().peekable();
    while let Some((number, (key, value))) = updates.next() {
        let subject = format!("table.{key}");
        let value = Bytes::copy_from_slice(&value);
        if number % IN_FLIGHT == 0 || updates.peek().is_none() {
            context.publish(subject, value).await?.await?;
        } else {
            client.publish(subject, value).await?;
        }
    }

    let mut table = LatestUpdates::new(keys);
    let began = Instant::now();
    let consumer = push::OrderedConfig {
        deliver_subject: client.new_inbox(),
        filter_subject: if from == Table::JetstreamLast {
            SUBJECTS.into()
        } else {
            String::new()
        },
        deliver_policy: if from == Table::JetstreamLast {
            DeliverPolicy::LastPerSubject
        } else {
            DeliverPolicy::All
        },
        ..push::OrderedConfig::default()
    };
    let mut messages = stream.create_consumer(consumer).await?.messages().await?;
    let read = async {
        for _ in 0..keys {
            let message = messages
                .next()
                .await
                .context("the NATS server closed a subscription")??;
            table.take(&message.payload)?;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(TIMEOUT, read)
        .await
        .context("stored messages did not arrive")??;
    let time = began.elapsed();
    Server::kill_all(started.servers).await?;
    Ok(Joined {
        table,
        records: keys,
        time,
    })
}
