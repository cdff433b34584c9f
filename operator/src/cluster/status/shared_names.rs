//! The condition TeamsIsolated: whether a team shares a group or a named subscription with another namespace. Pure.

use felix_admin::{SharedName, TeamsResponse};
use felix_crds::{Finding, Reason};

const TEAMS_ISOLATED: &str = "TeamsIsolated";
/// How many names a message lists.
const MAX_LISTED: usize = 5;

/// `None` without teams, and while no broker responds.
pub(super) fn finding(teams: Option<&TeamsResponse>) -> Option<Finding> {
    let teams = teams.filter(|teams| !teams.spec.teams.is_empty())?;
    let Some(shared) = &teams.shared_names else {
        let message = "all readers of a stream share the names without a team's prefix, until spec.holdFormatsAt is 0.7.0 or later, or removed";
        return Some(Finding::unknown(TEAMS_ISOLATED, Reason::NotUpgraded, message));
    };
    if shared.is_empty() {
        let message = "no team has used a group or a named subscription together with another namespace";
        return Some(Finding::yes(TEAMS_ISOLATED, Reason::NoSharedNames, message));
    }
    let mut listed = Vec::from_iter(shared.iter().take(MAX_LISTED).map(describe));
    if shared.len() > MAX_LISTED {
        listed.push("and more".to_owned());
    }
    let message = format!(
        "several namespaces take each other's records in these groups or named subscriptions: {}. Let all but one of them begin the name \
         with their namespace and a dot, and then run `kubectl felix groups reserve STREAM NAME --for NAMESPACE`",
        listed.join("; ")
    );
    Some(Finding::no(TEAMS_ISOLATED, Reason::SharedNames, message))
}

fn describe(shared: &SharedName) -> String {
    format!(
        "{} on {} ({})",
        shared.name.escape_debug(),
        shared.stream,
        shared.namespaces.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn finding_for(teams: &Value, shared_names: &Value) -> Option<Finding> {
        let response =
            json!({ "catalogueVersion": 1, "spec": { "teams": teams }, "sharedNames": shared_names });
        finding(Some(&serde_json::from_value(response).unwrap()))
    }

    #[test]
    fn the_condition_names_what_is_shared_and_claims_nothing_of_older_brokers() {
        let teams = json!({ "shop": { "budget": {}, "defaultMaxBytes": 1 } });
        assert!(finding_for(&json!({}), &Value::Null).is_none());
        assert_eq!(
            finding_for(&teams, &Value::Null).unwrap().reason,
            Reason::NotUpgraded
        );
        assert_eq!(
            finding_for(&teams, &json!([])).unwrap().reason,
            Reason::NoSharedNames
        );
        let shared = json!([{ "stream": "orders", "name": "billing", "namespaces": ["felix", "shop"] }]);
        let finding = finding_for(&teams, &shared).unwrap();
        assert_eq!(finding.reason, Reason::SharedNames);
        assert!(finding.message.contains("billing on orders (felix, shop)"));
    }
}
