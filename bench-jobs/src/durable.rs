//! `felix-bench durable`: measures what `case` cannot, because no new record is delivered: acks alone, reading stored records, and the
//! time of a restart. The broker is a process of its own, and the clients are in this one.

mod acks;
mod filling;
mod read;
mod start;

use std::time::Duration;

use crate::cli::{DurableArgs, Measurement};
use crate::disk;
use crate::servers::process::broker_program;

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
