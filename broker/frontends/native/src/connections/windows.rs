//! Computes the QUIC flow control windows of connections. The connections that use a window share its memory. It has no IO and no clock.

use std::ops::RangeInclusive;

use felix_broker_service::{
    memory::shares,
    sockets::{FIRST_WINDOW, STREAM_WINDOW},
};

/// Bytes that a parked publisher adds to its connection's receive window. QUIC grants the client more credit only when an eighth of
/// the whole window is free. Without an extra part for that, one publisher could block all others.
pub(super) const PARKED_WINDOW: u64 = (STREAM_WINDOW as u64).div_ceil(7) * 8;
/// The range of a connection's window, in bytes. Even a fast path gains nothing from more.
const RANGE: RangeInclusive<u64> = FIRST_WINDOW as u64..=8 << 20;

/// A connection is busy once it has moved this many bytes in one direction between two ticks, which are a second apart. The smallest
/// window allows that up to a round trip of 250 ms.
pub(super) const BUSY_BYTES: u64 = 32 << 10;
/// It stays busy for this many ticks, so that a short pause changes no window.
const BUSY_TICKS: u8 = 3;

/// How a connection uses one of its two windows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    /// It carries only control frames.
    #[default]
    Idle,
    /// It has publishers or subscriptions.
    Open,
    /// These have lately moved many bytes, or QUIC still holds bytes from that time.
    Busy,
}

/// The publishers of a connection, or its subscriptions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Streams {
    pub(super) count: usize,
    /// The number of ticks for which they stay busy.
    busy_ticks: u8,
}

impl Streams {
    /// One begins (`more`) or ends.
    pub(super) fn change(&mut self, more: bool) {
        self.count = if more {
            self.count + 1
        } else {
            self.count.saturating_sub(1)
        };
        if self.count == 0 {
            self.busy_ticks = 0;
        }
    }

    /// They have moved this many bytes since the last tick.
    pub(super) const fn record_traffic(&mut self, bytes: u64) {
        if self.count > 0 && bytes >= BUSY_BYTES {
            self.busy_ticks = BUSY_TICKS;
        }
    }

    /// A stalled connection stays busy while it `holds_data`. Otherwise one blocked client after the other would fill the same part.
    pub(super) fn tick(&mut self, holds_data: impl FnOnce() -> bool) {
        if self.busy_ticks != 1 || !holds_data() {
            self.busy_ticks = self.busy_ticks.saturating_sub(1);
        }
    }

    pub(super) const fn activity(&self) -> Activity {
        match (self.count, self.busy_ticks) {
            (0, _) => Activity::Idle,
            (_, 0) => Activity::Open,
            _ => Activity::Busy,
        }
    }
}

/// Memory that is divided evenly among some connections.
#[derive(Clone, Copy, Debug)]
struct WindowPool {
    bytes: u64,
    connections: usize,
    /// Into how many parts it is divided: a power of two, at least the number of connections.
    parts: usize,
}

impl WindowPool {
    const fn new(bytes: u64) -> Self {
        Self {
            bytes,
            connections: 0,
            parts: 1,
        }
    }

    /// A connection enters or leaves, or stays where it is. The parts rarely change, because they grow only when at most a quarter
    /// of them is in use.
    fn change(&mut self, was_in: bool, is_in: bool) {
        self.connections = (self.connections + usize::from(is_in)).saturating_sub(was_in.into());
        if self.connections > self.parts {
            self.parts *= 2;
        } else if self.connections <= self.parts / 4 {
            self.parts = (self.parts / 2).max(1);
        }
    }

    const fn part(&self) -> u64 {
        self.bytes / self.parts as u64
    }
}

/// A share of memory for windows. Half of it goes only to busy connections, so that a crowd of quiet ones does not slow them down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Windows {
    /// For open connections, including the busy ones.
    open: WindowPool,
    busy: WindowPool,
}

