//! Removes from a report what may be a credential although it is not in a Secret. Pure.

use std::{cmp::Reverse, collections::BTreeSet};

use serde_json::Value;

use crate::json::text;

const REDACTED: &str = "REDACTED";
/// Shorter values, such as `true`, would match unrelated text.
const MIN_SEARCHED_BYTES: usize = 8;
/// The variables that the operator and the chart set. They name the files of credentials, and never hold one.
const OWN_VARIABLES: [&str; 7] = [
    "FELIX_",
    "OPTIONAL_FELIX_",
    "BUSY_POLL_FELIX_",
    "EXTRA_FELIX_",
    "HOLD_FELIX_",
    "KAFKA_FELIX_",
    "SSL_CERT_",
];
const HARMLESS_ANNOTATIONS: [&str; 3] = ["felix.dev/", "pv.kubernetes.io/", "volume.kubernetes.io/"];
/// An object store's error may quote the request. A credential follows each of these texts, in any case of letters.
const MARKERS: [&str; 9] = [
    "bearer ",
    "sig=",
    "signature=",
    "credential=",
    "security-token:",
    "security-token=",
    "<awsaccesskeyid>",
    "<token-0>",
    "<canonicalrequestbytes>",
];

#[derive(Default)]
pub(super) struct Redactor {
    /// The values of the variables that were removed. A log or a condition may quote them.
    values: BTreeSet<String>,
}

impl Redactor {
    /// Removes the values of variables and annotations at any depth, unless they are known to be harmless.
    pub(super) fn redact_object(&mut self, value: &mut Value) {
        match value {
            Value::Array(list) => list.iter_mut().for_each(|item| self.redact_object(item)),
            Value::Object(fields) => {
                for (key, field) in fields {
                    if key == "env" {
                        self.redact_variables(field);
                    } else if names_annotations(key) {
                        redact_annotations(field);
                    } else {
                        self.redact_object(field);
                    }
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    fn redact_variables(&mut self, list: &mut Value) {
        for variable in list.as_array_mut().into_iter().flatten() {
            let is_own = OWN_VARIABLES
                .iter()
                .any(|prefix| text(&variable["name"]).starts_with(prefix));
            if !is_own && let Some(Value::String(value)) = variable.get_mut("value") {
                self.values.insert(std::mem::replace(value, REDACTED.to_owned()));
            }
        }
    }

    /// Call this after all objects have passed [`Self::redact_object`].
    pub(super) fn redact_text(&self, mut text: String) -> String {
        let mut values = Vec::from_iter(
            self.values
                .iter()
                .filter(|value| value.len() >= MIN_SEARCHED_BYTES),
        );
        // One value may be a part of another.
        values.sort_by_key(|value| Reverse(value.len()));
        for value in values {
            text = text.replace(value, REDACTED);
        }
        // The user and password of a URL.
        text = redact_after(&text, "://", |rest| {
            let authority = rest.split(['/', ' ', '"', '\n']).next().unwrap_or_default();
            authority.rfind('@').unwrap_or(0)
        });
        for marker in MARKERS {
            let is_xml = marker.ends_with('>');
            let ends = if is_xml { "<\"\n" } else { "<\"\n &,\\" };
            text = redact_after(&text, marker, |rest| {
                rest.find(|each| ends.contains(each)).unwrap_or(rest.len())
            });
        }
        text
    }
}

fn names_annotations(key: &str) -> bool {
    key.ends_with("annotations") || key.ends_with("Annotations")
}

/// Tools keep copies of whole manifests in annotations, and the operator keeps a copy of the user's annotations.
fn redact_annotations(annotations: &mut Value) {
    for (key, value) in annotations.as_object_mut().into_iter().flatten() {
        if names_annotations(key) || !HARMLESS_ANNOTATIONS.iter().any(|prefix| key.starts_with(prefix)) {
            *value = REDACTED.into();
        }
    }
}

/// `length` gets the text after each marker, and says how many of its bytes to remove.
fn redact_after(text: &str, marker: &str, length: impl Fn(&str) -> usize) -> String {
    let mut result = String::with_capacity(text.len());
    let mut copied = 0;
    for (position, _) in text.to_ascii_lowercase().match_indices(marker) {
        if position < copied {
            continue;
        }
        let start = position + marker.len();
        let length = length(&text[start..]);
        if length > 0 {
            result += &text[copied..start];
            result += REDACTED;
            copied = start + length;
        }
    }
    result + &text[copied..]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn variables_and_annotations_keep_only_their_names() {
        let mut object = json!([{
            "metadata": { "annotations": {
                "kubectl.kubernetes.io/last-applied-configuration": "hidden",
                "felix.dev/requested-annotations": "hidden",
                "felix.dev/restores": "shown",
            } },
            "spec": {
                "podAnnotations": { "shown": "hidden" },
                "backup": { "env": [{ "name": "shown", "value": "hidden-key" }, { "name": "FELIX_LANES", "value": "shown" }] },
            },
            "status": "the store refuses hidden-key",
        }]);
        let mut redactor = Redactor::default();
        redactor.redact_object(&mut object);
        let text = redactor.redact_text(object.to_string());
        assert_eq!(
            (text.matches("hidden").count(), text.matches("shown").count()),
            (0, 4),
            "{text}"
        );
    }

    #[test]
    fn credentials_in_a_stores_error_are_removed() {
        for pattern in [
            "GET https://a.example/b?sv=1&sig=#&se=2 für Ärger",
            "<AWSAccessKeyId>#</AWSAccessKeyId>",
            "x-amz-security-token:#\\nhost",
            "http://#@store.example/a@b and s3://bucket/c@d",
            "Authorization: Bearer #",
        ] {
            let text = Redactor::default().redact_text(pattern.replace('#', "ann:sig=3"));
            assert_eq!(text, pattern.replace('#', REDACTED));
        }
    }
}
