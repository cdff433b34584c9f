//! The clients of a shard: producers that send again what has no answer, a subscriber of the ring, and one with a name.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use bytes::BytesMut;
use felix_core::{Delivery, Publish, PublisherId};
use felix_quorum::{Output, Replica};
use felix_wire::{
    AckEntry, BatchBuilder, ErrorCode, IncomingBatch, Nanos, Offset, Origin, ProducerId, Reached,
    SubscriptionName, Term,
};

use crate::{copy::Copy, dice::Dice, model::Shard};

const WINDOW: usize = 12;

#[derive(Default)]
pub(crate) struct Producer {
    next: Origin,
    /// The origin, number of records and bytes of each batch that is not yet acknowledged.
    pub(crate) open: VecDeque<(Origin, u64, BytesMut)>,
    sent: usize,
    has_sent: bool,
    pub(crate) publisher: Option<(PublisherId, Weak<Copy>, Term)>,
    pub(crate) refusals: usize,
}

impl Producer {
    pub(crate) fn new(id: u64) -> Self {
        Self {
            next: Origin {
                producer: ProducerId(id.into()),
                ..Origin::default()
            },
            ..Self::default()
        }
    }

    pub(crate) fn add_batch(&mut self, dice: &mut Dice) {
        if self.open.len() == WINDOW {
            return;
        }
        let (mut builder, records) = (BatchBuilder::new(BytesMut::new(), 1 << 20), dice.pick(&[1, 1, 3]));
        for _ in 0..records {
            let value = vec![dice.any() as u8; dice.pick(&[8, 8, 8, 300])];
            builder.push(Nanos(1), None, [].into_iter(), &value).unwrap();
        }
        self.open.push_back((
            self.next,
            records,
            builder.seal(self.next).unwrap().batch()[..].into(),
        ));
        self.next.sequence = self.next.sequence.plus(records);
    }

    /// Sends what it can to a copy that serves, unless it is still with another one.
    pub(crate) fn send(&mut self, copy: &Arc<Copy>, term: Term, dice: &mut Dice) {
        if self.open.is_empty() {
            return;
        }
        self.publisher.take_if(|(_, own, term)| {
            own.upgrade().is_none_or(|own| {
                own.state().replica.serves() != Some(*term) || (!Arc::ptr_eq(&own, copy) && dice.one_in(10))
            })
        });
        let (publisher, own, _) = self.publisher.get_or_insert_with(|| {
            copy.state().replica.core_mut().open_publisher(
                self.next.producer,
                self.next.epoch,
                self.has_sent,
            );
            (self.sent, self.has_sent) = (0, true);
            (PublisherId(dice.any()), Arc::downgrade(copy), term)
        });
        while own.as_ptr() == Arc::as_ptr(copy)
            && let Some((.., bytes)) = self.open.get(self.sent)
        {
            let batch = IncomingBatch::trust(bytes.clone()).unwrap();
            if let Publish::Wait(_) =
                copy.drive(|replica, out| replica.publish(*publisher, batch, Nanos(1), out))
            {
                return;
            }
            self.sent += 1;
        }
    }

    /// Gives the offset, origin and number of records of a batch that is acknowledged.
    pub(crate) fn hear(&mut self, publisher: PublisherId, entry: AckEntry) -> Option<(Offset, Origin, u64)> {
        self.publisher.as_ref().filter(|(own, ..)| *own == publisher)?;
        match entry {
            Ok(ack) => {
                assert_eq!(ack.reached, Reached::Quorum);
                self.sent -= 1;
                self.open
                    .pop_front()
                    .map(|(origin, records, _)| (ack.base_offset, origin, records))
            }
            Err(refusal) => {
                // A deposed leader does not know what its successor has stored.
                assert!(
                    [ErrorCode::StorageFull, ErrorCode::SequenceGap].contains(&refusal.code),
                    "a retry is refused: {refusal:?}"
                );
                (self.publisher, self.refusals) = (None, self.refusals + 1);
                None
            }
        }
    }
}

pub(crate) fn name() -> SubscriptionName {
    SubscriptionName::new("reader").unwrap()
}

/// Reads the newest batch of a copy that serves, and notes the position of the name if the log has it.
pub(crate) fn subscribe(replica: &Replica, term: Term, shard: &mut Shard) {
    let (core, mut deliveries) = (replica.core(), Vec::new());
    let _ = core.read(Offset(core.tail().0 - 1), u64::MAX, &mut deliveries);
    for delivery in deliveries {
        if let Delivery::Batch { batch, .. } = delivery {
            shard.show(&batch);
        }
    }
    let position = core
        .names()
        .list(core.tail())
        .next()
        .map(|(_, position, _)| position);
    if term >= shard.position.0 {
        assert!(
            position >= shard.position.1,
            "the stored position of a name has gone back"
        );
        if core.names().written_to() <= core.tail() && core.names().prepare_positions(Nanos(1)).is_none() {
            shard.position = (term, position);
        }
    }
}

/// Takes the name, or moves it to the tail.
pub(crate) fn use_name(replica: &mut Replica, out: &mut Output) {
    let core = replica.core_mut();
    let batch = if let Some(claim) = core.names().claim(&name()) {
        core.commit(&name(), claim.generation, core.tail()).unwrap();
        core.names().prepare_positions(Nanos(1))
    } else {
        core.names()
            .prepare_takeover(&name(), core.end(), Offset::ZERO, Nanos(1))
            .unwrap()
            .1
    };
    if let Some(batch) = batch {
        replica.append_control(batch, Nanos(1), out).ok();
    }
}
