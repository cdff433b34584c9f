//! Finds the format of a segment.
//!
//! A segment with batches in a shared file has format 1. No publisher chooses the bytes at the beginning of a file, so otherwise
//! they decide if they are intact. Failing that, the marker decides. It ranks last because older releases replace segments without
//! their markers. A segment's file has no batch that counts before its marker is durable.

use std::{io, path::PathBuf, sync::Arc};

use felix_wire::Offset;

use crate::{
    base::machine::{ReadAt, if_found, is_resource_exhausted},
    files::store::Store,
    formats::{
        frame::{self, CHECKED_LEN, Location},
        paths::ShardKey,
        scanner::Scanner,
        segment_format::{Format, FormatMarker},
        segment_header::{decode_copy, read_copy},
    },
};

/// The formats of the segments of one log. It only reads.
#[derive(Clone, Copy)]
pub(crate) struct Formats<'a> {
    pub(crate) store: &'a Arc<Store>,
    pub(crate) shard: ShardKey,
}

impl Formats<'_> {
    /// A scanner for `file`, in the format that the segment has.
    pub(crate) fn scanner(self, file: Arc<dyn ReadAt>, from: Location, end: u64) -> io::Result<Scanner> {
        let key = self.of(&file, from.segment)?.key();
        Ok(Scanner::with_key(file, self.shard, key, from, end))
    }

    /// The format of `file`, which is the segment that begins at `base`. An empty file has format 1.
    pub(crate) fn of(self, file: &Arc<dyn ReadAt>, base: Offset) -> io::Result<Format> {
        if self.store.index().has_slices((self.shard, base)) {
            return Ok(Format::Known(None));
        }
        let start = Location::start_of(base);
        let bytes = match file.read_at(0, CHECKED_LEN) {
            // The error may pass, and a wrong guess would make all batches look damaged.
            Err(error) if !is_resource_exhausted(&error) => {
                let second = read_copy(&**file, base, 1)?;
                let is_direct =
                    second.is_some() && self.marker(base)?.is_none_or(|found| found.key == second);
                return is_direct.then_some(Format::Known(second)).ok_or(error);
            }
            read => read?,
        };
        let key = decode_copy(start, &bytes);
        if key.is_some() || bytes.is_empty() || frame::decode(start, None, &bytes)?.is_some() {
            return Ok(Format::Known(key));
        }
        match self.marker(base)? {
            Some(marker) => Ok(Format::Known(marker.key)),
            None => self.without_marker(file, base),
        }
    }

    /// A record can imitate the second copy of a header, and the frames of either format. But what it imitates lies within a real
    /// batch, so the real format has more intact bytes.
    fn without_marker(self, file: &Arc<dyn ReadAt>, base: Offset) -> io::Result<Format> {
        let Some(key) = read_copy(&**file, base, 1)? else {
            return Ok(Format::Unknown);
        };
        let intact_bytes = |key| {
            let from = Location::start_of(base);
            let mut scanner = Scanner::with_key(Arc::clone(file), self.shard, key, from, u64::MAX);
            let mut bytes = 0;
            while let Some(framed) = scanner.next()? {
                bytes += framed.batch.len();
            }
            io::Result::Ok(bytes)
        };
        Ok(if intact_bytes(Some(key))? >= intact_bytes(None)? {
            Format::Known(Some(key))
        } else {
            Format::Unknown
        })
    }

    fn marker(self, base: Offset) -> io::Result<Option<FormatMarker>> {
        // Every read of a direct segment that was moved comes here, so it must not list the folder.
        let format_1 = FormatMarker { base, key: None };
        if if_found(self.store.machine.info(&self.path(format_1)))?.is_some() {
            return Ok(Some(format_1));
        }
        Ok(self.markers(|found| found == base)?.pop())
    }

    /// The markers of the segments whose first offset is wanted.
    pub(crate) fn markers(self, is_wanted: impl Fn(Offset) -> bool) -> io::Result<Vec<FormatMarker>> {
        let names =
            if_found(self.store.machine.list(&self.shard.folder(&self.store.root)))?.unwrap_or_default();
        let markers = names.iter().filter_map(|name| FormatMarker::parse(name));
        Ok(markers.filter(|marker| is_wanted(marker.base)).collect())
    }

    pub(crate) fn path(self, marker: FormatMarker) -> PathBuf {
        self.shard.folder(&self.store.root).join(marker.name())
    }
}
