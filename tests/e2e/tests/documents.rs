//! Everything that the documents refer to exists: the targets of links, the paths in ARCHITECTURE.md and PROMISES.md, and the
//! chapters of the book. The book's manifests can be applied one after the other.

use std::{
    collections::BTreeMap,
    fs,
    io::Result,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use serde_json::{Value, json};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn pages() -> Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    for folder in [root(), root().join("tests"), root().join("docs/src")] {
        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    Ok(pages)
}

/// The targets of Markdown links, outside of fenced code.
fn links(text: &str) -> Vec<&str> {
    let mut fenced = false;
    let mut found = Vec::new();
    for line in text.lines() {
        fenced ^= line.trim_start().starts_with("```");
        if !fenced {
            let targets = line.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
            found.extend(targets.map(|(target, _)| target));
        }
    }
    found
}

#[test]
fn every_link_leads_somewhere() {
    let mut checked = 0;
    for page in pages().unwrap() {
        let text = fs::read_to_string(&page).unwrap();
        for link in links(&text).into_iter().filter(|link| !link.contains("://")) {
            let file = link.split('#').next().unwrap();
            let target = page.parent().unwrap().join(file);
            assert!(
                file.is_empty() || target.exists(),
                "{}: {link} leads nowhere",
                page.display()
            );
            checked += 1;
        }
    }
    assert!(checked > 20, "only {checked} links were found");
}

#[test]
fn every_page_of_the_book_is_in_its_summary() {
    let source = root().join("docs/src");
    let summary = fs::read_to_string(source.join("SUMMARY.md")).unwrap();
    let listed = links(&summary);
    for page in pages()
        .unwrap()
        .iter()
        .filter(|page| page.parent() == Some(&source))
    {
        let name = page.file_name().unwrap().to_str().unwrap();
        assert!(
            name == "SUMMARY.md" || listed.contains(&name),
            "{name} is not in SUMMARY.md"
        );
    }
}

#[test]
fn the_paths_that_architecture_names_exist() {
    assert_named_paths_exist("ARCHITECTURE.md").unwrap();
}

#[test]
fn the_tests_of_the_promises_exist() {
    assert_named_paths_exist("tests/PROMISES.md").unwrap();
}

fn assert_named_paths_exist(page: &str) -> Result<()> {
    let text = fs::read_to_string(root().join(page))?;
    let tops = [
        "broker/",
        "crds",
        "operator",
        "bench-jobs",
        "charts/",
        "images",
        "dev",
        "tests/",
        "docs/",
    ];
    let named = text.split('`').skip(1).step_by(2).filter(|name| {
        tops.iter().any(|top| name.starts_with(top))
            && !name.contains(char::is_whitespace)
            && !name.contains('*')
    });
    let named: Vec<&str> = named.collect();
    assert!(named.len() > 12, "only {named:?} were found");
    for name in named {
        assert!(
            Path::new(&root().join(name)).exists(),
            "{page} names {name}, which does not exist"
        );
    }
    Ok(())
}

#[test]
fn the_manual_shows_the_first_program() {
    let page = fs::read_to_string(root().join("docs/src/connect.md")).unwrap();
    let program = fs::read_to_string(root().join("examples/hello/src/main.rs")).unwrap();
    assert!(
        page.contains(&program),
        "copy examples/hello/src/main.rs to docs/src/connect.md"
    );
}

#[test]
fn the_manual_shows_the_manifest_for_production() {
    let page = fs::read_to_string(root().join("docs/src/operations.md")).unwrap();
    let example = fs::read_to_string(root().join("examples/production.yaml")).unwrap();
    let (_heading, manifest) = example.split_once('\n').unwrap();
    assert!(
        page.contains(manifest),
        "copy examples/production.yaml to docs/src/operations.md"
    );
}

#[test]
fn the_places_that_released_programs_name_exist() {
    for (page, words) in [
        ("operations.md", "## Several brokers\n"),
        ("operations.md", "## Lost volumes\n"),
        ("recovery.md", "# Recovery\n"),
        ("recovery.md", "## Lost volumes\n"),
        ("recovery.md", "## Two of three volumes\n"),
    ] {
        let text = fs::read_to_string(root().join("docs/src").join(page)).unwrap();
        assert!(text.contains(words), "{page} lacks {words:?}");
    }
}

#[test]
fn the_list_of_conditions_has_all_that_the_definitions_name() {
    let resources = fs::read_to_string(root().join("docs/src/resources.md")).unwrap();
    let list = fs::read_to_string(root().join("docs/src/conditions.md")).unwrap();
    let rows = resources
        .lines()
        .filter(|line| line.starts_with("| `conditions`"));
    let words = rows.flat_map(|row| row.split([' ', ',', '.', ';']));
    let is_condition = |word: &&str| {
        word.starts_with(char::is_uppercase)
            && word[1..].contains(char::is_uppercase)
            && !word.starts_with("Felix")
    };
    let named = Vec::from_iter(words.filter(is_condition));
    assert!(named.len() > 20, "only {named:?} were found");
    for name in named {
        assert!(
            list.contains(&format!("`{name}`")),
            "add {name} to docs/src/conditions.md"
        );
    }
}

/// The YAML blocks of a page, and the examples that it applies, in their order.
fn manifests(page: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        found.extend(block.strip_prefix("yaml\n").map(str::to_owned));
        for (_, command) in block.lines().filter_map(|line| line.split_once("kubectl apply")) {
            for file in command.split(' ').filter(|word| word.starts_with("examples/")) {
                found.push(fs::read_to_string(root().join(file))?);
            }
        }
    }
    Ok(found)
}

/// Why Kubernetes would refuse `new` in place of the object `old`, if it would.
fn refusal(old: &Value, new: &Value) -> Option<&'static str> {
    let field = |object: &Value, name, default| object["spec"].get(name).cloned().unwrap_or(default);
    let fixed = [
        // The book's cluster has three brokers.
        ("class", json!("quorum")),
        ("shards", json!(1)),
        ("clusterRef", Value::Null),
        ("streamName", Value::Null),
    ];
    for (name, default) in fixed {
        if field(old, name, default.clone()) != field(new, name, default) {
            return Some(name);
        }
    }
    let is_single = |object| field(object, "replicas", json!(1)) == 1;
    (is_single(new) && !is_single(old)).then_some("replicas")
}

#[test]
fn the_manifests_of_the_book_can_be_applied_in_its_order() {
    let source = root().join("docs/src");
    let summary = fs::read_to_string(source.join("SUMMARY.md")).unwrap();
    let mut applied = BTreeMap::new();
    for page in links(&summary) {
        let mut texts = manifests(&fs::read_to_string(source.join(page)).unwrap()).unwrap();
        if page == "quick-start.md" {
            // The reader may have run `make demo` instead.
            texts.push(fs::read_to_string(root().join("dev/demo.d/felix.yaml")).unwrap());
        }
        let whole = texts
            .iter()
            .filter(|text| text.contains("apiVersion: felix.dev/"));
        for document in whole.flat_map(|text| serde_yaml::Deserializer::from_str(text)) {
            let new = Value::deserialize(document).unwrap();
            let name = format!("{} {}", new["kind"], new["metadata"]["name"]);
            if let Some(old) = applied.insert(name.clone(), new.clone()) {
                assert_eq!(refusal(&old, &new), None, "{page} changes this field of {name}");
            }
        }
    }
    assert!(applied.len() >= 5, "only {:?} were found", applied.keys());
}
