//! Reads what a backup has of one shard, across the sections that a restore joins.

use std::ops::Range;

use futures::{Stream, StreamExt as _, stream};

use crate::{
    Error, Store,
    format::object::Object,
    plan::origins::Section,
    read::{Content, contents},
};

/// The sections of one shard, with the list of the objects of each.
pub(super) struct ShardSource<'a> {
    store: &'a Store,
    number: usize,
    pub(super) sections: Vec<(&'a Section, Vec<Object>)>,
}

impl<'a> ShardSource<'a> {
    pub(super) async fn list(
        store: &'a Store,
        sections: &'a [Section],
        number: usize,
    ) -> Result<Self, Error> {
        let mut listed = Vec::new();
        for section in sections {
            listed.push((section, store.objects(&section.folder).await?));
        }
        Ok(Self {
            store,
            number,
            sections: listed,
        })
    }

    /// What the sections have from the offset `from` on. The offsets before a section that no other one has are a gap.
    pub(super) fn contents(&self, from: u64) -> impl Stream<Item = Result<(Range<u64>, Content), Error>> {
        let mut end = from;
        let mut parts = Vec::new();
        for (section, objects) in &self.sections {
            let offsets = section.offsets.start.max(from)..section.offsets.end.max(from);
            let gap = (end < offsets.start).then_some(Ok((end..offsets.start, Content::Gap)));
            end = offsets.end;
            let stored = contents(
                self.store,
                &section.folder,
                &section.incarnation,
                self.number,
                objects,
                offsets,
            );
            parts.push(stream::iter(gap).chain(stored));
        }
        stream::iter(parts).flatten()
    }
}
