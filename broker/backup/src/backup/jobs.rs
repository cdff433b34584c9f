//! Reads the unfinished jobs of a group from the brokers.

use std::collections::BTreeMap;

use felix_admin::{Client, Group, GroupKind, MAX_RESTORED_RANGES, UnfinishedJobs};

use crate::Error;

/// The jobs by shard. A shard is left out if the group's position there says all.
pub(super) async fn read(
    admin: &Client,
    stream: &str,
    group: &Group,
) -> Result<BTreeMap<usize, UnfinishedJobs>, Error> {
    let mut shards = BTreeMap::new();
    if group.kind == GroupKind::Kafka {
        return Ok(shards);
    }
    for part in group
        .shards
        .iter()
        .filter(|part| part.lag > 0 || part.postponed > 0)
    {
        let jobs = match read_shard(admin, stream, group, part.shard).await {
            Ok(jobs) => jobs,
            // The group was deleted just now.
            Err(error) if error.is_missing() => continue,
            Err(error) => return Err(error.into()),
        };
        shards.insert(part.shard, jobs);
    }
    Ok(shards)
}

/// The group goes on between the pages. That does no harm, because each page is right about its own offsets. But the pages of an
/// ordered group would not agree about the order of a key, so only its first one counts.
async fn read_shard(
    admin: &Client,
    stream: &str,
    group: &Group,
    number: usize,
) -> Result<UnfinishedJobs, felix_admin::Error> {
    let name = &group.name;
    let mut jobs = admin.unfinished_jobs(stream, name, number, 0).await?;
    while jobs.is_partial && group.kind != GroupKind::Ordered && jobs.ranges() < MAX_RESTORED_RANGES {
        let page = admin.unfinished_jobs(stream, name, number, jobs.end).await?;
        jobs.append(page);
    }
    Ok(jobs)
}
