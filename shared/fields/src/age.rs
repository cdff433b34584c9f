//! Writes an age as the flags of `felix` and the fields of a FelixStream take it.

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
