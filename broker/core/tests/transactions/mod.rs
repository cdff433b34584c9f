//! The tests of transactions in one shard. `leader` stands in for the server and its log.

mod aborts_have_bounded_memory;
mod damage_is_a_gap;
mod late_requests_are_refused;
pub(crate) mod leader;
mod readers_agree_with_their_model;
mod readers_begin_with_whole_transactions;
