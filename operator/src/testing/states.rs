//! Records statuses that reconciles have written, in `tests/waiting/states`. `dev/check/waiting` shows them to the real
//! deployment tools.

use std::{fs, path::Path, time::Duration};

use serde_json::{Value, json};

use super::clock;

/// What a tool that waits has to report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Truth {
    InProgress,
    Works,
    Failed,
}

/// The states of one kind, a line for each.
#[derive(Default)]
pub(crate) struct States(Vec<Value>);

impl States {
    /// Adds an object that no operator has seen, with the status that the API server gives it.
    pub(crate) fn add_new(&mut self, mut object: Value) {
        let mut definitions = felix_crds::definitions().into_iter();
        let definition = definitions.find(|d| object["kind"] == d.spec.names.kind).unwrap();
        let schema = json!(definition.spec.versions[0].schema);
        object["status"] = schema["openAPIV3Schema"]["properties"]["status"]["default"].clone();
        assert_eq!(object["status"]["observedGeneration"], 0);
        self.add("just applied", Truth::InProgress, &object);
    }

    /// Adds an object, without its times and messages, and checks that its conditions say the truth.
    #[track_caller]
    pub(crate) fn add(&mut self, state: &str, truth: Truth, object: &Value) {
        let mut status = json!({ "observedGeneration": object["status"]["observedGeneration"] });
        let mut conditions = object["status"]["conditions"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        for condition in &mut conditions {
            let fields = condition.as_object_mut().unwrap();
            fields.remove("lastTransitionTime");
            fields.remove("message");
        }
        let generation = &object["metadata"]["generation"];
        let holds = |kind: &str| {
            status["observedGeneration"] == *generation
                && conditions
                    .iter()
                    .any(|c| c["type"] == kind && c["status"] == "True")
        };
        assert_eq!(
            [holds("Ready"), holds("Stalled")],
            [truth == Truth::Works, truth == Truth::Failed],
            "{state}: {object:#}"
        );
        if !conditions.is_empty() {
            status["conditions"] = json!(conditions);
        }
        let mut line = json!({
            "state": state, "truth": format!("{truth:?}"),
            "object": { "kind": object["kind"], "metadata": { "generation": generation }, "status": status },
        });
        // Other crates decide whether serde_json keeps the order of keys.
        line.sort_all_objects();
        self.0.push(line);
    }

    /// Compares the states with their file, or writes it if `UPDATE` is set.
    pub(crate) fn check_file(self) {
        let kind = self.0[0]["object"]["kind"].as_str().unwrap();
        let path =
            Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../tests/waiting/states/{kind}.jsonl"));
        let text = Vec::from_iter(self.0.iter().map(Value::to_string)).join("\n") + "\n";
        if std::env::var_os("UPDATE").is_some() {
            fs::write(&path, &text).unwrap();
        }
        assert_eq!(
            fs::read_to_string(path).unwrap(),
            text,
            "run `UPDATE=1 dev/unit -p felix-operator waiting::`, and then dev/check/waiting"
        );
    }
}

/// Moves the wall clock forward.
pub(crate) fn let_pass(seconds: u64) {
    clock::catch_up(clock::now() + Duration::from_secs(seconds));
}
