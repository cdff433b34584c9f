//! Opens the log of a shard. There is no mark of a clean stop, so every opening is a recovery.

mod leap;
pub(crate) mod survey;

use std::io;

use felix_wire::Offset;

use crate::{
    disk::{Disk, write_in_place},
    frame::Place,
    machine::{Access, FileInfo, if_found},
    owner::{LogListener, Replayed},
    paths::ShardKey,
    retention::Age,
    scanner::Scanner,
    segments::{Segment, Segments},
    state_file::{Loaded, StateFile},
};
pub use leap::OFFSET_JUMP;
use leap::{add_segment, leap, replace_first_segment};
use survey::{Folder, Survey};

/// A log that is safe up to its end.
pub(crate) struct Recovered {
    pub(crate) segments: Segments,
    /// Whether the state file says all that is known now.
    pub(crate) is_saved: bool,
    pub(crate) saved_to: Offset,
}

/// Finds the end of a log, tells `owner` of its past, and makes it safe. It gives up as soon as `stops` says so.
pub(crate) fn recover(
    disk: &Disk,
    shard: ShardKey,
    owner: &dyn LogListener,
    stops: impl Fn() -> bool,
) -> io::Result<Recovered> {
    // Folders are made before their stream, so a missing one is lost and not new.
    let Some(mut folder) = if_found(Folder::list(&*disk.machine, &disk.root, shard))? else {
        if !owner.is_replicated() {
            return Err(io::Error::other(format!(
                "the folder {shard} is missing; put it back and restart the broker, or delete the stream"
            )));
        }
        owner.replay(Replayed::Hole);
        return Ok(Recovered {
            segments: Segments::default(),
            is_saved: true,
            saved_to: Offset::ZERO,
        });
    };
    let mut state = load_state(disk, shard)?;
    if state.place == Place::NOWHERE {
        begin_anew(disk, shard, &mut folder, &mut state)?;
    }
    let note = disk.notes.of(shard);
    folder.synced_to = owner.is_replicated().then_some(note.synced_to);
    let mut survey = replay(&folder, &state, note.synced_to, owner, stops)?;
    // A log that has never had a segment has lost nothing with the journal.
    let is_end_lost = survey.ends_in_damage()
        || folder.missing_last(&state).is_some()
        || (note.is_end_lost() && !folder.segments.is_empty());
    if !survey.ends_in_damage() {
        cut_torn_write(disk, shard, &mut folder, &survey)?;
    }
    if is_end_lost && !owner.is_replicated() {
        leap(disk, shard, &mut folder, &mut survey)?;
        owner.replay(Replayed::Hole);
    } else if survey.ends_in_damage() {
        // The damaged bytes stay where they are, and the name of a new segment keeps their offsets from being used again.
        add_segment(disk, shard, &mut folder, survey.end.offset)?;
    }
    survey
        .damaged
        .extend(replace_first_segment(disk, shard, &mut folder)?);
    sync_names(disk, shard, &folder)?;
    let mut segments = Segments::new(with_ages(disk, shard, &folder.segments)?, survey.end);
    let is_saved = survey.end == state.end && survey.damaged.is_empty();
    for range in state.damaged.into_iter().chain(survey.damaged) {
        tracing::error!(%shard, from = range.start.0, to = range.end.0, "records of the log are damaged");
        segments.note_damage(range);
    }
    Ok(Recovered {
        segments,
        is_saved,
        saved_to: state.end.offset,
    })
}

fn cut_torn_write(disk: &Disk, shard: ShardKey, folder: &mut Folder<'_>, survey: &Survey) -> io::Result<()> {
    let Some((_, last)) = folder.segments.last_mut() else {
        return Ok(());
    };
    make_tail_safe(disk, shard, survey)?;
    let torn_bytes = last.length - survey.place.position;
    if torn_bytes > 0 {
        tracing::info!(%shard, offset = survey.end.offset.0, torn_bytes, "an incomplete write was cut off the log");
    }
    last.length = survey.place.position;
    Ok(())
}

/// Makes the names of the segments last, and has the first one marked.
fn sync_names(disk: &Disk, shard: ShardKey, folder: &Folder<'_>) -> io::Result<()> {
    let Some(&(first, _)) = folder.segments.first() else {
        return Ok(());
    };
    // A killed process may have made a segment without syncing its name.
    disk.sync_folder(shard)?;
    if folder.marked_first != Some(first) {
        disk.unmark_first(shard)?;
        disk.mark_first(shard, first)?;
    }
    Ok(())
}

