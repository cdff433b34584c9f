//! The format of a segment, and the *format markers*: empty files whose names hold that format, and the key of a direct segment.

use felix_wire::Offset;

use crate::formats::frame::SegmentKey;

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

    pub(crate) fn name(self) -> String {
        match self.key {
            None => format!("format1-{}", self.base.0),
            Some(key) => format!("format2-{}-{:016x}", self.base.0, key.0),
        }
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
