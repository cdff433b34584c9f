//! Finds damage in the files that all logs share: the journal and the hard states. It only reads. Startup and the offline
//! [`check`](crate::check()) both use it.

use std::{io, path::Path};

use crate::{
    base::machine::{Machine, if_found},
    formats::{
        damage::{Fault, FileDamage, PossibleLoss},
        hard_state::{self, HardStateEntry},
        journal::{
            FILES, is_journal,
            read::{Contents, LastUse, last_use, read},
        },
        markers::marked_file,
        paths::ShardKey,
    },
};

pub(crate) struct Audit<'a> {
    machine: &'a dyn Machine,
    root: &'a Path,
    names: Vec<String>,
    /// Whether the last process kept all markers up to date. Release 0.2.0 removes files without their markers.
    pub(crate) trusts_markers: bool,
    /// Whether the last process stopped cleanly, with an empty journal. This is never stale, because every start rewrites the
    /// headers of both journal files before its first commit.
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
                && uses.iter().any(|last| *last != LastUse::Unknown),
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
        Ok(audit)
    }

    /// The names of the files of which only the marker is left.
    pub(crate) fn marked_but_absent(&self) -> Vec<String> {
        let marked = self.names.iter().filter_map(|name| marked_file(name));
        marked
            .filter(|name| is_shared(name) && !self.names.iter().any(|found| found == name))
            .map(str::to_owned)
            .collect()
    }

    /// The names of the journal's files.
    pub(crate) fn journals(&self) -> Vec<String> {
        self.names
            .iter()
            .filter(|name| is_journal(name))
            .cloned()
            .collect()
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
