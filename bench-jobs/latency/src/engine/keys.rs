//! Random keys that both ends can compute. Pure.

use twox_hash::XxHash3_64;

/// The number of different keys that a run draws from.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Keys(pub u32);

impl Keys {
    /// The number of a record's key. The key is that number's eight bytes, big-endian.
    #[inline]
    pub fn of(self, publisher: u32, sequence: u64) -> u64 {
        let record = (u128::from(publisher) << 64) | u128::from(sequence);
        XxHash3_64::oneshot(&record.to_le_bytes()) % u64::from(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_drawn_evenly_and_each_publisher_draws_its_own() {
        let drawn = |publisher| (0..10_000).map(move |sequence| Keys(10).of(publisher, sequence));
        for key in 0..10 {
            assert!((900..1100).contains(&drawn(0).filter(|drawn| *drawn == key).count()));
        }
        assert!(drawn(0).ne(drawn(1)));
    }
}
