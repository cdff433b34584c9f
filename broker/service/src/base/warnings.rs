//! Logs what the broker cannot tell a client, or what clients do not show. No client can flood the log with it.

use std::{
    collections::HashMap,
    fmt::Display,
    hash::BuildHasher,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// Minimum time between two warnings of one kind about one subject. Some clients retry without end.
const INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of subjects that one kind warns about in this time. Clients choose the subjects.
const MAX_SUBJECTS: usize = 20;

/// For each kind of warning, the hashes of the subjects that were logged lately, each with its time.
#[derive(Default)]
pub(crate) struct Warnings(Mutex<HashMap<&'static str, Vec<(u64, Instant)>>>);

impl Warnings {
    pub(crate) fn warn(&self, kind: &'static str, message: impl Display) {
        self.warn_about(kind, "", message);
    }

    pub(crate) fn warn_about(&self, kind: &'static str, subject: &str, message: impl Display) {
        if self.admit(kind, subject, Instant::now()) {
            tracing::warn!(kind, "{message}");
        } else {
            tracing::debug!(kind, "{message}");
        }
    }

    fn admit(&self, kind: &'static str, subject: &str, now: Instant) -> bool {
        let mut warned = self.0.lock();
        let subject = warned.hasher().hash_one(subject);
        let recent = warned.entry(kind).or_default();
        recent.retain(|(_, time)| now.duration_since(*time) < INTERVAL);
        if recent.len() >= MAX_SUBJECTS || recent.iter().any(|(known, _)| *known == subject) {
            return false;
        }
        recent.push((subject, now));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_subjects_are_each_logged_once_in_an_interval() {
        let (warnings, now) = (Warnings::default(), Instant::now());
        let logged = |time| {
            let subjects = (0..100).flat_map(|number| [number; 2]);
            Vec::from_iter(subjects.filter(|number| warnings.admit("refused", &number.to_string(), time)))
        };
        assert_eq!(logged(now), Vec::from_iter(0..MAX_SUBJECTS));
        assert!(logged(now + INTERVAL / 2).is_empty());
        assert!(warnings.admit("another kind", "0", now));
        assert_eq!(logged(now + INTERVAL).len(), MAX_SUBJECTS);
    }
}
