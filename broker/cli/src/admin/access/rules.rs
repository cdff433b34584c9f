//! Edits lists of access rules, and shows them as a table. Pure.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::{Authentication, Rule};
use serde_json::json;

use crate::table;

/// Whom a rule names, in the words of the flags.
pub(super) fn who(rule: &Rule) -> String {
    let names = [
        ("user", &rule.user),
        ("group", &rule.group),
        ("account", &rule.service_account),
    ];
    let named = names
        .into_iter()
        .find_map(|(kind, name)| Some(format!("{kind} {}", name.as_ref()?)));
    named.unwrap_or_default()
}

fn differs_only_in_rights(one: &Rule, other: &Rule) -> bool {
    who(one) == who(other) && one.prefix == other.prefix
}

pub(super) fn grant(rules: &mut Vec<Rule>, given: &Rule) {
    for right in &given.may {
        match rules.iter_mut().find(|rule| differs_only_in_rights(rule, given)) {
            Some(rule) if rule.may.contains(right) => {}
            Some(rule) => rule.may.push(right.clone()),
            None => rules.push(Rule {
                may: vec![right.clone()],
                ..given.clone()
            }),
        }
    }
}

/// Returns whether any rule had one of these rights.
pub(super) fn revoke(rules: &mut Vec<Rule>, taken: &Rule) -> bool {
    let before = rules.clone();
    for rule in rules
        .iter_mut()
        .filter(|rule| differs_only_in_rights(rule, taken))
    {
        rule.may.retain(|right| !taken.may.contains(right));
    }
    rules.retain(|rule| !rule.may.is_empty());
    *rules != before
}

/// The broker stores the rules of a stream whatever their issuer, because that may be added later.
pub(super) fn unknown_issuers<'a>(
    rules: impl Iterator<Item = &'a Rule>,
    spec: &Authentication,
) -> BTreeSet<&'a str> {
    let is_known = |name: &str| name == "password" || spec.issuers.iter().any(|issuer| issuer.name == name);
    let named = rules.filter_map(|rule| rule.user.as_ref().or(rule.group.as_ref())?.split_once(':'));
    named
        .map(|(issuer, _)| issuer)
        .filter(|issuer| !is_known(issuer))
        .collect()
}

/// With `only`, it leaves out the cluster's rules that do not apply to that stream.
pub(super) fn render(
    of_cluster: &[Rule],
    of_streams: &BTreeMap<&str, &[Rule]>,
    only: Option<&str>,
) -> String {
    let row = |streams: String, rule: &Rule| vec![streams, who(rule), table::cell(&json!(rule.may))];
    let mut rows = Vec::new();
    for rule in of_cluster {
        let prefix = rule.prefix.as_deref().unwrap_or_default();
        if only.is_none_or(|stream| stream.starts_with(prefix)) {
            rows.push(row(format!("{prefix}*"), rule));
        }
    }
    for (&stream, rules) in of_streams {
        rows.extend(rules.iter().map(|rule| row(stream.to_owned(), rule)));
    }
    if rows.is_empty() {
        return "no rules\n".to_owned();
    }
    table::render(&["STREAM", "WHO", "MAY"], rows.into_iter())
}

#[cfg(test)]
mod tests {
    use felix_admin::Right::{self, Publish, Subscribe};

    use super::*;

    fn ann(may: &[Right]) -> Rule {
        Rule {
            user: Some("company:ann".into()),
            may: may.to_vec(),
            ..Rule::default()
        }
    }

    #[test]
    fn a_right_is_granted_once_and_revoked_from_each_rule_that_has_it() {
        let other = Rule {
            prefix: Some("shop-".into()),
            ..ann(&[Publish])
        };
        let mut rules = vec![other.clone()];
        grant(&mut rules, &ann(&[Publish, Subscribe, Publish]));
        assert_eq!(rules[1..], [ann(&[Publish, Subscribe])]);
        rules.push(ann(&[Publish]));
        assert!(revoke(&mut rules, &ann(&[Publish])));
        assert!(!revoke(&mut rules, &ann(&[Publish])));
        assert_eq!(rules, [other, ann(&[Subscribe])]);
    }
}
