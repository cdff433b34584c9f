//! The condition Stalled, which says that a resource waits for a person. Pure.
//!
//! Helm and Flux read it through kstatus, and stop waiting when it is True. It exists only while Ready is False, so they never
//! disagree with `kubectl wait`.

use std::time::Duration;

use felix_crds::{Condition, ConditionStatus};
use jiff::Timestamp;

/// The type of the condition.
pub(crate) const STALLED: &str = "Stalled";

/// Time that a FelixStream or FelixBenchmark gives another resource of the same release to remove its obstacle.
pub(crate) const SAME_RELEASE: Duration = Duration::from_secs(10);

/// Whether the reason for which a resource is not ready needs a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    /// It can end by itself.
    No,
    /// It needs a person.
    Now,
    /// It needs a person if it lasts that long, because what it lacks may be applied a moment later. Stalled is Unknown meanwhile.
    After(Duration),
}

/// The condition Ready, if it is False.
pub(crate) fn unready(conditions: &[Condition]) -> Option<&Condition> {
    conditions
        .iter()
        .find(|c| c.kind == "Ready" && c.status == ConditionStatus::False)
}

/// Whether Stalled is True for this generation of the spec.
pub(crate) fn is_stalled(conditions: &[Condition], generation: Option<i64>) -> bool {
    conditions.iter().any(|c| {
        c.kind == STALLED && c.status == ConditionStatus::True && Some(c.observed_generation) == generation
    })
}

/// Whether Stalled becomes True unless something changes.
pub(crate) fn is_undecided(conditions: &[Condition]) -> bool {
    conditions
        .iter()
        .any(|c| c.kind == STALLED && c.status == ConditionStatus::Unknown)
}

/// Adds or removes Stalled, which has the reason and the message of Ready. `before` are the stored conditions.
pub(crate) fn set(conditions: &mut Vec<Condition>, before: &[Condition], stall: Stall, now: &str) {
    conditions.retain(|c| c.kind != STALLED);
    let Some(ready) = unready(conditions) else { return };
    // A new spec may be the remedy, so it gets the whole time again.
    let old = before
        .iter()
        .find(|c| c.kind == STALLED && c.observed_generation == ready.observed_generation);
    let status = match stall {
        Stall::No => return,
        Stall::After(time) if !old.is_some_and(|old| has_lasted(old, time, now)) => ConditionStatus::Unknown,
        Stall::Now | Stall::After(_) => ConditionStatus::True,
    };
    let unchanged = old.filter(|old| old.status == status);
    let stalled = Condition {
        kind: STALLED.to_owned(),
        status,
        last_transition_time: unchanged.map_or(now, |old| &old.last_transition_time).to_owned(),
        ..ready.clone()
    };
    conditions.push(stalled);
}

fn has_lasted(stalled: &Condition, time: Duration, now: &str) -> bool {
    let since = stalled.last_transition_time.parse::<Timestamp>().ok();
    let both = since.zip(now.parse::<Timestamp>().ok());
    stalled.status == ConditionStatus::True || both.is_some_and(|(since, now)| now >= since + time)
}

#[cfg(test)]
mod tests {
    use felix_crds::{Finding, Reason, merge};

    use super::*;

    #[test]
    fn an_obstacle_must_last_without_a_break_and_for_one_spec() {
        use ConditionStatus::{True, Unknown};
        let later = Stall::After(SAME_RELEASE);
        let mut stored = Vec::new();
        for (second, generation, stall, expected) in [
            (0, 1, later, Some(Unknown)),
            (9, 1, later, Some(Unknown)),
            (10, 1, later, Some(True)),
            (11, 1, later, Some(True)),
            (30, 2, later, Some(Unknown)),
            (35, 2, Stall::No, None),
            (45, 2, later, Some(Unknown)),
            (46, 2, Stall::Now, Some(True)),
        ] {
            let now = format!("2026-01-01T00:00:{second:02}Z");
            let mut next = merge(
                &stored,
                &[Finding::no("Ready", Reason::NoRoom, "")],
                generation,
                &now,
            );
            set(&mut next, &stored, stall, &now);
            assert_eq!(next.get(1).map(|c| c.status), expected, "at {second} s");
            stored = next;
        }
    }
}
