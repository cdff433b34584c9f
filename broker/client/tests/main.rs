//! The tests of the client, against embedded and scripted brokers.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod an_error_comes_before_what_is_behind_it;
mod batches_may_linger;
mod clients_tell_their_state;
mod concurrent_senders_share_batches;
mod connecting_is_tried_until_it_stands;
mod disks_may_be_full_or_fail;
mod filters_choose_their_shards;
mod flush_waits_for_what_was_sent_before;
mod futures_may_be_dropped_at_any_point;
mod large_records_take_batches_of_their_own;
mod one_shard_may_be_read_alone;
mod openings_may_be_refused_or_late;
mod paths_may_carry_little;
mod programs_go_on_after_their_own_restart;
mod records_take_no_allocation;
mod retries_are_never_duplicates;
mod runtimes_end_before_their_clients;
mod several_addresses_may_be_given;
mod shards_are_opened_at_their_leaders;
mod shards_are_read_in_turn;
mod shards_share_a_send_window;
mod streams_may_come_back_with_other_shards;
mod subscriptions_catch_up;
mod subscriptions_resume_where_they_were;
mod support;
mod tables_are_never_half_built;
mod the_manual_compiles;
mod tokens_and_rights_change;
mod vanished_brokers_are_noticed;
mod what_is_not_there_yet_may_be_waited_for;
