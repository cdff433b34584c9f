//! Computes the condition FormatsHeld, which only clusters with `holdFormatsAt` have. Pure.

use felix_crds::Finding;

/// Whether the stored formats allow a rollback to the release that `holdFormatsAt` names.
const FORMATS_HELD: &str = "FormatsHeld";

/// `finalized` is the release that the stored formats need. Brokers before 0.4.0 do not report it, and there is no condition then.
pub(super) fn finding(held: Option<&str>, finalized: Option<&str>) -> Option<Finding> {
    let held = held?;
    let finalized = finalized?;
    Some(if major_and_minor(finalized)? <= major_and_minor(held)? {
        Finding::yes(
            FORMATS_HELD,
            "Held",
            format!("the stored formats allow a rollback to {held}"),
        )
    } else {
        let message = format!(
            "spec.holdFormatsAt came too late: the stored formats need {finalized} or later, so a rollback to {held} is not possible; \
             set the field to {finalized}, or remove it"
        );
        Finding::no(FORMATS_HELD, "TooLate", message)
    })
}

/// The numbers of a version such as `v0.3.1`.
pub(crate) fn major_and_minor(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.trim_start_matches('v').split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_is_too_late_once_the_formats_need_a_later_release() {
        for (held, finalized, reason) in [
            (Some("0.3.0"), Some("0.2.0"), Some("Held")),
            (Some("v0.3"), Some("0.3.0"), Some("Held")),
            (Some("0.3.7"), Some("0.4.0"), Some("TooLate")),
            (Some("0.9.0"), Some("0.10.0"), Some("TooLate")),
            (Some("0.3.0"), None, None),
            (None, Some("0.4.0"), None),
        ] {
            let found = finding(held, finalized).map(|finding| finding.reason);
            assert_eq!(found, reason, "{held:?} {finalized:?}");
        }
    }
}
