//! Opens the log of a shard. Every opening is a crash recovery, also after a clean stop.

mod beginning;
mod earlier_jumps;
pub(crate) mod folder;
mod formats;
mod offset_jump;
mod scan;

use std::{io, ops::Range, sync::atomic::Ordering::Relaxed, time::Duration};

use felix_wire::Offset;

use crate::{
    base::machine::{Access, FileInfo, if_found},
    files::{
        disk::{Disk, write_at_locations},
        state_file::{Loaded, StateFile},
    },
    formats::{
        frame::{Location, SegmentKey},
        hints::Hint,
        offset_epoch::{CRASH_JUMP_UNIT, is_end_of_crash_jump},
        paths::ShardKey,
        segment_header::HEADER_BYTES,
    },
    log::{
        listener::{LogListener, Replayed},
        retention::Age,
        segments::{Segment, Segments},
    },
};
use earlier_jumps::find_jumps;
use folder::LogFolder;
use formats::{rewrite_headers, update_markers};
use offset_jump::{add_segment, ends_with_recent_crash, jump_offsets, replace_first_segment};
use scan::Scan;

/// A log that is synced up to its end.
pub(crate) struct Recovered {
    pub(crate) segments: Segments,
    /// Whether the last segment is a direct one.
    pub(crate) is_direct: bool,
    /// Whether the state file is up to date.
    pub(crate) is_saved: bool,
    pub(crate) saved_to: Offset,
}

/// Finds the end of a log, replays its history to `listener`, and syncs it. Gives up as soon as `stops` returns true.
pub(crate) fn recover(
    disk: &Disk,
    shard: ShardKey,
    listener: &dyn LogListener,
    has_sync_interval: bool,
    stops: impl Fn() -> bool,
) -> io::Result<Recovered> {
    // Folders are created before their stream, so a missing folder means a lost log and not a new one.
    let Some(mut folder) = if_found(LogFolder::list(&disk.store, shard))? else {
        if !listener.is_replicated() {
            return Err(io::Error::other(format!(
                "the folder {shard} is missing; put it back and restart the broker, or delete the stream"
            )));
        }
        listener.replay(Replayed::Hole);
        return Ok(Recovered {
            segments: Segments::default(),
            is_direct: false,
            is_saved: true,
            saved_to: Offset::ZERO,
        });
    };
    let mut state = load_state(disk, shard)?;
    if state.location == Location::NOWHERE {
        disk.discard(shard)?;
        folder = LogFolder::list_with(&disk.store, shard, false)?;
        reset_segments(disk, shard, &mut folder, &mut state)?;
    }
    finish_removals(disk, shard, &folder)?;
    let hard_state = disk.hard_states.of(shard);
    folder.replica_watermark = listener.is_replicated().then_some(hard_state.synced_to);
    let mut scan = replay(&folder, &mut state, hard_state.synced_to, listener, &stops)?;
    // A damaged journal does not count for a log that has never had a segment: it had nothing to lose.
    let is_end_lost = scan.ends_in_damage()
        || folder.missing_last(&state).is_some()
        || (hard_state.is_end_lost() && !folder.segments.is_empty());
    // The mark may have been lost with the hard states.
    let has_acked_early = hard_state.acks_early()
        || (has_sync_interval && hard_state.is_invalidated() && !folder.segments.is_empty());
    if scan.ends_in_damage() {
        truncate_old_contents(disk, shard, &mut folder, scan.location)?;
    } else {
        truncate_torn_write(disk, shard, &mut folder, &scan)?;
    }
    if is_end_lost && !listener.is_replicated() {
        jump_offsets(disk, shard, &mut folder, &mut scan, 1)?;
        listener.replay(Replayed::Hole);
    } else if has_acked_early {
        let from = scan.end.offset.0;
        // A range of missing offsets ends with its segment. So this one keeps damage before the jump apart from the jump.
        add_segment(disk, shard, &mut folder, scan.end.offset)?;
        jump_offsets(disk, shard, &mut folder, &mut scan, CRASH_JUMP_UNIT)?;
        listener.replay(Replayed::Hole);
        tracing::warn!(%shard, from, to = scan.end.offset.0, "the broker may have lost records that it acknowledged before their sync, so the offsets jump");
    } else if scan.ends_in_damage() {
        // The name of a new segment prevents the damaged offsets from being used again.
        add_segment(disk, shard, &mut folder, scan.end.offset)?;
    }
    if has_sync_interval && ends_with_recent_crash(disk, &folder, scan.end.offset) {
        disk.crash_jumps.fetch_add(1, Relaxed);
    }
    scan.damaged
        .extend(replace_first_segment(disk, shard, &mut folder)?);
    sync_names(disk, shard, &folder)?;
    update_markers(disk, shard, &folder)?;
    rewrite_headers(disk, shard, &folder, &scan.damaged_headers)?;
    let mut segments = Segments::new(with_ages(disk, shard, &folder.segments)?, scan.end);
    segments.take_recovered(state.hints, state.control_runs);
    // Nobody reads the old records of a follower, so it would never notice that it has to repair these.
    if listener.is_replicated() && disk.journal.has_lost_records.load(Relaxed) {
        let in_files = folder.holes_in_files(scan.end.offset, &stops)?;
        folder.holes.extend(in_files);
    }
    let is_new = |hole: &Range<Offset>| {
        !state
            .damaged
            .iter()
            .any(|known| known.start <= hole.start && hole.end <= known.end)
    };
    scan.damaged.extend(folder.holes.into_iter().filter(is_new));
    if !listener.is_replicated() {
        scan.damaged.retain(|range| !is_end_of_crash_jump(range.end));
    }
    find_jumps(disk, shard, &mut segments)?;
    let is_saved = scan.end == state.end && scan.damaged.is_empty();
    for range in state.damaged.into_iter().chain(scan.damaged) {
        if segments.record_damage(range.clone()) {
            tracing::error!(%shard, from = range.start.0, to = range.end.0, "records of the log are damaged");
        }
    }
    Ok(Recovered {
        is_direct: key_of_last(disk, shard, &segments)?.is_some(),
        segments,
        is_saved,
        saved_to: state.end.offset,
    })
}

