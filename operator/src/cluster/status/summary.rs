//! Lets Ready and Progressing name the worst problem of the other conditions, because `kubectl get` shows only Ready. Pure.
//!
//! This never changes the status of Ready. So a cluster that serves stays ready, and `kubectl wait` still waits for a restart.

use felix_crds::{ConditionStatus, Finding};

use super::{PROGRESSING, READY, SHARDS_REPLICATED, health::AVAILABLE, membership::BROKERS_CONNECTED};
use crate::k8s::events::SEE_CONDITION;

/// These conditions come before all others, with each cause before its effects.
const WORST: [&str; 6] = [
    "StorageWritable",
    "LogsIntact",
    SHARDS_REPLICATED,
    "StorageBound",
    "BackedUp",
    "BackupVerified",
];
/// These come last. They report a risk, with which a cluster may run for years.
const MILDEST: [&str; 4] = ["TeamsIsolated", "RetentionFits", "Spread", "UdpBuffersGranted"];

/// `is_planned`: a start or a restart explains the absence of brokers. `is_restart_held`: all pods are ready, and the restart waits.
pub(super) fn name_worst_problem(findings: &mut [Finding], is_planned: bool, is_restart_held: bool) {
    let problems = findings.iter().filter(|finding| is_problem(finding, is_planned));
    let Some(worst) = problems.min_by_key(|problem| rank(problem)).cloned() else {
        return;
    };
    for finding in findings {
        let names_no_problem = match finding.reason {
            "Serving" | "Updating" | "ScalingDown" => true,
            "Starting" => is_restart_held,
            _ => false,
        };
        if finding.kind == READY && names_no_problem {
            finding.reason = reason_with_subject(&worst);
            finding.message += &format!("{SEE_CONDITION}{}", worst.kind);
        } else if finding.kind == PROGRESSING && finding.reason == "Settled" {
            finding.message = format!("the operator has nothing to do{SEE_CONDITION}{}", worst.kind);
        }
    }
}

/// A condition that is False reports a problem, unless the user has asked for that state or it passes by itself.
fn is_problem(finding: &Finding, is_planned: bool) -> bool {
    let is_expected = match (finding.kind, finding.reason) {
        // Ready already accounts for these.
        (READY | PROGRESSING | AVAILABLE | BROKERS_CONNECTED | "Recovered", _) => true,
        (_, "Unlimited" | "Moving" | "Suspended" | "Recovering" | "Restarting") => true,
        ("CaReplaced", "Pending" | "WaitingForClients" | "WaitingForBrokers") => true,
        (SHARDS_REPLICATED, _) | (_, "NoAnswer") => is_planned,
        _ => false,
    };
    finding.status == ConditionStatus::False && !is_expected
}

fn rank(problem: &Finding) -> usize {
    let among = |kinds: &[&str]| kinds.iter().position(|kind| *kind == problem.kind);
    match (among(&WORST), among(&MILDEST)) {
        (Some(place), _) => place,
        (None, None) => WORST.len(),
        (None, Some(place)) => WORST.len() + 1 + place,
    }
}

/// Without its condition, a reason such as Failed would read as if it were about the whole cluster.
fn reason_with_subject(problem: &Finding) -> &'static str {
    match (problem.kind, problem.reason) {
        ("BackedUp", "Failed") => "BackupFailed",
        ("BackedUp", "Stale") => "BackupStale",
        ("BackedUp", "Warning") => "BackupWarning",
        ("BackupVerified", "Failed") => "VerificationFailed",
        ("BackupVerified", "Warning") => "VerificationWarning",
        ("StorageBound", "Leaving") => "ClaimDeleted",
        ("StorageBound", "Differs") => "ClassDiffers",
        ("ExternalReady" | "ExternalKafkaReady", "Pending") => "ExternalPending",
        (_, reason) => reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_names_the_worst_problem_unless_it_has_one_of_its_own() {
        let serving = Finding::yes(READY, "Serving", "");
        let not_ready = |reason| Finding::no(READY, reason, "");
        let full = ("StorageWritable", "DiskFull");
        let lagging = (SHARDS_REPLICATED, "TooFewCopies");
        let shared = ("Spread", "SharedNode");
        for (ready, others, expected) in [
            (
                serving.clone(),
                [("RetentionFits", "Unlimited"), ("BackedUp", "Suspended")],
                "Serving",
            ),
            (serving.clone(), [shared, ("BackedUp", "Stale")], "BackupStale"),
            (serving.clone(), [shared, ("ANewCondition", "Broken")], "Broken"),
            (serving, [lagging, full], "DiskFull"),
            (
                not_ready("Updating"),
                [lagging, ("KafkaReady", "Restarting")],
                "Updating",
            ),
            (not_ready("Updating"), [lagging, full], "DiskFull"),
            (not_ready("ScalingDown"), [shared, full], "DiskFull"),
            (not_ready("Starting"), [shared, lagging], "Starting"),
            (not_ready("CrashLoop"), [shared, full], "CrashLoop"),
        ] {
            let mut findings = vec![ready.clone()];
            findings.extend(others.map(|(kind, reason)| Finding::no(kind, reason, "")));
            name_worst_problem(&mut findings, ready.reason == "Updating", false);
            assert_eq!((findings[0].status, findings[0].reason), (ready.status, expected));
        }
    }
}
