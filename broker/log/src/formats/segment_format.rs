//! Finds the format of a segment, and keeps the *format markers*: empty files whose names hold that format, and the key of a
//! direct segment.
//!
//! No publisher chooses the bytes at the beginning of a file, so they decide if they are intact. Otherwise the marker decides. It
//! ranks second because older releases replace segments without their markers. A segment gets no batch before its marker is
//! durable.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use felix_wire::Offset;

use crate::{
    base::machine::{File, Machine, if_found, is_resource_exhausted},
    formats::{
        frame::{self, CHECKED_LEN, Location, SegmentKey},
        paths::ShardKey,
        scanner::Scanner,
        segment_header::{decode_copy, read_copy},
    },
};

/// What is known about the format of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// It has this key, or format 1.
    Known(Option<SegmentKey>),
    /// Its beginning is unreadable and it has no marker. It is read as format 1, which may hide all its batches.
    Unknown,
}

impl Format {
    pub(crate) const fn key(self) -> Option<SegmentKey> {
        match self {
            Self::Known(key) => key,
            Self::Unknown => None,
        }
    }
}

/// The marker `format1-OFFSET`, or `format2-OFFSET-KEY` for a direct segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FormatMarker {
    pub(crate) base: Offset,
    pub(crate) key: Option<SegmentKey>,
}

impl FormatMarker {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut parts = name.strip_prefix("format")?.split('-').skip(1);
        let base = Offset(parts.next()?.parse().ok()?);
        let key = parts.next().and_then(|key| u64::from_str_radix(key, 16).ok());
        let marker = Self {
            base,
            key: key.map(SegmentKey),
        };
        (marker.name() == name).then_some(marker)
    }

    fn name(self) -> String {
        match self.key {
            None => format!("format1-{}", self.base.0),
            Some(key) => format!("format2-{}-{:016x}", self.base.0, key.0),
        }
    }
}

/// The formats of the segments of one log. It only reads.
#[derive(Clone, Copy)]
pub(crate) struct Formats<'a> {
    pub(crate) machine: &'a dyn Machine,
    pub(crate) root: &'a Path,
    pub(crate) shard: ShardKey,
}

impl Formats<'_> {
    /// A scanner for `file`, in the format that the segment has.
    pub(crate) fn scanner(self, file: Arc<dyn File>, from: Location, end: u64) -> io::Result<Scanner> {
        let key = self.of(&file, from.segment)?.key();
        Ok(Scanner::with_key(file, self.shard, key, from, end))
    }

    /// The format of `file`, which is the segment that begins at `base`. An empty file has format 1.
    pub(crate) fn of(self, file: &Arc<dyn File>, base: Offset) -> io::Result<Format> {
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
    fn without_marker(self, file: &Arc<dyn File>, base: Offset) -> io::Result<Format> {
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
        if if_found(self.machine.info(&self.path(format_1)))?.is_some() {
            return Ok(Some(format_1));
        }
        Ok(self.markers(|found| found == base)?.pop())
    }

    /// The markers of the segments whose first offset is wanted.
    pub(crate) fn markers(self, is_wanted: impl Fn(Offset) -> bool) -> io::Result<Vec<FormatMarker>> {
        let names = if_found(self.machine.list(&self.shard.folder(self.root)))?.unwrap_or_default();
        let markers = names.iter().filter_map(|name| FormatMarker::parse(name));
        Ok(markers.filter(|marker| is_wanted(marker.base)).collect())
    }

    pub(crate) fn path(self, marker: FormatMarker) -> PathBuf {
        self.shard.folder(self.root).join(marker.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_the_log_gives_are_taken_for_markers() {
        let base = Offset(12);
        for (name, key) in [
            ("format1-12", None),
            ("format2-12-00000000000000ab", Some(SegmentKey(0xab))),
        ] {
            assert_eq!(FormatMarker::parse(name), Some(FormatMarker { base, key }));
        }
        for other in [
            "format2-12",
            "format1-012",
            "format2-12-ab",
            "format3-12",
            "format1-12.copy",
        ] {
            assert_eq!(FormatMarker::parse(other), None, "{other}");
        }
    }
}
