//! Damages a file of a stopped broker, and tells the models of its shards what they may have lost.

use std::{sync::Arc, time::Duration};

use felix_log::{Finding, check, check_shared_files};
use felix_wire::{HEADER_LEN, Offset};
use memchr::memmem;

use crate::{
    broker::{Broker, ROOT},
    corruption::{Corruption, is_direct_segment, is_journal},
    file_system::{BLOCK, FileSystem, Loss},
    model::FRAME,
};

/// Bytes before each batch in the journal.
const ENTRY_HEADER: usize = 48;

impl Broker {
    /// Damages a file of a stopped broker, and updates what the models allow. Returns whether `check` reports damage. If it does
    /// not, the models allow no gap.
    pub(crate) fn corrupt(&self, path: &str, corruption: &Corruption) -> bool {
        let mut state = self.machine.state();
        state.fault = None;
        state.lose_power(Loss::Nothing);
        let contents =
            |files: &FileSystem, path: &str| Some(files.inodes[*files.names.get(path)?].cached.clone());
        let mut bytes = contents(&state.files, path).unwrap();
        corruption.apply(&mut state.files, path);
        // If earlier damage has taken the header of a direct segment, its marker had the last copy of the key.
        let without_key = direct_segment_of_marker(path)
            .filter(|_| matches!(corruption, Corruption::Missing))
            .and_then(|segment| contents(&state.files, &segment))
            .filter(|segment| !is_direct_segment(segment));
        drop(state);
        if matches!(corruption, Corruption::Missing) {
            self.record_missing_segment(path);
        }
        let is_named = self.check_names_damage();
        let is_journal = is_journal(path);
        let lost = match corruption {
            Corruption::Zeros(block) => block.clone(),
            Corruption::TruncatedAt(length) => *length..usize::MAX,
            Corruption::Missing => 0..usize::MAX,
        };
        let hits_header = path.ends_with(".log") && is_direct_segment(&bytes) && lost.contains(&BLOCK);
        let leaves_nothing = lost == (0..usize::MAX);
        assert!(
            is_named || !hits_header || leaves_nothing,
            "check overlooks a lost header"
        );
        if let Some(segment) = without_key {
            bytes = segment;
        }
        let looks_torn = if is_journal {
            corruption.hits_last_commit(&bytes)
        } else {
            path.ends_with(".log")
        };
        let head = if is_journal { ENTRY_HEADER } else { FRAME };
        for (key, clients) in &self.catalogue {
            let model = &mut clients.lock().unwrap().model;
            model.may_jump |= is_named && (is_journal || path.contains(&key.to_string()));
            // Without its marker, a segment whose first frame is damaged later has an unknown end.
            model.may_jump |= path.contains(&format!("{key}/format"));
            // Without the marker of the first segment, what retention has removed may look lost.
            let first = path.split_once(&format!("{key}/first-"));
            let first = first.and_then(|(_, offset)| offset.parse().ok().map(Offset));
            let mut follows_loss = false;
            for entry in &mut model.entries {
                entry.is_flipped |= first.is_some_and(|first| entry.offsets.end <= first);
                let mut places = memmem::find_iter(&bytes, &entry.batch.bytes()[..HEADER_LEN]);
                let is_hit = places
                    .any(|at| at.saturating_sub(head) < lost.end && lost.start < at + entry.batch.len());
                // A start drops what follows a hole in the last commit.
                let is_behind_hit = is_journal
                    && looks_torn
                    && memmem::find(
                        &bytes[lost.start.min(bytes.len())..],
                        &entry.batch.bytes()[..HEADER_LEN],
                    )
                    .is_some();
                let is_recent = entry.offsets.end > model.checkpointed;
                if (is_hit || is_behind_hit) && is_recent && looks_torn {
                    model.may_end_at.get_or_insert(entry.offsets.start);
                }
                entry.is_flipped |= is_named && (is_hit || (follows_loss && (is_recent || is_journal)));
                entry.is_missing |= is_hit && is_journal;
                follows_loss |= is_hit;
            }
        }
        is_named
    }

    /// Marks the batches that a missing file had, if it was a segment.
    fn record_missing_segment(&self, path: &str) {
        for (key, clients) in &self.catalogue {
            let folder = format!("{ROOT}/{key}/");
            let base_of = |path: &str| {
                let name = path.strip_prefix(&folder)?.strip_suffix(".log")?;
                name.parse().ok().map(Offset)
            };
            let Some(base) = base_of(path) else { continue };
            let names = self.machine.state().files.names.clone();
            let bases = names.keys().filter_map(|name| base_of(name));
            let offsets = base..bases
                .filter(|next| *next > base)
                .min()
                .unwrap_or(Offset(u64::MAX));
            for entry in &mut clients.lock().unwrap().model.entries {
                entry.is_missing |= offsets.contains(&entry.offsets.start);
            }
        }
    }

    pub(crate) fn check_names_damage(&self) -> bool {
        let logs = check(
            Arc::new(self.machine.clone()),
            ROOT.as_ref(),
            self.catalogue.keys().copied(),
        )
        .unwrap();
        let mut findings = logs.flat_map(|log| log.unwrap().findings);
        findings.any(|finding| !matches!(finding, Finding::IncompleteWrite(_)))
            || !check_shared_files(&self.machine, ROOT.as_ref())
                .unwrap()
                .is_empty()
    }

    /// Runs a tick to its end. From then on, records that were acknowledged before it may no longer vanish without a gap.
    pub(crate) fn tick_and_checkpoint(&self) {
        let promised: Vec<Offset> = self
            .shards
            .iter()
            .map(|shard| shard.clients().model.promised)
            .collect();
        self.tick_after(Duration::from_secs(1));
        self.settle();
        if self.machine.state().failures == 0 {
            for (shard, promised) in self.shards.iter().zip(promised) {
                shard.clients().model.checkpointed = promised;
            }
        }
    }
}

/// If `path` is the format marker of a direct segment, the path of that segment.
fn direct_segment_of_marker(path: &str) -> Option<String> {
    let (folder, rest) = path.split_once("/format2-")?;
    Some(format!("{folder}/{:0>20}.log", rest.split_once('-')?.0))
}
