//! `felix-broker check DIR`: reads the logs of a stopped broker and names every damage.

use std::{io::Write, path::Path, sync::Arc};

use anyhow::Context;
use felix_log::{Finding, ShardKey, ThisMachine};
use felix_store::{Catalogue, FileStore, OpenError, StreamClass};
use felix_wire::ShardId;

use crate::{
    cluster::{disk::Disk, protocol::key_of},
    process::data_dir::{LOGS, lock_for_reading, read_identity},
    shards::storage::parse,
};

/// Writes a line for each durable shard and each copy in a data directory, and one for each finding. Says whether all records can be read.
///
/// # Errors
/// The directory is in use, or its catalogue or its journal cannot be read.
pub fn check(data_dir: &Path, out: &mut impl Write) -> anyhow::Result<bool> {
    let _no_broker_starts = lock_for_reading(data_dir)?;
    let (catalogue, broker, prepared) = read_catalogue(data_dir)?.with_context(|| {
        format!(
            "{} has no catalogue; name the data directory of a broker",
            data_dir.display()
        )
    })?;
    let mut shards = Vec::new();
    for (name, entry) in catalogue.durable_streams() {
        let incarnation = parse(&entry.incarnation)?;
        let own = (0..)
            .zip(&entry.shards)
            .filter(|(_, shard)| shard.placed_on(broker).is_some_and(|placed| placed <= prepared));
        let keys = own.map(|(shard, _)| ShardKey {
            incarnation,
            shard: ShardId(shard),
        });
        shards.extend(keys.map(|key| (name, entry.spec.class, key)));
    }
    let root = data_dir.join(LOGS);
    let results = felix_log::check(&ThisMachine, &root, shards.iter().map(|(.., key)| *key))
        .context("reading the journal")?;
    let mut damaged = 0;
    for ((name, class, key), result) in shards.iter().zip(results) {
        let what = if *class == StreamClass::Quorum {
            "copy of shard"
        } else {
            "shard"
        };
        write!(out, "{name}, {what} {} ({LOGS}/{key}): ", key.shard)?;
        match result {
            Ok(log) => {
                writeln!(
                    out,
                    "first offset {}, next offset {}, {} batches",
                    log.offsets.start, log.offsets.end, log.batches
                )?;
                log.findings
                    .iter()
                    .try_for_each(|finding| writeln!(out, "  {}", describe(finding)))?;
                damaged += usize::from(
                    log.findings
                        .iter()
                        .any(|finding| matches!(finding, Finding::Damaged(_))),
                );
            }
            Err(error) => {
                writeln!(out, "UNREADABLE: {error}")?;
                damaged += 1;
            }
        }
    }
    writeln!(
        out,
        "shards checked: {}, damaged or unreadable: {damaged}",
        shards.len()
    )?;
    Ok(damaged == 0)
}

/// The catalogue, the broker's key in it, and the version up to which its shards have logs.
fn read_catalogue(data_dir: &Path) -> anyhow::Result<Option<(Arc<Catalogue>, u64, u64)>> {
    match FileStore::read(data_dir) {
        Err(OpenError::HandedOver { .. }) => {
            let key = key_of(
                &read_identity(data_dir)
                    .context("reading the broker's id")?
                    .broker_id,
            );
            Ok(Disk::new(data_dir)
                .read_catalogue()?
                .map(|(catalogue, prepared)| (catalogue, key, prepared)))
        }
        alone => Ok(alone?.map(|catalogue| (Arc::new(catalogue), 0, 0))),
    }
}

fn describe(finding: &Finding) -> String {
    match finding {
        Finding::Damaged(offsets) => format!(
            "DAMAGED: offsets {} to {} are lost",
            offsets.start,
            offsets.end.0 - 1
        ),
        Finding::DamagedStateFile => {
            "the state file is damaged; the next start reads the whole log instead".to_owned()
        }
        Finding::MissingStateFile => {
            "the state file is missing; the next start reads the whole log instead".to_owned()
        }
        Finding::MissingLastSegment(base) => {
            format!("DAMAGED: the last segment, from offset {base} on, is missing")
        }
        Finding::IncompleteWrite(bytes) => {
            format!(
                "the last {bytes} bytes are an incomplete write; the next start repairs them from the journal or cuts them off"
            )
        }
    }
}
