//! Edits lists of access rules, and shows them as a table. Pure.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::{Authentication, Right, Rule};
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

fn has_same_subject(one: &Rule, other: &Rule) -> bool {
    who(one) == who(other) && one.prefix == other.prefix
}

fn differs_only_in_rights(one: &Rule, other: &Rule) -> bool {
    has_same_subject(one, other) && one.consumer_groups == other.consumer_groups
}

/// A right to certain groups replaces that to all groups, because it would otherwise limit nothing.
pub(super) fn grant(rules: &mut Vec<Rule>, given: &Rule) {
    if given.consumer_groups.is_some() {
        for rule in rules.iter_mut() {
            if has_same_subject(rule, given) && rule.consumer_groups.is_none() {
                rule.may.retain(|right| *right != Right::Subscribe);
            }
        }
        rules.retain(|rule| !rule.may.is_empty());
    }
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

/// Returns whether any rule had one of these rights. With `consumer_groups`, it takes `subscribe` only for these names.
pub(super) fn revoke(rules: &mut Vec<Rule>, taken: &Rule) -> bool {
    let before = rules.clone();
    for rule in rules.iter_mut().filter(|rule| has_same_subject(rule, taken)) {
        let keeps_groups = match (&mut rule.consumer_groups, &taken.consumer_groups) {
            (_, None) => false,
            (None, Some(_)) => true,
            (Some(names), Some(gone)) => {
                if taken.may.contains(&Right::Subscribe) {
                    names.retain(|name| !gone.contains(name));
                }
                !names.is_empty()
            }
        };
        rule.may
            .retain(|right| !taken.may.contains(right) || (keeps_groups && *right == Right::Subscribe));
        if !rule.may.contains(&Right::Subscribe) {
            rule.consumer_groups = None;
        }
    }
    rules.retain(|rule| !rule.may.is_empty());
    *rules != before
}

/// A note for each issuer, and each user or group with a password, that rules name but that does not exist. The broker stores such
/// rules, because what they name may be added later.
pub(super) fn unknown_names<'a>(
    rules: impl Iterator<Item = &'a Rule>,
    spec: &Authentication,
) -> BTreeSet<String> {
    let note = |name: String, remedy: &str| {
        format!("there is no {name}, so the rules that name it match nobody; {remedy}")
    };
    let missing = |name| note(name, "correct them, or add it with `access set`");
    let unknown = |rule: &Rule| {
        let (issuer, name) = rule.user.as_ref().or(rule.group.as_ref())?.split_once(':')?;
        if issuer == felix_password::ISSUER {
            if rule.user.is_none() {
                return Some(note(
                    who(rule),
                    "users with passwords have no groups, so use --user",
                ));
            }
            let is_known = spec.users.iter().any(|user| user.name == name);
            return (!is_known).then(|| missing(who(rule)));
        }
        let is_known = spec.issuers.iter().any(|known| known.name == issuer);
        (!is_known).then(|| missing(format!("issuer {issuer}")))
    };
    rules.filter_map(unknown).collect()
}

/// Names the users, issuers and rules of `present` that `next` lacks. A rule counts if it loses any right.
pub(super) fn lost(present: &Authentication, next: &Authentication) -> Vec<String> {
    let mut lost = Vec::new();
    for user in &present.users {
        if !next.users.iter().any(|kept| kept.name == user.name) {
            lost.push(format!("the user {}", user.name));
        }
    }
    for issuer in &present.issuers {
        if !next.issuers.iter().any(|kept| kept.name == issuer.name) {
            lost.push(format!("the issuer {}", issuer.name));
        }
    }
    if present.kubernetes.is_some() && next.kubernetes.is_none() {
        lost.push("the issuer of service accounts".to_owned());
    }
    for rule in &present.access {
        let is_kept = |right| {
            let mut rules = next.access.iter();
            rules.any(|kept| differs_only_in_rights(kept, rule) && kept.may.contains(right))
        };
        if !rule.may.iter().all(is_kept) {
            let prefix = rule.prefix.as_deref().unwrap_or_default();
            lost.push(format!("rights of the {} on {prefix}*", who(rule)));
        }
    }
    lost
}

/// With `only`, it leaves out the cluster's rules that do not apply to that stream.
pub(super) fn render(
    of_cluster: &[Rule],
    of_streams: &BTreeMap<&str, &[Rule]>,
    only: Option<&str>,
) -> String {
    let row = |streams: String, rule: &Rule| {
        let mut may = table::cell(&json!(rule.may));
        if let Some(names) = &rule.consumer_groups {
            may = format!("{may} (only the groups {})", table::cell(&json!(names)));
        }
        vec![streams, who(rule), may]
    };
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
    use felix_admin::Right::{Publish, Subscribe};

    use super::*;

    fn ann(may: &[Right]) -> Rule {
        Rule {
            user: Some("company:ann".into()),
            may: may.to_vec(),
            ..Rule::default()
        }
    }

    fn spec() -> Authentication {
        let spec = json!({
            "type": "audit",
            "users": [{ "name": "bob" }],
            "issuers": [{ "name": "company", "url": "https://login.example.com", "audience": "felix" }],
            "access": [ann(&[Publish, Subscribe])],
        });
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn only_what_the_next_spec_lacks_is_lost() {
        let rule = "rights of the user company:ann on *";
        assert_eq!(
            lost(&spec(), &Authentication::default()),
            ["the user bob", "the issuer company", rule]
        );
        let mut next = spec();
        next.access = vec![ann(&[Subscribe]), ann(&[Publish])];
        assert!(lost(&spec(), &next).is_empty());
        next.access.pop();
        assert_eq!(lost(&spec(), &next), [rule]);
    }

    #[test]
    fn names_that_match_nobody_are_found() {
        let names = [
            ("user", "password:bob"),
            ("user", "password:bbo"),
            ("group", "password:bob"),
            ("group", "company:platform"),
            ("user", "compnay:ann"),
        ];
        let rules: [Rule; 5] =
            names.map(|(kind, name)| serde_json::from_value(json!({ kind: name, "may": [] })).unwrap());
        let notes = unknown_names(rules.iter(), &spec());
        let expected = [
            ("group password:bob", "use --user"),
            ("issuer compnay", "`access set`"),
            ("user password:bbo", "`access set`"),
        ];
        assert_eq!(notes.len(), expected.len(), "{notes:?}");
        for (note, (name, remedy)) in notes.iter().zip(expected) {
            assert!(note.contains(name) && note.ends_with(remedy), "{note}");
        }
    }

    #[test]
    fn subscribe_is_revoked_for_some_groups_or_for_all() {
        let limited = |may: &[Right], names: &[&str]| Rule {
            consumer_groups: Some(names.iter().map(ToString::to_string).collect()),
            ..ann(may)
        };
        let mut rules = vec![ann(&[Subscribe])];
        assert!(!revoke(&mut rules, &limited(&[Subscribe], &["payers"])));

        grant(&mut rules, &limited(&[Subscribe], &["payers"]));
        assert_eq!(rules, [limited(&[Subscribe], &["payers"])]);

        rules = vec![limited(&[Publish, Subscribe], &["payers", "mailers"])];
        assert!(revoke(&mut rules, &limited(&[Subscribe], &["payers"])));
        assert_eq!(rules, [limited(&[Publish, Subscribe], &["mailers"])]);
        for taken in [limited(&[Subscribe], &["mailers"]), ann(&[Subscribe])] {
            let mut left = rules.clone();
            assert!(revoke(&mut left, &taken));
            assert_eq!(left, [ann(&[Publish])]);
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