/// Removes what retention has left of the segments before the first, and the spare files of an older release.
fn finish_removals(disk: &Disk, shard: ShardKey, folder: &LogFolder<'_>) -> io::Result<()> {
    for base in &folder.spares {
        if_found(disk.machine.remove(&shard.spare(&disk.root, *base)))?;
    }
    let first = folder.marked_first.unwrap_or_default();
    if !folder.removed.is_empty()
        || disk
            .store
            .index()
            .slices(shard, Offset::ZERO..first)
            .next()
            .is_some()
    {
        // A killed process may have moved the marker without syncing the folder.
        disk.sync_folder(shard)?;
        disk.store.index().kill_below(shard, first, Duration::ZERO);
        // Settling may have created further files since the folder was listed.
        for base in LogFolder::list(&disk.store, shard)?.removed {
            disk.remove_segment(shard, base)?;
        }
    }
    Ok(())
}

fn key_of_last(disk: &Disk, shard: ShardKey, segments: &Segments) -> io::Result<Option<SegmentKey>> {
    let Some(last) = segments.last() else {
        return Ok(None);
    };
    let file = disk.read_segment(shard, last.base)?;
    Ok(disk.formats(shard).of(&file, last.base)?.key())
}

fn truncate_torn_write(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut LogFolder<'_>,
    scan: &Scan,
) -> io::Result<()> {
    let Some((base, last)) = folder.segments.last_mut() else {
        return Ok(());
    };
    // Only the segment's own file can have a torn write.
    if let Some(&length) = folder.files.get(base) {
        rewrite_tail(disk, shard, scan, length)?;
    }
    let torn_bytes = scan.torn_bytes(last.length);
    if torn_bytes > 0 {
        tracing::info!(%shard, offset = scan.end.offset.0, torn_bytes, "an incomplete write was truncated from the log");
    }
    last.length = scan.location.position;
    Ok(())
}

/// Truncates a last segment that ends in damage after its last intact batch, if it is a direct one. It is about to be closed, and
/// may hold the old contents of a recycled file, which cannot be told from damaged bytes. A repair makes it grow again.
fn truncate_old_contents(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut LogFolder<'_>,
    from: Location,
) -> io::Result<()> {
    let Some((base, last)) = folder.segments.last_mut() else {
        return Ok(());
    };
    let file = disk.read_segment(shard, *base)?;
    let mut scanner = disk.formats(shard).scanner(file, from, last.length)?;
    if scanner.key().is_none() {
        return Ok(());
    }
    let mut end = from.position.max(HEADER_BYTES);
    while let Some(framed) = scanner.next()? {
        end = framed.after().position;
    }
    last.length = last.length.min(end);
    let file = disk.open_segment(shard, *base, Access::Write)?;
    file.truncate(last.length)?;
    // The age of a closed segment comes from this time. An error is ignored: the segment is then only kept for longer.
    file.set_modified(last.modified).ok();
    file.sync()
}

/// Syncs the folder, and makes sure that the marker names the first segment.
fn sync_names(disk: &Disk, shard: ShardKey, folder: &LogFolder<'_>) -> io::Result<()> {
    let Some(&(first, _)) = folder.segments.first() else {
        return Ok(());
    };
    // A killed process may have created a segment without syncing the folder.
    disk.sync_folder(shard)?;
    if folder.marked_first != Some(first) {
        disk.unmark_first(shard)?;
        disk.mark_first(shard, first)?;
    }
    Ok(())
}

/// Replaces all segments with an empty one that begins at the end in the state file.
fn reset_segments(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut LogFolder<'_>,
    state: &mut StateFile,
) -> io::Result<()> {
    // A killed process may have replaced the state file without syncing the folder.
    disk.sync_folder(shard)?;
    disk.unmark_first(shard)?;
    folder.files = [(state.end.offset, 0)].into();
    folder.holes.clear();
    for (base, _) in folder.segments.drain(..) {
        disk.machine.remove(&shard.segment(&disk.root, base))?;
    }
    let base = state.end.offset;
    disk.open_segment(shard, base, Access::Create)?.sync()?;
    disk.sync_folder(shard)?;
    folder
        .segments
        .push((base, disk.machine.info(&shard.segment(&disk.root, base))?));
    state.location = Location::start_of(base);
    state.save(disk, shard)
}

