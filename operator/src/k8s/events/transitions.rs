//! Decides which changes of conditions become events, and which of those are warnings. Pure.

use felix_crds::{Condition, ConditionStatus, Reason};
use kube::runtime::events::EventType;

use crate::runtime::stalled::STALLED;

/// Reasons that every start goes through. They are a warning only if the condition was True before.
const TRANSIENT: [Reason; 8] = [
    Reason::Founding,
    Reason::Joining,
    Reason::NoClaim,
    Reason::NoPod,
    Reason::Pending,
    Reason::ShardsWaiting,
    Reason::Starting,
    Reason::WaitingForBrokers,
];
/// Reasons that result from a user's request.
const REQUESTED: [Reason; 11] = [
    Reason::AddingShards,
    Reason::AwaitingApproval,
    Reason::CorrectingStorage,
    Reason::Recovering,
    Reason::Restarting,
    Reason::Restoring,
    Reason::ScalingDown,
    Reason::ShuttingDown,
    Reason::Stopped,
    Reason::Suspended,
    Reason::Updating,
];
/// Reasons that follow from the absence of a broker.
const ABSENCE: [Reason; 7] = [
    Reason::BrokerAway,
    Reason::ClusterNotReady,
    Reason::NoAnswer,
    Reason::NoLeader,
    Reason::NoMajority,
    Reason::Stopping,
    Reason::TooFewCopies,
];

/// What the conditions alone do not tell.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EventContext {
    /// Whether brokers start or restart on request.
    pub(crate) is_planned: bool,
    /// Whether Ready has its reason from another condition.
    pub(crate) borrows_reason: bool,
}

/// Type, reason and note of each event.
pub(super) fn events<'a>(
    before: &[Condition],
    after: &'a [Condition],
    situation: EventContext,
) -> Vec<(EventType, String, &'a str)> {
    let are_connected = after
        .iter()
        .any(|c| c.kind == "BrokersConnected" && c.status == ConditionStatus::True);
    let mut events = Vec::new();
    // Stalled only repeats Ready.
    for new in after.iter().filter(|new| new.kind != STALLED) {
        let old = before.iter().find(|old| old.kind == new.kind);
        // A condition that is Unknown or unchanged causes no event.
        if new.status == ConditionStatus::Unknown || old.is_some_and(|old| is_same(old, new)) {
            continue;
        }
        let warns = match (new.kind.as_str(), new.known_reason()) {
            ("Progressing", _) | ("Spread", Some(Reason::Moving)) => false,
            // The other condition has warned already.
            ("Ready", _) if situation.borrows_reason => false,
            // Streams without a limit are the default, and may well be intended.
            ("RetentionFits", Some(Reason::Unlimited)) => false,
            // Each restart of a pod makes this condition Unknown for a moment.
            ("Spread", _) if situation.is_planned => false,
            // With all brokers connected, shards are electing their first leader or catching up. A disk failure has its own
            // condition.
            ("Available", Some(Reason::Degraded)) | ("ShardsReplicated", _) if are_connected => false,
            ("Available", Some(Reason::Degraded)) => true,
            _ => is_trouble(old, new, situation.is_planned),
        };
        let type_ = if warns {
            EventType::Warning
        } else {
            EventType::Normal
        };
        let mut reason = new.kind.clone();
        if !reason.ends_with(&new.reason) {
            reason += &new.reason;
        }
        events.push((type_, reason, new.message.as_str()));
    }
    events
}

/// With the reason ApiRefused, another message is another refusal.
fn is_same(old: &Condition, new: &Condition) -> bool {
    old.status == new.status
        && old.reason == new.reason
        && (!new.has_reason(Reason::ApiRefused) || old.message == new.message)
}

fn is_trouble(old: Option<&Condition>, new: &Condition, planned: bool) -> bool {
    let is_among = |reasons: &[Reason]| new.known_reason().is_some_and(|reason| reasons.contains(&reason));
    if new.status == ConditionStatus::True || is_among(&REQUESTED) {
        false
    } else if is_among(&TRANSIENT) {
        !planned && old.is_some_and(|old| old.status == ConditionStatus::True)
    } else {
        !(planned && is_among(&ABSENCE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses conditions like `Ready=False/Starting`.
    fn conditions(text: &str) -> Vec<Condition> {
        let condition = |text: &str| {
            let [kind, status, reason] = text.split(['=', '/']).collect::<Vec<_>>()[..] else {
                panic!("{text}")
            };
            Condition {
                kind: kind.to_owned(),
                status: serde_json::from_value(status.into()).unwrap(),
                observed_generation: 1,
                last_transition_time: String::new(),
                reason: reason.to_owned(),
                message: String::new(),
            }
        };
        text.split_whitespace().map(condition).collect()
    }

    #[test]
    fn a_borrowed_reason_does_not_warn_a_second_time() {
        let after = conditions("Ready=False/DiskFull StorageWritable=False/DiskFull");
        for (borrows_reason, of_ready) in [(true, EventType::Normal), (false, EventType::Warning)] {
            let situation = EventContext {
                borrows_reason,
                ..EventContext::default()
            };
            let types = events(&[], &after, situation)
                .into_iter()
                .map(|(type_, ..)| type_);
            assert_eq!(Vec::from_iter(types), [of_ready, EventType::Warning]);
        }
    }

    #[test]
    fn a_start_and_a_restart_are_no_warning_but_trouble_and_the_end_of_ready_are() {
        let ready = "Ready=True/Serving";
        let away = "Ready=False/BrokerAway";
        for (before, after, planned, expected) in [
            ("", "Ready=False/Starting", false, "Normal ReadyStarting"),
            (
                "",
                "StorageBound=False/Pending",
                false,
                "Normal StorageBoundPending",
            ),
            ("", "StorageBound=True/Bound", false, "Normal StorageBound"),
            (
                "",
                "Ready=False/UnknownStorageClass",
                true,
                "Warning ReadyUnknownStorageClass",
            ),
            (
                "",
                "UdpBuffersGranted=False/Clamped",
                false,
                "Warning UdpBuffersGrantedClamped",
            ),
            ("", "UdpBuffersGranted=Unknown/NoBroker", false, ""),
            (
                "",
                "Progressing=False/Settled",
                false,
                "Normal ProgressingSettled",
            ),
            ("", "Available=True/Degraded", false, "Warning AvailableDegraded"),
            (
                "",
                "ShardsReplicated=False/NoLeader",
                false,
                "Warning ShardsReplicatedNoLeader",
            ),
            (
                "BrokersConnected=True/Connected",
                "BrokersConnected=True/Connected ShardsReplicated=False/NoLeader",
                false,
                "Normal ShardsReplicatedNoLeader",
            ),
            (ready, ready, false, ""),
            (ready, "Ready=False/Starting", false, "Warning ReadyStarting"),
            (ready, "Ready=False/Updating", false, "Normal ReadyUpdating"),
            (ready, away, false, "Warning ReadyBrokerAway"),
            (ready, away, true, "Normal ReadyBrokerAway"),
            (
                ready,
                "Ready=False/ApiRefused Progressing=True/ApiRefused",
                true,
                "Warning ReadyApiRefused, Normal ProgressingApiRefused",
            ),
        ] {
            let after = conditions(after);
            let situation = EventContext {
                is_planned: planned,
                ..EventContext::default()
            };
            let published = events(&conditions(before), &after, situation);
            let published: Vec<_> = published
                .iter()
                .map(|(type_, reason, _)| format!("{type_:?} {reason}"))
                .collect();
            assert_eq!(published.join(", "), expected, "{after:?}");
        }
    }
}
