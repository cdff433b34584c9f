//! What the growth of a stream needs from the sessions: which clients could not follow it, what its readers take, and an end of those
//! that have to reopen.

use std::{collections::BTreeSet, sync::Arc};

use felix_access::printable;
use felix_catalogue::{ConnectionUse, PlannedGrowth, ReaderCost, ReaderLoad};
use tokio::task;

use super::{Grant, Session};
use crate::{
    auth::{policy::Action, report::Detail, sessions::Sessions},
    base::{memory::STREAM_BYTES, request_error::RequestError},
    shards::streams::{KnownShards, Stream},
};

/// Maximum number of streams whose growth one client delays: those that it has used last.
const MAX_FIXED_STREAMS: usize = 1024;

impl Session {
    /// Records that the client relies on the stream's number of shards. That lasts as long as its connection, because an idle
    /// publisher may have nothing open.
    pub fn delay_growth(&self, stream: &Arc<Stream>) {
        let stream = Arc::downgrade(stream);
        let fixed = &mut self.state.lock().fixed_streams;
        fixed.retain(|known| known.strong_count() > 0 && !known.ptr_eq(&stream));
        fixed.truncate(MAX_FIXED_STREAMS - 1);
        fixed.push_front(stream);
    }

    /// Refuses a client that a growth has made outdated.
    pub fn check_shards(&self, stream: &Arc<Stream>, known: KnownShards) -> Result<(), RequestError> {
        known.check(stream)?;
        if known == KnownShards::Fixed {
            self.delay_growth(stream);
        }
        Ok(())
    }

    /// Names the client if it delays the growth of this stream. The port is left out, so that the text outlasts a reconnect.
    fn describe_if_delaying(&self, stream: &Arc<Stream>) -> Option<String> {
        let state = self.state.lock();
        let mut fixed = state.fixed_streams.iter();
        if !fixed.any(|known| known.as_ptr() == Arc::as_ptr(stream)) {
            return None;
        }
        let subject = self.subject(&state.token);
        let client = format!("{} at {}", subject.agent, subject.address.ip());
        Some(match subject.who {
            Some(who) => format!("{client} ({})", printable(&who)),
            None => client,
        })
    }

    fn use_of(&self, stream: &Stream) -> ConnectionUse {
        let mut used = ConnectionUse::default();
        let bytes = STREAM_BYTES as u32;
        for open in self.state.lock().open.values() {
            match &open.detail {
                _ if open.stream != *stream.name() => used.others += 1,
                Some(Detail::Subscription(progress)) => used.readers.push(progress.cost),
                Some(Detail::Member(_) | Detail::Requester) => {
                    used.readers.push(ReaderCost { bytes, keys: None })
                }
                None => used.publishers += u64::from(matches!(open.action, Action::Publish)),
            }
        }
        // Brokers forward for each other, so each pays for about as many forwarded shards as it serves.
        if self.forwarded_for.is_some() {
            used.readers.iter_mut().for_each(|reader| reader.bytes += bytes);
        }
        used
    }

    fn end_outdated(&self, stream: &Stream) {
        let mut state = self.state.lock();
        let outdated = state
            .open
            .extract_if(|_, open| open.stream == *stream.name() && open.shards.check(stream).is_err());
        for (_, open) in outdated {
            if let Err(refused) = open.shards.check(stream) {
                // An older publisher shows only the error's code.
                if open.shards == KnownShards::Fixed {
                    tracing::warn!(
                        agent = self.agent,
                        reason = refused.message,
                        "a growth has ended an older client"
                    );
                }
                open.revoke.send(refused).ok();
            }
        }
    }
}

impl Grant {
    /// Like [`Session::check_shards`]. A later growth revokes the grant with the same error.
    pub fn bind_to_shards(&self, stream: &Arc<Stream>, known: KnownShards) -> Result<(), RequestError> {
        // This comes first, so that a growth is seen either by the check or by `end_outdated`.
        if let Some(open) = self.session.state.lock().open.get_mut(&self.id) {
            open.shards = known;
        }
        self.session.check_shards(stream, known)
    }
}

impl Sessions {
    /// Names the first `limit` clients that delay the growth of a stream.
    pub(crate) async fn delaying_growth(&self, stream: &Arc<Stream>, limit: usize) -> BTreeSet<String> {
        let mut clients = BTreeSet::new();
        for session in self.all() {
            clients.extend(session.describe_if_delaying(stream));
            if clients.len() > limit {
                clients.pop_last();
            }
            task::consume_budget().await;
        }
        clients
    }

    /// Adds all connections to `load`.
    pub(crate) async fn count_readers(&self, stream: &Stream, growth: PlannedGrowth, load: &mut ReaderLoad) {
        for session in self.all() {
            load.add(growth, &session.use_of(stream));
            task::consume_budget().await;
        }
    }

    /// Revokes the grants that the last growth of a stream has made outdated.
    pub(crate) async fn end_outdated(&self, stream: &Stream) {
        for session in self.all() {
            session.end_outdated(stream);
            task::consume_budget().await;
        }
    }
}
