//! Writes the files that release 0.7.0 would have left: direct segments, and the journal of two files. `docs/internals/log.md` has their
//! formats.

use crc_fast::CrcAlgorithm;
use felix_wire::{Batch, HEADER_LEN};

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    file_system::{BLOCK, FileSystem},
    scenarios::SIZES,
    stored::write,
};

const KEY: u64 = 0x1234_5678_9abc_def0;
const SALT: [u8; 8] = *b"old salt";
const JOURNAL_LEN: usize = 16_000;

/// A segment, with its first offset.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OldSegment {
    Plain(u64),
    Direct(u64),
}

impl OldSegment {
    const fn base(self) -> u64 {
        let (Self::Plain(base) | Self::Direct(base)) = self;
        base
    }

    const fn key(self) -> Option<u64> {
        match self {
            Self::Plain(_) => None,
            Self::Direct(_) => Some(KEY),
        }
    }

    fn marker(self) -> String {
        match self {
            Self::Plain(base) => format!("format1-{base}"),
            Self::Direct(base) => format!("format2-{base}-{KEY:016x}"),
        }
    }

    fn header(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Self::Direct(base) = self {
            for position in [0, BLOCK] {
                bytes.extend(header_copy(base, position));
                pad(&mut bytes);
            }
        }
        bytes
    }
}

impl Broker {
    /// Ends the broker, and replaces its files with those that release 0.7.0 has after such an end. Each log gets these segments, and
    /// neither a state file nor a hard state. Each batch has had a commit to itself.
    pub(crate) fn end_as_old_release(&mut self, segments: &[OldSegment], ending: ProcessExit) {
        self.end(ProcessExit::Kill);
        self.machine.state().files = FileSystem::default();
        write(self, ROOT, 0, &[]);
        let mut commits = Vec::new();
        for (key, clients) in &self.catalogue {
            let folder = format!("{ROOT}/{key}");
            write(self, &folder, 0, &[]);
            write(self, &format!("{folder}/first-{}", segments[0].base()), 0, &[]);
            let entries = &clients.lock().unwrap().model.entries;
            let mut batches = Vec::from_iter((1..).zip(entries.iter().map(|entry| &entry.batch)));
            let mut own_commits = Vec::new();
            for segment in segments.iter().rev() {
                let at = batches.partition_point(|(_, batch)| batch.base_offset().0 < segment.base());
                let own = batches.split_off(at);
                own_commits.push(self.write_old_segment(&folder, *segment, &own, ending));
            }
            commits.extend(own_commits.into_iter().rev().flatten());
        }
        let has_stopped = matches!(ending, ProcessExit::Stop);
        self.write_old_journal("journal-0", if has_stopped { &[] } else { &commits }, has_stopped);
        self.write_old_journal("journal-1", &[], has_stopped);
        self.machine.state().files.sync_all();
    }

    /// Returns the small commits, which the journal has.
    fn write_old_segment(
        &self,
        folder: &str,
        segment: OldSegment,
        batches: &[(u64, &Batch)],
        ending: ProcessExit,
    ) -> Vec<u8> {
        let mut bytes = segment.header();
        let mut synced = bytes.len();
        let mut commits = Vec::new();
        for (index, batch) in batches {
            let is_large = batch.len() as u64 > SIZES.small_commit;
            let is_padded = is_large && segment.key().is_some();
            if is_padded {
                pad(&mut bytes);
            }
            let location = location(segment.base(), bytes.len());
            let kind = segment.key().map_or(1, |key| (key >> 32) as u32 | 0x8000_0001);
            bytes.extend(frame(kind, segment.key(), &location, *index, batch.bytes()));
            bytes.extend_from_slice(batch.bytes());
            if is_padded {
                pad(&mut bytes);
            }
            if is_large {
                synced = bytes.len();
            } else {
                commits.extend(commit(&location, *index, batch));
            }
        }
        if matches!(ending, ProcessExit::PowerLoss(_)) {
            bytes.truncate(synced);
        }
        let path = format!("{folder}/{:020}.log", segment.base());
        write(self, &path, 0, &bytes);
        write(self, &format!("{folder}/{}", segment.marker()), 0, &[]);
        if let Some((_, last)) = batches.last() {
            let files = &mut self.machine.state().files;
            files.inodes[files.names[&path]].modified = last.append_time();
        }
        commits
    }

    fn write_old_journal(&self, name: &str, commits: &[u8], has_stopped: bool) {
        let path = format!("{ROOT}/{name}");
        let mut header = [&SALT[..], b"SEAL", &(JOURNAL_LEN as u64).to_le_bytes()].concat();
        header.extend(checksum(&[&header]));
        for position in [0, 512, JOURNAL_LEN - header.len()] {
            write(self, &path, position, &header);
        }
        if has_stopped {
            let progress = u64::MAX.to_le_bytes();
            let bytes = [&progress[..], &checksum(&[&SALT, &progress])].concat();
            write(self, &path, 256, &bytes);
        }
        assert!(1024 + commits.len() + header.len() <= JOURNAL_LEN);
        write(self, &path, 1024, commits);
        write(self, &format!("{ROOT}/has-{name}"), 0, &[]);
    }
}

/// A copy of the header of a direct segment. A client can compute one too.
pub(crate) fn header_copy(base: u64, position: usize) -> Vec<u8> {
    let key = KEY.to_le_bytes();
    [&frame(3, None, &location(base, position), 0, &key)[..], &key].concat()
}

/// A batch with a frame that a client can compute, because it lacks the key.
pub(crate) fn without_key(base: u64, position: usize, index: u64, batch: &Batch) -> Vec<u8> {
    let frame = frame(1, None, &location(base, position), index, batch.bytes());
    [&frame[..], batch.bytes()].concat()
}

/// A commit of the journal with one entry.
fn commit(location: &[u8], index: u64, batch: &Batch) -> Vec<u8> {
    let fields = [&SALT, location, &frame(1, None, location, index, batch.bytes())].concat();
    let marker = SALT.map(|byte| !byte);
    [&marker[..], &checksum(&[&fields]), &fields, batch.bytes()].concat()
}

fn frame(kind: u32, key: Option<u64>, location: &[u8], index: u64, body: &[u8]) -> Vec<u8> {
    let length = body.len() as u32;
    let mut frame = [
        &kind.to_le_bytes()[..],
        &length.to_le_bytes(),
        &index.to_le_bytes(),
    ]
    .concat();
    let key = Vec::from_iter(key.into_iter().flat_map(u64::to_le_bytes));
    let mut header = body[..body.len().min(HEADER_LEN)].to_vec();
    header.resize(HEADER_LEN, 0);
    frame.extend(checksum(&[&key, location, &frame, &header]));
    frame
}

fn location(base: u64, position: usize) -> Vec<u8> {
    [base, position as u64].map(u64::to_le_bytes).concat()
}

fn checksum(parts: &[&[u8]]) -> [u8; 4] {
    (crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &parts.concat()) as u32).to_le_bytes()
}

fn pad(bytes: &mut Vec<u8>) {
    bytes.append(&mut vec![0; bytes.len().next_multiple_of(BLOCK) - bytes.len()]);
}
