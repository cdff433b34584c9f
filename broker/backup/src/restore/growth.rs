//! Finds the last records before the cuts of a stream that has grown.

use std::{collections::BTreeMap, pin::pin};

use futures::TryStreamExt as _;

use super::source::ShardSource;
use crate::{
    Error, Store,
    plan::{
        coverage::cover,
        growth::{self, Cut},
        point::Point,
    },
    read::{Content, contents},
};

/// See [`growth::keep_key_order`].
pub(super) async fn keep_key_order(store: &Store, point: &mut Point) -> Result<(), Error> {
    let mut record_ends = BTreeMap::new();
    for cut in growth::unreached_cuts(&point.entry) {
        record_ends.insert(cut, end_of_records(store, point, cut).await?);
    }
    growth::keep_key_order(&mut point.entry, &record_ends);
    Ok(())
}

/// The offset after the last record before a cut; 0 if there is none. The offsets from there to the cut have had control batches.
async fn end_of_records(store: &Store, point: &Point, cut: Cut) -> Result<u64, Error> {
    let source = ShardSource::list(store, &point.sections[cut.parent], cut.parent).await?;
    for (section, objects) in source.sections.iter().rev() {
        let before_cut = section.offsets.start..section.offsets.end.min(cut.offset);
        for (offsets, object) in cover(objects, before_cut).into_iter().rev() {
            if object.is_none_or(|object| object.bytes == 0) {
                continue;
            }
            let mut parts = pin!(contents(
                store,
                &section.folder,
                &section.incarnation,
                cut.parent,
                objects,
                offsets
            ));
            if let Some((_, Content::Batches(batches))) = parts.try_next().await?
                && let Some(last) = batches.last()
            {
                return Ok(last.next_offset().0);
            }
        }
    }
    Ok(0)
}
