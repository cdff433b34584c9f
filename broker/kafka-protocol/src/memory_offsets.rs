//! The offsets that Kafka's clients see of a memory shard. The shard's own offsets begin at 0 in each incarnation, and Kafka's
//! protocol cannot express that. So the broker adds a *base* to them, which rises with the time at which the incarnation began.

/// The base rises by this much with each millisecond, which is more than one consumer reads records.
const BASE_PER_MILLI: u64 = 10_000;
/// The base counts from the start of 2025. So offsets stay below 2⁵³ until 2053, and tools that hold them as doubles show them
/// exactly.
const BASE_EPOCH_MILLIS: u64 = 1_735_689_600_000;
/// No shard has had a base below this one, which is that of the second day of 2025.
const LOWEST_BASE: i64 = 1_000_000_000_000;
/// The most records that a client is taken to count back from the end. The base rises by as much in a second.
const MAX_COUNTED_BACK: i64 = 10_000_000;

/// The base of an incarnation that began at this time, in milliseconds since 1970.
pub const fn memory_base(millis: u64) -> i64 {
    (millis.saturating_sub(BASE_EPOCH_MILLIS) * BASE_PER_MILLI).cast_signed()
}

/// Whether a consumer has got an offset below `base` from a former incarnation. Clients also make such offsets up: they begin at 0, or
/// count back from the end, and have then missed nothing. `first_base` is that of the stream's creation, unless this incarnation is
/// its first.
pub fn is_of_former_incarnation(offset: i64, base: i64, first_base: Option<i64>) -> bool {
    // The offsets of an incarnation stay close to its base. So in a young stream, the nearer base decides.
    let counted_back = first_base.map_or(MAX_COUNTED_BACK, |first| {
        ((base - first) / 2).clamp(0, MAX_COUNTED_BACK)
    });
    (LOWEST_BASE..base - counted_back).contains(&offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_that_clients_make_up_are_told_from_those_of_former_incarnations() {
        const NOW: u64 = 1_800_000_000_000;
        let base = memory_base(NOW);
        let ago = |millis| memory_base(NOW - millis);
        for first in [None, Some(ago(5000)), Some(ago(86_400_000))] {
            for made_up in [0, 5, 3_000_000_000, base - 7, base - 20_000, base - 10_000_000] {
                assert!(!is_of_former_incarnation(made_up, base, first), "{made_up}");
            }
            for former in [ago(5000), ago(5000) + 20_000_000, ago(1100) + 2] {
                assert!(is_of_former_incarnation(former, base, first), "{former}");
            }
        }
        let restarted_at_once = |offset| is_of_former_incarnation(offset, base, Some(ago(50)));
        assert!(restarted_at_once(ago(45) + 2) && !restarted_at_once(base - 1000));
    }
}
