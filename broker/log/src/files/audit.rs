//! Finds damage in the files that all logs share: the journal and the hard states. It only reads. Startup and the offline
//! [`check`](crate::check()) both use it.

use std::{io, mem, path::Path};

use crate::{
    base::machine::{Access, Machine, ReadAt, if_found},
    base::sizes::Sizes,
    files::{bad_blocks::WithBadBlocks, index::SharedFile},
    formats::{
        damage::{Fault, FileDamage, PossibleLoss},
        hard_state::{self, HardStateEntry},
        journal::{
            FILES, is_replayed,
            read::{Contents, LastUse, last_use, read},
        },
        markers::{self, late_marked_file, marked_file},
        paths::ShardKey,
        shared::{
            footer::Footer,
            name::FileName,
            scan::{Scanned, scan},
        },
    },
};

/// What a shared file holds.
pub(crate) enum Found {
    Footer(Footer),
    Scanned(Scanned),
}

impl Found {
    /// The file for the index, as a closed one.
    pub(crate) fn into_file(self, name: FileName, sizes: &Sizes) -> SharedFile {
        match self {
            Self::Footer(mut footer) => {
                let mut file = SharedFile::new(name, mem::take(&mut footer.slices));
                file.close(footer.at, sizes);
                if footer.has_unerased {
                    file.note_unlisted();
                }
                file.take_footer(footer);
                file
            }
            Self::Scanned(Scanned {
                entries,
                fault,
                old_damage,
                ..
            }) => {
                let mut file = SharedFile::new(name, entries.slices);
                file.close(entries.last_commit.end, sizes);
                if fault.is_some() || old_damage.is_some() {
                    file.note_unlisted();
                }
                file.note_hard_states(&entries.hard_states);
                file
            }
        }
    }
}

pub(crate) struct Audit<'a> {
    machine: &'a dyn Machine,
    root: &'a Path,
    names: Vec<String>,
    /// Whether the last process kept all markers up to date. Release 0.2.0 removes files without their markers.
    pub(crate) trusts_markers: bool,
    /// Whether a release up to 0.7.0 stopped cleanly, with an empty journal. This is never stale, because each of its starts rewrites
    /// the headers of both journal files before its first commit.
    has_stopped: bool,
    pub(crate) damage: Vec<FileDamage>,
}

impl<'a> Audit<'a> {
    /// Lists the folder `root`, and reports the shared files that are missing.
    pub(crate) fn begin(machine: &'a dyn Machine, root: &'a Path) -> io::Result<Self> {
        let mut names = if_found(machine.list(root))?.unwrap_or_default();
        names.sort_unstable();
        let uses = names
            .iter()
            .filter(|name| FILES.contains(&name.as_str()))
            .map(|name| last_use(machine, &root.join(name)))
            .collect::<io::Result<Vec<_>>>()?;
        let mut audit = Self {
            machine,
            root,
            names,
            trusts_markers: !uses.contains(&LastUse::OldRelease)
                && (uses.is_empty() || uses.iter().any(|last| *last != LastUse::Unknown)),
            has_stopped: uses.contains(&LastUse::Stopped),
            damage: Vec::new(),
        };
        for name in audit.marked_but_absent() {
            if name == hard_state::FILE {
                audit.report(&name, Fault::Missing, PossibleLoss::HardStates);
            } else if FILES.contains(&name.as_str()) || audit.trusts_markers {
                audit.report(&name, Fault::Missing, PossibleLoss::Records);
            }
        }
        for name in audit.lost_files() {
            audit.report(&name.to_string(), Fault::Missing, PossibleLoss::OlderRecords);
        }
        Ok(audit)
    }

    /// The shared files of which only a late marker is left.
    pub(crate) fn lost_files(&self) -> Vec<FileName> {
        let marked = self.names.iter().filter_map(|name| late_marked_file(name));
        let absent = marked.filter(|name| self.names.binary_search(&(*name).to_owned()).is_err());
        absent.filter_map(FileName::parse).collect()
    }

