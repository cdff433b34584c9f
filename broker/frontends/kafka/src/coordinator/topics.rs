//! The streams of a catalogue as the topics whose partitions the coordinator assigns.

use felix_catalogue::Catalogue;
use felix_kafka_protocol::{TopicId, groups::Topics};
use felix_wire::StreamName;

pub(crate) struct CatalogueTopics<'a>(pub(crate) &'a Catalogue);

impl Topics for CatalogueTopics<'_> {
    fn version(&self) -> u64 {
        self.0.version()
    }

    fn find(&self, name: &str) -> Option<(TopicId, i32)> {
        // The names of internal streams are not valid for clients.
        StreamName::new(name).ok()?;
        let entry = self.0.streams().get(name)?;
        Some((TopicId::of(name, entry.created_at_ms), entry.spec.shards.into()))
    }
}
