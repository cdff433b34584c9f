//! Chooses from all conditions those that a person has to read, with causes before their effects. The advice is the operator's. Pure.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use crate::{
    escape,
    json::{items, text},
    plugin::{
        object::{condition, is_pod_serving, name, namespace},
        related::Found,
    },
};

/// More problems would not fit on a screen.
const MAX_SHOWN_PROBLEMS: usize = 8;

/// Ready has these words in its message if its reason is that of another condition.
const BORROWED_REASON: &str = ", but see condition ";

/// With these reasons, a condition is False by the user's choice, or while planned work goes on.
const EXPECTED_REASONS: [&str; 12] = [
    "Moving",
    "Recovering",
    "Restarting",
    "Restoring",
    "ScalingDown",
    "Starting",
    "Stopped",
    "Suspended",
    "Unlimited",
    "Updating",
    "WaitingForBrokers",
    "WaitingForClients",
];

#[derive(Serialize)]
pub(super) struct Entry {
    /// `None` if the plugin has found this itself.
    condition: Option<String>,
    reason: String,
    message: String,
    /// The FelixStreams that it is about, as `NAMESPACE/NAME`.
    streams: Vec<String>,
}

impl Entry {
    fn new(reason: &str, message: impl Into<String>) -> Self {
        Self {
            condition: None,
            reason: reason.to_owned(),
            message: message.into(),
            streams: Vec::new(),
        }
    }

    fn of(condition: &Value) -> Self {
        Self {
            condition: Some(text(&condition["type"]).to_owned()),
            ..Self::new(text(&condition["reason"]), text(&condition["message"]))
        }
    }

    fn not_reported() -> Self {
        Self::new(
            "NotReported",
            "the operator has not reported on the current spec. If that lasts, check that it runs and watches this namespace",
        )
    }

    fn render(&self) -> String {
        let subject = match self.streams.as_slice() {
            [] => String::new(),
            [one] => format!("FelixStream {one}: "),
            [first, others @ ..] => format!("FelixStream {first} and {} more: ", others.len()),
        };
        let condition = self
            .condition
            .as_ref()
            .map(|kind| format!(" ({kind})"))
            .unwrap_or_default();
        escape::text(format!("- {subject}{}{condition}: {}", self.reason, self.message)) + "\n"
    }
}

#[derive(Default)]
pub(super) struct Diagnosis {
    pub(super) problems: Vec<Entry>,
    /// Work in progress, deliberate settings, and what could not be checked.
    pub(super) notes: Vec<Entry>,
}

impl Diagnosis {
    pub(super) fn of_cluster(cluster: &Value, pods: &[Value], streams: &Found, operators: &Found) -> Self {
        let mut diagnosis = Self::default();
        diagnosis.check_freshness(cluster, pods, operators);
        diagnosis.add_conditions(cluster);
        diagnosis
            .problems
            .extend(Self::of_streams(&streams.objects).problems);
        if streams.is_partial && !items(&cluster["spec"]["teams"]).is_empty() {
            diagnosis.notes.push(Entry::new(
                "TeamsNotChecked",
                "you may not list the FelixStreams of all namespaces",
            ));
        }
        diagnosis
    }

    pub(super) fn without_cluster(streams: &[Value]) -> Self {
        let mut diagnosis = Self::of_streams(streams);
        diagnosis.notes.push(Entry::new(
            "ClusterNotChecked",
            "this covers only the namespace's FelixStreams. The cluster's owner can check the brokers, the backups and the operator",
        ));
        diagnosis
    }

    /// One fault often hits all streams, so those with the same message share an entry. Each reason is listed once before any
    /// is repeated, so that a frequent one does not push the others off the screen.
    fn of_streams(streams: &[Value]) -> Self {
        let mut groups: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for stream in streams {
            let conditions = items(&stream["status"]["conditions"]).iter();
            let failing = conditions
                .filter(|condition| condition["status"] != "True" && condition["type"] != "Stalled");
            let entries = if condition(stream, "Ready").is_null() {
                vec![Entry::not_reported()]
            } else {
                failing.map(Entry::of).collect()
            };
            for entry in entries {
                let group = groups
                    .entry((entry.condition.clone(), entry.reason.clone()))
                    .or_default()
                    .entry(entry.message.clone())
                    .or_insert(entry);
                group
                    .streams
                    .push(format!("{}/{}", namespace(stream), name(stream)));
            }
        }
        let numbered = groups
            .into_values()
            .flat_map(|of_reason| of_reason.into_values().enumerate());
        let mut problems = Vec::from_iter(numbered);
        problems.sort_by_key(|(repetition, _)| *repetition);
        Self {
            problems: problems.into_iter().map(|(_, entry)| entry).collect(),
            notes: Vec::new(),
        }
    }

