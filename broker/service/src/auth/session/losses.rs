//! Enters the records that a session's client loses into the broker's table of losses.

use std::time::Instant;

use felix_wire::{StreamName, SubscriptionName};

use super::{Grant, Session, Token};
use crate::auth::{
    losses::{Event, Identified, MAX_MEMBERS, Members},
    report::Detail,
};

impl Grant {
    /// The name of its group or named subscription.
    pub(crate) fn group(&self) -> Option<SubscriptionName> {
        self.session.state.lock().open.get(&self.id)?.group.clone()
    }
}

impl Session {
    /// The client has lost this number of further records, in the subscription with this `name`. 0 is ignored.
    pub(crate) fn record_loss(
        &self,
        stream: &StreamName,
        name: Option<&SubscriptionName>,
        reason: &'static str,
        records: u64,
    ) {
        if records == 0 {
            return;
        }
        let mut state = self.state.lock();
        state.lost_records += records;
        let event = Event {
            client: self.identify(&state.token),
            stream: stream.as_str(),
            name: name.map(SubscriptionName::as_str),
            reason,
            records,
            records_of_connection: state.lost_records,
        };
        drop(state);
        self.sessions.losses.lock().record(event, Instant::now());
    }

    /// Records what its subscriptions have dropped since the last call. Their own tasks cannot, because they sleep while the client
    /// reads nothing. Also adds the client to the `members` of its groups.
    pub(in crate::auth) fn collect_losses(&self, members: &mut Members) {
        let mut drops = Vec::new();
        let state = self.state.lock();
        for open in state.open.values() {
            if let Some(group) = &open.group {
                let known = members.entry((open.stream.clone(), group.clone())).or_default();
                let client = self.identify(&state.token);
                if known.len() < MAX_MEMBERS && known.iter().all(|other| other.key() != client.key()) {
                    known.push(client);
                }
            }
            if let Some(Detail::Subscription(progress)) = &open.detail
                && let Some(attached) = progress.attached.upgrade()
                && let records @ 1.. = attached.take_dropped()
            {
                drops.push((open.stream.clone(), attached.policy, records));
            }
        }
        drop(state);
        for (stream, policy, records) in drops {
            self.record_loss(&stream, None, policy.as_str(), records);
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
                .or_else(|| named.map(|(_, pod)| pod))
                .map(str::to_owned),
            who: subject.who,
            address: subject.address,
            agent: named.map_or(subject.agent, |(agent, _)| agent).to_owned(),
        }
    }
}
