//! `felix tail`: subscribes, prints records, and reports each gap. Without `--group` it never makes publishers wait.

pub(crate) mod format;
mod group;

use std::{mem, os::unix::ffi::OsStrExt, time::Duration};

use felix_admin::SHORTEST_JUMP;
use felix_client::{
    Client, Delivery, ErrorCode, Nanos, SlowPolicy, Start, StreamClass, SubscribeError, Subscription,
};
use jiff::Timestamp;
use tokio::time::{sleep, timeout};

use crate::{
    command::{Options, Origin, Tail},
    connection::Connection,
    exit::Failure,
    input::Input,
    output, relay,
    stop::Stop,
    waits,
};

/// Records that have arrived together are written together, up to about this many bytes.
pub(crate) const WRITE_BYTES: usize = 64 << 10;

/// How often an idle subscription is polled. It yields nothing when it loses its connection, or when its position moves past the
/// broker's control batches.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Timeout for the last write after Ctrl-C. Waiting for it means that the output ends with a whole record.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for finding out whether the stream has had an offset jump. Only the opening message depends on that.
const JUMP_TIMEOUT: Duration = Duration::from_secs(2);

/// `plugin` brings the frames of `kubectl felix`, if this runs in its pod.
pub(crate) async fn run(
    flags: &Tail,
    connection: &Connection,
    options: Options,
    plugin: Option<Input>,
    stop: &Stop,
) -> Result<(), Failure> {
    let client = stop.guard(connection.client(options)).await?;
    let waits = (!flags.quiet).then(|| client.transaction_waits());
    let in_stream = |failure: Failure| failure.in_stream(&flags.stream);
    if flags.group.is_some() {
        let ended = waits::noting(waits, group::run(client, flags, options.json, plugin, stop)).await;
        return ended.map_err(in_stream);
    }
    let read = async {
        let mut reader = stop
            .guard(Reader::open(&client, flags, options.json, plugin))
            .await?;
        reader.run(stop).await
    };
    let ended = waits::noting(waits, while_output_flows(read, stop)).await;
    client.close().await;
    ended.map_err(in_stream)
}

/// Runs `print`, unless the output loses its reader, or is still blocked some time after Ctrl-C.
pub(crate) async fn while_output_flows(
    print: impl Future<Output = Result<(), Failure>>,
    stop: &Stop,
) -> Result<(), Failure> {
    let stuck = async {
        stop.requested().await;
        sleep(LAST_WRITE_TIMEOUT).await;
    };
    tokio::select! {
        ended = print => ended,
        () = output::reader_left() => Ok(()),
        () = stuck => Err(Failure::interrupted()),
    }
}

/// Where `tail` begins. If that is a time in the future, this waits for it.
async fn until_origin(flags: &Tail) -> Origin {
    // For a time in the future the broker would start at the next record, which would be older than that time.
    if let Some(Origin::Time(time)) = flags.from
        && let Ok(wait) = Duration::try_from(time.duration_since(Timestamp::now()))
        && !flags.has_end()
    {
        if !flags.quiet {
            output::note(&format!("waiting until {time:.0}"));
        }
        sleep(wait).await;
    }
    flags.origin().unwrap_or(Origin::Latest)
}

/// Says what `tail` reads, and where it starts.
async fn note_start(client: &Client, flags: &Tail, origin: Origin) {
    let is_consumer = flags.group.is_some() || flags.name.is_some();
    let has_jumped =
        is_consumer && matches!(origin, Origin::Latest) && has_jumped(client, &flags.stream).await;
    output::note(&format::start(flags, origin, has_jumped));
}

/// Whether the offsets of shard 0 have jumped. That shard decides whether a name or a group is new.
async fn has_jumped(client: &Client, stream: &str) -> bool {
    let end = async {
        if client.metadata(stream).await.ok()?.class == StreamClass::Memory {
            return None;
        }
        let subscription = client.subscribe(stream).shard(0).open().await.ok()?;
        subscription.position().offsets().next()
    };
    matches!(timeout(JUMP_TIMEOUT, end).await, Ok(Some(SHORTEST_JUMP..)))
}

struct Reader<'a> {
    client: &'a Client,
    flags: &'a Tail,
    json: bool,
    subscription: Subscription,
    records_left: u64,
    connected: bool,
    unwritten: Vec<u8>,
    written_bytes: u64,
    /// How many of those bytes belong to committed records.
    committed_bytes: u64,
    plugin: Option<Input>,
}