impl Windows {
    /// Subtracts the initial windows of the maximum number of `connections` from the share.
    pub(super) const fn new(share: u64, connections: usize) -> Self {
        let first = connections as u64 * FIRST_WINDOW as u64;
        let rest = share.saturating_sub(first);
        let busy = shares::BUSY_WINDOWS.of(rest);
        Self {
            open: WindowPool::new(rest - busy),
            busy: WindowPool::new(busy),
        }
    }

    /// The activity of a connection changes. Returns whether the windows of others change too.
    pub(super) fn change(&mut self, from: Activity, to: Activity) -> bool {
        let sizes = |windows: &Self| [Activity::Open, Activity::Busy].map(|activity| windows.of(activity));
        let before = sizes(self);
        self.open.change(from >= Activity::Open, to >= Activity::Open);
        self.busy.change(from == Activity::Busy, to == Activity::Busy);
        sizes(self) != before
    }

    /// The window of a connection.
    pub(super) fn of(&self, activity: Activity) -> u64 {
        let bytes = match activity {
            Activity::Idle => 0,
            Activity::Open => self.open.part(),
            Activity::Busy => self.open.part() + self.busy.part(),
        };
        bytes.clamp(*RANGE.start(), *RANGE.end())
    }

    /// The sum of all windows, if there are `connections` in all.
    pub(super) fn granted(&self, connections: usize) -> u64 {
        let idle = connections.saturating_sub(self.open.connections) as u64;
        let busy = self.busy.connections as u64;
        let quiet = self.open.connections as u64 - busy;
        idle * self.of(Activity::Idle) + quiet * self.of(Activity::Open) + busy * self.of(Activity::Busy)
    }
}

/// What is left of a send window over TCP. The rest pays for the copy of a datagram that waits for a full socket, which is no larger
/// than the window. The socket's own memory covers that copy for the smallest window.
pub(super) fn beside_unwritten(window: u64) -> u64 {
    let unwritten = (window / 2).min(felix_quic::tcp::MAX_DATAGRAM_BYTES.into());
    (window - unwritten).max(FIRST_WINDOW.into())
}

/// The receive window of one connection, as it is set in QUIC.
///
/// QUIC never takes back credit that it has granted. So a window that shrinks leaves a *debt*, which later reads pay off. But when
/// the window grows, QUIC grants the whole difference, whatever the debt. A client whose window shrinks and grows repeatedly could
/// so get ever more unread bytes. Therefore the window in QUIC grows only as far as the debt allows.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReceiveWindow {
    in_quic: u64,
    largest: u64,
    /// At least QUIC's own debt, because data that QUIC discards unread reduces only that one. It can be lower only by the bytes
    /// that were being read when the window shrank.
    debt: u64,
}

impl ReceiveWindow {
    pub(super) const fn new() -> Self {
        Self {
            in_quic: FIRST_WINDOW as u64,
            largest: FIRST_WINDOW as u64,
            debt: 0,
        }
    }

    /// Moves the window as close to `wanted` as the debt allows, after `read` more bytes were read. Returns the window to set in
    /// QUIC, if it changes.
    pub(super) fn change(&mut self, wanted: u64, read: u64) -> Option<u64> {
        let before = self.in_quic;
        self.debt = self.debt.saturating_sub(read);
        if wanted < before {
            self.debt += before - wanted;
            self.in_quic = wanted;
        } else {
            self.in_quic = before.max(wanted.saturating_sub(self.debt));
        }
        self.largest = self.largest.max(self.in_quic);
        (self.in_quic != before).then_some(self.in_quic)
    }

    /// Returns the window before a probe enlarges it by one byte for a moment. The client keeps the credit for that byte.
    pub(super) const fn lend_a_byte(&mut self) -> u64 {
        self.debt += 1;
        self.in_quic
    }

    /// Bytes that the client may have unread beyond the window.
    pub(super) const fn debt(&self) -> u64 {
        self.debt
    }

