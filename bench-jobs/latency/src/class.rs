//! The class of the stream that is measured.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// What an acknowledgement of the measured stream means.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "camelCase")]
pub enum Class {
    /// The record is in the broker's memory.
    #[default]
    Memory,
    /// The record is synced to the disk.
    Durable,
    /// The record is synced to the disks of two brokers out of three.
    Quorum,
}
