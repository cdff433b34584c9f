//! Copies the offsets of one shard that the store lacks.

use std::{future::poll_fn, mem, ops::Range, pin::pin, task::Poll};

use bytes::Bytes;
use felix_client::{BatchDelivery, Client, GapReason, Position, Start, Subscription};
use felix_wire::Batch;
use futures::future::try_join;
use tokio::{sync::mpsc, time::timeout};

use super::transactions::DeliveryTimeout;
use crate::{
    Cluster, Error, Store,
    format::{
        manifest::{BatchId, Entry, Shard},
        object::{Filling, Object},
    },
    plan::{coverage, gaps, listing, offsets::jump_in, work},
};

/// An object ends with the batch that makes it this large.
const OBJECT_BYTES: usize = 8 << 20;

pub(super) struct ShardCopy<'a> {
    pub(super) client: &'a Client,
    pub(super) store: &'a Store,
    pub(super) entry: &'a Entry,
    pub(super) number: usize,
    pub(super) cluster: &'a Cluster,
    /// Whether it lists the objects of earlier runs too, and copies again what is missing among them.
    pub(super) heals: bool,
}

pub(crate) struct Copied {
    pub(crate) shard: Shard,
    /// Offsets that retention has removed although the backup has earlier ones.
    pub(crate) missed: Option<Range<u64>>,
    /// The offsets for which a full copy has got a gap, in rising order.
    pub(crate) lost: Vec<Range<u64>>,
    /// See [`work::end_of_gaps`].
    pub(crate) end_of_gaps: u64,
}

impl Copied {
    pub(crate) const fn of(shard: Shard) -> Self {
        Self {
            shard,
            missed: None,
            lost: Vec::new(),
            end_of_gaps: 0,
        }
    }
}

/// What a copy reads, and where it goes.
pub(super) struct Reads<'a> {
    pub(super) folder: &'a str,
    pub(super) ranges: Vec<Range<u64>>,
    /// Whether a compacted shard is read from its snapshot on. Any other read stops when it meets a snapshot, and reports missed
    /// offsets.
    pub(super) is_full_copy: bool,
}