    /// What the client may make the broker hold beyond the window, if up to `unread` bytes have arrived.
    pub(super) fn overcommit(&self, unread: u64) -> u64 {
        // The headers of an old connection's packets add up to far more than any window.
        self.debt
            .max(unread.min(self.largest).saturating_sub(self.in_quic))
    }
}

/// The send window of one connection. QUIC keeps what a larger window has let in until the client acknowledges it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SendWindow {
    present: u64,
    largest: u64,
}

impl SendWindow {
    /// Returns whether the window has had another size.
    pub(super) fn change(&mut self, window: u64) -> bool {
        self.largest = self.largest.max(window);
        std::mem::replace(&mut self.present, window) != window
    }

    /// What QUIC may hold beyond the window.
    pub(super) const fn overcommit(&self) -> u64 {
        self.largest - self.present
    }
}

/// Permits for parked publishers, each worth [`PARKED_WINDOW`] bytes of receive memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parking {
    permits: u64,
    taken: u64,
}

impl Parking {
    pub(super) const fn new(share: u64) -> Self {
        Self {
            permits: share / PARKED_WINDOW,
            taken: 0,
        }
    }

    pub(super) const fn has_room(&self, permits: u64) -> bool {
        self.taken + permits <= self.permits
    }

    /// Takes the permits of one publisher, if they are left.
    pub(super) const fn enter(&mut self, permits: u64) -> bool {
        let has_room = self.has_room(permits);
        if has_room {
            self.taken += permits;
        }
        has_room
    }

    pub(super) const fn leave(&mut self, permits: u64) {
        self.taken = self.taken.saturating_sub(permits);
    }

    pub(super) const fn granted(&self) -> u64 {
        self.taken * PARKED_WINDOW
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Activity::{Busy, Idle, Open},
        *,
    };

    #[test]
    fn windows_shrink_with_the_number_of_connections_that_use_them() {
        let mut windows = Windows::new(72 << 20, 1024);
        assert_eq!(windows.of(Idle), u64::from(FIRST_WINDOW));
        assert!(!windows.change(Idle, Busy), "one gets the largest, as before");
        assert_eq!(windows.of(Busy), 8 << 20);
        let changes = (1..1000).filter(|_| windows.change(Idle, Busy)).count();
        assert_eq!(changes, 8, "by halves");
        assert_eq!(windows.of(Busy), 64 << 10);
        assert!(windows.granted(1000) <= 72 << 20);
        for _ in 0..1000 {
            windows.change(Busy, Idle);
        }
        assert_eq!(windows.of(Open), 8 << 20);
    }

    #[test]
    fn quiet_connections_leave_a_busy_one_its_window_and_all_stay_within_the_share() {
        let mut windows = Windows::new(72 << 20, 1024);
        for _ in 0..1024 {
            windows.change(Idle, Open);
        }
        windows.change(Open, Busy);
        assert_eq!([Open, Busy].map(|one| windows.of(one)), [32 << 10, 8 << 20]);
        for _ in 1..1024 {
            windows.change(Open, Busy);
            assert!(windows.granted(1024) <= 72 << 20);
        }
    }

    #[test]
    fn streams_are_busy_from_a_burst_until_the_last_of_them_ends() {
        let mut streams = Streams::default();
        streams.record_traffic(BUSY_BYTES);
        streams.change(true);
        assert_eq!(streams.activity(), Open);
        streams.record_traffic(BUSY_BYTES);
        let activities = [true, false, false, true].map(|more| {
            streams.change(more);
            streams.activity()
        });
        assert_eq!(activities, [Busy, Busy, Idle, Open]);
    }

