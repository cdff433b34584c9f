//! The tests of whole brokers that need no root.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod addresses_change_in_mid_stream;
mod admin_api;
mod authentication;
mod bad_members;
mod bad_settings_are_refused;
mod bad_tcp_sockets;
mod budgets_hold;
mod certificates_and_tokens_are_reloaded;
mod clients_connect_over_tcp;
mod connections_are_shared_evenly;
mod connections_stay_on_their_lane;
mod durable_streams;
mod groups;
mod groups_are_administered;
mod hostile_clients;
mod key_filters;
mod limits_hold;
mod logging_never_blocks;
mod named_subscriptions;
mod named_subscriptions_survive_kills;
mod paths_carry_small_datagrams;
mod paths_lose_reorder_and_double;
mod poison_records_become_dead_letters;
mod quotas;
mod records_go_through;
mod reference_pages_agree;
mod requests;
mod restarts_are_survived;
mod several_brokers;
mod slow_subscriptions;
mod stored_groups;
mod stored_logs_open;
mod support;
mod syncs_hang_or_fail;
mod unread_durable_subscriptions;
