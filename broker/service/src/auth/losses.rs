//! Tells who loses records: collects the drops of all subscriptions, and writes them to the log.

mod table;

use std::time::{Duration, Instant};

use felix_admin::Loss;
use tokio::{task, time};

use super::sessions::Sessions;
pub(super) use table::{Event, Identified, LossTable, merge};

/// Time between two looks at the subscriptions. Each takes the lock of a shard for each subscription to a memory stream.
const TICK: Duration = Duration::from_secs(5);
/// So a crowd writes one line a second at most. The largest losses come first.
const LINES_PER_TICK: usize = 5;
/// The table ends with the process, so the log then gets more of it.
const LINES_AT_STOP: usize = 100;

/// Logs what is left when the task is dropped.
struct Logger<'a>(&'a Sessions);

/// Runs until the broker stops.
pub(crate) async fn watch(sessions: &Sessions) {
    let _logger = Logger(sessions);
    loop {
        time::sleep(TICK).await;
        for session in sessions.all() {
            session.collect_drops();
            task::consume_budget().await;
        }
        let due = sessions.losses.lock().take_due(Instant::now(), LINES_PER_TICK);
        due.into_iter().for_each(log);
    }
}

impl Drop for Logger<'_> {
    fn drop(&mut self) {
        self.0.all().for_each(|session| session.collect_drops());
        let rest = self.0.losses.lock().take_unlogged(Instant::now(), LINES_AT_STOP);
        rest.into_iter().for_each(log);
    }
}

/// The session has cut and escaped the client's texts already.
fn log(loss: Loss) {
    let Loss {
        pod,
        who,
        address,
        agent,
        stream,
        reason,
        lost_records: records,
        ..
    } = loss;
    if let Some(address) = address {
        tracing::warn!(pod, who, %address, agent, stream, reason, records, "a subscriber has lost records");
    } else {
        tracing::warn!(stream, reason, records, "further subscribers have lost records");
    }
}
