//! Enters the records that a session's client loses into the broker's table of losses.

use std::time::Instant;

use felix_wire::StreamName;

use super::{Session, Token};
use crate::auth::{
    losses::{Event, Identified},
    report::Detail,
};

impl Session {
    /// The client has lost this number of further records. 0 is ignored.
    pub(crate) fn record_loss(&self, stream: &StreamName, reason: &'static str, records: u64) {
        if records == 0 {
            return;
        }
        let mut state = self.state.lock();
        state.lost_records += records;
        let event = Event {
            client: self.identify(&state.token),
            stream: stream.as_str(),
            reason,
            records,
            records_of_connection: state.lost_records,
        };
        drop(state);
        self.sessions.losses.lock().record(event, Instant::now());
    }

    /// Records what its subscriptions have dropped since the last call. Their own tasks cannot, because they sleep while the client
    /// reads nothing.
    pub(in crate::auth) fn collect_drops(&self) {
        let mut drops = Vec::new();
        for open in self.state.lock().open.values() {
            if let Some(Detail::Subscription(progress)) = &open.detail
                && let Some(attached) = progress.attached.upgrade()
                && let records @ 1.. = attached.take_dropped()
            {
                drops.push((open.stream.clone(), attached.policy, records));
            }
        }
        for (stream, policy, records) in drops {
            self.record_loss(&stream, policy.as_str(), records);
        }
    }

    pub(super) fn identify(&self, token: &Token) -> Identified {
        let subject = self.subject(token);
        // Felix's clients end their agent like this.
        let named = subject
            .agent
            .strip_suffix(')')
            .and_then(|agent| agent.rsplit_once(" (pod "));
        Identified {
            pod: token
                .checked
                .pod()
                .or(named.map(|(_, pod)| pod))
                .map(str::to_owned),
            who: subject.who,
            address: subject.address,
            agent: named.map_or(subject.agent, |(agent, _)| agent).to_owned(),
        }
    }
}
