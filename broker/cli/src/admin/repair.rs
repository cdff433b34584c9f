//! `felix groups retry`, `dead-letter` and `skip`: change one job of a group.

use felix_admin::RepairAction;
use serde_json::json;

use super::groups::{explain, fetch};
use crate::{
    command::{Options, RepairJob},
    connection::Connection,
    exit::Failure,
    output,
};

pub(crate) async fn run(flags: &RepairJob, connection: &Connection, options: Options) -> Result<(), Failure> {
    let RepairJob { action, job, .. } = flags;
    let (stream, name) = (&job.stream, &job.name);
    let request = felix_admin::RepairJob {
        action: *action,
        shard: job.shard,
        offset: job.offset,
        reason: flags.reason.clone(),
    };
    let api = connection.admin(options)?;
    fetch(&api, stream, options).await?;
    let repaired = api.repair_job(stream, name, &request).await;
    repaired.map_err(|error| explain(error, stream, name))?;
    let line = match action {
        RepairAction::Retry => format!("the group {name} tries {job} again now"),
        RepairAction::DeadLetter => format!("{job} is now a dead letter of the group {name}"),
        RepairAction::Skip => format!("the group {name} has skipped {job}"),
    };
    let shard = job.shard.unwrap_or(0);
    let json =
        json!({ "stream": stream, "name": name, "shard": shard, "offset": job.offset, "action": action });
    output::result(&line, &json, options.json).await
}
