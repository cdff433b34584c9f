//! Repeats a scenario with a fault at each of its file operations in turn.

use std::env;

use crate::{
    broker::{Broker, ProcessExit},
    file_system::Loss,
    machine::{Fault, FaultKind, Resource},
    plain_log::PlainLog,
};

const EXHAUSTION: FaultKind = FaultKind::Exhausted(Resource::Space, 2);
/// How the process ends after a crash. With `None`, the space runs out for a moment instead.
const ENDINGS: [Option<ProcessExit>; 4] = [
    Some(ProcessExit::Kill),
    Some(ProcessExit::PowerLoss(Loss::All)),
    None,
    Some(ProcessExit::PowerLoss(Loss::Half)),
];

/// What a scenario works on.
pub(crate) trait Subject {
    fn broker(&self) -> &Broker;
    fn restarted(self, ending: ProcessExit) -> Self;
}

impl Subject for Broker {
    fn broker(&self) -> &Broker {
        self
    }

    fn restarted(mut self, ending: ProcessExit) -> Self {
        self.restart(ending);
        self
    }
}

impl Subject for PlainLog {
    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn restarted(self, ending: ProcessExit) -> Self {
        self.restart(ending)
    }
}

/// Lets a fault hit each file operation of `work`, on a new subject from `set_up`. `check` gets the subject when it has recovered. The
/// kinds of fault take turns, unless `FULL=1` asks for all of them at each operation.
pub(crate) fn at_each_call<S: Subject, T>(
    set_up: impl Fn() -> (S, T),
    work: impl Fn(&mut S),
    check: impl Fn(S, T),
) {
    let is_full = env::var_os("FULL").is_some_and(|full| !full.is_empty());
    let kinds = if is_full { ENDINGS.len() } else { 1 };
    for (run, ending) in ENDINGS.into_iter().cycle().enumerate() {
        let call = (run / kinds) as u64;
        println!("{ending:?} at call {call}");
        let (mut subject, expected) = set_up();
        let kind = ending.map_or(EXHAUSTION, |_| FaultKind::Crash);
        let mut state = subject.broker().machine.state();
        state.reseed(call);
        state.fault = Some(Fault {
            operation: "",
            path: "",
            after: call,
            kind,
            loss: Loss::Half,
        });
        drop(state);
        work(&mut subject);
        let left = subject.broker().machine.state().fault.take();
        if left.is_some_and(|fault| fault.kind == kind) {
            return assert!(call > 10, "only {call} calls");
        }
        match ending {
            Some(ending) => subject = subject.restarted(ending),
            None => subject.broker().end_exhaustion(),
        }
        check(subject, expected);
    }
}
