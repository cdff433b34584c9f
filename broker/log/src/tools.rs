//! What works on whole logs from outside: the offline check, the repair of a replica, and the move to another volume.

pub(crate) mod check;
pub(crate) mod repair;
pub(crate) mod transfer;
