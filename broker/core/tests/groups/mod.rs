//! The tests of consumer groups. `leader` stands in for the server, `model` says what has to happen to each record, and `world` runs
//! members against both.

mod a_group_agrees_with_its_model;
mod assignments_are_even_and_sticky;
mod compressed_batches;
mod deleted_jobs_become_gaps;
mod deltas_skip_nothing;
mod each_key_goes_on_by_itself;
mod failed_jobs_are_known_without_members;
mod gaps;
mod groups_say_why_they_stop;
mod last_errors_are_kept;
mod late_acks_keep_the_order;
mod leader;
mod limits_hold;
mod losses_narrow_the_search;
mod memory_is_short;
mod model;
mod only_committed_records_are_jobs;
mod only_due_jobs_are_lag;
mod overload_is_shed;
mod postponed_records_wait_aside;
mod redriven_records_come_back;
mod restored_groups_keep_their_jobs;
mod scheduled_records_wait_in_the_log;
mod share_groups_leave_retention_alone;
mod state_keeps_its_allowance;
mod state_survives_crashes;
mod times_outlive_leaders;
mod world;
