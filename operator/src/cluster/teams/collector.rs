//! Decides which consumer groups each team is told of, and which ones a team may have left behind. Pure.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use felix_admin::{ClientList, Group, GroupKind, GroupList, KAFKA_GROUP_PREFIX, Loss, Stream};
use serde::Serialize;
use serde_json::json;

use super::losses;

/// Maximum number of groups in a team's report. The annotations of an object are limited to 256 KiB.
const MAX_REPORTED: usize = 100;
/// Maximum number of abandoned groups whose names are kept.
const MAX_ABANDONED: usize = 10;

/// The groups that lag and have no member, and whose prefix is that of a team that has left.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbandonedGroups {
    /// The number of all of them.
    pub(crate) count: usize,
    /// The stream and the name of the first ones.
    pub(crate) first: Vec<(String, String)>,
}

/// What tells the prefix of a namespace from another name with a dot.
#[derive(Default)]
pub(super) struct KnownNamespaces {
    /// That of the cluster.
    pub(super) home: String,
    /// All that exist.
    pub(super) existing: BTreeSet<String>,
    /// Those that a rule of the cluster names.
    pub(super) with_rule: BTreeSet<String>,
    /// Those that have streams as a team, or have had them.
    pub(super) with_streams: BTreeSet<String>,
}

/// The namespace in the `serviceAccount` of a rule.
pub(super) fn namespace_of(account: Option<&str>) -> Option<&str> {
    account?.split_once('/').map(|(namespace, _)| namespace)
}

/// The groups of a cluster, as far as they have been read.
pub(super) struct GroupCollector {
    namespaces: KnownNamespaces,
    teams: BTreeMap<String, TeamGroups>,
    pub(super) abandoned: AbandonedGroups,
    /// Whether the groups of all streams could be read.
    pub(super) is_complete: bool,
    /// See [`ClientList::missing_brokers`].
    missing_brokers: Option<usize>,
}

#[derive(Default)]
struct TeamGroups {
    count: usize,
    /// Those that lag most.
    rows: Vec<Row>,
    /// `None` unless a broker has said who loses records.
    losses: Option<Vec<Loss>>,
}

/// What a team learns of a group. `kubectl felix groups` reads these fields.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    stream: String,
    name: String,
    kind: GroupKind,
    member_count: usize,
    lag: u64,
    unacknowledged: u64,
    highest_attempt: u32,
    postponed: u64,
}

impl GroupCollector {
    pub(super) fn new(namespaces: KnownNamespaces, teams: &[String]) -> Self {
        let without_groups = |team: &String| (team.clone(), TeamGroups::default());
        Self {
            namespaces,
            teams: teams.iter().map(without_groups).collect(),
            abandoned: AbandonedGroups::default(),
            is_complete: true,
            missing_brokers: None,
        }
    }

    /// A group belongs to its recorded users. Without a record, it belongs to the namespace whose prefix it has, and otherwise to the
    /// team of its stream.
    pub(super) fn add(&mut self, stream: &Stream, list: &GroupList) {
        let of_stream = stream.spec.team.as_deref();
        let is_locked = of_stream.is_some_and(|team| !self.teams.contains_key(team));
        for group in &list.groups {
            let id = group.name.strip_prefix(KAFKA_GROUP_PREFIX).unwrap_or(&group.name);
            let prefix = id.split_once('.').map(|(prefix, _)| prefix);
            let known = prefix.filter(|name| self.is_namespace(stream, name));
            let record = list.group_names.names.get(&group.name);
            let mut users = BTreeSet::new();
            users.extend(
                record
                    .iter()
                    .flat_map(|record| &record.namespaces)
                    .map(String::as_str),
            );
            if record.is_none_or(|record| record.is_old) {
                users.extend(known.or(of_stream));
            }
            for user in users {
                if let Some(team) = self.teams.get_mut(user) {
                    team.add(stream, group);
                }
            }
            // The groups of a locked stream are deleted with it.
            let is_idle = group.members.is_empty() && group.lag > 0;
            if is_idle && !is_locked && known.is_some_and(|name| self.has_left(stream, name)) {
                self.abandoned.count += 1;
                self.abandoned
                    .first
                    .push((stream.name.clone(), group.name.clone()));
                self.abandoned.first.truncate(MAX_ABANDONED);
            }
        }
    }

    pub(super) fn add_losses(&mut self, clients: &ClientList, streams: &[Stream]) {
        self.missing_brokers = clients.missing_brokers;
        for (name, team) in &mut self.teams {
            team.losses = clients
                .losses
                .as_deref()
                .map(|all| losses::of_team(name, all, streams));
        }
    }

    fn is_namespace(&self, stream: &Stream, prefix: &str) -> bool {
        prefix == self.namespaces.home
            || self.teams.contains_key(prefix)
            || self.namespaces.with_streams.contains(prefix)
            || self.has_rule(stream, prefix)
    }

    /// A namespace that is no team can still read while it exists and a rule names it. The rules of a deleted one usually stay.
    fn has_left(&self, stream: &Stream, namespace: &str) -> bool {
        let can_read = self.namespaces.existing.contains(namespace) && self.has_rule(stream, namespace);
        namespace != self.namespaces.home && !self.teams.contains_key(namespace) && !can_read
    }

    fn has_rule(&self, stream: &Stream, namespace: &str) -> bool {
        let mut rules = stream.spec.access.iter().flatten();
        self.namespaces.with_rule.contains(namespace)
            || rules.any(|rule| namespace_of(rule.service_account.as_deref()) == Some(namespace))
    }

