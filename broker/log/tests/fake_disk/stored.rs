//! Looks at what the files of a broker hold, and changes them behind its back.

use felix_wire::Batch;
use memchr::memmem;

use crate::broker::Broker;

/// The paths and contents of the files whose path contains `part`.
pub(crate) fn files(broker: &Broker, part: &str) -> Vec<(String, Vec<u8>)> {
    let files = &broker.machine.state().files;
    let found = files.names.iter().filter(|(path, _)| path.contains(part));
    found
        .map(|(path, inode)| (path.clone(), files.inodes[*inode].cached.clone()))
        .collect()
}

/// The paths of the shared files, oldest first.
pub(crate) fn shared_files(broker: &Broker) -> Vec<String> {
    let names = &broker.machine.state().files.names;
    let found = names.keys().filter(|path| path.contains("/shared-"));
    found.cloned().collect()
}

/// All batches that a shard has accepted.
pub(crate) fn batches(broker: &Broker, shard: usize) -> Vec<Batch> {
    let entries = &broker.shards[shard].clients().model.entries;
    entries.iter().map(|entry| entry.batch.clone()).collect()
}

/// The paths of the files that have one of these batches.
pub(crate) fn holders(broker: &Broker, batches: &[Batch]) -> Vec<String> {
    let holds = |file: &[u8]| {
        batches
            .iter()
            .any(|batch| memmem::find(file, batch.bytes()).is_some())
    };
    let found = files(broker, "").into_iter().filter(|(_, file)| holds(file));
    found.map(|(path, _)| path).collect()
}

/// Writes to a file, which is created if there is none.
pub(crate) fn write(broker: &Broker, path: &str, position: usize, bytes: &[u8]) {
    let files = &mut broker.machine.state().files;
    let inode = files.create(path);
    let inode = &mut files.inodes[inode];
    inode.write(position, bytes);
    inode.allocated = inode.allocated.max(inode.cached.len() as u64);
}

/// The space that all files take.
pub(crate) fn used(broker: &Broker) -> u64 {
    broker.machine.state().files.used()
}

/// Lets other programs take all free space.
pub(crate) fn fill_volume(broker: &Broker) {
    let used = used(broker);
    broker.machine.state().capacity = used;
}

/// The offsets that a shard knows to be damaged.
pub(crate) fn damaged(broker: &Broker, shard: usize) -> Vec<(u64, u64)> {
    let ranges = broker.shards[shard].log.status().damaged;
    ranges.iter().map(|range| (range.start.0, range.end.0)).collect()
}
