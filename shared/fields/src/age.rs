//! What all programs say about an age: how it is written, and when it is probably a mistake.

use crate::MAX_AGE_SECONDS;

/// Such as `7d`, `1h30m` or `forever`.
pub fn exact_age(mut seconds: u64) -> String {
    if seconds == MAX_AGE_SECONDS {
        return "forever".to_owned();
    }
    let mut age = String::new();
    for (size, unit) in [(86_400, 'd'), (3600, 'h'), (60, 'm'), (1, 's')] {
        if seconds >= size {
            age += &format!("{}{unit}", seconds / size);
            seconds %= size;
        }
    }
    age
}

/// The warning for a compacted stream with this retention. Users choose `forever` so that keys never expire, which compaction ensures.
pub fn history_warning(age_seconds: Option<u64>, bytes: Option<u64>) -> Option<&'static str> {
    (age_seconds == Some(MAX_AGE_SECONDS) && bytes.is_none()).then_some(
        "with the age forever, a compacted stream keeps every replaced value, so it never frees its disk. The latest value of each key \
         stays without that; unless you need the full history, give the stream an age such as one hour",
    )
}
