//! Computes the QUIC flow control windows of connections. The connections that use a window share its memory evenly. It has no IO.

use std::ops::RangeInclusive;

use crate::net::windows::{FIRST_WINDOW, STREAM_WINDOW};

/// Bytes that a parked publisher adds to its connection's receive window. QUIC grants the client more credit only when an eighth of
/// the whole window is free. Without an extra part for that, one publisher could block all others.
pub(super) const PARKED_WINDOW: u64 = (STREAM_WINDOW as u64).div_ceil(7) * 8;
/// The range of an active connection's window, in bytes. Even a fast path gains nothing from more.
const RANGE: RangeInclusive<u64> = FIRST_WINDOW as u64..=8 << 20;

/// A share of memory for windows, and how many connections are active, that is, use their window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Windows {
    share: u64,
    active: usize,
    /// Into how many parts the share is divided: a power of two, at least the number of active connections.
    parts: usize,
}

impl Windows {
    /// Subtracts the initial windows of the maximum number of `connections` from the share.
    pub(super) const fn new(share: u64, connections: usize) -> Self {
        let first = connections as u64 * FIRST_WINDOW as u64;
        Self {
            share: share.saturating_sub(first),
            active: 0,
            parts: 1,
        }
    }

    /// A connection becomes active (`more`) or idle. Returns whether the windows of all change. That is rare, because the parts
    /// grow only when at most a quarter of them is in use.
    pub(super) fn change(&mut self, more: bool) -> bool {
        let before = self.of(true);
        self.active = if more {
            self.active + 1
        } else {
            self.active.saturating_sub(1)
        };
        if self.active > self.parts {
            self.parts *= 2;
        } else if self.active <= self.parts / 4 {
            self.parts = (self.parts / 2).max(1);
        }
        self.of(true) != before
    }

    /// The window of an active or an idle connection.
    pub(super) fn of(&self, active: bool) -> u64 {
        let part = self.share / self.parts as u64;
        if active {
            part.clamp(*RANGE.start(), *RANGE.end())
        } else {
            *RANGE.start()
        }
    }

    /// The sum of all windows, if there are `connections` in all.
    pub(super) fn granted(&self, connections: usize) -> u64 {
        let idle = connections.saturating_sub(self.active) as u64;
        self.active as u64 * self.of(true) + idle * self.of(false)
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
    /// At least QUIC's own debt, because data that QUIC discards unread reduces only that one. It can be lower only by the bytes
    /// that were being read when the window shrank.
    debt: u64,
}

impl ReceiveWindow {
    pub(super) const fn new() -> Self {
        Self {
            in_quic: FIRST_WINDOW as u64,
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

    /// Takes a permit, if one is left.
    pub(super) const fn enter(&mut self) -> bool {
        let free = self.taken < self.permits;
        self.taken += free as u64;
        free
    }

    /// Takes a permit only from the first half. A throttled publisher keeps it for as long as it floods, and the publishers of other
    /// streams need some too.
    pub(super) const fn enter_throttled(&mut self) -> bool {
        self.taken < self.permits / 2 && self.enter()
    }

    pub(super) const fn leave(&mut self) {
        self.taken = self.taken.saturating_sub(1);
    }

    pub(super) const fn granted(&self) -> u64 {
        self.taken * PARKED_WINDOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_shrink_with_the_number_of_connections_that_use_them() {
        let mut windows = Windows::new(72 << 20, 1024);
        assert_eq!(windows.of(false), u64::from(FIRST_WINDOW));
        assert!(!windows.change(true), "one gets the largest, as before");
        assert_eq!(windows.of(true), 8 << 20);
        let changes = (1..1000).filter(|_| windows.change(true)).count();
        assert_eq!(changes, 7, "from 8 MiB down to 64 KiB by halves");
        assert_eq!(windows.of(true), 64 << 10);
        assert!(windows.granted(1000) <= 72 << 20);
        for _ in 0..1000 {
            windows.change(false);
        }
        assert_eq!(windows.of(true), 8 << 20);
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
            windows.change(true);
        }
        let changes = (0..10).filter(|round| windows.change(round % 2 == 0));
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
    fn parking_is_bounded_and_permits_come_back() {
        let mut parking = Parking::new(5 << 19);
        assert!(parking.enter() && parking.enter() && !parking.enter());
        assert!((2 << 20..=5 << 19).contains(&parking.granted()));
        parking.leave();
        assert!(parking.enter());
    }

    #[test]
    fn throttled_publishers_leave_half_of_the_parking_to_others() {
        let mut parking = Parking::new(5 * PARKED_WINDOW);
        assert_eq!((0..9).filter(|_| parking.enter_throttled()).count(), 2);
        assert_eq!((0..9).filter(|_| parking.enter()).count(), 3);
    }
}
