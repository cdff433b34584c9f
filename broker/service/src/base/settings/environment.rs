//! Finds the settings among the environment variables.
//!
//! Each setting has the variable `FELIX_NAME`, and the variable `OPTIONAL_FELIX_NAME`. A broker refuses an unknown variable of the
//! first form, and ignores one of the second form. So the second form can be set for brokers of any version.

use std::{collections::BTreeMap, ffi::OsString};

use super::{Entry, Settings, SettingsError};

/// Names the configuration file.
pub(super) const CONFIG_VARIABLE: &str = "FELIX_CONFIG";

/// Further names of eight optional variables, with their settings. The pods and the manual of 0.7.0 have them. A new setting gets no
/// such name.
pub(crate) const OLDER_VARIABLES: [(&str, &str); 8] = [
    ("BUSY_POLL_FELIX_US", "busy_poll_us"),
    ("EXTRA_FELIX_TLS_CERT", "extra_tls_cert"),
    ("EXTRA_FELIX_TLS_KEY", "extra_tls_key"),
    ("HOLD_FELIX_FORMATS_AT", "hold_formats_at"),
    ("KAFKA_FELIX_ADVERTISED_ADDRESS", "kafka_advertised_address"),
    ("KAFKA_FELIX_BIND", "kafka_bind"),
    ("KAFKA_FELIX_MANAGE_TOPICS", "kafka_manage_topics"),
    ("KAFKA_FELIX_PLAINTEXT", "kafka_plaintext"),
];

/// The variables of this repository's scripts. Somebody who sets them for a build may run brokers from the same shell.
const BUILD_VARIABLES: [&str; 3] = ["FELIX_CACHE", "FELIX_COMMIT", "FELIX_KUBE_BIN"];

/// The variables of the program `felix`, which is often run in the same shell as a broker.
const CLIENT_VARIABLES: [&str; 18] = [
    "FELIX_ADDRESS",
    "FELIX_ADMIN_API",
    "FELIX_ADMIN_API_CA",
    "FELIX_ADMIN_API_TOKEN_FILE",
    "FELIX_ALLOW_INCOMPLETE",
    "FELIX_CA",
    "FELIX_KEEP_ALIVE",
    "FELIX_PASSWORD",
    "FELIX_PASSWORD_FILE",
    "FELIX_RESTORE_EXCLUSIVE",
    "FELIX_SERVER_NAME",
    "FELIX_STORE_CA",
    "FELIX_SYSTEM_CAS",
    "FELIX_TOKEN",
    "FELIX_TOKEN_FILE",
    "FELIX_TRANSPORT",
    "FELIX_USERNAME",
    "FELIX_WARNINGS_FILE",
];

pub(super) struct Environment(BTreeMap<String, OsString>);

impl Environment {
    /// Refuses a variable that begins with `FELIX_` and has no known purpose.
    pub(super) fn new(
        variables: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Self, SettingsError> {
        let mut values = BTreeMap::new();
        for (name, value) in variables {
            let name = name.to_string_lossy().into_owned();
            let is_setting = || Settings::TABLE.iter().any(|entry| entry.variable() == name);
            if name.starts_with("FELIX_") && !has_other_purpose(&name) && !is_setting() {
                return Err(SettingsError::UnknownVariable { name });
            }
            values.insert(name, value);
        }
        Ok(Self(values))
    }

    /// The value of a variable, if it is set.
    pub(super) fn text(&self, name: &str) -> Result<Option<String>, SettingsError> {
        let Some(value) = self.0.get(name) else {
            return Ok(None);
        };
        let text = value.to_str().ok_or_else(|| SettingsError::Invalid {
            place: name.to_owned(),
            value: value.to_string_lossy().into_owned(),
            expected: "text in UTF-8".to_owned(),
        })?;
        Ok(Some(text.to_owned()))
    }
}

/// The variables of a setting. If several are set, the first one applies.
pub(super) fn variables_of(entry: &Entry) -> Vec<String> {
    let mut variables = vec![entry.variable(), format!("OPTIONAL_{}", entry.variable())];
    let older = OLDER_VARIABLES.iter().find(|(_, setting)| *setting == entry.name);
    variables.extend(older.map(|(variable, _)| (*variable).to_owned()));
    variables
}

fn has_other_purpose(name: &str) -> bool {
    name == CONFIG_VARIABLE
        || is_service_link(name)
        || BUILD_VARIABLES.contains(&name)
        || CLIENT_VARIABLES.contains(&name)
}

/// Whether Kubernetes made this variable, because a Service whose name begins with `felix` exists in the namespace.
fn is_service_link(name: &str) -> bool {
    let shapes = ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT"];
    let inner = ["_SERVICE_PORT_", "_PORT_"];
    shapes.iter().any(|shape| name.ends_with(shape)) || inner.iter().any(|shape| name.contains(shape))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_variables_are_accepted_and_no_setting_looks_like_one() {
        let links = [
            "FELIX_PORT",
            "FELIX_SERVICE_HOST",
            "FELIX_SERVICE_PORT",
            "FELIX_SERVICE_PORT_QUIC",
            "FELIX_PORT_5000_UDP_ADDR",
            "FELIX_BROKERS_SERVICE_HOST",
            "FELIX_DEMO_PORT_8443_TCP",
        ];
        let others = links.iter().chain(&BUILD_VARIABLES).chain(&CLIENT_VARIABLES);
        let variables = others.map(|name| ((*name).into(), "tcp://10.96.0.1:5000".into()));
        assert!(Environment::new(variables).is_ok());
        for entry in Settings::TABLE {
            assert!(!has_other_purpose(&entry.variable()), "{}", entry.name);
        }
    }

    #[test]
    fn each_older_variable_belongs_to_a_setting() {
        let all = Vec::from_iter(Settings::TABLE.iter().flat_map(variables_of));
        for (variable, _) in OLDER_VARIABLES {
            assert!(all.iter().any(|name| name == variable), "{variable}");
        }
    }
}
