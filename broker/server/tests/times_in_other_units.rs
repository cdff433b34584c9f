//! A time in seconds, milliseconds or microseconds is refused where nanoseconds are expected.

use felix_client::{Delivery, Nanos, PushBatchError, Record, Start, SubscribeError};

use crate::support::{STREAM, broker_with, client_of, within};

const SECONDS: u64 = 1_800_000_000;

#[tokio::test]
async fn a_time_in_another_unit_is_refused_unless_it_is_exact() {
    let broker = broker_with(|_| {}).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for time in [SECONDS, SECONDS * 1000, SECONDS * 1_000_000].map(Nanos) {
        let record = Record::new("wrong").timestamp(time);
        let pushed = publisher.batch().push(&record);
        assert!(matches!(pushed, Err(PushBatchError::TimestampUnit)));
        let refused = within(publisher.send(record)).await.err().unwrap();
        assert!(refused.to_string().contains("counts nanoseconds"), "{refused}");
        let subscription = || client.subscribe(STREAM).start(Start::Time(time));
        let opened = within(subscription().open()).await;
        assert!(matches!(opened, Err(SubscribeError::StartTimeUnit)));
        let joined = within(subscription().group("billing").open()).await;
        assert!(matches!(joined, Err(SubscribeError::StartTimeUnit)));
    }
    let early = Nanos(SECONDS);
    let copy = Record::new("copy").exact_timestamp(early);
    within(within(publisher.send(copy)).await.unwrap()).await.unwrap();
    let stored = client.subscribe(STREAM).start(Start::exact_time(early)).open();
    let first = within(within(stored).await.unwrap().next()).await.unwrap();
    assert!(matches!(first, Some(Delivery::Record(record)) if record.timestamp == early));
    broker.shutdown().await;
}