    /// The conditions keep their last values when the operator stops.
    fn check_freshness(&mut self, cluster: &Value, pods: &[Value], operators: &Found) {
        match operators.objects.first() {
            Some(_) if operators.objects.iter().any(is_pod_serving) => {}
            Some(pod) => {
                let message = format!(
                    "no pod of the operator is ready, so this status may be outdated. See why: kubectl describe pod {} --namespace {}",
                    name(pod),
                    namespace(pod)
                );
                self.problems.push(Entry::new("OperatorDown", message));
            }
            None if operators.is_partial => {
                let message = "this namespace has no pod of the operator, and you may not list those of all namespaces. If none runs, this status may be outdated";
                self.notes.push(Entry::new("OperatorNotChecked", message));
            }
            None => {
                let message = "no pod of an operator watches this namespace, so this status may be outdated. Start the operator, or add the namespace to the chart's watchNamespaces";
                self.problems.push(Entry::new("NoOperator", message));
            }
        }
        let ready = condition(cluster, "Ready");
        let serving = pods.iter().filter(|pod| is_pod_serving(pod)).count() as u64;
        let wanted = cluster["spec"]["replicas"].as_u64().unwrap_or(1);
        if ready.is_null() {
            self.problems.push(Entry::not_reported());
        } else if ready["status"] == "True" && serving < wanted {
            let message = format!(
                "only {serving} of {wanted} brokers are ready, which the operator has not reported yet. kubectl describe pod says why"
            );
            self.problems.push(Entry::new("BrokersNotReady", message));
        }
    }

    fn add_conditions(&mut self, cluster: &Value) {
        let mut conditions = Vec::from_iter(items(&cluster["status"]["conditions"]));
        // These three sum up the others, and often repeat their messages.
        conditions.sort_by_key(|condition| {
            ["Ready", "Available", "Progressing"]
                .iter()
                .position(|kind| condition["type"] == *kind)
        });
        let is_planned = matches!(
            text(&condition(cluster, "Available")["reason"]),
            "Starting" | "Restarting"
        );
        let mut unknown = Vec::new();
        for condition in conditions {
            let [kind, status, reason] = ["type", "status", "reason"].map(|field| text(&condition[field]));
            let is_problem = match (kind, status, reason) {
                ("Ready", "True", _)
                | ("Stalled", _, _)
                | ("Progressing", _, "Settled")
                | (_, "Unknown", "Skipped" | "NotVerifiedYet") => {
                    continue;
                }
                ("Ready", _, _) if text(&condition["message"]).contains(BORROWED_REASON) => continue,
                ("Progressing", _, _)
                | ("Replacing" | "Leftovers", "True", _)
                | ("CaReplaced", _, "Pending") => false,
                ("BrokersConnected" | "ShardsReplicated", "False", _) | (_, _, "NoAnswer") => !is_planned,
                (_, "False", _) => !EXPECTED_REASONS.contains(&reason),
                (_, _, "Degraded") => true,
                (_, "True", _) => continue,
                _ => {
                    unknown.push(format!("{kind} ({reason})"));
                    continue;
                }
            };
            self.add(Entry::of(condition), is_problem);
        }
        // If Ready is still listed, it has a cause of its own, such as a pod that cannot start.
        self.problems
            .sort_by_key(|entry| entry.condition.as_ref().map(|kind| kind != "Ready"));
        if !unknown.is_empty() {
            self.notes.push(Entry::new("Unknown", unknown.join(", ")));
        }
    }

    /// Leaves out an entry whose message is shown already. A note never hides a problem.
    fn add(&mut self, entry: Entry, is_problem: bool) {
        let message = entry.message.as_str();
        let has_it = |entries: &[Entry]| {
            entries
                .iter()
                .any(|shown| shown.message.contains(message) || message.ends_with(&shown.message))
        };
        if has_it(&self.problems) {
            return;
        }
        if is_problem {
            self.problems.push(entry);
        } else if !has_it(&self.notes) {
            self.notes.push(entry);
        }
    }