impl ShardCopy<'_> {
    /// `previous` is the shard in the last manifest.
    pub(super) async fn run(&self, previous: Option<&Shard>) -> Result<Copied, Error> {
        let shard = self.entry.shards[self.number];
        let folder = self.entry.folder(self.number);
        let mut copied = Copied::of(shard);
        if let Some(previous) = previous {
            self.check_continues(previous).await?;
            copied.shard.last_batch = previous.last_batch;
        }
        let objects = self.stored(&folder, previous).await?;
        copied.missed =
            previous.and_then(|previous| gaps::left_unreported(&objects, previous.end..shard.first));
        let wanted = previous.map_or(shard.first, |previous| previous.end.min(shard.first))..shard.end;
        let reads = Reads {
            folder: &folder,
            ranges: coverage::lacking(&objects, wanted),
            is_full_copy: false,
        };
        self.copy(reads, objects, &mut copied).await?;
        // Retention may remove offsets while the first backup begins. That is no gap, because the backup has no earlier ones.
        copied
            .missed
            .take_if(|missed| previous.is_none() && missed.start == shard.first);
        Ok(copied)
    }

    /// The objects in the folder. A usual run does not list those of `previous`, but assumes one object for them all, so that its
    /// requests do not grow with the backup's age.
    pub(super) async fn stored(&self, folder: &str, previous: Option<&Shard>) -> Result<Vec<Object>, Error> {
        let shard = &self.entry.shards[self.number];
        let previous = match previous {
            Some(previous) if !self.heals => previous,
            Some(_) | None => return self.store.objects(folder).await,
        };
        let mut objects = vec![listing::as_one_object(previous, shard.first)];
        if shard.end > previous.end {
            objects.extend(self.store.objects_from(folder, previous.end).await?);
        }
        Ok(objects)
    }

    /// Copies the ranges of `reads` into their folder, which has these `objects` so far.
    pub(super) async fn copy(
        &self,
        reads: Reads<'_>,
        mut objects: Vec<Object>,
        copied: &mut Copied,
    ) -> Result<(), Error> {
        let (sender, mut receiver) = mpsc::channel(1);
        let reading = async {
            for offsets in reads.ranges {
                self.read(offsets, reads.is_full_copy, &sender, copied).await?;
            }
            drop(sender);
            Ok(())
        };
        let writing = async {
            while let Some((object, bytes)) = receiver.recv().await {
                self.store
                    .put(reads.folder, &Object::name(&object), bytes)
                    .await?;
                objects.push(object);
            }
            Ok::<_, Error>(())
        };
        try_join(reading, writing).await?;
        objects.sort_unstable_by_key(|object| object.offsets.start);
        let missed_below = copied.missed.as_ref().map_or(0, |missed| missed.end);
        copied.end_of_gaps = work::end_of_gaps(missed_below, &objects);
        if copied.shard.first_copied.is_none() {
            let offsets = copied.shard.first..copied.shard.end;
            copied.shard.first_copied = coverage::first_with_records(&objects, offsets);
        }
        copied.shard.bytes = coverage::bytes(&objects, copied.shard.first..copied.shard.end);
        let compressed_below = coverage::compressed_below(&objects, copied.shard.first..copied.shard.end);
        copied.shard.compressed_below = copied.shard.compressed_below.max(compressed_below);
        Ok(())
    }

    /// Fails unless the shard continues its last backup. A volume that was put back from a volume snapshot without an offset jump
    /// uses its offsets again, and the backup would then mix two logs.
    pub(super) async fn check_continues(&self, previous: &Shard) -> Result<(), Error> {
        let shard = self.entry.shards[self.number];
        let mut continues = shard.end >= previous.end;
        if let Some(last) = previous
            .last_batch
            .filter(|last| continues && last.offset >= shard.first.max(previous.horizon()))
        {
            let mut subscription = self.subscribe(Some(last.offset)).await?;
            continues = match self.next(&mut subscription, last.offset + 1).await? {
                // A snapshot has other batches than the log had.
                _ if self.horizon(&subscription) > 0 => true,
                Some(BatchDelivery::Batch(batch)) => id_of(batch.stored()) == last,
                Some(BatchDelivery::Gap(_)) => true,
                None => false,
            };
        }
        if continues {
            return Ok(());
        }
        Err(Error::Permanent(format!(
            "shard {} no longer has the records that were backed up, as after a volume was put back from a snapshot; back up to a new prefix",
            self.number
        )))
    }

    async fn read(
        &self,
        mut offsets: Range<u64>,
        is_full_copy: bool,
        objects: &mpsc::Sender<(Object, Bytes)>,
        copied: &mut Copied,
    ) -> Result<(), Error> {
        // A failed send needs no handling, because this future is dropped if the writer fails. Waiting for a free slot after each
        // send keeps at most two objects in memory.
        let send = async |object: Option<(Object, Bytes)>| {
            if let Some(object) = object {
                objects.send(object).await.ok();
                objects.reserve().await.ok();
            }
        };
        let mut subscription = self.subscribe((!is_full_copy).then_some(offsets.start)).await?;
        let mut filling = Filling::new(offsets.start);
        let is_compacted = self.entry.is_compacted();
        loop {
            let delivery = self.next(&mut subscription, offsets.end).await?;
            let horizon = self.horizon(&subscription);
            let is_expired =
                matches!(&delivery, Some(BatchDelivery::Gap(gap)) if gap.reason == GapReason::NotKept);
            if (horizon > 0 && !is_full_copy) || (is_expired && is_compacted) {
                copied.missed = Some(offsets);
                return Ok(());
            } else if is_full_copy && let Some(copy) = &mut copied.shard.full_copy {
                offsets.end = offsets.end.max(horizon);
                copy.horizon = horizon;
                copied.shard.end = offsets.end;
            }
            let reached = delivery.as_ref().map_or(offsets.end, start_of).min(offsets.end);
            if let Some(jump) = jump_in(filling.end()..reached, is_compacted) {
                send(mem::replace(&mut filling, Filling::new(jump.end)).seal(jump.start)).await;
                send(Some((Object::gap(jump), Bytes::new()))).await;
            }
            match delivery {
                None => break,
                Some(BatchDelivery::Batch(batch)) => {
                    let batch = batch.stored();
                    let next = batch.next_offset().0;
                    if batch.base_offset().0 >= offsets.end {
                        break;
                    }
                    filling.push(batch)?;
                    // A horizon may lie within a batch of the log.
                    if is_full_copy {
                        offsets.end = offsets.end.max(next);
                    }
                    copied.shard.last_batch = copied.shard.last_batch.max(Some(id_of(batch)));
                    if filling.len() >= OBJECT_BYTES {
                        send(mem::replace(&mut filling, Filling::new(next)).seal(next)).await;
                    }
                }
                Some(BatchDelivery::Gap(gap)) => {
                    let lost = gap.from..gap.to.ok_or_else(deleted)?.min(offsets.end);
                    if lost.is_empty() {
                        break;
                    }
                    if is_full_copy {
                        copied.lost.push(lost.clone());
                    }
                    if gap.reason == GapReason::NotKept {
                        copied.missed = Some(lost.clone());
                    }
                    send(mem::replace(&mut filling, Filling::new(lost.end)).seal(lost.start)).await;
                    send(Some((Object::gap(lost), Bytes::new()))).await;
                }
            }
        }
        send(filling.seal(offsets.end)).await;
        Ok(())
    }

    /// Subscribes at an offset, or else at the earliest.
    async fn subscribe(&self, from: Option<u64>) -> Result<Subscription, Error> {
        let subscription = self.client.subscribe(&self.entry.name).shard(self.number as u32);
        let Some(from) = from else {
            let subscription = subscription.start(Start::Earliest).open().await?;
            let is_same = subscription
                .position()
                .to_string()
                .starts_with(&self.entry.incarnation);
            return is_same.then_some(subscription).ok_or_else(deleted);
        };
        let offsets = vec![from.to_string(); self.entry.shards.len()].join(",");
        let position = format!("{}:{offsets}", self.entry.incarnation).parse::<Position>();
        let position = position.map_err(|error| Error::Permanent(error.to_string()))?;
        Ok(subscription.resume(position).open().await?)
    }

    /// The highest horizon of the snapshots that the subscription has read from; 0 if it has read only the log.
    fn horizon(&self, subscription: &Subscription) -> u64 {
        subscription.horizon(self.number as u32)
    }

    /// `None` once the subscription has reached `end`, and the horizon of any snapshot. Control batches move it without a delivery.
    async fn next(&self, subscription: &mut Subscription, end: u64) -> Result<Option<BatchDelivery>, Error> {
        let has_reached = |subscription: &Subscription| {
            subscription.position().offsets().nth(self.number) >= Some(end.max(self.horizon(subscription)))
        };
        let mut next = poll_fn(|cx| {
            if has_reached(subscription) {
                return Poll::Ready(Ok(None));
            }
            subscription.check_catches_up()?;
            let polled = pin!(subscription.next_batch()).poll(cx);
            match polled {
                Poll::Pending if has_reached(subscription) => Poll::Ready(Ok(None)),
                Poll::Ready(Ok(None)) => {
                    Poll::Ready(Err(Error::Transient("the client was closed".to_owned())))
                }
                Poll::Pending | Poll::Ready(_) => polled.map_err(Error::from),
            }
        });
        let mut delivery_timeout = DeliveryTimeout::begin();
        loop {
            if let Ok(delivery) = timeout(self.cluster.timeout, &mut next).await {
                return delivery;
            }
            if !delivery_timeout
                .extend(self.cluster, &self.entry.name, self.number, end)
                .await?
            {
                return Err(Error::Transient(format!(
                    "shard {} has sent nothing for {:?}; check that its broker runs",
                    self.number, self.cluster.timeout
                )));
            }
        }
    }
}

fn deleted() -> Error {
    Error::Transient("it was deleted and created again; the next run backs it up".to_owned())
}

fn start_of(delivery: &BatchDelivery) -> u64 {
    match delivery {
        BatchDelivery::Batch(batch) => batch.stored().base_offset().0,
        BatchDelivery::Gap(gap) => gap.from,
    }
}

fn id_of(batch: &Batch) -> BatchId {
    BatchId {
        offset: batch.base_offset().0,
        append_time: batch.append_time().0,
    }
}
