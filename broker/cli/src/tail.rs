//! `felix tail`: subscribes, prints records, and tells each gap. It never makes publishers wait.

mod format;

use std::{mem, time::Duration};

use felix_client::{
    Client, Delivery, ErrorCode, Nanos, SlowPolicy, Start, StreamClass, SubscribeError, Subscription,
};
use jiff::Timestamp;
use tokio::time::{sleep, timeout};

use crate::{
    command::{Options, Origin, Tail},
    connection::Connection,
    exit::Failure,
    output,
    stop::Stop,
};

/// Records that have arrived together are written together, up to about this many bytes.
const WRITE_BYTES: usize = 64 << 10;

/// How often a quiet subscription is looked at. It yields nothing when it loses its connection, or when it reaches the end by
/// passing records of the broker's own.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long a write may go on after Ctrl-C, so that the output ends with a whole record.
const LAST_WRITE: Duration = Duration::from_secs(1);

pub(crate) async fn run(
    flags: &Tail,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    let client = stop.guard(connection.client(options)).await?;
    let read = async {
        let mut reader = stop.guard(Reader::open(&client, flags, options.json)).await?;
        reader.run(stop).await
    };
    let stuck = async {
        stop.requested().await;
        sleep(LAST_WRITE).await;
    };
    let ended = tokio::select! {
        ended = read => ended,
        () = output::reader_left() => Ok(()),
        () = stuck => Err(Failure::interrupted()),
    };
    client.close().await;
    ended
}

struct Reader<'a> {
    client: &'a Client,
    flags: &'a Tail,
    json: bool,
    subscription: Subscription,
    /// With `--exit`, the offset at which each shard ended at the start.
    ends: Option<Vec<u64>>,
    records_left: u64,
    connected: bool,
    unwritten: Vec<u8>,
}

impl<'a> Reader<'a> {
    async fn open(client: &'a Client, flags: &'a Tail, json: bool) -> Result<Self, Failure> {
        let mut builder = client.subscribe(&flags.stream);
        // A durable stream refuses every policy: its slow subscribers read the log.
        if client.metadata(&flags.stream).await?.class == StreamClass::Memory {
            builder = builder.policy(SlowPolicy::DropOld);
        }
        let usual = if flags.exit {
            Origin::Earliest
        } else {
            Origin::Latest
        };
        // The broker takes a time in the future for the next record, which would be older than that time.
        if let Some(Origin::Time(time)) = flags.from
            && let Ok(wait) = Duration::try_from(time.duration_since(Timestamp::now()))
            && !flags.exit
        {
            if !flags.quiet {
                output::note(&format!("waiting until {time:.0}"));
            }
            sleep(wait).await;
        }
        let (start, words) = start(flags.from.unwrap_or(usual));
        let subscription = builder.clone().start(start).open().await?;
        let mut ends = None;
        if flags.exit {
            ends = Some(builder.open().await?.position().offsets().collect());
        } else if !flags.quiet {
            output::note(&format!("reading {} from {words}", flags.stream));
        }
        Ok(Self {
            client,
            flags,
            json,
            subscription,
            ends,
            records_left: flags.count.unwrap_or(u64::MAX),
            connected: true,
            unwritten: Vec::new(),
        })
    }

    async fn run(&mut self, stop: &Stop) -> Result<(), Failure> {
        while self.records_left > 0 && !self.is_at_end() {
            let next = stop
                .guard(async { Ok(timeout(LOOK_EVERY, self.subscription.next()).await) })
                .await?;
            self.tell_of_connection();
            let Ok(next) = next else { continue };
            // The other shards go on while the broker of one is away.
            if let Err(SubscribeError::Refused {
                code: ErrorCode::NotLeader,
                message,
            }) = &next
                && !self.flags.exit
            {
                output::note(message);
                continue;
            }
            let Some(first) = next? else { break };
            if !self.print_from(first).await? {
                break;
            }
        }
        Ok(())
    }

    /// Prints a delivery and those that came with it. Returns whether the output still has a reader.
    async fn print_from(&mut self, first: Delivery) -> Result<bool, Failure> {
        let mut next = Some(first);
        while let Some(delivery) = next.take() {
            match delivery {
                Delivery::Record(record) if self.is_past_end(record.shard as usize, record.offset) => {}
                Delivery::Record(record) => {
                    self.unwritten
                        .extend(format::record(&record, self.flags, self.json));
                    self.records_left -= 1;
                }
                Delivery::Gap(gap) => {
                    if self.json {
                        self.unwritten.extend(format::gap_json(&gap).bytes());
                    }
                    // What was stored at the start has gone with the stream's former life.
                    if gap.to.is_none()
                        && let Some(end) = self
                            .ends
                            .as_mut()
                            .and_then(|ends| ends.get_mut(gap.shard as usize))
                    {
                        *end = 0;
                    }
                    // The records before the gap go first, so that a terminal shows it in its place.
                    let written = output::write(mem::take(&mut self.unwritten)).await;
                    output::note(&format::gap(&gap));
                    return written;
                }
            }
            if self.records_left > 0 && self.unwritten.len() < WRITE_BYTES {
                next = self.subscription.next_buffered();
            }
        }
        output::write(mem::take(&mut self.unwritten)).await
    }

    fn is_past_end(&self, shard: usize, offset: u64) -> bool {
        self.ends
            .as_ref()
            .is_some_and(|ends| ends.get(shard).is_none_or(|end| offset >= *end))
    }

    fn is_at_end(&self) -> bool {
        self.subscription
            .position()
            .offsets()
            .enumerate()
            .all(|(shard, offset)| self.is_past_end(shard, offset))
    }

    fn tell_of_connection(&mut self) {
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

/// Where to begin, for the client and in words.
fn start(origin: Origin) -> (Start, String) {
    match origin {
        Origin::Latest => (
            Start::Latest,
            "the next record; --from earliest also shows those that are kept".to_owned(),
        ),
        Origin::Earliest => (Start::Earliest, "the earliest record kept".to_owned()),
        Origin::Offset(offset) => (Start::Offset(offset), format!("offset {offset}")),
        Origin::Time(time) => {
            let nanos = u64::try_from(time.as_nanosecond().max(0)).unwrap_or(u64::MAX);
            (Start::Time(Nanos(nanos)), format!("{time:.0}"))
        }
    }
}
