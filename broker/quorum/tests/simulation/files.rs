//! Any file of a broker is zeroed in one block, cut short or missing.

use felix_log::ShardState;

use crate::{
    cluster::Cluster,
    file_system::Loss,
    harm::{Harm, pick_file},
};

/// Damage to what no note covers, or to the last commit of the journal, is left out: it cannot be told from a torn write.
pub(crate) fn harm_file(cluster: &mut Cluster, broker: usize, _: usize) {
    let machine = cluster.brokers[broker].machine.clone();
    let Some(process) = cluster.brokers[broker].process.as_ref() else {
        return;
    };
    let mut logs = process.copies.values().map(|copy| &copy.log);
    let is_all_noted = logs.all(|log| {
        let status = log.status();
        status.state == ShardState::Open && status.offsets.end <= log.note().answered
    });
    let has_failed = machine.state().failures > 0;
    if has_failed || cluster.shards.iter().any(|shard| shard.harmed.is_some()) {
        return;
    }
    cluster.kill(broker, Some(Loss::Nothing), 0);
    let files = &mut machine.state().files;
    let Some(path) = pick_file(files, &mut cluster.dice) else {
        return;
    };
    let bytes = &files.inodes[files.names[&path]].cached;
    let harm = Harm::pick(&mut cluster.dice, bytes.len());
    if (path.ends_with(".log") && !is_all_noted)
        || (path.contains("/journal-") && harm.hits_last_commit(bytes))
    {
        return;
    }
    if cluster.traces {
        println!("{harm:?} in {path}");
    }
    harm.apply(files, &path);
    cluster.harm_replicas(broker);
}

impl Cluster {
    /// All replicas of a broker share its journal and its notes.
    pub(crate) fn harm_replicas(&mut self, broker: usize) {
        for shard in &mut self.shards {
            shard.harmed = shard.copy_on(broker);
        }
    }
}
