//! The chart's dashboards and alerts are well formed, and query only metrics that Felix exports.

use std::{collections::BTreeSet, fs, path::PathBuf};

use serde_json::Value;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn dashboards() -> Vec<(String, Value)> {
    let folder = root().join("charts/felix/dashboards");
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let dashboard = serde_json::from_str(&fs::read_to_string(path).unwrap());
        (
            name.clone(),
            dashboard.unwrap_or_else(|error| panic!("{name}: {error}")),
        )
    };
    let found: Vec<_> = paths.map(read).collect();
    assert!(found.len() >= 7, "seven dashboards are expected");
    found
}

/// The metric names from the reference pages, with the names of the series of each histogram.
fn known_metrics() -> BTreeSet<String> {
    let read = |page: &str| fs::read_to_string(root().join("docs/src").join(page)).unwrap();
    let pages = read("metrics.md") + &read("metrics-operator.md");
    let mut known = BTreeSet::from(["ALERTS".to_owned()]);
    for row in pages.lines().filter_map(|line| line.strip_prefix("| `felix_")) {
        let mut cells = row.split('|').map(str::trim);
        let name = format!("felix_{}", cells.next().unwrap().trim_end_matches('`'));
        if cells.next() == Some("histogram") {
            known.extend(["_bucket", "_sum", "_count"].map(|suffix| format!("{name}{suffix}")));
        } else {
            known.insert(name);
        }
    }
    assert!(known.len() > 20, "the reference pages have no table of metrics");
    known
}

/// The words in a query that name metrics: Prometheus' own `ALERTS`, and those with Felix's prefix but the label `felix_cluster`.
fn metrics_in(query: &str) -> impl Iterator<Item = &str> {
    let words = query.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    words.filter(|word| *word == "ALERTS" || word.starts_with("felix_") && *word != "felix_cluster")
}

fn panels(dashboard: &Value) -> impl Iterator<Item = &Value> {
    dashboard["panels"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|panel| panel["type"] != "row")
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}

fn alert_queries() -> Vec<String> {
    let alerts = fs::read_to_string(root().join("charts/felix/alerts.yaml")).unwrap();
    let alerts: Value = serde_yaml::from_str(&alerts).unwrap();
    let rules = alerts["groups"][0]["rules"].as_array().unwrap();
    rules.iter().map(|rule| text(rule, "expr").to_owned()).collect()
}

#[test]
fn no_query_reads_the_label_cluster_which_prometheus_may_set_itself() {
    let mut queries = alert_queries();
    for (_, dashboard) in dashboards() {
        let targets = panels(&dashboard).flat_map(|panel| panel["targets"].as_array().unwrap());
        queries.extend(targets.map(|target| text(target, "expr").to_owned()));
    }
    for query in queries {
        // A table shows a command with this flag.
        let query = query.replace("--cluster", "");
        let mut words = query.split(|c: char| !(c.is_ascii_alphanumeric() || "_$".contains(c)));
        assert!(words.all(|word| word != "cluster"), "{query}");
    }
}

#[test]
fn every_query_asks_for_metrics_that_exist() {
    let known = known_metrics();
    for (name, dashboard) in dashboards() {
        for panel in panels(&dashboard) {
            for target in panel["targets"].as_array().unwrap() {
                let query = text(target, "expr");
                let asked: Vec<_> = metrics_in(query).collect();
                assert!(!asked.is_empty(), "{name}: {query} asks for nothing of ours");
                for metric in asked {
                    assert!(known.contains(metric), "{name}: {metric} does not exist: {query}");
                }
                assert!(
                    !query.contains("vector("),
                    "{name}: an empty panel must show: {query}"
                );
                assert!(
                    !query.contains("rate(") || query.contains("[$__rate_interval]"),
                    "{name}: {query}"
                );
            }
        }
    }
}

/// Prometheus marks no series as stale that ended while it was down, and returns their last samples for five more minutes.
#[test]
fn the_present_state_of_the_brokers_is_read_from_recent_samples() {
    let mut dashboards = dashboards();
    dashboards.retain(|(name, _)| !name.starts_with("benchmark"));
    let panels = dashboards.iter().flat_map(|(_, dashboard)| panels(dashboard));
    let targets = panels.flat_map(|panel| panel["targets"].as_array().unwrap());
    let queries: Vec<_> = targets.filter(|target| target["instant"] == true).collect();
    assert!(queries.len() > 10);
    for query in queries.iter().map(|target| text(target, "expr")) {
        let without_range = query.matches('}').count() - query.matches("}[").count();
        assert_eq!(
            without_range,
            query.matches(" and count_over_time(").count(),
            "{query}"
        );
    }
}

#[test]
fn every_annotation_asks_for_metrics_that_exist() {
    let known = known_metrics();
    let dashboards = dashboards();
    let lists = dashboards
        .iter()
        .filter_map(|(_, dashboard)| dashboard["annotations"]["list"].as_array());
    let queries = Vec::from_iter(lists.flatten().map(|annotation| text(annotation, "expr")));
    assert!(queries.len() >= 4, "{queries:?}");
    for query in queries {
        assert!(metrics_in(query).all(|metric| known.contains(metric)), "{query}");
    }
}

#[test]
fn every_alert_asks_for_metrics_that_exist() {
    let known = known_metrics();
    let queries = alert_queries();
    assert!(queries.len() >= 6, "{queries:?}");
    for query in &queries {
        assert!(
            metrics_in(query).count() >= 1 && metrics_in(query).all(|m| known.contains(m)),
            "{query}"
        );
    }
}

#[test]
fn variables_are_asked_for_by_metrics_that_exist_and_every_query_uses_the_namespace() {
    let known = known_metrics();
    for (name, dashboard) in dashboards() {
        let variables = dashboard["templating"]["list"].as_array().unwrap();
        for variable in variables.iter().filter(|variable| variable["type"] == "query") {
            let query = text(&variable["query"], "query");
            assert!(
                metrics_in(query).count() >= 1 && metrics_in(query).all(|m| known.contains(m)),
                "{name}: {query}"
            );
        }
        let names: BTreeSet<_> = variables.iter().map(|variable| text(variable, "name")).collect();
        assert!(
            names.contains("datasource") && names.contains("namespace"),
            "{name}: {names:?}"
        );
        for target in panels(&dashboard).flat_map(|panel| panel["targets"].as_array().unwrap()) {
            assert!(
                text(target, "expr").contains(r#"namespace=~"$namespace""#),
                "{name}: {target}"
            );
        }
    }
}

#[test]
fn every_panel_says_what_it_shows_and_in_which_unit() {
    for (name, dashboard) in dashboards() {
        let mut ids = BTreeSet::new();
        for panel in panels(&dashboard) {
            let title = text(panel, "title");
            assert!(
                text(panel, "description").len() > 20,
                "{name}: {title} has no description"
            );
            assert!(
                !text(&panel["fieldConfig"]["defaults"], "unit").is_empty(),
                "{name}: {title} has no unit"
            );
            assert!(
                ids.insert(panel["id"].as_i64().unwrap()),
                "{name}: {title} has the id of another panel"
            );
            assert_eq!(
                text(&panel["datasource"], "uid"),
                "${datasource}",
                "{name}: {title}"
            );
            for target in panel["targets"].as_array().unwrap() {
                let labelled = target["format"] == "table" || !text(target, "legendFormat").is_empty();
                assert!(labelled, "{name}: {title} has a series without a legend");
            }
        }
    }
}
