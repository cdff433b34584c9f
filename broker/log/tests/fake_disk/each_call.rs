//! Repeats a scenario with a fault at each of its file operations in turn.

use crate::{
    broker::{Broker, ProcessExit},
    file_system::Loss,
    machine::{Fault, FaultKind, Resource},
};

/// The number of operations for which a resource stays exhausted.
const FAILING_CALLS: u32 = 2;

/// What happens at a file operation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mishap {
    Crash(ProcessExit),
    Exhaustion(Resource),
}

impl Mishap {
    pub(crate) const EACH: [Self; 4] = [
        Self::Crash(ProcessExit::Kill),
        Self::Crash(ProcessExit::PowerLoss(Loss::All)),
        Self::Crash(ProcessExit::PowerLoss(Loss::Half)),
        Self::Exhaustion(Resource::Space),
    ];

    /// Plans it for the file operation with this number, from now on.
    pub(crate) fn plan(self, broker: &Broker, call: u64) {
        let mut state = broker.machine.state();
        state.reseed(call);
        state.fault = Some(Fault {
            operation: "",
            path: "",
            after: call,
            kind: match self {
                Self::Crash(_) => FaultKind::Crash,
                Self::Exhaustion(resource) => FaultKind::Exhausted(resource, FAILING_CALLS),
            },
            loss: Loss::Half,
        });
    }
}

/// Cancels the planned mishap, and returns whether it has happened.
pub(crate) fn has_happened(broker: &Broker) -> bool {
    let mut state = broker.machine.state();
    let is_untouched = |fault: Fault| {
        matches!(
            fault.kind,
            FaultKind::Crash | FaultKind::Exhausted(_, FAILING_CALLS)
        )
    };
    !state.fault.take().is_some_and(is_untouched)
}

/// Lets each mishap hit each file operation of `work`, on a new broker from `set_up`. `check` gets the broker when it has recovered.
pub(crate) fn at_each_call<T>(
    set_up: impl Fn() -> (Broker, T),
    work: impl Fn(&mut Broker),
    check: impl Fn(&mut Broker, T),
) {
    for call in 0.. {
        for mishap in Mishap::EACH {
            println!("{mishap:?} at call {call}");
            let (mut broker, expected) = set_up();
            mishap.plan(&broker, call);
            work(&mut broker);
            if !has_happened(&broker) {
                return assert!(call > 10, "only {call} calls");
            }
            match mishap {
                Mishap::Crash(ending) => broker.restart(ending),
                Mishap::Exhaustion(_) => broker.end_exhaustion(),
            }
            check(&mut broker, expected);
        }
    }
}