/// Replaces all segments with an empty one at the end that the state file names.
fn begin_anew(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut Folder<'_>,
    state: &mut StateFile,
) -> io::Result<()> {
    // A killed process may have left the name of the state file unsynced.
    disk.sync_folder(shard)?;
    disk.unmark_first(shard)?;
    folder.marked_first = None;
    for (base, _) in folder.segments.drain(..) {
        disk.machine.remove(&shard.segment(&disk.root, base))?;
    }
    let base = state.end.offset;
    disk.open_segment(shard, base, Access::Create)?.sync()?;
    disk.sync_folder(shard)?;
    folder
        .segments
        .push((base, disk.machine.info(&shard.segment(&disk.root, base))?));
    state.place = Place::start_of(base);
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

/// Reads what the state file does not stand for, and gives both to the owner.
fn replay(
    folder: &Folder<'_>,
    state: &StateFile,
    hard_state_synced: Offset,
    owner: &dyn LogListener,
    stops: impl Fn() -> bool,
) -> io::Result<Survey> {
    owner.replay(Replayed::Summary(&state.summary));
    let mut recalled_to = state.end.offset;
    let start = if folder.reaches(state.place) {
        (state.end, state.place)
    } else {
        folder.start_for(recalled_to)
    };
    let mut survey = folder.survey(start, state.end.offset.max(hard_state_synced), |framed| {
        if stops() {
            return Err(io::Error::other("the broker stops"));
        }
        let batch = &framed.batch;
        if batch.base_offset() > recalled_to {
            owner.replay(Replayed::Hole);
        }
        if batch.base_offset() >= recalled_to {
            owner.replay(Replayed::Batch(batch));
            recalled_to = batch.next_offset();
        }
        Ok(())
    })?;
    if survey.end.offset > recalled_to {
        owner.replay(Replayed::Hole);
    }
    if survey.end.offset == state.end.offset {
        // The state file knows the last batch even if that is gone.
        survey.end = state.end;
    }
    // Append times must not go back, even if the offsets have leapt past the last batch and the clock was set back.
    survey.end.time = survey.end.time.max(state.end.time);
    Ok(survey)
}

/// Writes again what is kept beyond the mark, cuts the segment behind it, and syncs. After a failed sync the kernel takes pages for
/// clean that never reached the disk, so a sync alone would prove nothing.
fn make_tail_safe(disk: &Disk, shard: ShardKey, survey: &Survey) -> io::Result<()> {
    let file = disk.open_segment(shard, survey.place.segment, Access::Write)?;
    let mut place = survey.unsure_from().unwrap_or(survey.place);
    let mut scanner = Scanner::new(file.clone(), shard, place, survey.place.position);
    while place < survey.place {
        // The kernel may have dropped such pages since they were first read.
        let framed = scanner.next()?.filter(|framed| framed.place == place);
        let framed =
            framed.ok_or_else(|| io::Error::other("the end of the log changed while it was read"))?;
        place = framed.behind();
        write_in_place(&*file, &[framed])?;
    }
    file.truncate(survey.place.position)?;
    file.sync()
}

/// Only wall time says how old segments are after a restart. Their batches are read when retention needs to know more.
fn with_ages(disk: &Disk, shard: ShardKey, found: &[(Offset, FileInfo)]) -> io::Result<Vec<Segment>> {
    let (wall_now, now) = (disk.machine.wall_time(), disk.machine.monotonic_time());
    let Some((&(last, last_info), closed)) = found.split_last() else {
        return Ok(Vec::new());
    };
    let mut segments = Vec::with_capacity(found.len());
    for &(base, info) in closed {
        let age = Age::by_wall_time(info.modified, wall_now, now).unwrap_or_else(|| {
            // Otherwise each restart would make the segment new again. If this fails, it is only kept for longer.
            disk.open_segment(shard, base, Access::Write)
                .and_then(|file| file.set_modified(wall_now))
                .ok();
            Age::zero(now)
        });
        segments.push(Segment {
            base,
            bytes: info.length,
            first: Age::UNKNOWN,
            age,
            is_dated: false,
        });
    }
    let file = disk.open_segment(shard, last, Access::Read)?;
    let mut scanner = Scanner::new(file, shard, Place::start_of(last), last_info.length);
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
        is_dated: false,
    });
    Ok(segments)
}