    pub(super) fn render(&self) -> String {
        let mut lines = String::from(if self.problems.is_empty() {
            "No problems found.\n"
        } else {
            "Problems:\n"
        });
        lines.extend(self.problems.iter().take(MAX_SHOWN_PROBLEMS).map(Entry::render));
        if self.problems.len() > MAX_SHOWN_PROBLEMS {
            lines += &format!(
                "- and {} more, which --json shows\n",
                self.problems.len() - MAX_SHOWN_PROBLEMS
            );
        }
        if !self.notes.is_empty() {
            lines += "\nNotes:\n";
            lines.extend(self.notes.iter().map(Entry::render));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const READY: [&str; 4] = ["Ready", "True", "Serving", "clients connect"];

    fn object(conditions: &[[&str; 4]]) -> Value {
        let conditions = conditions.iter().map(|[kind, status, reason, message]| {
            json!({ "type": kind, "status": status, "reason": reason, "message": message })
        });
        json!({ "metadata": { "name": "a", "namespace": "shop" }, "status": { "conditions": Vec::from_iter(conditions) } })
    }

    fn screen(conditions: &[[&str; 4]]) -> String {
        let mut diagnosis = Diagnosis::default();
        diagnosis.add_conditions(&object(conditions));
        diagnosis.render()
    }

    #[test]
    fn the_cause_comes_first_and_is_said_once() {
        let conditions = [
            [
                "Ready",
                "False",
                "DiskFull",
                "a restart waits, but see condition StorageWritable",
            ],
            ["Available", "False", "Down", "no shard serves: free space"],
            ["Progressing", "True", "Restarting", "0 of 3 restarted"],
            ["StorageWritable", "False", "DiskFull", "free space"],
            ["RetentionFits", "False", "Unlimited", "no limit"],
            ["LogsIntact", "True", "Intact", "all is well"],
        ];
        let expected = "Problems:\n- DiskFull (StorageWritable): free space\n\n\
                        Notes:\n- Unlimited (RetentionFits): no limit\n- Restarting (Progressing): 0 of 3 restarted\n";
        assert_eq!(screen(&conditions), expected);
        let without_pod = [
            ["StorageBound", "False", "Pending", "no volume"],
            ["Ready", "False", "NoPod", "a quota"],
        ];
        assert!(screen(&without_pod).starts_with("Problems:\n- NoPod"));
    }

    #[test]
    fn bad_news_is_found_in_any_condition() {
        assert_eq!(
            screen(&[READY, ["Progressing", "False", "Settled", "done"]]),
            "No problems found.\n"
        );
        for bad in [
            ["StorageBound", "False", "CannotGrow", "x"],
            ["Available", "True", "Degraded", "x"],
            ["UdpBuffersGranted", "Unknown", "NoAnswer", "x"],
            ["OfALaterRelease", "False", "Anything", "x"],
        ] {
            assert!(screen(&[READY, bad]).starts_with("Problems:"), "{bad:?}");
        }
    }

    #[test]
    fn what_a_team_has_left_behind_is_noted() {
        assert_eq!(
            screen(&[READY, ["Leftovers", "True", "TeamLeft", "delete it"]]),
            "No problems found.\n\nNotes:\n- TeamLeft (Leftovers): delete it\n"
        );
    }

    #[test]
    fn a_missing_broker_is_no_problem_during_a_restart() {
        let lagging = ["ShardsReplicated", "False", "TooFewCopies", "x"];
        for (health, begin) in [("Restarting", "No problems"), ("Healthy", "Problems")] {
            assert!(screen(&[["Available", "True", health, "y"], lagging]).starts_with(begin));
        }
    }

    #[test]
    fn a_status_that_nobody_updates_is_not_trusted() {
        let diagnosis = Diagnosis::of_cluster(&object(&[READY]), &[], &Found::default(), &Found::default());
        let reasons = Vec::from_iter(diagnosis.problems.iter().map(|entry| entry.reason.as_str()));
        assert_eq!(reasons, ["NoOperator", "BrokersNotReady"]);
    }

    #[test]
    fn no_stream_gets_the_message_of_another_and_each_reason_comes_early() {
        let streams = [
            ("OverBudget", "disk"),
            ("OverBudget", "shards"),
            ("Refused", "class"),
        ]
        .map(|(reason, message)| object(&[["Ready", "False", reason, message]]));
        let problems = Diagnosis::of_streams(&streams).problems;
        let messages = Vec::from_iter(problems.iter().map(|entry| entry.message.as_str()));
        assert_eq!(messages, ["disk", "class", "shards"]);
    }

    #[test]
    fn a_thousand_failing_streams_fit_on_a_screen() {
        let streams =
            (0..1000).map(|number| object(&[["Ready", "False", &format!("R{}", number % 20), "x"]]));
        let screen = Diagnosis::of_streams(&Vec::from_iter(streams)).render();
        assert!(
            screen.contains("- FelixStream shop/a and 49 more: R0 (Ready): x\n"),
            "{screen}"
        );
        assert!(
            screen.ends_with("- and 12 more, which --json shows\n"),
            "{screen}"
        );
    }
}
