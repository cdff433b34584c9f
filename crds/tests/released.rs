//! Manifests and stored objects of released versions stay valid, keep their meaning, and lose no field when they are read. The
//! samples are in `tests/released`.

use std::{fs, path::Path};

use felix_crds::{FelixBenchmark, FelixCluster, FelixStream, check, check_update};
use felix_released::{changed_defaults, copies};
use kube::CustomResourceExt;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

/// The documents of a YAML file.
fn documents(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap();
    let documents = serde_yaml::Deserializer::from_str(&text);
    documents
        .map(|document| Value::deserialize(document).unwrap())
        .collect()
}

/// Adds to `found` each value of `released` that is missing or different in `today`.
fn lost(released: &Value, today: &Value, place: &str, found: &mut Vec<String>) {
    match (released, today) {
        (Value::Object(released), Value::Object(today)) => {
            for (name, value) in released {
                let today = today.get(name).unwrap_or(&Value::Null);
                lost(value, today, &format!("{place}/{name}"), found);
            }
        }
        (Value::Array(released), Value::Array(today)) if released.len() == today.len() => {
            for (number, (value, today)) in released.iter().zip(today).enumerate() {
                lost(value, today, &format!("{place}/{number}"), found);
            }
        }
        _ if released != today => found.push(format!("{place} was {released}, is {today}")),
        _ => {}
    }
}

/// The fields of this kind whose default was changed on purpose.
fn changed_fields(kind: &Value) -> impl Iterator<Item = &'static str> {
    let of_kind = changed_defaults::FIELDS.iter().filter(move |(of, _)| kind == of);
    of_kind.map(|(_, pointer)| *pointer)
}

/// The manifest with the former defaults that the API server has stored, and keeps when the manifest is applied again.
fn with_former_defaults(written: &Value, stored: &Value) -> Value {
    let mut manifest = written.clone();
    for pointer in changed_fields(&written["kind"]) {
        let names = pointer.split('/').skip(1);
        *names.fold(&mut manifest, |object, name| &mut object[name]) =
            stored.pointer(pointer).unwrap().clone();
    }
    manifest
}

/// Removes the default of a field from a schema, and those of the objects around it, which repeat it.
fn remove_defaults(mut schema: &mut Value, pointer: &str) {
    for name in pointer.split('/').skip(1) {
        schema = &mut schema["properties"][name];
        schema["default"] = Value::Null;
    }
}

/// Checks an object both as a user wrote it and as the API server stored it.
fn stays_valid<K>(written: &Value, stored: &Value)
where
    K: Clone + Serialize + DeserializeOwned + CustomResourceExt,
{
    let name = &written["metadata"]["name"];
    let read = |value: &Value| -> K {
        serde_json::from_value(value.clone()).unwrap_or_else(|error| panic!("{name}: {error}"))
    };
    let from_manifest = read(&with_former_defaults(written, stored));
    let from_server = read(stored);
    let mut found = Vec::new();
    lost(
        stored,
        &serde_json::to_value(&from_server).unwrap(),
        "",
        &mut found,
    );
    // Today's defaults must give the manifest the same meaning.
    let specs = [
        &json!({ "spec": stored["spec"] }),
        &serde_json::to_value(&from_manifest).unwrap(),
    ];
    lost(specs[0], specs[1], "", &mut found);
    assert!(found.is_empty(), "{name}: {found:#?}");
    check(&from_manifest).unwrap_or_else(|errors| panic!("{name}: {errors}"));
    check_update(&from_server, &from_server).unwrap_or_else(|errors| panic!("{name}: {errors}"));
    // The manifest is applied again, to the object that is stored.
    check_update(&from_manifest, &from_server).unwrap_or_else(|errors| panic!("{name}: {errors}"));
}

#[test]
fn manifests_and_stored_objects_are_valid_and_mean_the_same() {
    let of_all_versions = |name| Vec::from_iter(copies(name).iter().flat_map(|path| documents(path)));
    let written = of_all_versions("manifests.yaml");
    let stored = of_all_versions("stored.yaml");
    assert!(written.len() == stored.len() && !written.is_empty());
    for (written, stored) in written.iter().zip(&stored) {
        match written["kind"].as_str().unwrap() {
            "FelixCluster" => stays_valid::<FelixCluster>(written, stored),
            "FelixStream" => stays_valid::<FelixStream>(written, stored),
            "FelixBenchmark" => stays_valid::<FelixBenchmark>(written, stored),
            other => panic!("{other}"),
        }
    }
}

/// Schema keywords that are upper limits, and those that are lower limits.
const MOST: [&str; 4] = ["maximum", "maxLength", "maxItems", "maxProperties"];
const LEAST: [&str; 4] = ["minimum", "minLength", "minItems", "minProperties"];
/// Schema keywords that must not change.
const FIXED: [&str; 7] = [
    "type",
    "default",
    "pattern",
    "format",
    "nullable",
    INT_OR_STRING,
    "x-kubernetes-list-type",
];
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";

