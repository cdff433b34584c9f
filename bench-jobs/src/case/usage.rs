//! The processor time that a case uses during its window.

use std::time::Duration;

use felix_latency::clock::now_ns;
use felix_latency::cpu::{self, Machine};
use felix_latency::engine::meter::Window;

/// The child processes of a case. Without any, everything runs in this process.
#[derive(Default)]
pub(super) struct Processes {
    pub(super) publishers: Vec<u32>,
    pub(super) subscribers: Vec<u32>,
    pub(super) target: Vec<u32>,
    /// The user's own brokers may run on this machine too, where they would look like other programs.
    pub(super) is_target_given: bool,
}

/// The processor time of a window.
pub(super) struct Usage {
    /// Of target, publishers and subscribers together.
    pub(super) all: Duration,
    /// Of the target alone, if it is a process of its own.
    pub(super) target: Option<Duration>,
    /// Of the publishers and of the subscribers, if they are processes of their own.
    pub(super) clients: Option<[Duration; 2]>,
    /// The warning if other programs were busy.
    pub(super) busy: Option<String>,
}

impl Processes {
    /// Reads the processor times at the beginning of the window and at its end.
    pub(super) async fn usage(self, window: Window) -> anyhow::Result<Usage> {
        let read = || {
            anyhow::Ok([
                cpu::time(),
                cpu::of_all(&self.publishers)?,
                cpu::of_all(&self.subscribers)?,
                cpu::of_all(&self.target)?,
            ])
        };
        sleep_until(window.begin_ns).await;
        let begin = now_ns();
        let before = read()?;
        let machine = Machine::read();
        sleep_until(window.end_ns).await;
        let end = now_ns();
        let after = read()?;
        let [own, publishers, subscribers, target] =
            std::array::from_fn(|index| after[index].saturating_sub(before[index]));
        let clients = publishers + subscribers;
        // Sleeping is not exact, so the time used between the two readings is scaled to the length of the window.
        let share = window.seconds() * 1e9 / end.saturating_sub(begin).max(1) as f64;
        let has_children = !self.publishers.is_empty();
        let busy = Machine::read().warning_since(machine, own + clients + target);
        Ok(Usage {
            all: if has_children { clients + target } else { own }.mul_f64(share),
            target: (!self.target.is_empty()).then(|| target.mul_f64(share)),
            clients: has_children.then(|| [publishers, subscribers].map(|used| used.mul_f64(share))),
            busy: busy.filter(|_| !self.is_target_given),
        })
    }
}

pub(super) async fn sleep_until(ns: u64) {
    tokio::time::sleep(Duration::from_nanos(ns.saturating_sub(now_ns()))).await;
}
