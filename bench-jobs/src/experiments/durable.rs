//! `felix-experiments durable`: measures what `felix-bench case` cannot, because no new record is delivered: acks alone, a late joiner of
//! a compacted stream, and the time of a restart. The servers are processes of their own, and the clients are in this one.

mod acks;
mod join;
mod setup;
mod start;

use super::cli::{DurableArgs, Measurement};
use crate::host::disk::folder_in;
use setup::Setup;

/// Measures, and prints one JSON object.
pub(super) async fn run(args: &DurableArgs) -> anyhow::Result<()> {
    let folder = folder_in(&args.data_dir)?;
    let setup = Setup {
        broker: args.broker.as_deref(),
        nats_server: args.nats_server.as_deref(),
        data: folder.path(),
        transport: args.transport,
    };
    let mut object = match args.measurement {
        Measurement::Acks(acks) => acks::run(setup, acks, args.seconds).await?,
        Measurement::Join { keys, from } => join::measure(setup, keys, from).await?,
        Measurement::Start { log_mib, keep } => {
            let kept = args.data_dir.join(format!("felix-bench-log-{log_mib}"));
            let data = if keep { &kept } else { setup.data };
            std::fs::create_dir_all(data)?;
            start::measure(Setup { data, ..setup }, log_mib).await?
        }
    };
    object["transport"] = serde_json::to_value(args.transport)?;
    println!("{object}");
    Ok(())
}