/// Adds to `found` each place where today's schema is stricter than the released one, or has another default.
fn refuses(released: &Value, today: &Value, place: &str, found: &mut Vec<String>) {
    let mut differs = |word: &str| {
        found.push(format!(
            "{place}: {word} was {}, is {}",
            released[word], today[word]
        ));
    };
    // An int-or-string field accepts everything that an integer or a string field accepted.
    let takes_both =
        today[INT_OR_STRING] == true && (released["type"] == "integer" || released["type"] == "string");
    for word in FIXED {
        let about_type = ["type", "format", INT_OR_STRING].contains(&word);
        // No user writes a status, and released operators take its default for an outdated one.
        let is_first_status = word == "default" && place.ends_with("/status") && released["type"] == "object";
        if released[word] != today[word] && !(takes_both && about_type || is_first_status) {
            differs(word);
        }
    }
    // Length limits do not apply to numbers.
    let is_meant = |word: &&str| !(released["type"] == "integer" && word.ends_with("Length"));
    let number = |schema: &Value, word: &str| schema[word].as_f64();
    for word in MOST.into_iter().filter(is_meant) {
        let limit = number(released, word).unwrap_or(f64::INFINITY);
        if number(today, word).is_some_and(|today| today < limit) {
            differs(word);
        }
    }
    for word in LEAST.into_iter().filter(is_meant) {
        let limit = number(released, word).unwrap_or(f64::NEG_INFINITY);
        if number(today, word).is_some_and(|today| today > limit) {
            differs(word);
        }
    }
    let list = |schema: &Value, word: &str| schema[word].as_array().cloned();
    let required = list(released, "required").unwrap_or_default();
    if !list(today, "required")
        .unwrap_or_default()
        .iter()
        .all(|name| required.contains(name))
    {
        differs("required");
    }
    if let Some(today) = list(today, "enum")
        && !list(released, "enum").is_some_and(|released| released.iter().all(|word| today.contains(word)))
    {
        differs("enum");
    }
    for inner in ["items", "additionalProperties"] {
        if released[inner].is_object() {
            refuses(
                &released[inner],
                &today[inner],
                &format!("{place}/{inner}"),
                found,
            );
        }
    }
    for (name, field) in released["properties"].as_object().into_iter().flatten() {
        refuses(
            field,
            &today["properties"][name],
            &format!("{place}/{name}"),
            found,
        );
    }
}

#[test]
fn definitions_take_every_object_that_they_took() {
    let today = felix_crds::definitions();
    let mut found = Vec::new();
    let mut compared = 0;
    for file in fs::read_dir(felix_released::path("definitions")).unwrap() {
        let released = documents(&file.unwrap().path()).remove(0);
        let name = released["metadata"]["name"].as_str().unwrap().to_owned();
        let today = today
            .iter()
            .find(|today| today.metadata.name.as_ref() == Some(&name));
        let today = serde_json::to_value(today.unwrap_or_else(|| panic!("{name} is gone"))).unwrap();
        lost(
            &released["spec"]["names"],
            &today["spec"]["names"],
            "/names",
            &mut found,
        );
        assert_eq!(released["spec"]["scope"], today["spec"]["scope"]);
        let kind = &released["spec"]["names"]["kind"];
        for released in released["spec"]["versions"].as_array().unwrap() {
            let versions = today["spec"]["versions"].as_array().unwrap();
            let today = versions.iter().find(|today| today["name"] == released["name"]);
            let today = today.unwrap_or_else(|| panic!("{name}: {} is gone", released["name"]));
            assert_eq!(today["served"], true);
            lost(
                &released["subresources"],
                &today["subresources"],
                "/subresources",
                &mut found,
            );
            let [released, today] = [released, today].map(|version| {
                let mut schema = version["schema"]["openAPIV3Schema"].clone();
                changed_fields(kind).for_each(|pointer| remove_defaults(&mut schema, pointer));
                schema
            });
            refuses(&released, &today, &name, &mut found);
            compared += 1;
        }
    }
    assert!(compared >= 3);
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn a_narrower_schema_is_found() {
    let released =
        json!({ "type": "object", "properties": { "shards": { "type": "integer", "maximum": 64 } } });
    let with = |change: Value| {
        let mut found = Vec::new();
        let field = json!({ "type": "object", "properties": { "shards": change } });
        refuses(&released, &field, "", &mut found);
        found.len()
    };
    assert_eq!(with(json!({ "type": "integer", "maximum": 65 })), 0);
    assert_eq!(with(json!({ "type": "integer", "maximum": 63 })), 1);
    assert_eq!(with(json!({ "type": "string" })), 1);
    assert_eq!(
        with(json!({ "x-kubernetes-int-or-string": true, "maximum": 64, "maxLength": 24 })),
        0
    );
    assert_eq!(with(json!({ "type": "integer", "enum": [1] })), 1);
    assert_eq!(with(Value::Null), 1);
}
