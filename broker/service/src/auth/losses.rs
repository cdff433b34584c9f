//! Tells who loses records: collects the losses of all subscriptions and groups, and writes them to the log.

pub(super) mod file;
mod groups;
mod table;

use std::time::{Duration, Instant};

use felix_admin::Loss;
use tokio::{task, time};

use super::sessions::Sessions;
pub(super) use groups::Members;
pub(super) use table::{Event, Identified, LossTable, MAX_MEMBERS, merge};

/// Time between two looks at the subscriptions. Each takes the lock of a shard for each subscription to a memory stream.
const TICK: Duration = Duration::from_secs(5);
/// So a crowd writes one line a second at most. The largest losses come first.
const LINES_PER_TICK: usize = 5;
/// The log gets no later lines, so it then gets more of them.
const LINES_AT_STOP: usize = 100;

/// Logs what is left, and stores the table, when the task is dropped.
struct Logger<'a>(&'a Sessions);

/// Runs until the broker stops.
pub(crate) async fn watch(sessions: &Sessions) {
    let _logger = Logger(sessions);
    loop {
        time::sleep(TICK).await;
        let mut members = Members::new();
        for session in sessions.all() {
            session.collect_losses(&mut members);
            task::consume_budget().await;
        }
        collect_of_groups(sessions, &members);
        let due = sessions.losses.lock().take_due(Instant::now(), LINES_PER_TICK);
        due.into_iter().for_each(log);
    }
}

/// Enters the losses of the groups into the table.
pub(super) fn collect_of_groups(sessions: &Sessions, members: &Members) {
    if let Some(catalogue) = sessions.catalogue.upgrade() {
        let events = groups::collect(catalogue.streams(), members);
        sessions.losses.lock().record_groups(&events, Instant::now());
    }
}

impl Drop for Logger<'_> {
    fn drop(&mut self) {
        let mut members = Members::new();
        self.0
            .all()
            .for_each(|session| session.collect_losses(&mut members));
        collect_of_groups(self.0, &members);
        let rest = self.0.losses.lock().take_unlogged(Instant::now(), LINES_AT_STOP);
        rest.into_iter().for_each(log);
        let kept = self.0.losses.lock().to_keep(Instant::now());
        file::write(&self.0.losses_file, kept);
    }
}

/// The session has cut and escaped the client's texts already.
fn log(loss: Loss) {
    let Loss {
        pod,
        who,
        address,
        agent,
        group,
        members,
        stream,
        reason,
        lost_records: records,
        ..
    } = loss;
    if let Some(address) = address {
        tracing::warn!(pod, who, %address, agent, stream, group, reason, records, "a subscriber has lost records");
    } else if let Some(group) = group {
        let members = Vec::from_iter(members).join(",");
        tracing::warn!(
            group,
            members,
            who,
            stream,
            reason,
            records,
            "a group has lost records"
        );
    } else {
        tracing::warn!(stream, reason, records, "further subscribers have lost records");
    }
}
