//! Checks the benchmark's disk probe against `fio`, which does the same writes and syncs. A slow probe would flatter the durable streams
//! that are divided by it.

use std::process::{Command, Stdio};

use anyhow::Context;
use serde_json::{Value, json};

use super::against::Against;
use super::figure::Figure::Syncs;
use super::row::Row;
use super::sides::Sides::Runs;

/// The only command of a row that is not one of `felix-bench`. Like the probe, it overwrites a file of 4,096 writes again and again.
pub(super) const COMMAND: &str = "fio --name=probe --ioengine=psync --rw=write --bs=16k --size=64m --overwrite=1 --fallocate=none \
    --invalidate=0 --fdatasync=1 --time_based --unlink=1 --output-format=json";

pub(super) const ROWS: &[Row] = &[Row {
    name: "disk/fio",
    title: "the benchmark's disk probe: 16 KiB written and synced",
    commands: &["limits --json --probe disk --write 16384", COMMAND],
    lines: &[(Against::plain("fio"), Runs(0, 1), Syncs, Some(0.9))],
}];

pub(super) fn is_installed() -> bool {
    let status = Command::new("fio")
        .arg("--version")
        .stdout(Stdio::null())
        .status();
    status.is_ok_and(|status| status.success())
}

/// The rate in what `fio` prints. Notes may come before its JSON.
pub(super) fn read(output: &str) -> anyhow::Result<Value> {
    let json = &output[output.find('{').context("no JSON")?..];
    let printed: Value = serde_json::from_str(json)?;
    let rate = printed["jobs"][0]["write"]["iops"].as_f64();
    Ok(json!({Syncs.path(): rate.context("no rate of writes")?}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_write_of_fio_is_a_sync() {
        let output =
            "note: a remark\n{\n\"jobs\": [{\"read\": {\"iops\": 0}, \"write\": {\"iops\": 4100.5}}]\n}\n";
        assert_eq!(read(output).unwrap(), json!({"syncsPerSecond": 4100.5}));
        assert!(read("{\"jobs\": []}").is_err());
    }
}