    /// A team's report as JSON.
    pub(super) fn report(&self, team: &str) -> String {
        let groups = self.teams.get(team);
        let rows = groups.map_or(&[][..], |groups| &groups.rows);
        let report = json!({
            "complete": self.is_complete,
            "count": groups.map_or(0, |groups| groups.count),
            "groups": rows,
            "losses": groups.map(|groups| &groups.losses),
            "missingBrokers": self.missing_brokers,
        });
        report.to_string()
    }
}

impl TeamGroups {
    fn add(&mut self, stream: &Stream, group: &Group) {
        self.count += 1;
        self.rows.push(Row {
            stream: stream.name.clone(),
            name: group.name.clone(),
            kind: group.kind,
            member_count: group.members.len(),
            lag: group.lag,
            unacknowledged: group.unacknowledged,
            highest_attempt: group.highest_attempt,
            postponed: group.postponed,
        });
        self.rows.sort_by_key(|row| Reverse(row.lag));
        self.rows.truncate(MAX_REPORTED);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// `gone` and `former` have locked streams, and only the second still exists. A rule of the cluster names `platform`.
    fn collector() -> GroupCollector {
        let set = |names: &str| names.split(' ').map(str::to_owned).collect();
        let namespaces = KnownNamespaces {
            home: "felix".to_owned(),
            existing: set("felix reports shop platform billing former mail"),
            with_rule: set("platform"),
            with_streams: set("shop gone former"),
        };
        GroupCollector::new(namespaces, &["reports", "shop"].map(str::to_owned))
    }

    /// Its rules name `billing`, which exists, and `deleted`.
    fn stream(name: &str, team: Option<&str>) -> Stream {
        let rules = ["billing/*", "deleted/*"].map(|account| json!({ "serviceAccount": account, "may": [] }));
        serde_json::from_value(json!({ "name": name, "spec": { "team": team, "access": rules } })).unwrap()
    }

    fn group(name: &str, lag: u64) -> Group {
        Group {
            name: name.to_owned(),
            lag,
            ..Group::default()
        }
    }

    fn list(groups: &[Group]) -> GroupList {
        GroupList {
            groups: groups.to_vec(),
            ..GroupList::default()
        }
    }

    fn report(collector: &GroupCollector, team: &str) -> Value {
        serde_json::from_str(&collector.report(team)).unwrap()
    }

    fn names(collector: &GroupCollector, team: &str) -> Vec<Value> {
        let groups = report(collector, team)["groups"].as_array().unwrap().clone();
        groups.iter().map(|group| group["name"].clone()).collect()
    }

    #[test]
    fn a_team_is_told_only_of_its_own_groups() {
        let mut collector = collector();
        let on_carts = [
            "workers",
            "mail.v2",
            "reports.daily",
            "felix.audit",
            "platform.audit",
            "billing.nightly",
            "gone.daily",
        ]
        .map(|name| group(name, 1));
        collector.add(&stream("shop.carts", Some("shop")), &list(&on_carts));
        let on_payments = ["billing", "kafka:reports.sums", "shop.refunds"].map(|name| group(name, 1));
        collector.add(&stream("payments", None), &list(&on_payments));
        assert_eq!(names(&collector, "shop"), ["workers", "mail.v2", "shop.refunds"]);
        assert_eq!(
            names(&collector, "reports"),
            ["reports.daily", "kafka:reports.sums"]
        );
    }

    #[test]
    fn a_recorded_name_is_reported_to_its_users() {
        let mut collector = collector();
        let mut list = list(&["mine", "audit", "old"].map(|name| group(name, 1)));
        let records = json!({ "names": {
            "mine": { "namespaces": ["reports"] },
            "audit": { "namespaces": ["felix"] },
            "old": { "namespaces": ["felix"], "isOld": true },
        } });
        list.group_names = serde_json::from_value(records).unwrap();
        collector.add(&stream("shop.carts", Some("shop")), &list);
        assert_eq!(names(&collector, "reports"), ["mine"]);
        assert_eq!(names(&collector, "shop"), ["old"]);
    }

    #[test]
    fn a_group_is_abandoned_only_if_its_namespace_cannot_read_any_more() {
        let mut collector = collector();
        let mut busy = group("gone.busy", 1);
        busy.members.insert("1".to_owned());
        let left = ["gone.daily", "former.daily", "kafka:deleted.daily"];
        let live =
            "reports.daily felix.audit platform.audit billing.nightly mail.v2 kafka:com.acme.app workers";
        let mut groups = vec![group("gone.done", 0), busy];
        groups.extend(left.into_iter().chain(live.split(' ')).map(|name| group(name, 1)));
        collector.add(&stream("gone.locked", Some("gone")), &list(&groups));
        collector.add(&stream("shop.carts", Some("shop")), &list(&groups));
        let expected = left.map(|name| ("shop.carts".to_owned(), name.to_owned()));
        assert_eq!(collector.abandoned.first, expected);
    }

    #[test]
    fn of_many_groups_those_that_lag_most_are_kept() {
        let mut collector = collector();
        let groups = Vec::from_iter(
            (1..=150).flat_map(|lag| ["shop", "gone"].map(|team| group(&format!("{team}.{lag}"), lag))),
        );
        collector.add(&stream("shop.carts", Some("shop")), &list(&groups));
        let report = report(&collector, "shop");
        assert_eq!(report["count"], 150);
        assert_eq!(report["groups"][0]["lag"], 150);
        assert_eq!(names(&collector, "shop").len(), MAX_REPORTED);
        assert_eq!(collector.abandoned.count, 150);
        assert_eq!(collector.abandoned.first.len(), MAX_ABANDONED);
    }
}
