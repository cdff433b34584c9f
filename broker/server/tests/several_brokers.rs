//! Clusters of broker processes on loopback.

mod bad_disks;
mod bad_peers;
mod balancers;
mod checked_load;
mod copies;
mod durable_moves;
mod failures;
mod following;
mod growing;
mod leaders;
mod lost_copies;
mod moving;
mod new_ca;
mod new_lives;
mod passing_on;
mod records;
mod released_volumes;
mod repairs;
mod restores;
mod scaling;
mod site;
mod stored_copies;
mod versions;
mod volumes;
