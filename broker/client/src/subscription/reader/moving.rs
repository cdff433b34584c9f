//! Moves an open subscription of one shard to the shard's leader, by opening a second QUIC stream there: the *successor*.
//!
//! A memory shard retains records only for its open subscriptions, so closing and reopening could lose some. The successor
//! therefore begins at the shard's end, and takes over when the current QUIC stream has been read up to there. In a durable shard
//! it begins at the subscription's position, and takes over at once.
//!
//! The subscription's backlog from before the successor's start has to come over the old connection. So for a memory shard, a
//! task opens the successor as early as it can, even while the program does not read.
//!
//! A connection that is only replaced keeps working, so the subscription leaves it when it has read all that has arrived. Behind a slow
//! reader, the successor would stay unread for long, and the broker would take it for a subscription that hangs.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use felix_wire::{Offset, Subscribed};
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use super::ShardReader;
use crate::cursor::Cursor;
use crate::route::{Change, ChangeFuture};
use crate::subscription::opening::{Opened, open_beside};

/// The state of a move.
pub(super) enum Move {
    /// The shard is not open.
    None,
    /// There is no better route yet.
    Awaited(ChangeFuture),
    /// A task waits for a better route, and then opens the successor. From then on this behaves like `Opening`.
    Background {
        task: AbortOnDropHandle<Option<Opened>>,
        is_opening: Arc<AtomicBool>,
    },
    /// The successor is being opened. Nothing is read meanwhile, so that the subscription does not pass the successor's start.
    Opening(Pin<Box<dyn Future<Output = Option<Opened>> + Send + Sync>>),
    /// The successor waits for the subscription to reach its start.
    Ready(Box<Opened>),
}

impl ShardReader {
    /// Begins to wait for a better route.
    pub(super) fn await_move(&mut self) {
        let Some(mut open_route) = self.open_route.clone() else {
            self.moving = Move::None;
            return;
        };
        let is_urgent = open_route.seeks_shortcut && self.in_current_incarnation().is_some_and(is_memory);
        let route = self.params.route(self.shard);
        self.replaced = Some(route.until_replaced(open_route.replacement.take()));
        let changing = route.change(open_route);
        // There may be no runtime, because buffered records can be taken outside of one.
        self.moving = match Handle::try_current() {
            Ok(runtime) if is_urgent => self.in_background(changing, &runtime),
            Ok(_) | Err(_) => Move::Awaited(changing),
        };
    }

    fn in_background(&self, changing: ChangeFuture, runtime: &Handle) -> Move {
        let is_opening = Arc::new(AtomicBool::new(false));
        let params = self.params.clone();
        let shard = self.shard;
        let flag = is_opening.clone();
        let task = runtime.spawn(async move {
            changing.await;
            flag.store(true, SeqCst);
            open_beside(params, shard, Cursor::at_very_end()).await
        });
        let task = AbortOnDropHandle::new(task);
        Move::Background { task, is_opening }
    }

    /// The broker's response to the subscription, once the gap that ends a former incarnation has been read. No move begins
    /// before that.
    fn in_current_incarnation(&self) -> Option<&Subscribed> {
        let subscribed = self.subscribed.as_ref();
        subscribed.filter(|at| self.cursor.incarnation() == Some(at.incarnation))
    }

    /// Handles the result of opening the successor.
    fn take_successor(&mut self, successor: Option<Opened>) {
        // A read on another thread may have passed the successor's start. The current QUIC stream is then kept, and nothing is
        // lost.
        let is_passed = |start: &Subscribed| {
            is_memory(start)
                && self.cursor.position().is_some_and(|position| {
                    position.incarnation == start.incarnation && position.next > start.from
                })
        };
        if let Some(successor) = successor.filter(|successor| !is_passed(&successor.subscribed)) {
            self.moving = Move::Ready(Box::new(successor));
        } else {
            self.params.route(self.shard).stay();
            self.await_move();
        }
    }

    /// Advances a move, between two frames. It is ready when the next frame may be read.
    pub(super) fn poll_move(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let in_memory = self.in_current_incarnation().map(is_memory);
            match &mut self.moving {
                Move::None => break,
                Move::Awaited(changing) => {
                    let Some(in_memory) = in_memory else { break };
                    match changing.as_mut().poll(cx) {
                        Poll::Pending => break,
                        Poll::Ready(Change::Failover) => {
                            self.resume_after(Duration::ZERO);
                            break;
                        }
                        Poll::Ready(Change::Leader | Change::Shortcut) => {}
                    }
                    self.open_successor(in_memory);
                }
                Move::Background { task, is_opening } => match Pin::new(task).poll(cx) {
                    // A task that has failed was dropped with its runtime.
                    Poll::Ready(successor) => self.take_successor(successor.ok().flatten()),
                    Poll::Pending if is_opening.load(SeqCst) => return Poll::Pending,
                    Poll::Pending => break,
                },
                Move::Opening(opening) => {
                    let successor = ready!(opening.as_mut().poll(cx));
                    self.take_successor(successor);
                }
                Move::Ready(_) => {
                    if !self.switch_to_successor() {
                        break;
                    }
                }
            }
        }
        Poll::Ready(())
    }

    /// Is ready when it has begun to leave a connection that was replaced. Call it when nothing is left to read.
    pub(super) fn poll_replacement(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !matches!(self.moving, Move::Ready(_))
            && let Some(in_memory) = self.in_current_incarnation().map(is_memory)
            && let Some(replaced) = &mut self.replaced
        {
            ready!(replaced.as_mut().poll(cx));
            self.replaced = None;
            self.open_successor(in_memory);
            return Poll::Ready(());
        }
        Poll::Pending
    }

    fn open_successor(&mut self, in_memory: bool) {
        let start = if in_memory {
            Cursor::at_very_end()
        } else {
            self.cursor
        };
        self.moving = Move::Opening(Box::pin(open_beside(self.params.clone(), self.shard, start)));
    }

    /// The offset at which the current QUIC stream is left, if a successor waits there.
    pub(super) fn successor_start(&self) -> Option<Offset> {
        let Move::Ready(successor) = &self.moving else {
            return None;
        };
        let start = &successor.subscribed;
        (self.cursor.incarnation() == Some(start.incarnation)).then_some(start.from)
    }

    /// Leaves the current QUIC stream if it has been read far enough, and returns whether it did.
    pub(super) fn switch_to_successor(&mut self) -> bool {
        let Move::Ready(successor) = &self.moving else {
            return false;
        };
        let start = &successor.subscribed;
        let position = self
            .cursor
            .position()
            .filter(|position| position.incarnation == start.incarnation);
        let next = position.map(|position| position.next);
        let from = start.from;
        if next.is_some_and(|next| next < from) {
            return false;
        }
        if next == Some(from)
            && let Move::Ready(successor) = std::mem::replace(&mut self.moving, Move::None)
        {
            self.opened(*successor);
        } else {
            // The shard has a new incarnation, or a gap has led beyond the successor's start. Reopen here, so that the broker
            // reports what is lost.
            self.resume();
        }
        true
    }
}

/// Only memory shards have a policy.
fn is_memory(subscribed: &Subscribed) -> bool {
    subscribed.policy.is_some()
}
