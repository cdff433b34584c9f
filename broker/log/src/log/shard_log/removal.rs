//! Retention at work: removes the oldest segments of a log.

use std::{io, ops::Range, sync::Arc, time::Duration};

use felix_wire::Offset;

use super::{ShardLog, unfinished::READ_BYTES_PER_RUN};
use crate::files::settling::ERASURE_DELAY;
use crate::log::{listener::LogListener, segment_age::AgeProbe, segments::Segments};

/// How long the bytes of expired records may stay in the shared files. In this time, most files of a busy volume die as a whole.
const EXPIRED_ERASURE_DELAY: Duration = Duration::from_secs(60);

impl ShardLog {
    /// `budget` is how many bytes it may still read to find unfinished batches.
    fn find_expired(
        &self,
        listener: &dyn LogListener,
        budget: &mut usize,
    ) -> io::Result<Option<Range<Offset>>> {
        let now = self.disk.machine.monotonic_time();
        let mut retention = self.retention();
        if let Some(bytes) = retention.bytes
            && let Some(oldest) = self.segments(|segments| segments.expired(&retention, now))
        {
            retention.bytes =
                Some(bytes.saturating_add(listener.bytes_beside_records(oldest.end, retention)));
        }
        let (needs_age_probe, opened) =
            self.segments(|segments| (segments.needs_age_probe(&retention, now), segments.opened));
        if let Some((oldest, next)) = needs_age_probe {
            let probe = AgeProbe {
                disk: &self.disk,
                shard: self.key,
                opened,
                now,
            };
            let probed = probe.probe_age(oldest, next, retention.age)?;
            self.shared().segments.replace_oldest(probed);
        }
        match self.segments(|segments| segments.expired(&retention, now)) {
            Some(offsets) if self.is_spared(&offsets, retention, listener, budget)? => Ok(None),
            expired => Ok(expired),
        }
    }

    pub(super) fn remove_expired(self: &Arc<Self>) -> io::Result<()> {
        let Some(listener) = self.listener.upgrade() else {
            return Ok(());
        };
        let horizon = self.horizon();
        let mut last_file = self.finish_removal()?;
        let mut budget = READ_BYTES_PER_RUN;
        while let Some(offsets) = self.find_expired(&*listener, &mut budget)?
            && offsets.end <= listener.removal_limit()
            && (listener.may_remove_below(offsets.end) || self.shared().is_completely_full())
        {
            if self.shared().saved_to < offsets.end {
                self.save()?;
            }
            // A replica removes only what its state file covers. Afterwards only that file knows the Raft members, and it holds
            // nothing that is uncommitted.
            if listener.is_replicated() && self.shared().saved_to < offsets.end {
                break;
            }
            // Forget the segment before its file is removed, so that no reader mistakes the missing file for damage.
            self.shared().segments.remove_oldest();
            self.shared().removing = Some(offsets.start);
            listener.removed_below(offsets.end);
            last_file = self.finish_removal()?.or(last_file);
        }
        if let Some(horizon) = horizon {
            self.retention_has_run(horizon);
        }
        // The folder of a long log takes time to list, so the markers of direct segments are looked for only once. An error is ignored:
        // the next removal or start tries again.
        if let Some(last) = last_file {
            let markers = self.disk.formats(self.key).markers(|base| base <= last);
            markers
                .and_then(|markers| self.disk.unmark_formats(self.key, &markers))
                .ok();
        }
        Ok(())
    }

    /// Returns the first offset of the removed segment, if it had a file.
    fn finish_removal(&self) -> io::Result<Option<Offset>> {
        let Some(base) = self.shared().removing else {
            return Ok(None);
        };
        let first = self.segments(Segments::first_offset);
        self.disk.move_first_marker(self.key, base, first)?;
        let is_deleted = self.is_compacted() || self.segments(|segments| base < segments.deleted_below);
        let delay = if is_deleted {
            ERASURE_DELAY
        } else {
            EXPIRED_ERASURE_DELAY
        };
        let erase_at = self.disk.machine.monotonic_time() + delay;
        // The slices go first, so that settling does not create the file again.
        if self.disk.store.index().kill_below(self.key, first, erase_at) {
            self.queues.request_settling();
        }
        let had_file = self.disk.remove_segment(self.key, base)?;
        self.shared().removing = None;
        Ok(had_file.then_some(base))
    }
}
