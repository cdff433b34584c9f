//! Decides when a leader hands its shard back to the preferred copy. Time is counted in ticks.

/// For so long the preferred broker has to be alive under this leader, so that one which comes and goes does not pause the shard each
/// time.
const STEADY_TICKS: u32 = 20;
/// The pause after the preferred copy was found to be behind, stopping, or unable to write.
const UNFIT_TICKS: u32 = 5;
/// The pause after a hand-over that did not succeed. Publishers have waited for it in vain.
const FAILED_TICKS: u32 = 300;
/// So many hand-overs a broker begins in one tick.
const PER_TICK: u32 = 8;

/// The hand-overs that may still begin in this tick.
pub(super) struct Turns(u32);

impl Turns {
    pub(super) const fn new() -> Self {
        Self(PER_TICK)
    }
}

/// The ticks until one leader tries again.
#[derive(Debug)]
pub(super) struct Homing(u32);

impl Homing {
    pub(super) const fn new() -> Self {
        Self(STEADY_TICKS)
    }

    /// `transfer_leadership` says whether the preferred copy is fit, so that the hand-over has begun.
    pub(super) fn tick(
        &mut self,
        is_alive: bool,
        turns: &mut Turns,
        transfer_leadership: impl FnOnce() -> bool,
    ) {
        self.0 = if is_alive {
            self.0.saturating_sub(1)
        } else {
            STEADY_TICKS
        };
        if self.0 > 0 || turns.0 == 0 {
            return;
        }
        let has_begun = transfer_leadership();
        turns.0 -= u32::from(has_begun);
        self.0 = if has_begun { FAILED_TICKS } else { UNFIT_TICKS };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tick of each hand-over that twenty leaders begin.
    fn begun(is_alive: fn(u32) -> bool, is_fit: fn(usize) -> bool) -> Vec<u32> {
        let (mut leaders, mut begun) = ([(); 20].map(|()| Homing::new()), Vec::new());
        for tick in 1..100 {
            let mut turns = Turns::new();
            for (shard, leader) in leaders.iter_mut().enumerate() {
                leader.tick(is_alive(tick), &mut turns, || {
                    begun.extend(is_fit(shard).then_some(tick));
                    is_fit(shard)
                });
            }
        }
        begun
    }

    #[test]
    fn a_few_go_at_a_time_and_the_unfit_hold_up_nobody() {
        assert_eq!(
            begun(|_| true, |shard| shard >= 10),
            [20, 20, 20, 20, 20, 20, 20, 20, 21, 21]
        );
    }

    #[test]
    fn a_broker_that_comes_and_goes_gets_none() {
        assert!(begun(|tick| tick % 15 > 0, |_| true).is_empty());
    }
}
