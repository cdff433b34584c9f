//! The flag without which no command writes into a stream of a running broker.

use anyhow::ensure;
use clap::Args;

/// `--write-into-stream`.
#[derive(Clone, Copy, Debug, Args)]
pub struct Consent {
    /// With --address: fill the stream with test records. Its readers get them, and its own records may be deleted.
    #[arg(long, env = "FELIX_BENCH_WRITE_INTO_STREAM")]
    pub write_into_stream: bool,
}

impl Consent {
    /// Fails if there is an address, and the flag is missing.
    pub(crate) fn check(self, address: Option<&str>, stream: &str) -> anyhow::Result<()> {
        ensure!(
            address.is_none() || self.write_into_stream,
            "this would fill the stream {stream:?} with test records, which its readers get, and for which its own records may be deleted. \
             If no application uses it, add --write-into-stream. Otherwise create a stream for the run, or use `felix bench STREAM` or a \
             FelixBenchmark, which measure a temporary stream with the same settings"
        );
        Ok(())
    }
}
