//! Opens a subscription: finds its start, claims its name, and adds its filter.

use felix_catalogue::{Partitioner, ReaderCost};
use felix_log::{Conversion, Unpacks};
use felix_wire::{ErrorCode, KeyFilter, KeyPattern, Offset, Subscribe, Subscribed, shard_of_key};

use super::{ShardSubscription, aborted::TrailingAborts, table};
use crate::{
    auth::report::Progress,
    base::{
        memory::{NAME_BYTES, STREAM_BYTES, SUBSCRIPTION_BYTES},
        request_error::RequestError,
    },
    context::BrokerContext,
    service::local_shard::{LocalShard, check_lease},
    shards::{shard::ShardHandle, streams::Stream},
    subscriptions::{
        cursor::Cursor, filter::Filter, last_records, last_records::DeferredSearch, named::Named,
    },
};

/// What a subscription has to know of its client.
#[derive(Clone, Copy)]
pub struct Subscriber {
    /// The feature bits of its connection.
    pub features: u64,
    /// The lane of its connection.
    pub lane: u8,
}

impl<'a> ShardSubscription<'a> {
    /// Opens the subscription, and says where it begins. A `named` one gets its generation. A long search for the start is given up once
    /// the subscriber has `left`.
    pub async fn open(
        context: &'a BrokerContext,
        stream: &Stream,
        LocalShard(shard): &'a LocalShard,
        mut request: Box<Subscribe>,
        mut named: Option<&mut Named>,
        subscriber: Subscriber,
        left: impl Future<Output = ()>,
    ) -> Result<(Self, Subscribed), RequestError> {
        if request.is_table {
            check_lease(context, shard)?;
            table::check_complete(shard)?;
        }
        let former_tail = shard.tail()?;
        let searched_end = find_last_records(context, shard, &mut request, left).await?;
        let (mut cursor, started) =
            Cursor::open(context, stream, shard, &request, named.as_deref_mut()).await?;
        if let Some(cursor) = cursor.in_log() {
            cursor.set_conversion(Conversion {
                unpacks: Unpacks::All,
                ..Conversion::default()
            });
            if request.is_table {
                cursor.report_jumps();
            }
        }
        let filter = open_filter(
            context,
            shard,
            &cursor,
            started.from,
            &request,
            subscriber.features,
        )?;
        let cost = cost(stream, &request, &cursor, named.is_some());
        let counters = stream.counters().of_lane(subscriber.lane);
        let end = match searched_end {
            Some(searched) => searched.max(former_tail),
            // Like any subscription that begins with the next record, it has nothing to catch up with.
            None if started.cutoff > started.from && started.cutoff >= former_tail => started.from,
            None => shard.tail()?,
        };
        // A named subscription has committed its start, so it leaves out nothing.
        let deferred_search = DeferredSearch::of(request, shard, searched_end.unwrap_or(started.from)..end)
            .filter(|_| named.is_none());
        let mut subscribed = Subscribed {
            incarnation: shard.incarnation,
            from: started.from,
            policy: started.policy,
            window: started.window,
            owner: context.as_owner(),
            end: Some(end),
            first_horizon: started.first_horizon,
            cutoff: started.cutoff,
            has_passed_cuts: named.as_ref().is_some_and(|named| {
                shard.with_named_subscriptions(|names, _| names.has_passed_cuts(&named.name))
            }),
            append_bound: None,
        };
        let progress = Progress::new(shard, cursor.weakly_attached(), started.from, cost);
        let subscription = Self {
            context,
            shard,
            cursor,
            filter,
            counters,
            progress,
            aborts: named.map(|named| Box::new(TrailingAborts::new(named.name.clone()))),
            deferred_search: deferred_search.map(Box::new),
        };
        subscribed.append_bound = subscription.append_bound_below(started.from);
        Ok((subscription, subscribed))
    }
}

fn cost(stream: &Stream, request: &Subscribe, cursor: &Cursor<'_>, is_named: bool) -> ReaderCost {
    let bytes = match &request.filter {
        Some(filter) => STREAM_BYTES + Filter::extra_bytes(filter),
        None if cursor.blocking().is_some() => STREAM_BYTES,
        None if is_named => SUBSCRIPTION_BYTES + NAME_BYTES,
        None => SUBSCRIPTION_BYTES,
    };
    let keys = request.filter.as_ref().map(KeyFilter::patterns).filter(|keys| {
        stream.spec().partitioner == Partitioner::Felix && !keys.iter().any(KeyPattern::is_prefix)
    });
    let is_here = |key: &&KeyPattern| shard_of_key(key.bytes(), stream.shard_count()) == request.shard;
    ReaderCost {
        bytes: bytes as u32,
        keys: keys.map(|keys| keys.iter().filter(is_here).count() as u8),
    }
}

/// Calls [`last_records::set_start`] if the request needs it, for as long as the subscriber waits.
async fn find_last_records(
    context: &BrokerContext,
    shard: &ShardHandle,
    request: &mut Subscribe,
    left: impl Future<Output = ()>,
) -> Result<Option<Offset>, RequestError> {
    if request.last_records == 0 {
        return Ok(None);
    }
    tokio::select! {
        // Boxed, so that the tasks of other subscriptions stay small.
        end = Box::pin(last_records::set_start(context, shard, request)) => end.map(Some),
        () = left => Err(RequestError::new(ErrorCode::StreamEnded, "the subscriber has left")),
    }
}

/// Opens the filter that a request asks for, if any; see [`Filter::open`].
fn open_filter<'a>(
    context: &'a BrokerContext,
    shard: &'a ShardHandle,
    cursor: &Cursor<'_>,
    from: Offset,
    request: &Subscribe,
    features: u64,
) -> Result<Option<Box<Filter<'a>>>, RequestError> {
    let open = |filter| Filter::open(context, shard, cursor, from, filter, features).map(Box::new);
    request.filter.as_ref().map(open).transpose()
}
