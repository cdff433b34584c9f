//! Checks the settings of the port for Kafka's clients, and derives the address that they are told.

use rustls::pki_types::DnsName;

use super::{
    Settings, WrongSetting,
    peers::{is_address, is_host},
    wrong,
};

/// The name in the external domain that every broker serves.
#[doc(hidden)]
pub const BOOTSTRAP_LABEL: &str = "bootstrap";
/// The name in the external domain of a broker without peers and without `broker_name`.
const DEFAULT_LABEL: &str = "broker";

impl Settings {
    /// The host and port at which Kafka's clients reach this broker. `None` if no setting says that, so that each client is told the
    /// address at which it has arrived.
    #[doc(hidden)]
    pub fn kafka_address(&self, port: u16) -> Option<String> {
        if self.kafka_advertised_address.is_some() {
            return self.kafka_advertised_address.clone();
        }
        if self.peer_ca.is_none() {
            // With TLS, the client names a host that it reaches and trusts. A port on one address may not be reachable at advertised_host.
            let is_on_all_addresses = self.kafka_bind.is_some_and(|bind| bind.ip().is_unspecified());
            let host = self.advertised_host.as_ref().filter(|_| is_on_all_addresses);
            let host = host.filter(|host| self.kafka_plaintext == Some(true) && is_host(host));
            return host.map(|host| format!("{host}:{port}"));
        }
        // With TLS, clients check the certificate against the host that they connect to.
        if self.kafka_plaintext != Some(true)
            && let Some(name) = &self.advertised_tls_name
        {
            return Some(format!("{name}:{port}"));
        }
        let host = self.advertised_host.clone();
        let host = host.unwrap_or_else(|| self.peer_bind.ip().to_string());
        Some(format!("{host}:{port}"))
    }

    /// The domain and port in `kafka_external_address`. The domain may be written like its wildcard record in DNS.
    pub(crate) fn kafka_external_domain(&self) -> Option<(String, u16)> {
        let (domain, port) = self.kafka_external_address.as_deref()?.trim().rsplit_once(':')?;
        let domain = domain.trim_start_matches("*.").trim_end_matches('.');
        let port = port.parse().ok().filter(|port| *port > 0)?;
        // TLS libraries ignore a wildcard that is followed by only one label.
        (domain.contains('.') && DnsName::try_from(domain).is_ok())
            .then(|| (domain.to_ascii_lowercase(), port))
    }

    /// The host and port at which external clients reach this broker.
    #[doc(hidden)]
    pub fn kafka_external_name(&self) -> Option<(String, u16)> {
        let (domain, port) = self.kafka_external_domain()?;
        let label = self.broker_name.as_deref().unwrap_or(DEFAULT_LABEL);
        let host = format!("{}.{domain}", label.to_ascii_lowercase());
        let is_label = label
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        (is_label && is_host(&host) && !label.eq_ignore_ascii_case(BOOTSTRAP_LABEL)).then_some((host, port))
    }

    pub(super) fn check_kafka(&self) -> Result<(), WrongSetting> {
        let has_others = [
            self.kafka_plaintext,
            self.kafka_manage_topics,
            self.kafka_auto_create_topics,
        ]
        .contains(&Some(true))
            || self.kafka_advertised_address.is_some()
            || self.kafka_external_bind.is_some();
        if has_others && self.kafka_bind.is_none() {
            return wrong(
                "kafka_bind",
                "an address such as 0.0.0.0:9092, or remove the other settings for Kafka's clients",
            );
        }
        if !self.kafka_advertised_address.as_deref().is_none_or(is_address) {
            return wrong(
                "kafka_advertised_address",
                "host:port, such as felix-0.example.com:9092",
            );
        }
        self.check_kafka_external()
    }

    fn check_kafka_external(&self) -> Result<(), WrongSetting> {
        match (self.kafka_external_bind, &self.kafka_external_address) {
            (None, None) => return Ok(()),
            (None, Some(_)) => {
                return wrong(
                    "kafka_external_bind",
                    "an address such as 0.0.0.0:9094, or remove kafka_external_address",
                );
            }
            (Some(_), _) => {}
        }
        if self.kafka_external_domain().is_none() {
            return wrong(
                "kafka_external_address",
                "the DNS domain and the port at which clients reach kafka_external_bind, such as kafka.example.com:9092",
            );
        }
        if self.kafka_plaintext == Some(true) {
            return wrong(
                "kafka_plaintext",
                "false, because the clients of kafka_external_bind need TLS",
            );
        }
        if self.kafka_external_name().is_none() || (self.peer_ca.is_some() && self.broker_name.is_none()) {
            return wrong(
                "broker_name",
                "up to 63 letters, digits and dashes, and not `bootstrap`, because it names this broker in the domain of kafka_external_address",
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn external(address: &str, name: &str) -> Settings {
        Settings {
            kafka_bind: Some(([0, 0, 0, 0], 9092).into()),
            kafka_external_bind: Some(([0, 0, 0, 0], 9093).into()),
            kafka_external_address: Some(address.to_owned()),
            broker_name: Some(name.to_owned()),
            ..Settings::defaults()
        }
    }

    fn refused(settings: &Settings) -> Option<&'static str> {
        settings.check_kafka().err().map(|wrong| wrong.name)
    }

    #[test]
    fn a_single_broker_tells_its_advertised_host_only_for_a_plain_port_on_all_addresses() {
        for (bind, plaintext, told) in [
            ("0.0.0.0:9092", true, Some("felix.test:9092")),
            ("[::]:9092", true, Some("felix.test:9092")),
            ("127.0.0.1:9092", true, None),
            ("0.0.0.0:9092", false, None),
        ] {
            let settings = Settings {
                kafka_bind: bind.parse().ok(),
                kafka_plaintext: Some(plaintext),
                advertised_host: Some("felix.test".to_owned()),
                ..Settings::defaults()
            };
            assert_eq!(settings.kafka_address(9092).as_deref(), told, "{bind}");
        }
    }

    #[test]
    fn the_external_domain_is_taken_as_people_write_it() {
        for address in ["kafka.example.com:443", " *.Kafka.Example.com.:443 "] {
            let settings = external(address, "B-0");
            assert_eq!(refused(&settings), None);
            let name = settings.kafka_external_name();
            assert_eq!(name, Some(("b-0.kafka.example.com".to_owned(), 443)));
        }
    }

    #[test]
    fn external_settings_that_cannot_work_are_named() {
        for address in ["kafka.example.com", "localhost:9092", "192.0.2.1:9092", "a.b:0"] {
            assert_eq!(refused(&external(address, "b0")), Some("kafka_external_address"));
        }
        for name in ["Bootstrap", "b0.example.com", "b_0", "-b"] {
            assert_eq!(refused(&external("a.b:1", name)), Some("broker_name"), "{name}");
        }
        let changed = |change: fn(&mut Settings)| {
            let mut settings = external("a.b:1", "b0");
            change(&mut settings);
            refused(&settings)
        };
        assert_eq!(changed(|all| all.kafka_bind = None), Some("kafka_bind"));
        assert_eq!(
            changed(|all| all.kafka_external_bind = None),
            Some("kafka_external_bind")
        );
        assert_eq!(
            changed(|all| all.kafka_plaintext = Some(true)),
            Some("kafka_plaintext")
        );
        assert_eq!(changed(|all| all.broker_name = None), None);
    }
}
