//! The kinds of damage to a file that all logs share, and what may be lost with it.

use std::fmt;

/// Damage to a file that all logs share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileDamage {
    /// The name of the file.
    pub name: String,
    /// The kind of damage.
    pub fault: Fault,
    /// What may have been lost with it.
    pub possible_loss: PossibleLoss,
}

/// The kind of damage to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The file is missing.
    Missing,
    /// The file is shorter than when it was created.
    CutShort,
    /// The file's bytes are wrong from this position on.
    DamagedAt(u64),
    /// The file's checksum is wrong.
    Damaged,
}

/// What may have been lost through damage to a shared file. Each variant includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PossibleLoss {
    /// Nothing.
    Nothing,
    /// The records in the damaged part of a shared file. Each log finds out by itself which of its own those are.
    OlderRecords,
    /// The hard state of any log, including the vote of every replica.
    HardStates,
    /// The newest records of any log.
    Records,
}

impl fmt::Display for FileDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is ", self.name)?;
        match self.fault {
            Fault::Missing => f.write_str("missing"),
            Fault::CutShort => f.write_str("cut short"),
            Fault::DamagedAt(position) => write!(f, "damaged at byte {position}"),
            Fault::Damaged => f.write_str("damaged"),
        }?;
        f.write_str(match self.possible_loss {
            PossibleLoss::Nothing => "; nothing is lost, and the broker creates the file again when it starts",
            PossibleLoss::OlderRecords => "; its intact records are kept, each durable shard gets a gap for the others, and \
                replicas fetch them from their peers",
            PossibleLoss::HardStates => "; no record is lost, but when the broker starts, every replica on this volume is rebuilt \
                from its peers",
            PossibleLoss::Records => {
                "; the newest records of any shard may be lost, so when the broker starts, every durable shard gets a gap, and \
                 every replica on this volume is rebuilt from its peers"
            }
        })
    }
}
