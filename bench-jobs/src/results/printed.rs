//! Reads the JSON object that a run prints. Pure.

use anyhow::Context;
use serde_json::Value;

/// The last line of an output that is a JSON object.
pub(crate) fn last_object(output: &str) -> anyhow::Result<Value> {
    let mut lines = output.lines().rev();
    let object = lines.find_map(|line| serde_json::from_str(line).ok().filter(Value::is_object));
    object.context("no line of it is a JSON object")
}

/// What a reader should know before trusting the figures of a run.
pub(crate) fn warnings(object: &Value) -> impl Iterator<Item = String> {
    let warnings = object["warnings"].as_array().into_iter().flatten();
    warnings.filter_map(Value::as_str).map(String::from)
}
