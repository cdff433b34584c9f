//! Tests that nothing after a damaged batch is yielded, whichever way a subscription is read.

use crate::support::{Broker, STREAM};
use felix_client::{Delivery, Record, Start, SubscribeError};

#[tokio::test]
async fn nothing_is_yielded_behind_a_damaged_batch() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    for n in 0..4 {
        publisher.send(Record::new(&[n])).await.unwrap().await.unwrap();
    }
    broker.damage(1);
    for batches in [false, true] {
        let subscribe = client.subscribe(STREAM).start(Start::Earliest);
        let mut subscription = subscribe.open().await.unwrap();
        let first = subscription.next().await.unwrap();
        assert!(matches!(first, Some(Delivery::Record(record)) if record.offset == 0));
        // The other batches are already buffered, because they arrived with the first.
        let mut buffered = || {
            if batches {
                subscription.next_batch_buffered().is_some()
            } else {
                subscription.next_buffered().is_some()
            }
        };
        assert!(!buffered() && !buffered(), "an error is pending");
        let error = subscription.next().await.unwrap_err();
        assert!(matches!(error, SubscribeError::Damaged { .. }), "{error}");
        assert!(subscription.next_buffered().is_none() && subscription.next_batch_buffered().is_none());
        assert!(subscription.next().await.unwrap().is_none(), "it is over");
        let again = client.subscribe(STREAM).resume(subscription.position());
        let passed_over = again.open().await.unwrap().next().await;
        assert!(matches!(passed_over, Err(SubscribeError::Damaged { .. })));
    }
}
