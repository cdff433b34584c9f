//! Damage to any file of a broker: it is zeroed in one block or a run of blocks, cut short or missing.

use std::ops::Range;

use felix_log::ShardState;
use memchr::memmem;

use crate::{
    broker::Process,
    cluster::Cluster,
    corruption::{Corruption, is_journal, pick_file},
    dice::Dice,
    file_system::{FileSystem, Loss},
    scenarios::{SECOND, pass, started, three, without_failures},
};

/// The header of a shared file says here how far the file is synced. All bits are set once it has a footer.
const PROGRESS: Range<usize> = 256..264;

type PickFile = fn(&FileSystem, &mut Dice) -> Option<String>;

pub(crate) fn corrupt_file(cluster: &mut Cluster, broker: usize, _: usize) {
    corrupt(cluster, broker, pick_file);
}

pub(crate) fn corrupt_shared_file(cluster: &mut Cluster, broker: usize, _: usize) {
    corrupt(cluster, broker, |files, dice| {
        let paths = Vec::from_iter(files.names.keys().filter(|path| is_journal(path)));
        (!paths.is_empty()).then(|| dice.pick(&paths).clone())
    });
}

/// Damage to a segment's file with batches that no hard state covers is left out, and so is damage to the last group commit of a shared
/// file without a footer. Neither can be told from a torn write.
fn corrupt(cluster: &mut Cluster, broker: usize, pick: PickFile) {
    let machine = cluster.brokers[broker].machine.clone();
    let Some(process) = cluster.brokers[broker].process.as_ref() else {
        return;
    };
    let mut logs = process.replicas.values().map(|replica| &replica.log);
    // A broker that has not read the catalogue since its start has logs on its disk and no replicas.
    let is_all_open = logs.len() == cluster.brokers[broker].folders.lock().unwrap().len();
    let is_all_covered = is_all_open
        && logs.all(|log| {
            let status = log.status();
            status.state == ShardState::Open && status.offsets.end <= log.hard_state().synced_to
        });
    let has_failed = machine.state().failures > 0;
    if has_failed || cluster.shards.iter().any(|shard| shard.damaged_replica.is_some()) {
        return;
    }
    cluster.kill(broker, Some(Loss::Nothing), 0);
    let files = &mut machine.state().files;
    let Some(path) = pick(files, &mut cluster.dice) else {
        return;
    };
    let bytes = &files.inodes[files.names[&path]].cached;
    let corruption = Corruption::pick(&mut cluster.dice, bytes.len());
    if (path.ends_with(".log") && !is_all_covered)
        || (is_journal(&path) && !has_footer(bytes) && corruption.hits_last_commit(bytes))
    {
        return;
    }
    if cluster.traces {
        println!("{corruption:?} in {path}");
    }
    corruption.apply(files, &path);
    cluster.counts.damaged_shared_files += usize::from(is_journal(&path));
    cluster.mark_replicas_damaged(broker);
}

fn has_footer(shared_file: &[u8]) -> bool {
    shared_file.get(PROGRESS) == Some(&[u8::MAX; 8])
}

/// Their paths, oldest first.
pub(crate) fn files_with_footer(files: &FileSystem) -> Vec<String> {
    let names = files.names.iter();
    names
        .filter(|(path, inode)| is_journal(path) && has_footer(&files.inodes[**inode].cached))
        .map(|(path, _)| path.clone())
        .collect()
}

impl Cluster {
    /// All replicas of a broker share its journal and its file of hard states.
    pub(crate) fn mark_replicas_damaged(&mut self, broker: usize) {
        for shard in &mut self.shards {
            shard.damaged_replica = shard.replica_on(broker);
            shard.damaged_broker = Some(broker);
        }
    }
}

