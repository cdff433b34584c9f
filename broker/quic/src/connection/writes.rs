//! Decides whether a write is sent at once or waits for the driver's turn, where it may share a packet with others. Pure.

/// How the writes of a connection have come lately.
#[derive(Default)]
pub(crate) struct Writes {
    since_turn: u8,
    /// Whether the last turn that found writes found several.
    come_together: bool,
}

impl Writes {
    /// Counts a write, and returns whether it will probably be the only one before the next turn.
    pub(crate) const fn add(&mut self) -> bool {
        self.since_turn = self.since_turn.saturating_add(1);
        self.since_turn == 1 && !self.come_together
    }

    pub(crate) const fn note_turn(&mut self) {
        if self.since_turn > 0 {
            (self.come_together, self.since_turn) = (self.since_turn > 1, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_leave_at_once_while_they_come_one_by_one() {
        let mut writes = Writes::default();
        let sent_at_once = [1, 1, 300, 0, 3, 1, 1].map(|count| {
            writes.note_turn();
            (0..count).filter(|_| writes.add()).count()
        });
        assert_eq!(sent_at_once, [1, 1, 1, 0, 0, 0, 1]);
    }
}
