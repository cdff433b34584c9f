//! What the entry of a stream gets beside its spec when Kafka's clients create or change it as a topic.

use std::collections::BTreeMap;

use super::{Catalogue, ChangeError, PutOutcome, PutStream, StreamEntry};
use crate::{REPLICATION_FACTOR, StreamClass};

/// The part of a topic's settings that is not in its spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicExtras {
    /// The new [`StreamEntry::topic_settings`].
    pub settings: BTreeMap<String, String>,
    /// The new [`StreamEntry::topic_replicas`].
    pub replicas: Option<u8>,
    /// Whether the cluster's default retention no longer applies to the stream.
    pub lifts_default_retention: bool,
}

impl StreamEntry {
    /// How many replicas Kafka's clients see of each shard. It is never more than the stream has.
    pub fn listed_replicas(&self) -> usize {
        match self.spec.class {
            StreamClass::Memory | StreamClass::Durable => 1,
            StreamClass::Quorum => self
                .topic_replicas
                .map_or(REPLICATION_FACTOR, usize::from)
                .clamp(1, REPLICATION_FACTOR),
        }
    }

    fn store_extras(&mut self, extras: &TopicExtras) {
        self.topic_settings.clone_from(&extras.settings);
        self.topic_replicas = extras.replicas;
    }
}

impl Catalogue {
    /// Like [`Self::put_stream_avoiding`], for a topic.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn put_topic(
        &mut self,
        put: PutStream<'_>,
        extras: &TopicExtras,
        unreachable: &[u64],
    ) -> Result<PutOutcome, ChangeError> {
        self.within_budget(put, unreachable, |next, put| {
            next.write_topic(put, extras, unreachable)
        })
    }

    fn write_topic(
        &mut self,
        put: PutStream<'_>,
        extras: &TopicExtras,
        unreachable: &[u64],
    ) -> Result<PutOutcome, ChangeError> {
        let name = put.name;
        let spec = put.spec.clone();
        let outcome = self.write_stream(put, unreachable)?;
        let entry = self.streams.get_mut(name).ok_or(ChangeError::NotFound)?;
        let before = entry.clone();
        entry.store_extras(extras);
        if extras.lifts_default_retention {
            entry.default_retention_bytes = None;
            entry.set_spec(spec);
        }
        if outcome == PutOutcome::Same && *entry != before {
            self.version += 1;
            return Ok(PutOutcome::Changed);
        }
        Ok(outcome)
    }

    /// Gives a stream that is being restored the owner and the extra settings that it had as a topic.
    ///
    /// # Errors
    /// The restore has ended.
    pub fn restore_as_topic(
        &mut self,
        name: &str,
        incarnation: &str,
        owner: &str,
        extras: &TopicExtras,
    ) -> Result<(), ChangeError> {
        self.restore(name, incarnation)?;
        if let Some(restore) = self.restores.get_mut(name) {
            restore.stream.owner = Some(owner.to_owned());
            restore.stream.store_extras(extras);
        }
        self.version += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StreamSpec;

    #[test]
    fn extra_settings_are_stored_and_a_repeat_changes_nothing() {
        let put = PutStream {
            name: "windows",
            owner: "kafka",
            expected_version: None,
            spec: StreamSpec {
                class: StreamClass::Durable,
                ..StreamSpec::memory()
            },
            incarnation: "1",
            now_ms: 0,
        };
        let extras = TopicExtras {
            settings: BTreeMap::from([("segment.ms".to_owned(), "5".to_owned())]),
            replicas: Some(2),
            lifts_default_retention: false,
        };
        let mut catalogue = Catalogue::new("c");
        catalogue
            .put_topic(put.clone(), &TopicExtras::default(), &[])
            .unwrap();
        let version = catalogue.version();
        for outcome in [PutOutcome::Changed, PutOutcome::Same] {
            assert_eq!(catalogue.put_topic(put.clone(), &extras, &[]), Ok(outcome));
            assert_eq!(catalogue.version(), version + 1);
        }
        assert_eq!(catalogue.streams()["windows"].topic_settings, extras.settings);
        let entry = &catalogue.streams()["windows"];
        assert_eq!((entry.topic_replicas, entry.listed_replicas()), (Some(2), 1));
    }
}
