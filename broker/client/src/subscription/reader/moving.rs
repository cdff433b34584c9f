//! Moves an open subscription of one shard to the shard's owner.
//!
//! A memory shard keeps records only for the subscriptions that it has, so closing and opening again could lose some. The successor
//! therefore begins at the shard's end, and takes over when the present stream has been read up to there. In a durable shard it
//! begins where the subscription stands, and takes over at once.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::ShardReader;
use crate::cursor::Cursor;
use crate::route::{Change, Changing};
use crate::subscription::opening::{Opened, open_beside};

/// How far a move has come.
pub(super) enum Move {
    /// The broker has no peers, or the shard is not open.
    None,
    /// There is no better way yet.
    Awaited(Changing),
    /// The successor is being opened. Nothing is read meanwhile, so that the subscription does not pass the successor's start.
    Opening(Pin<Box<dyn Future<Output = Option<Opened>> + Send + Sync>>),
    /// The successor waits for the subscription to reach its start.
    Ready(Box<Opened>),
}

impl ShardReader {
    /// Begins to wait for a better way.
    pub(super) fn await_move(&mut self) {
        let changing = self
            .way
            .clone()
            .map(|way| self.wish.route(self.shard).change(way));
        self.moving = changing.map_or(Move::None, Move::Awaited);
    }

    /// Brings a move forward between two frames. Ready when the next frame may be read.
    pub(super) fn poll_move(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            match &mut self.moving {
                Move::None => break,
                Move::Awaited(changing) => {
                    // The gap that ends a former life is read first.
                    let in_present = self
                        .subscribed
                        .as_ref()
                        .filter(|at| self.cursor.life() == Some(at.incarnation));
                    let Some(subscribed) = in_present else { break };
                    match changing.as_mut().poll(cx) {
                        Poll::Pending => break,
                        Poll::Ready(Change::Failover) => {
                            self.resume_after(Duration::ZERO);
                            break;
                        }
                        Poll::Ready(Change::Owner | Change::Shortcut) => {}
                    }
                    // Only memory shards have a policy.
                    let start = subscribed
                        .policy
                        .map_or(self.cursor, |_| Cursor::new(felix_wire::Start::Latest));
                    self.moving = Move::Opening(Box::pin(open_beside(self.wish.clone(), self.shard, start)));
                }
                Move::Opening(opening) => {
                    if let Some(successor) = ready!(opening.as_mut().poll(cx)) {
                        self.moving = Move::Ready(Box::new(successor));
                    } else {
                        self.wish.route(self.shard).stay();
                        self.await_move();
                    }
                }
                Move::Ready(_) => {
                    if !self.hand_over() {
                        break;
                    }
                }
            }
        }
        Poll::Ready(())
    }

    /// Leaves the present stream if it has been read far enough, and returns whether it did.
    pub(super) fn hand_over(&mut self) -> bool {
        let Move::Ready(successor) = &self.moving else {
            return false;
        };
        let start = &successor.subscribed;
        let place = self
            .cursor
            .place()
            .filter(|place| place.life == start.incarnation);
        let (next, from) = (place.map(|place| place.next), start.from);
        if next.is_some_and(|next| next < from) {
            return false;
        }
        if next == Some(from)
            && let Move::Ready(successor) = std::mem::replace(&mut self.moving, Move::None)
        {
            self.opened(*successor);
        } else {
            // The shard has a new life, or a gap has led beyond the successor's start. The broker tells what is lost from here.
            self.resume();
        }
        true
    }
}