impl<'a> Reader<'a> {
    async fn open(
        client: &'a Client,
        flags: &'a Tail,
        json: bool,
        plugin: Option<Input>,
    ) -> Result<Self, Failure> {
        let mut builder = client.subscribe(&flags.stream);
        // A durable stream refuses every policy: its slow subscribers read the log.
        if client.metadata(&flags.stream).await?.class == StreamClass::Memory {
            builder = builder.policy(SlowPolicy::DropOld);
        }
        if let Some(shard) = flags.shard {
            builder = builder.shard(shard);
        }
        for key in &flags.keys {
            builder = builder.key(key.as_bytes());
        }
        for prefix in &flags.prefixes {
            builder = builder.prefix(prefix.as_bytes());
        }
        if let Some(name) = &flags.name {
            builder = builder.name(name);
        }
        if flags.exit {
            builder = builder.until_end();
        }
        if let Some(time) = flags.until {
            builder = builder.until(Nanos(time.as_nanosecond().try_into().unwrap_or(0)));
        }
        let origin = until_origin(flags).await;
        let start = flags.last.map_or_else(|| origin.start(), Start::Last);
        let subscription = builder.start(start).open().await?;
        if !flags.has_end() && !flags.quiet {
            note_start(client, flags, origin).await;
        }
        if flags.has_end() && start == Start::Latest && !subscription.has_resumed() && !flags.quiet {
            output::note(
                "--from latest with --exit prints no stored record; for the last one, write --last 1",
            );
        }
        Ok(Self {
            client,
            flags,
            json,
            subscription,
            records_left: flags.count.unwrap_or(u64::MAX),
            connected: true,
            unwritten: Vec::new(),
            written_bytes: 0,
            committed_bytes: 0,
            plugin,
        })
    }

    async fn run(&mut self, stop: &Stop) -> Result<(), Failure> {
        while self.records_left > 0 {
            let next = stop
                .guard(async { Ok(timeout(POLL_INTERVAL, self.subscription.next()).await) })
                .await?;
            self.report_connection();
            let Ok(next) = next else { continue };
            // The other shards continue while the leader of one is down or full.
            if let Err(SubscribeError::Refused {
                code: ErrorCode::NotLeader | ErrorCode::Overloaded | ErrorCode::TooManySubscriptions,
                message,
            }) = &next
                && !self.flags.has_end()
            {
                output::note(message);
                continue;
            }
            let Some(first) = next? else { break };
            if !self.print_from(first).await? {
                break;
            }
            if self.flags.name.is_some() {
                self.commit(stop).await?;
            }
        }
        Ok(())
    }

    /// Commits all that the subscription has yielded, which must have been written.
    async fn commit(&mut self, stop: &Stop) -> Result<(), Failure> {
        if let Some(plugin) = &mut self.plugin
            && self.written_bytes > self.committed_bytes
        {
            relay::until_printed(plugin, self.written_bytes, stop).await?;
        }
        self.subscription.commit().await?;
        self.committed_bytes = self.written_bytes;
        Ok(())
    }

    /// Returns whether the output still has a reader.
    async fn write(&mut self) -> Result<bool, Failure> {
        self.written_bytes += self.unwritten.len() as u64;
        output::write(mem::take(&mut self.unwritten)).await
    }

    /// Prints a delivery and those that came with it. Returns whether the output still has a reader.
    async fn print_from(&mut self, first: Delivery) -> Result<bool, Failure> {
        let mut next = Some(first);
        while let Some(delivery) = next.take() {
            match delivery {
                Delivery::Record(record) => {
                    self.unwritten
                        .extend(format::record(&record, format::Style::of(self.flags, self.json)));
                    self.records_left -= 1;
                }
                Delivery::Gap(gap) => {
                    if self.json {
                        self.unwritten.extend(format::gap_json(&gap).bytes());
                    }
                    // The records before the gap go first, so that a terminal shows it in its place.
                    let written = self.write().await;
                    output::note(&format::gap(&gap));
                    return written;
                }
            }
            if self.records_left > 0 && self.unwritten.len() < WRITE_BYTES {
                next = self.subscription.next_buffered();
            }
        }
        self.write().await
    }

    fn report_connection(&mut self) {
        let connected = self.client.broker().is_some();
        if mem::replace(&mut self.connected, connected) != connected && !self.flags.quiet {
            output::note(if connected {
                "connected again"
            } else {
                "the connection is lost; trying again"
            });
        }
    }
}
