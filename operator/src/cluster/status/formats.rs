//! Computes the condition FormatsHeld, which only clusters with `holdFormatsAt` have. Pure.

use felix_crds::{Finding, Reason};

use super::upgrade::advice_on_old_hold;
use crate::brokers::version::{is_too_old, major_and_minor};

/// Whether the stored formats allow a rollback to the release that `holdFormatsAt` names.
const FORMATS_HELD: &str = "FormatsHeld";

/// `finalized` is the release that the stored formats need.
pub(super) fn finding(held: &str, finalized: &str) -> Option<Finding> {
    let mut finding = if major_and_minor(finalized)? <= major_and_minor(held)? {
        Finding::yes(
            FORMATS_HELD,
            Reason::Held,
            format!("the stored formats allow a rollback to {held}"),
        )
    } else {
        let message = format!(
            "spec.holdFormatsAt came too late: the stored formats need {finalized} or later, so a rollback to {held} is not possible; \
             set the field to {finalized}, or remove it"
        );
        Finding::no(FORMATS_HELD, Reason::TooLate, message)
    };
    if is_too_old(held) {
        finding.message += &format!(". {}", advice_on_old_hold(held));
    }
    Some(finding)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_is_too_late_after_a_newer_release_is_finalized_and_an_old_one_is_named() {
        for (held, finalized, reason, is_old) in [
            ("0.7.0", "0.2.0", Reason::Held, false),
            ("v0.7", "0.7.0", Reason::Held, false),
            ("0.7.1", "0.8.0", Reason::TooLate, false),
            ("0.9.0", "0.10.0", Reason::TooLate, false),
            ("0.6.0", "0.2.0", Reason::Held, true),
            ("0.3.0", "0.4.0", Reason::TooLate, true),
        ] {
            let found = finding(held, finalized).unwrap();
            assert_eq!(found.reason, reason, "{held} {finalized}");
            assert_eq!(found.message.contains("Set spec.holdFormatsAt to 0.7.0"), is_old);
        }
    }
}
