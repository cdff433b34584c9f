//! The commands of `fio` that rows use, and the check of the benchmark's disk probe against it. A slow probe would flatter the durable
//! streams that are divided by it.

use std::process::{Command, Stdio};

use anyhow::Context;
use serde_json::{Value, json};

use super::against::Against;
use super::figure::Figure::{Bytes, Syncs};
use super::row::{Ratio, Row};
use super::sides::Sides::Runs;

/// Like the probe, it overwrites a file of 4,096 writes again and again.
const SMALL_COMMITS: &str = "fio --name=probe --ioengine=psync --rw=write --bs=16k --size=64m --overwrite=1 --fallocate=none \
    --invalidate=0 --fdatasync=1 --time_based --unlink=1 --output-format=json";

/// Direct writes into blocks that were written before. One sync covers as much as a publisher may leave unacknowledged.
pub(super) const LARGE_COMMITS: &str = "fio --name=commits --ioengine=psync --rw=write --bs=8m --size=256m --overwrite=1 --fallocate=none \
    --direct=1 --fdatasync=1 --time_based --unlink=1 --output-format=json";

/// Sequential reads from the device.
pub(super) const READS: &str = "fio --name=reads --ioengine=libaio --iodepth=4 --rw=read --bs=1m --size=256m --fallocate=none \
    --direct=1 --time_based --unlink=1 --output-format=json";

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "disk/fio",
        title: "the benchmark's disk probe: 16 KiB written and synced",
        commands: &["limits --json --probe disk --write 16384", SMALL_COMMITS],
        lines: &[Ratio {
            against: Against::plain("fio"),
            sides: Runs { own: 0, other: 1 },
            figure: Syncs,
            bound: Some(0.9),
        }],
    },
    Row {
        name: "disk/fio/large",
        title: "the benchmark's disk probe: 8 MiB written and synced",
        commands: &["limits --json --probe disk --write 8388608", LARGE_COMMITS],
        lines: &[Ratio {
            against: Against::plain("fio"),
            sides: Runs { own: 0, other: 1 },
            figure: Syncs,
            bound: Some(0.9),
        }],
    },
];

/// All other commands of rows are those of `felix-bench`.
pub(super) fn is_its_command(command: &str) -> bool {
    command.starts_with("fio ")
}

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
    let job = &printed["jobs"][0];
    if let Some(rate @ 1..) = job["read"]["bw_bytes"].as_u64() {
        return Ok(json!({Bytes.path(): rate}));
    }
    let rate = job["write"]["iops"].as_f64();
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

    #[test]
    fn reads_count_in_bytes() {
        let output = r#"{"jobs": [{"read": {"bw_bytes": 5000}, "write": {"iops": 0}}]}"#;
        assert_eq!(read(output).unwrap(), json!({"deliveredBytesPerSecond": 5000}));
    }
}
