//! Compares the versions of brokers, and the releases that holds name, with the releases that this operator knows. Pure.

use felix_crds::{BrokerStatus, FelixCluster};
use felix_fields::Release;

/// The numbers of a version such as `v0.7.1`.
pub(crate) fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.trim_start_matches('v').split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Whether a version is before the last release. The operator does not configure such a broker, and brokers of the current release
/// accept neither such a peer nor such a hold.
pub(crate) fn is_too_old(version: &str) -> bool {
    major_and_minor(version).is_some_and(|numbers| Some(numbers) < last_release())
}

/// Whether a version is after the last release.
pub(crate) fn is_after_last_release(version: &str) -> bool {
    major_and_minor(version) > last_release()
}

fn last_release() -> Option<(u32, u32)> {
    major_and_minor(&Release::PREVIOUS.to_string())
}

/// A broker that is too old, as the status of its cluster has it.
pub(crate) fn too_old_in_status(cluster: &FelixCluster) -> Option<&BrokerStatus> {
    let brokers = &cluster.status.as_ref()?.brokers;
    brokers.iter().find(|broker| is_too_old(&broker.version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        for (version, expected) in [
            ("0.1.0", (true, false)),
            ("v0.6", (true, false)),
            ("0.7.3", (false, false)),
            ("0.8.0-rc.1", (false, true)),
            ("0.10.0", (false, true)),
            ("1.0.0", (false, true)),
            ("unknown", (false, false)),
        ] {
            let found = (is_too_old(version), is_after_last_release(version));
            assert_eq!(found, expected, "{version}");
        }
    }
}
