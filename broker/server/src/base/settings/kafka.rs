//! Checks the settings of the port for Kafka's clients, and derives the address that they are told.

use super::{Settings, peers::is_address};

impl Settings {
    /// The host and port at which Kafka's clients reach this broker. `None` for a broker without peers that is told no address.
    pub(crate) fn kafka_address(&self, port: u16) -> Option<String> {
        let with_peers = || {
            self.peer_ca.as_ref()?;
            // Clients check the certificate against the host that they connect to.
            let name = self
                .advertised_tls_name
                .as_ref()
                .filter(|_| self.kafka_plaintext != Some(true));
            let host = name.or(self.advertised_host.as_ref()).cloned();
            Some(format!(
                "{}:{port}",
                host.unwrap_or_else(|| self.peer_bind.ip().to_string())
            ))
        };
        self.kafka_advertised_address.clone().or_else(with_peers)
    }

    /// Gives the name of the first setting that is wrong, and what it is expected to be.
    pub(super) fn check_kafka(&self) -> Result<(), (&'static str, String)> {
        let has_others = [self.kafka_plaintext, self.kafka_manage_topics].contains(&Some(true))
            || self.kafka_advertised_address.is_some();
        if has_others && self.kafka_bind.is_none() {
            return Err((
                "kafka_bind",
                "to be set, because other settings for Kafka's clients are".to_owned(),
            ));
        }
        if !self.kafka_advertised_address.as_deref().is_none_or(is_address) {
            return Err((
                "kafka_advertised_address",
                "host:port, such as felix-0.example.com:9092".to_owned(),
            ));
        }
        Ok(())
    }
}
