//! The flags of `streams create` and `streams update` that say what happens when publishers or subscribers are too fast or too slow.

use clap::Args;
use felix_admin::{Overload, SlowSubscriberPolicy, StreamSpec};
use serde::{Deserialize, Serialize};

use super::{values, words::one_of};

#[derive(Args, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Policies {
    /// Allow the policy block, with which a slow subscription of a memory stream makes the publishers wait [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    allow_block: Option<bool>,
    /// What happens when a subscription of a memory stream is too slow, unless it has chosen a policy itself [default: drop_new]
    #[arg(long, ignore_case = true, value_parser = one_of::<SlowSubscriberPolicy>(["drop_new", "drop_old", "block"]))]
    policy: Option<SlowSubscriberPolicy>,
    /// How far a subscription of a memory stream may lag before its policy applies [default: 8Mi]
    #[arg(long, value_name = "SIZE", value_parser = values::bytes)]
    window_bytes: Option<u64>,
    /// What happens at the rate limit, or when the broker's memory is full: pace makes publishers wait, and shed refuses their records [default: pace]
    #[arg(long, ignore_case = true, value_parser = one_of::<Overload>(["pace", "shed"]))]
    overload: Option<Overload>,
}

impl Policies {
    /// The ids of the flags.
    pub(super) const FLAGS: [&str; 4] = ["allow_block", "policy", "window_bytes", "overload"];

    /// Sets what was given, and keeps all else.
    pub(super) fn apply(&self, spec: &mut StreamSpec) {
        let slow = &mut spec.slow_subscriber;
        slow.allow_block = self.allow_block.unwrap_or(slow.allow_block);
        slow.window_bytes = self.window_bytes.or(slow.window_bytes);
        if let Some(policy) = &self.policy {
            slow.policy = policy.clone();
        }
        if let Some(overload) = &self.overload {
            spec.overload = overload.clone();
        }
    }
}
