//! The reference pages in the documentation agree with the program.

use std::{collections::BTreeSet, fs, path::Path};

use felix_broker::reference;

#[test]
fn settings_and_metrics_are_those_of_the_program() {
    let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/src");
    for (name, written) in [
        ("settings.md", reference::settings_page()),
        ("metrics.md", reference::metrics_page()),
    ] {
        let page = fs::read_to_string(pages.join(name)).unwrap_or_default();
        assert!(
            page == written,
            "{name} is out of date: cargo run -p felix-broker --example reference"
        );
    }
}

#[test]
fn the_page_of_the_admin_api_has_exactly_the_routes_of_the_router() {
    // axum cannot list the routes of a router, so they are read from its source.
    let mut routes = BTreeSet::new();
    for call in include_str!("../src/admin/api.rs").split(".route(").skip(1) {
        let mut depth = 1;
        let mut parts = call.split(|c| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            depth == 0
        });
        let arguments = parts.next().unwrap();
        let path = arguments
            .split('"')
            .nth(1)
            .unwrap()
            .strip_prefix("/api/v1")
            .unwrap();
        let methods = ["get", "put", "post", "patch", "delete"].into_iter();
        let methods: Vec<_> = methods
            .filter(|method| arguments.contains(&format!("{method}(")))
            .collect();
        assert!(!methods.is_empty(), "no known method in {arguments}");
        routes.extend(
            methods
                .iter()
                .map(|method| format!("{} {path}", method.to_uppercase())),
        );
    }
    let documented: BTreeSet<_> = include_str!("../../../docs/src/admin-api.md")
        .lines()
        .filter_map(|row| Some(row.strip_prefix("| `")?.split_once('`')?.0.to_owned()))
        .collect();
    assert!(routes.contains("GET /streams"), "{routes:?}");
    assert_eq!(
        documented, routes,
        "give each route a row in docs/src/admin-api.md"
    );
}
