//! The leaders of added shards fetch the ids of their parents. Requests and pages are delayed, and may reach deposed leaders.

use std::collections::BTreeMap;

use felix_core::{ID_PAGE_KEY, IdCursor};
use felix_wire::{Growths, IncomingBatch, Nanos, ShardId};

use crate::{dice::Dice, growth::try_fence, ids::ENDLESS, replica::SimReplica};

/// The messages that are under way, by the added shard.
#[derive(Default)]
pub(crate) struct Inheritance {
    requests: BTreeMap<u32, IdCursor>,
    pages: BTreeMap<u32, Vec<u8>>,
}

impl Inheritance {
    /// Does what the broker of a replica that serves does. Returns whether the shard has all its ids.
    pub(crate) fn contact_leader(
        &mut self,
        replica: &SimReplica,
        shard: ShardId,
        view: &Growths,
        dice: &mut Dice,
    ) -> bool {
        replica.drive(|driver| driver.client_access().set_id_window(ENDLESS));
        let missing = replica.state().replica().core().next_id_page();
        if let Some(from) = missing.filter(|_| view.parent(shard).is_some()) {
            if let Some(page) = self.pages.remove(&shard.0) {
                let batch = IncomingBatch::control(Nanos(1), ID_PAGE_KEY, &page).unwrap();
                replica.drive(|driver| driver.append_control(batch, Nanos(1)).ok());
            } else {
                self.requests.insert(shard.0, from);
            }
            return false;
        }
        for growth in &view.0 {
            let child = growth.from + shard.0;
            if let Some(&Some(cut)) = growth.cuts.get(shard.0 as usize)
                && dice.one_in(3)
                && let Some(from) = self.requests.remove(&child)
                && try_fence(replica, growth.to).is_some()
            {
                let page = replica
                    .state()
                    .replica()
                    .core()
                    .id_page(from, cut, dice.pick(&[1, 5, 40]));
                self.pages.insert(child, page);
            }
        }
        true
    }
}
