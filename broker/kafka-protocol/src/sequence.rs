//! Widens the sequences of Kafka's producers, which wrap at 2³¹, to Felix's, which never wrap.

use felix_wire::Sequence;

const PERIOD: u64 = 1 << 31;

/// The sequence nearest to `expected` whose low 31 bits are `wrapped`. Without this, a shard would take the batches after a wrap
/// for duplicates, and acknowledge them without storing them.
pub fn widen_sequence(wrapped: u32, expected: Sequence) -> Sequence {
    let ahead = u64::from(wrapped).wrapping_sub(expected.0) % PERIOD;
    match expected.0.checked_sub(PERIOD - ahead) {
        Some(behind) if ahead >= PERIOD / 2 => Sequence(behind),
        Some(_) | None => expected.plus(ahead),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sequences_go_on_across_a_wrap_and_retries_go_back() {
        let widen = |wrapped, expected| widen_sequence(wrapped, Sequence(expected)).0;
        assert_eq!(widen(0, PERIOD), PERIOD);
        assert_eq!(widen(0x7fff_fffe, PERIOD + 3), PERIOD - 2);
        assert_eq!(widen(0x7fff_fffe, 3), PERIOD - 2, "nothing lies below 0");
    }

    proptest! {
        #[test]
        fn a_sequence_near_the_expected_one_comes_back(expected in 0_u64..1 << 40, distance in -(1_i64 << 30)..1 << 30) {
            let wide = expected.saturating_add_signed(distance);
            let wrapped = u32::try_from(wide % PERIOD).unwrap();
            prop_assert_eq!(widen_sequence(wrapped, Sequence(expected)), Sequence(wide));
        }
    }
}