    #[test]
    fn quiet_streams_stop_being_busy_once_they_hold_no_data() {
        let mut streams = Streams::default();
        streams.change(true);
        let mut tick = |bytes, holds_data| {
            streams.record_traffic(bytes);
            streams.tick(|| holds_data);
            streams.activity()
        };
        let traffic = [BUSY_BYTES, 0, BUSY_BYTES, BUSY_BYTES - 1, BUSY_BYTES - 1];
        assert_eq!(
            traffic.map(|bytes| tick(bytes, false)),
            [Busy, Busy, Busy, Busy, Open]
        );
        assert_eq!(tick(0, true), Open);
        assert_eq!(traffic.map(|bytes| tick(bytes, true)), [Busy; 5]);
        assert_eq!(tick(0, false), Open);
    }

    /// A model of a receive window in QUIC. `allowed` is what the client may have unread.
    struct Quic {
        window: u64,
        debt: u64,
        allowed: u64,
    }

    impl Quic {
        fn new() -> Self {
            let window = FIRST_WINDOW.into();
            Self {
                window,
                debt: 0,
                allowed: window,
            }
        }

        fn set(&mut self, window: Option<u64>) {
            let window = window.unwrap_or(self.window);
            self.allowed += window.saturating_sub(self.window);
            self.debt += self.window.saturating_sub(window);
            self.window = window;
        }

        /// The client sends this many bytes, and they are read.
        fn read(&mut self, bytes: u64) {
            let paid = bytes.min(self.debt);
            self.debt -= paid;
            self.allowed -= paid;
        }
    }

    #[test]
    fn one_that_comes_and_goes_changes_the_windows_of_all_once() {
        let mut windows = Windows::new(72 << 20, 1024);
        for _ in 0..1024 {
            windows.change(Idle, Open);
        }
        let rounds = [(Idle, Open), (Open, Idle)].repeat(5);
        let changes = rounds.into_iter().filter(|&(from, to)| windows.change(from, to));
        assert_eq!(changes.count(), 1);
    }

    #[test]
    fn a_window_that_shrinks_and_grows_in_turn_allows_no_more_than_the_largest() {
        const SMALL: u64 = FIRST_WINDOW as u64;
        const LARGE: u64 = 8 << 20;
        let mut window = ReceiveWindow::new();
        let mut quic = Quic::new();
        for _ in 0..100 {
            for wanted in [LARGE, LARGE / 2, LARGE, SMALL] {
                quic.set(window.change(wanted, 0));
                assert_eq!(quic.allowed, LARGE);
            }
        }
        quic.set(window.change(LARGE, 0));
        // While the debt is paid off, the client may send as much as before. In the end only the window counts.
        while window.debt() > 0 {
            quic.read(64 << 10);
            quic.set(window.change(LARGE, 64 << 10));
            assert_eq!(quic.allowed, LARGE);
        }
        assert_eq!((quic.window, quic.debt), (LARGE, 0));
        // A smaller window takes effect once the difference was read.
        quic.set(window.change(SMALL, 0));
        quic.read(LARGE);
        quic.set(window.change(SMALL, LARGE));
        assert_eq!((quic.allowed, window.debt()), (SMALL, 0));
    }

    #[test]
    fn a_window_that_has_shrunk_leaves_an_overcommit() {
        let mut receive = ReceiveWindow::new();
        let mut send = SendWindow::default();
        let overcommits = [1 << 20, 4 << 20, 1 << 20].map(|window| {
            receive.change(window, 0);
            send.change(window);
            [receive.overcommit(1 << 20), send.overcommit()]
        });
        assert_eq!(overcommits, [[0, 0], [0, 0], [3 << 20, 3 << 20]]);
        receive.change(1 << 20, 3 << 20);
        assert_eq!(
            [2 << 20, 9 << 20].map(|unread| receive.overcommit(unread)),
            [1 << 20, 3 << 20]
        );
    }

    #[test]
    fn parking_is_bounded_and_permits_come_back() {
        let mut parking = Parking::new(5 << 19);
        assert!(parking.enter(1) && parking.enter(1) && !parking.enter(1));
        assert!((2 << 20..=5 << 19).contains(&parking.granted()));
        parking.leave(1);
        assert!(!parking.enter(2) && parking.enter(1));
    }
}