/// The last field of a hard state is a small number, so its last bytes are zeros.
#[test]
fn a_truncated_hard_state_is_not_taken_for_a_frame_of_a_later_version() {
    const FRAME_LEN: usize = 20;
    const HARD_STATE_LEN: usize = 68;
    for missing in [1, 7, 8, HARD_STATE_LEN] {
        let mut cluster = three();
        cluster.get_ack(0);
        pass(&mut cluster, SECOND);
        cluster.kill(1, Some(Loss::Nothing), 0);
        let machine = cluster.brokers[1].machine.clone();
        let kind_and_length = [2, HARD_STATE_LEN as u32].map(u32::to_le_bytes);
        let names = machine.state().files.names.clone();
        let (path, inode) = names.iter().rfind(|(path, _)| is_journal(path)).unwrap();
        let open_file = machine.state().files.inodes[*inode].cached.clone();
        let frame = memmem::rfind(&open_file, kind_and_length.as_flattened()).unwrap();
        Corruption::TruncatedAt(frame + FRAME_LEN + HARD_STATE_LEN - missing)
            .apply(&mut machine.state().files, path);
        cluster.mark_replicas_damaged(1);
        cluster.check_history();
        assert_eq!(cluster.counts.lost_replicas, 1, "{missing} bytes are missing");
    }
}

#[test]
fn a_follower_that_has_lost_a_closed_shared_file_is_repaired_and_not_rebuilt() {
    let mut cluster = without_failures(0, 3, 2);
    cluster.sizes.shared_file = 3000;
    cluster.sizes.smallest_extent = 0;
    let mut cluster = started(cluster);
    let machine = cluster.brokers[2].machine.clone();
    for shard in &mut cluster.shards {
        shard.damaged_broker = Some(2);
    }
    // The first file has the beginning of both logs, and a later one their middle.
    for files_before in [0, 1] {
        (0..20).for_each(|batch| cluster.get_ack(batch % 2));
        // Idle logs write their state files. A replica that misses batches beyond its state file is rebuilt.
        pass(&mut cluster, 5 * SECOND);
        let path = &files_with_footer(&machine.state().files)[files_before];
        cluster.kill(2, Some(Loss::Nothing), 0);
        Corruption::Missing.apply(&mut machine.state().files, path);
        // Nobody reads a follower's old records, so its logs have to notice the loss when they open.
        let mut process =
            Process::start(cluster.dice.any(), &machine, cluster.sizes, cluster.limits).unwrap();
        for shard in &cluster.shards {
            process.follow_catalogue(2, shard, &cluster.brokers[2].folders);
        }
        process.step_threads(100, &mut cluster.dice);
        for replica in process.replicas.values() {
            assert!(!replica.log.status().damaged.is_empty(), "{path}");
        }
        cluster.brokers[2].process = Some(process);
        let repaired_before = cluster.counts.repaired_batches;
        cluster.check_history();
        assert!(cluster.counts.repaired_batches > repaired_before, "{path}");
    }
    // The repairs are durable, and each acknowledgement needs this follower now.
    let repaired = cluster.counts.repaired_batches;
    cluster.kill(2, Some(Loss::All), 0);
    cluster.check_history();
    cluster.kill(0, None, u64::MAX);
    (0..2).for_each(|shard| cluster.get_ack(shard));
    let counts = cluster.counts;
    assert_eq!(
        (counts.lost_replicas, counts.snapshots, counts.repaired_batches),
        (0, 0, repaired)
    );
}

#[test]
fn a_replica_that_crashes_before_its_loss_is_synced_is_replaced_again() {
    let mut most_losses = 0;
    for seed in 0..8 {
        let mut cluster = started(without_failures(seed, 3, 1));
        cluster.kill(1, Some(Loss::Nothing), 0);
        Corruption::Missing.apply(&mut cluster.brokers[1].machine.state().files, "logs/notes");
        cluster.mark_replicas_damaged(1);
        cluster.run_until("a loss", |cluster| cluster.counts.lost_replicas > 0);
        cluster.kill(1, Some(Loss::All), 0);
        cluster.check_history();
        most_losses = most_losses.max(cluster.counts.lost_replicas);
    }
    assert_eq!(most_losses, 2);
}
