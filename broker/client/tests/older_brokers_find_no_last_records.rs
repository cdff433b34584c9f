//! An older broker would take a start at the last records for the latest record, and so would a group.

use felix_client::{Start, SubscribeError};

use crate::support::{Broker, STREAM};

#[tokio::test]
async fn the_start_is_refused_where_it_would_be_ignored() {
    let broker = Broker::start(1).await;
    let last = broker.client().await.subscribe(STREAM).start(Start::Last(10));
    let error = last.clone().open().await.unwrap_err();
    assert!(matches!(error, SubscribeError::LastRecordsUnsupported), "{error}");
    let error = last.group("billing").open().await.unwrap_err();
    assert!(error.to_string().contains("Start::Last"), "{error}");
}
