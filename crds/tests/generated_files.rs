//! The files in the repository are the ones that crdgen would write now.

use std::path::Path;

#[test]
fn the_files_in_the_repository_are_up_to_date() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    for (path, text) in felix_crds::generated_files().unwrap() {
        let stored = std::fs::read_to_string(root.join(&path)).unwrap_or_default();
        assert!(
            stored == text,
            "{path} is out of date: run `cargo run -p felix-crds --bin crdgen`"
        );
    }
}

#[test]
fn each_definition_is_small_enough_for_kubectl_apply() {
    for (path, text) in felix_crds::generated_files().unwrap() {
        assert!(text.len() < 200_000, "{path} has {} bytes", text.len());
    }
}

#[test]
fn a_chart_template_is_the_definition_behind_a_switch_and_kept() {
    let files = felix_crds::generated_files().unwrap();
    for definition in felix_crds::definitions() {
        let plural = &definition.spec.names.plural;
        let find = |folder: &str| {
            &files
                .iter()
                .find(|(p, _)| *p == format!("{folder}/{plural}.yaml"))
                .unwrap()
                .1
        };
        let template = find("charts/felix/templates/crds");
        let body = template
            .strip_prefix("{{- if .Values.crds.enabled }}\n")
            .and_then(|t| t.strip_suffix("{{- end }}\n"))
            .unwrap();
        assert!(!body.contains("{{"), "{plural}: text that Helm would evaluate");
        let mut kept: serde_yaml::Value = serde_yaml::from_str(body).unwrap();
        let annotations = kept["metadata"]
            .as_mapping_mut()
            .unwrap()
            .remove("annotations")
            .unwrap();
        assert_eq!(annotations["helm.sh/resource-policy"], "keep");
        assert_eq!(
            kept,
            serde_yaml::from_str::<serde_yaml::Value>(find("crds/yaml")).unwrap()
        );
    }
}

/// kube replaces the description of an optional field with that of its enum, unless the enum has `#[schemars(description = "")]`.
#[test]
fn each_optional_field_keeps_its_description() {
    let definitions = serde_json::to_string(&felix_crds::definitions()).unwrap();
    let mut paths = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("src")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let source = std::fs::read_to_string(&path).unwrap();
        let mut comment = "";
        for line in source.lines().map(str::trim) {
            if let Some(text) = line.strip_prefix("/// ") {
                comment = text;
            } else if line.starts_with("pub ") && line.contains(": Option<") && line.ends_with(',') {
                let quoted = serde_json::to_string(comment).unwrap();
                assert!(
                    definitions.contains(&quoted[1..quoted.len() - 1]),
                    "{line} has lost {quoted}"
                );
            }
        }
    }
}