fn load_state(disk: &Disk, shard: ShardKey) -> io::Result<StateFile> {
    Ok(match StateFile::load(&*disk.machine, &disk.root, shard)? {
        Loaded::Good(state) => state,
        Loaded::NeverWritten => StateFile::default(),
        Loaded::Missing | Loaded::Damaged => {
            tracing::warn!(%shard, "the state file is missing or damaged, so the whole log is read");
            StateFile::default()
        }
    })
}

/// Replays to the listener the summary in the state file, and then the batches that the state file does not cover. The hints and
/// the runs of control batches in `state` get those batches too.
fn replay(
    folder: &LogFolder<'_>,
    state: &mut StateFile,
    synced_to: Offset,
    listener: &dyn LogListener,
    stops: impl Fn() -> bool,
) -> io::Result<Scan> {
    listener.replay(Replayed::Summary(&state.summary));
    let mut replayed_to = state.end.offset;
    let (end, location) = folder.start_after(state, synced_to)?;
    let mut scan = folder.scan(end, location, state.end.offset.max(synced_to), |framed| {
        if stops() {
            return Err(io::Error::other("the broker stops"));
        }
        let batch = &framed.batch;
        if batch.base_offset() > replayed_to {
            listener.replay(Replayed::Hole);
        }
        if batch.base_offset() >= replayed_to {
            listener.replay(Replayed::Batch(batch));
            state.hints.add(Hint::of(framed));
            state.control_runs.note(framed);
            replayed_to = batch.next_offset();
        }
        Ok(())
    })?;
    if scan.end.offset > replayed_to {
        listener.replay(Replayed::Hole);
    }
    if scan.end.offset == state.end.offset {
        // The state file has the index, term and time of the last batch, even if that batch is gone.
        scan.end = state.end;
    }
    // Append times must not go back, even if the offsets have jumped past the last batch and the clock was set back.
    scan.end.time = scan.end.time.max(state.end.time);
    Ok(scan)
}

/// Rewrites the batches above the watermark, truncates the segment after them, and syncs. A sync alone would prove nothing: after
/// a failed sync, the kernel marks pages as clean that never reached the disk. A direct segment without batches loses its
/// header here, and becomes an empty one of format 1.
fn rewrite_tail(disk: &Disk, shard: ShardKey, scan: &Scan, length: u64) -> io::Result<()> {
    let file = disk.open_segment(shard, scan.location.segment, Access::Write)?;
    let segment = disk.read_segment(shard, scan.location.segment)?;
    let from = scan.unsynced().next().unwrap_or(scan.location);
    let mut scanner = disk
        .formats(shard)
        .scanner(segment, from, scan.location.position)?;
    for location in scan.unsynced() {
        // The kernel may have dropped such pages since the scan read them.
        let framed = scanner.next()?.filter(|framed| framed.location == location);
        let framed =
            framed.ok_or_else(|| io::Error::other("the end of the log changed while it was read"))?;
        write_at_locations(&*file, scanner.key(), &[framed])?;
    }
    if length >= scan.location.position {
        file.truncate(scan.location.position)?;
    }
    file.sync()
}

/// Estimates the ages of the segments by the wall clock, which is the only clock that survives a restart. Retention reads their
/// batches later if it needs an exact age.
fn with_ages(disk: &Disk, shard: ShardKey, found: &[(Offset, FileInfo)]) -> io::Result<Vec<Segment>> {
    let wall_now = disk.machine.wall_time();
    let now = disk.machine.monotonic_time();
    let Some((&(last, last_info), closed)) = found.split_last() else {
        return Ok(Vec::new());
    };
    let mut segments = Vec::with_capacity(found.len());
    for &(base, info) in closed {
        let age = Age::by_wall_time(info.modified, wall_now, now).unwrap_or_else(|| {
            // The file's time lies in the future. Correct it, or each restart would make the segment new again. An error is
            // ignored: the segment is then only kept for longer.
            disk.take_out(shard, Location::start_of(base), base.plus(1))
                .and_then(|()| disk.open_segment(shard, base, Access::Write))
                .and_then(|file| file.set_modified(wall_now))
                .ok();
            Age::zero(now)
        });
        segments.push(Segment {
            base,
            bytes: info.length,
            first: Age::UNKNOWN,
            age,
            has_exact_age: false,
        });
    }
    let file = disk.read_segment(shard, last)?;
    let mut scanner = disk
        .formats(shard)
        .scanner(file, Location::start_of(last), last_info.length)?;
    scanner.read_ahead_at_most(0);
    let age = scanner
        .next()?
        .and_then(|first| Age::by_wall_time(first.batch.append_time(), wall_now, now));
    // A segment of unknown age is closed at once.
    segments.push(Segment {
        base: last,
        bytes: last_info.length,
        first: age.unwrap_or(Age::UNKNOWN),
        age: Age::zero(now),
        has_exact_age: false,
    });
    Ok(segments)
}
