//! The holders of permits that give them back when others need them: idle publishers, and what Kafka's connections keep between requests.

use std::{collections::VecDeque, sync::Weak};

use parking_lot::Mutex;

/// Maximum number of holders that one search asks. The next search goes on with the others.
const MAX_ASKED: usize = 256;

/// Holds permits that it can give back while it is idle.
pub trait IdleHolder: Send + Sync {
    /// Drops its permits unless it needs them now. If it returns true, it is not asked again.
    fn give_back(&self) -> bool;
}

/// The holders, in the order in which they are asked.
#[derive(Debug, Default)]
pub struct IdleHolders {
    queue: Mutex<VecDeque<Weak<dyn IdleHolder>>>,
}

impl IdleHolders {
    /// Adds a holder that is asked before the others, because its client does not notice the loss.
    pub fn add_first(&self, idler: Weak<dyn IdleHolder>) {
        make_room(&mut self.queue.lock()).push_front(idler);
    }

    /// Adds one that is asked after the others.
    pub fn add_last(&self, idler: Weak<dyn IdleHolder>) {
        make_room(&mut self.queue.lock()).push_back(idler);
    }

    /// Makes one holder drop its permits. Returns false if it has found none.
    pub(super) fn reclaim(&self) -> bool {
        let mut left = self.queue.lock().len().min(MAX_ASKED);
        while left > 0
            && let Some(next) = self.take_first()
        {
            let Some(idler) = next.upgrade() else { continue };
            if idler.give_back() {
                return true;
            }
            self.add_last(next);
            left -= 1;
        }
        false
    }

    fn take_first(&self) -> Option<Weak<dyn IdleHolder>> {
        self.queue.lock().pop_front()
    }
}

/// Removes the holders that have ended before the queue grows. The spare capacity keeps that rare.
fn make_room(queue: &mut VecDeque<Weak<dyn IdleHolder>>) -> &mut VecDeque<Weak<dyn IdleHolder>> {
    if queue.len() == queue.capacity() {
        queue.retain(|idler| idler.strong_count() > 0);
        queue.reserve(queue.len());
    }
    queue
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::base::pool::{Permit, Pool};

    struct Holder {
        is_idle: bool,
        loan: Mutex<Option<Permit>>,
    }

    impl IdleHolder for Holder {
        fn give_back(&self) -> bool {
            self.is_idle && self.loan.lock().take().is_some()
        }
    }

    fn holder(idlers: &IdleHolders, permits: &Pool, is_idle: bool) -> Arc<Holder> {
        let loan = Mutex::new(Some(permits.try_acquire().unwrap()));
        let holder = Arc::new(Holder { is_idle, loan });
        idlers.add_last(Arc::<Holder>::downgrade(&holder));
        holder
    }

    #[test]
    fn only_idle_holders_give_back_and_only_what_is_needed() {
        let idlers = Arc::new(IdleHolders::default());
        let permits = Pool::new(4).reclaiming(&idlers);
        let holders = [false, true, true, true].map(|is_idle| holder(&idlers, &permits, is_idle));
        assert!(permits.try_acquire_within(1, 4).is_none() && permits.try_acquire_many(5).is_none());
        let part = permits.part(2);
        let _two = part.try_acquire_many(2).unwrap();
        assert!(
            part.try_acquire().is_none(),
            "no holder can make room in this part"
        );
        let holds = holders.each_ref().map(|holder| holder.loan.lock().is_some());
        assert_eq!(holds, [true, false, false, true]);
        assert!(permits.try_acquire_many(2).is_none());
    }

    #[test]
    fn searches_reach_every_holder() {
        let idlers = Arc::new(IdleHolders::default());
        let permits = Pool::new(MAX_ASKED + 1).reclaiming(&idlers);
        let _holders =
            Vec::from_iter((0..=MAX_ASKED).map(|index| holder(&idlers, &permits, index == MAX_ASKED)));
        assert!(permits.try_acquire().is_none() && permits.try_acquire().is_some());
    }

    #[test]
    fn holders_that_have_ended_do_not_pile_up() {
        let idlers = IdleHolders::default();
        let permits = Pool::new(1);
        for _ in 0..1000 {
            holder(&idlers, &permits, false);
        }
        assert!(idlers.queue.lock().len() < 10);
    }
}
