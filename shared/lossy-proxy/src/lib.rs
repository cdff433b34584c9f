//! A UDP proxy between clients and a broker on this machine, which simulates a bad network path. It drops, reorders and
//! duplicates datagrams, and can change a client's address or redirect it to another broker. [`Line`] makes the decisions,
//! without IO; [`Path`] forwards.

mod line;
mod path;

pub use line::{Fate, Faults, Line, REACH, Step};
pub use path::{Counts, Path};
