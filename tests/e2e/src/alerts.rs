//! Evaluates the expressions of the chart's alerts in a Prometheus.

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{Prometheus, QUICK, chart_dir, poll};

/// Waits until the expression of an alert has a result, or has none. The alert's `for` duration is ignored.
///
/// # Errors
/// If there is no such alert, or after a minute.
pub async fn await_alert(prometheus: &Prometheus<'_>, name: &str, active: bool) -> Result<()> {
    let expression = &alert_expression(name)?;
    let what = format!("alert {name} is {}", if active { "active" } else { "silent" });
    poll(&what, QUICK, async || {
        Ok((prometheus.query(expression).await?.is_empty() != active).then_some(()))
    })
    .await
}

/// The expression of one of the chart's alerts.
///
/// # Errors
/// If there is no such alert.
pub fn alert_expression(name: &str) -> Result<String> {
    let file: Value = serde_yaml::from_str(&std::fs::read_to_string(chart_dir().join("alerts.yaml"))?)?;
    let mut rules = file["groups"][0]["rules"].as_array().into_iter().flatten();
    let rule = rules.find(|rule| rule["alert"] == name);
    rule.and_then(|rule| rule["expr"].as_str())
        .map(str::to_owned)
        .with_context(|| format!("the chart has no alert {name}"))
}
