//! Clusters of broker processes on loopback.

mod bad_disks;
mod bad_peers;
mod balancers;
mod checked_load;
mod client_failover;
mod direct_routes;
mod durable_moves;
mod failures;
mod forwarding;
mod group_admin;
mod growing;
mod key_filters;
mod leaders;
mod lost_durable_shards;
mod lost_replicas;
mod new_ca;
mod records;
mod released_volumes;
mod repairs;
mod replicas;
mod restores;
mod scaling;
mod site;
mod stored_replicas;
mod versions;
mod volumes;
