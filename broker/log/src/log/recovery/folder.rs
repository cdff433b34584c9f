//! Lists the segments of a log: those with a file in its folder, and those with slices in the shared files. It only reads.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
    sync::Arc,
};

use felix_wire::{Nanos, Offset};

use crate::{
    base::machine::FileInfo,
    files::{formats::Formats, state_file::StateFile, store::Store},
    formats::{
        frame::Location,
        markers,
        offset_epoch::start_of_offset_epoch,
        paths::{ShardKey, segment_base, spare_base},
        segment_format::FormatMarker,
    },
};

/// The segments that are found of a log.
pub(crate) struct LogFolder<'a> {
    pub(super) formats: Formats<'a>,
    /// Oldest first, each with its first offset. Length and time include its slices.
    pub(crate) segments: Vec<(Offset, FileInfo)>,
    /// The length of the own file of each segment that has one.
    pub(crate) files: BTreeMap<Offset, u64>,
    /// The offset after the last batch in the shared files. All that they have is synced.
    pub(super) shared_to: Offset,
    /// Offsets between slices that no file has, because a shared file is lost or damaged.
    pub(crate) holes: Vec<Range<Offset>>,
    /// The files of segments whose removal was interrupted.
    pub(crate) removed: Vec<Offset>,
    pub(crate) spares: Vec<Offset>,
    pub(crate) format_markers: Vec<FormatMarker>,
    /// The first segment, according to its marker.
    pub(crate) marked_first: Option<Offset>,
    /// The watermark from the hard state, if the log is a replica. The field `synced` of its batches is then ignored, because
    /// they may be older than this replica.
    pub(crate) replica_watermark: Option<Offset>,
}

/// The parts of a slice that say where it belongs.
struct Span {
    positions: Range<u64>,
    offsets: Range<Offset>,
    time: Nanos,
}

impl<'a> LogFolder<'a> {
    pub(crate) fn list(store: &'a Arc<Store>, shard: ShardKey) -> io::Result<Self> {
        Self::list_with(store, shard, true)
    }

    /// Unless `trusts_marker` is set, the marker of the first segment is ignored.
    pub(crate) fn list_with(store: &'a Arc<Store>, shard: ShardKey, trusts_marker: bool) -> io::Result<Self> {
        // The slices come first, because one that is settled meanwhile has a file afterwards.
        let mut spans: BTreeMap<Offset, Vec<Span>> = BTreeMap::new();
        for (_, slice) in store.index().slices(shard, Offset::ZERO..Offset(u64::MAX)) {
            spans.entry(slice.id.1).or_default().push(Span {
                positions: slice.positions.clone(),
                offsets: slice.offsets.clone(),
                time: slice.time,
            });
        }
        let names = store.machine.list(&shard.folder(&store.root))?;
        let marked_first = markers::first_offset(&names).filter(|_| trusts_marker);
        let mut removed = BTreeSet::from_iter(names.iter().filter_map(|name| segment_base(name)));
        let with_file = removed.split_off(&marked_first.unwrap_or_default());
        let spans = spans.split_off(&marked_first.unwrap_or_default());
        let with_info = |base| Ok((base, store.machine.info(&shard.segment(&store.root, base))?));
        let mut segments: BTreeMap<_, _> = with_file.into_iter().map(with_info).collect::<io::Result<_>>()?;
        let files = BTreeMap::from_iter(segments.iter().map(|(base, info)| (*base, info.length)));
        for (base, own) in &spans {
            let info = segments.entry(*base).or_insert(FileInfo {
                length: 0,
                modified: Nanos(0),
            });
            for span in own {
                info.length = info.length.max(span.positions.end);
                info.modified = info.modified.max(span.time);
            }
        }
        Ok(Self {
            formats: Formats { store, shard },
            holes: holes(segments.keys().copied(), &files, &spans),
            segments: segments.into_iter().collect(),
            files,
            shared_to: spans
                .values()
                .flatten()
                .map(|span| span.offsets.end)
                .max()
                .unwrap_or_default(),
            removed: removed.into_iter().collect(),
            format_markers: names
                .iter()
                .filter_map(|name| FormatMarker::parse(name))
                .collect(),
            spares: names.iter().filter_map(|name| spare_base(name)).collect(),
            marked_first,
            replica_watermark: None,
        })
    }

    /// The offsets that are missing in the segments that have a file, below `end`. It reads those segments.
    pub(super) fn holes_in_files(
        &self,
        end: Offset,
        stops: impl Fn() -> bool,
    ) -> io::Result<Vec<Range<Offset>>> {
        let mut holes = Vec::new();
        let limits = self.segments.iter().skip(1).map(|(base, _)| *base).chain([end]);
        for (&(base, info), limit) in self.segments.iter().zip(limits) {
            if stops() {
                return Err(io::Error::other("the broker stops"));
            }
            if !self.files.contains_key(&base) {
                continue;
            }
            let segment = self.formats.store.open((self.formats.shard, base))?;
            let mut scanner = self
                .formats
                .scanner(segment, Location::start_of(base), info.length)?;
            let mut next = base;
            while let Some(framed) = scanner.next()?
                && framed.batch.next_offset() <= limit
            {
                holes.extend(Some(next..framed.batch.base_offset()).filter(|hole| !hole.is_empty()));
                next = next.max(framed.batch.next_offset());
            }
            holes.extend(
                Some(next..limit).filter(|hole| !hole.is_empty() && limit != start_of_offset_epoch(limit)),
            );
        }
        Ok(holes)
    }

    /// The first offset of the first segment, if its marker exists and the segment does not.
    pub(crate) fn missing_first(&self) -> Option<Offset> {
        self.marked_first
            .filter(|first| self.segments.first().is_none_or(|(base, _)| first < base))
    }

    /// The first offset of a missing segment that is known to have followed all existing ones. This proves a loss only for a log
    /// without replicas, because a replica may have truncated the segment.
    pub(crate) fn missing_last(&self, state: &StateFile) -> Option<Offset> {
        let saved = (state.end.offset > Offset::ZERO).then_some(state.location.segment);
        saved
            .max(self.marked_first)
            .filter(|known| self.segments.last().is_none_or(|(base, _)| base < known))
    }
}

/// Finds the offsets that are missing next to a slice, without reading anything. Where a segment's own file may have them, only a reader
/// can tell.
fn holes(
    bases: impl Iterator<Item = Offset>,
    files: &BTreeMap<Offset, u64>,
    spans: &BTreeMap<Offset, Vec<Span>>,
) -> Vec<Range<Offset>> {
    let mut holes = Vec::new();
    let mut known_end = None;
    for base in bases {
        // The offsets before a new offset epoch were skipped on purpose.
        holes.extend(
            known_end
                .filter(|_| base != start_of_offset_epoch(base))
                .map(|end| end..base),
        );
        let own_length = files.get(&base).copied().unwrap_or(0);
        let (mut position, mut offset) = (0, base);
        for span in spans.get(&base).into_iter().flatten() {
            if own_length <= position {
                holes.push(offset..span.offsets.start);
            } else if own_length < span.positions.start {
                // A repair or a reader finds out where this hole begins.
                holes.push(Offset(span.offsets.start.0.saturating_sub(1))..span.offsets.start);
            }
            (position, offset) = (position.max(span.positions.end), offset.max(span.offsets.end));
        }
        known_end = (own_length <= position).then_some(offset);
    }
    holes.retain(|hole| !hole.is_empty());
    holes
}
