//! `felix-broker check DIR`: reads the files of a stopped broker and reports all damage.

use std::{
    io::{self, Write},
    path::Path,
    sync::Arc,
};

use anyhow::{Context, bail};
use felix_catalogue::{Catalogue, FileStore, OpenError, StreamClass};
use felix_log::{Finding, RealMachine, ShardKey, check_shared_files};
use felix_wire::ShardId;

use crate::{
    base::data_dir::{LOGS, damage, lock_for_reading, offset_jumps::OffsetJumps, read_identity},
    cluster::disk::{Disk, DiskError, NO_GROUP},
    peers::protocol::node_id_of,
    shards::storage::parse,
};

/// A log with the name and the class of its stream.
type Shard<'a> = (&'a String, StreamClass, ShardKey);

/// Which logs a data directory should hold, according to its catalogue.
struct Placement {
    catalogue: Arc<Catalogue>,
    /// The broker's node id; `None` if it has no peers.
    broker: Option<u64>,
    /// The version up to which its shards have got their folders.
    prepared: u64,
}

/// Writes a line for each damaged file, for each durable shard and each replica in a data directory, and for each finding. Returns true if
/// nothing is damaged.
///
/// # Errors
/// The directory is in use or is no data directory, or a file cannot be read.
pub fn check(data_dir: &Path, out: &mut impl Write) -> anyhow::Result<bool> {
    let _no_broker_starts = lock_for_reading(data_dir)?;
    let mut files = damage::find_all(data_dir);
    files.extend(OffsetJumps::read(data_dir, None).err());
    let mut files: Vec<String> = files.iter().map(ToString::to_string).collect();
    let shared = check_shared_files(&RealMachine, &data_dir.join(LOGS)).context("reading the journal")?;
    files.extend(shared.iter().map(|damage| format!("{LOGS}/{damage}")));
    let placement = match read_placement(data_dir) {
        Ok(None) if files.is_empty() => {
            bail!(
                "{} has no catalogue; name the data directory of a broker",
                data_dir.display()
            )
        }
        Ok(placement) => placement,
        Err(error) if is_unreadable(&error) => return Err(error),
        Err(error) => {
            files.push(error.to_string());
            None
        }
    };
    let shards = placement
        .as_ref()
        .map(|placement| own_shards(data_dir, placement));
    let shards = shards.transpose()?.unwrap_or_default();
    if let Some(placement) = placement.as_ref().filter(|placement| placement.broker.is_some()) {
        let found = Disk::new(data_dir).find_damage(&placement.catalogue, !shards.is_empty())?;
        files.extend(found.iter().map(ToString::to_string));
    }
    files
        .iter()
        .try_for_each(|file| writeln!(out, "DAMAGED: {file}"))?;
    Ok(check_logs(data_dir, &shards, out)? == 0 && files.is_empty())
}

/// Whether the catalogue may be intact, although this process cannot read it.
fn is_unreadable(error: &anyhow::Error) -> bool {
    let of_store = match error.downcast_ref() {
        Some(DiskError::Store(error)) => Some(error),
        Some(_) | None => error.downcast_ref(),
    };
    matches!(of_store, Some(OpenError::Io { .. } | OpenError::Format { .. }))
}

fn own_shards<'a>(data_dir: &Path, placement: &'a Placement) -> io::Result<Vec<Shard<'a>>> {
    let mut shards = Vec::new();
    for (name, entry) in placement.catalogue.durable_streams() {
        let incarnation = parse(&entry.incarnation)?;
        for (shard, entry_of_shard) in (0..).map(ShardId).zip(&entry.shards) {
            let key = ShardKey { incarnation, shard };
            let has_folder = data_dir.join(LOGS).join(key.to_string()).exists();
            let placed = entry_of_shard.placed_on(placement.broker.unwrap_or(0));
            if placed.is_some_and(|placed| placed <= placement.prepared || has_folder) {
                shards.push((name, entry.spec.class, key));
            }
        }
    }
    Ok(shards)
}

/// Returns the number of logs that are damaged or unreadable.
fn check_logs(data_dir: &Path, shards: &[Shard<'_>], out: &mut impl Write) -> anyhow::Result<usize> {
    let root = data_dir.join(LOGS);
    let results = felix_log::check(Arc::new(RealMachine), &root, shards.iter().map(|(.., key)| *key))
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
                        .any(|finding| !matches!(finding, Finding::IncompleteWrite(_))),
                );
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                writeln!(out, "UNREADABLE: its folder is missing")?;
                damaged += 1;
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
    Ok(damaged)
}

fn read_placement(data_dir: &Path) -> anyhow::Result<Option<Placement>> {
    match FileStore::read(data_dir) {
        Err(OpenError::Clustered { .. }) if !damage::is_member(data_dir) => bail!("{NO_GROUP}"),
        Ok(None) | Err(OpenError::Clustered { .. } | OpenError::Damaged { .. })
            if damage::is_member(data_dir) =>
        {
            let identity =
                read_identity(data_dir).context("without the broker's id, no log can be checked")?;
            Ok(Disk::new(data_dir)
                .read_catalogue()?
                .map(|(catalogue, prepared)| Placement {
                    catalogue,
                    broker: Some(node_id_of(&identity.broker_id)),
                    prepared,
                }))
        }
        alone => Ok(alone?.map(|catalogue| Placement {
            catalogue: Arc::new(catalogue),
            broker: None,
            prepared: 0,
        })),
    }
}

fn describe(finding: &Finding) -> String {
    match finding {
        Finding::Damaged(offsets) => format!(
            "DAMAGED: offsets {} to {} are lost",
            offsets.start,
            offsets.end.0 - 1
        ),
        Finding::UnknownEnd => {
            "DAMAGED: the last segment has lost its beginning, so later offsets may be lost too".to_owned()
        }
        Finding::DamagedHeader(base) => {
            format!(
                "DAMAGED: the header of the segment from offset {base} on; its intact records can still be read"
            )
        }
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
                "the last {bytes} bytes are an incomplete write or unused space of a direct segment; the next start repairs them from the journal or cuts them off"
            )
        }
    }
}
