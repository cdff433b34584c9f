//! A shard that this broker leads, with the offsets that Kafka's clients see of it.

use felix_broker_service::{BrokerContext, read::ShardReader};
use felix_kafka_protocol::{NANOS_PER_MILLI, is_of_former_incarnation, memory_base};
use felix_wire::{Incarnation, Offset, ShardId};

pub(crate) struct Partition {
    pub(crate) reader: ShardReader,
}

impl Partition {
    /// Identifies the partition. A former stream with the same name has another key.
    pub(crate) fn key(&self) -> (Incarnation, ShardId) {
        (self.reader.stream().incarnation(), self.reader.id())
    }

    /// The difference between the offsets that Kafka's clients see and Felix's own.
    pub(crate) fn base(&self) -> i64 {
        if !self.reader.is_in_memory() {
            return 0;
        }
        memory_base(self.reader.opened_at().0 / NANOS_PER_MILLI)
    }

    /// Whether a consumer at this offset below the base has read a former incarnation, and may have missed its last records.
    pub(crate) fn had_former_offset(&self, context: &BrokerContext, offset: i64) -> bool {
        let catalogue = context.catalogue().current();
        let entry = catalogue.streams().get(self.reader.stream().name().as_str());
        let created_at_ms = entry.map_or(0, |entry| entry.created_at_ms);
        let uptime_ms = context.clock().uptime().as_millis() as u64;
        let started_at_ms = (context.clock().now().0 / NANOS_PER_MILLI).saturating_sub(uptime_ms);
        // A restart without peers changes the incarnation of the whole stream, and any other loss that of the shard.
        let is_first = created_at_ms >= started_at_ms
            && self.reader.shard().incarnation() == self.reader.stream().incarnation();
        let first_base = (!is_first).then(|| memory_base(created_at_ms));
        is_of_former_incarnation(offset, self.base(), first_base)
    }

    pub(crate) fn to_kafka(&self, offset: Offset) -> i64 {
        self.base().saturating_add_unsigned(offset.0)
    }

    /// `None` for an offset below the base.
    pub(crate) fn to_felix(&self, offset: i64) -> Option<Offset> {
        offset.checked_sub(self.base())?.try_into().ok().map(Offset)
    }
}
