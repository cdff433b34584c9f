//! `felix-bench durable`: measures what `case` cannot, because no new record is delivered: acks alone, reading stored records, and the
//! time of a restart. The broker is a process of its own, and the clients are in this one.

mod acks;
mod read;
mod start;

use std::sync::Arc;
use std::time::Duration;

use felix_client::Publisher;
use felix_latency::engine::felix;
use felix_latency::engine::load::{Load, Span, Until};
use felix_latency::engine::pace::{Pace, STALL};

use crate::cli::{DurableArgs, Measurement};
use crate::disk;
use crate::servers::process::broker_program;

/// What logs are filled with.
const FILLING: Load = Load {
    run: 1,
    value_bytes: 4096,
    batch: 64,
    publishers: 1,
    unanswered: 0,
    acked: false,
};

/// Records of the filling in one MiB.
const RECORDS_PER_MIB: u64 = (1 << 20) / FILLING.value_bytes as u64;

/// Measures, and prints one JSON object.
pub(crate) async fn run(args: &DurableArgs) -> anyhow::Result<()> {
    let program = broker_program(args.broker.as_deref())?;
    let folder = disk::folder_in(&args.data_dir)?;
    let (data, time) = (folder.path(), Duration::from_secs_f64(args.seconds));
    let object = match args.measurement {
        Measurement::Acks {
            shards,
            payload,
            class,
        } => acks::measure(&program, data, class, shards, payload, time).await?,
        Measurement::Read { from, log_mib } => read::measure(&program, data, from, log_mib, time).await?,
        Measurement::Start { log_mib, keep } => {
            let kept = args.data_dir.join(format!("felix-bench-log-{log_mib}"));
            start::measure(&program, if keep { &kept } else { data }, log_mib).await?
        }
    };
    println!("{object}");
    Ok(())
}

/// Publishes a number of filler records and waits for their acks.
async fn fill(publisher: &Publisher, records: u64) -> anyhow::Result<()> {
    let span = Span {
        from: 0,
        until: Until::Sequence(records),
    };
    let unpaced = Arc::new(Pace::new(u64::MAX, STALL));
    felix::publish(publisher, &FILLING.pattern(), &FILLING, span, &unpaced).await?;
    Ok(())
}