    /// The names of the files of which only the marker is left.
    pub(crate) fn marked_but_absent(&self) -> Vec<String> {
        let marked = self.names.iter().filter_map(|name| marked_file(name));
        marked
            .filter(|name| is_shared(name) && !self.names.iter().any(|found| found == name))
            .map(str::to_owned)
            .collect()
    }

    /// The names of the journal's files that a release up to 0.7.0 has written.
    pub(crate) fn replayed_files(&self) -> Vec<String> {
        self.names
            .iter()
            .filter(|name| is_replayed(name))
            .cloned()
            .collect()
    }

    pub(crate) fn shared_files(&self) -> Vec<FileName> {
        self.names
            .iter()
            .filter_map(|name| FileName::parse(name))
            .collect()
    }

    pub(crate) fn is_marked(&self, name: FileName) -> bool {
        let marker = markers::of(Path::new(&name.to_string()));
        self.names.binary_search(&marker.display().to_string()).is_ok()
    }

    /// Reads the footer of a shared file, or else all of it.
    pub(crate) fn read_shared(&mut self, name: FileName) -> io::Result<Found> {
        let path = name.path(self.root);
        let length = self.machine.info(&path)?.length;
        let file = self.machine.open(&path, Access::Read)?;
        let with_bad_blocks = WithBadBlocks::new(&*file);
        // Zeros in the newest commits would look like a torn write.
        let file: &dyn ReadAt = if self.is_marked(name) {
            &*file
        } else {
            &with_bad_blocks
        };
        if let Some(footer) = Footer::read(file, length, name.salt)? {
            return Ok(Found::Footer(footer));
        }
        let scanned = scan(file, length, name.salt)?;
        if let Some(fault) = scanned.fault {
            // A marker becomes a late one when all its logs have saved how far they are synced, and `notes` has that.
            let possible_loss = if self.is_marked(name) {
                PossibleLoss::Records
            } else {
                PossibleLoss::OlderRecords
            };
            self.report(&name.to_string(), fault, possible_loss);
        } else if let Some(position) = scanned.old_damage {
            self.report(
                &name.to_string(),
                Fault::DamagedAt(position),
                PossibleLoss::OlderRecords,
            );
        }
        Ok(Found::Scanned(scanned))
    }

    /// The logs that have a folder.
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardKey> {
        self.names.iter().filter_map(|name| ShardKey::of_folder(name))
    }

    pub(crate) fn read_journal(&mut self, name: &str) -> io::Result<Contents> {
        let contents = read(self.machine, &self.root.join(name), self.trusts_markers)?;
        if let Some(fault) = contents.fault {
            let possible_loss = if contents.loses_entries {
                PossibleLoss::Records
            } else {
                PossibleLoss::Nothing
            };
            self.report(name, fault, possible_loss);
        }
        Ok(contents)
    }

    pub(crate) fn read_hard_states(&mut self) -> io::Result<Vec<HardStateEntry>> {
        let hard_states = hard_state::read(self.machine, self.root)?;
        if hard_states.is_none() {
            self.report(hard_state::FILE, Fault::Damaged, PossibleLoss::HardStates);
        }
        Ok(hard_states.unwrap_or_default())
    }

    /// The worst possible loss from the damage that was found so far.
    pub(crate) fn possible_loss(&self) -> PossibleLoss {
        let losses = self.damage.iter().map(|damage| damage.possible_loss);
        losses.max().unwrap_or(PossibleLoss::Nothing)
    }

    fn report(&mut self, name: &str, fault: Fault, possible_loss: PossibleLoss) {
        let was_empty = self.has_stopped && FILES.contains(&name);
        self.damage.push(FileDamage {
            name: name.to_owned(),
            fault,
            possible_loss: if was_empty {
                PossibleLoss::Nothing
            } else {
                possible_loss
            },
        });
    }
}

/// Whether this is the name of a file that all logs share.
pub(crate) fn is_shared(name: &str) -> bool {
    is_journal(name) || name == hard_state::FILE
}

/// Whether this is the name of one of the journal's files.
pub(crate) fn is_journal(name: &str) -> bool {
    is_replayed(name) || FileName::parse(name).is_some()
}
