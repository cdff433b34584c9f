//! ListTransactions: the transactional ids that one broker coordinates.

use std::collections::BTreeSet;

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The states that a filter may name. Felix's transactions do not have all of them.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

/// Asks for the ids that match all filters. An empty filter matches all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListTransactionsRequest {
    states: BTreeSet<String>,
    producer_ids: BTreeSet<i64>,
    longer_than_ms: Option<u64>,
    /// A regular expression for the whole id. [`Self::matches`] does not apply it.
    pub pattern: Option<String>,
}

impl ListTransactionsRequest {
    /// Whether the client asks for this id. `age_ms` is `None` unless its transaction is unfinished.
    pub fn matches(&self, listed: &ListedTransaction, age_ms: Option<u64>) -> bool {
        (self.states.is_empty() || self.states.contains(listed.state))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&listed.producer_id))
            && (self.longer_than_ms.is_none() || age_ms > self.longer_than_ms)
    }

    /// The states in the filter that Kafka does not have.
    pub fn unknown_states(&self) -> Vec<String> {
        let unknown = self
            .states
            .iter()
            .filter(|state| !STATES.contains(&state.as_str()));
        unknown.cloned().collect()
    }
}

impl Decode for ListTransactionsRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let states = body.array("state_filters", |body| body.string("state"))?;
        let producer_ids = body.array("producer_id_filters", |body| body.i64("producer_id"))?;
        let mut request = Self {
            states: BTreeSet::from_iter(states),
            producer_ids: BTreeSet::from_iter(producer_ids),
            ..Self::default()
        };
        if version >= 1 {
            request.longer_than_ms = body.i64("duration_filter")?.try_into().ok();
        }
        if version >= 2 {
            let pattern = body.nullable_string("transactional_id_pattern")?;
            request.pattern = pattern.filter(|pattern| !pattern.is_empty());
        }
        Ok(request)
    }
}

/// A transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTransaction {
    /// The id.
    pub transactional_id: String,
    /// Its producer.
    pub producer_id: i64,
    /// Kafka's name of the state of its last transaction.
    pub state: &'static str,
}

/// The ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListTransactionsResponse {
    /// See [`ListTransactionsRequest::unknown_states`].
    pub unknown_states: Vec<String>,
    /// The ids that match.
    pub transactions: Result<Vec<ListedTransaction>, ErrorCode>,
}

impl Encode for ListTransactionsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.no_throttle();
        out.outcome(&self.transactions);
        out.array(&self.unknown_states, |out, state| out.string(state));
        out.structs(self.transactions.as_deref().unwrap_or_default(), |out, listed| {
            out.string(&listed.transactional_id);
            out.i64(listed.producer_id);
            out.string(listed.state);
        });
    }
}
