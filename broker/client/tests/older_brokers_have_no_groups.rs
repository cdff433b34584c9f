//! With a broker that does not know groups and requests, the client fails at once.

use felix_client::{GroupError, PublishError, SubscribeError};
use felix_wire::FEATURE_GROUPS;

use crate::support::{Broker, STREAM};

#[tokio::test]
async fn each_kind_of_group_and_requests_need_their_feature() {
    for features in [0, FEATURE_GROUPS] {
        let broker = Broker::start(2).await;
        broker.offer_features(features);
        let client = broker.client().await;
        let shared = client.subscribe(STREAM).group("billing");
        let mut builders = vec![shared.clone().ordered(), client.responder(STREAM)];
        builders.extend((features == 0).then_some(shared));
        for builder in builders {
            let error = builder.open().await.unwrap_err();
            assert!(
                matches!(error, SubscribeError::Group(GroupError::Unsupported)),
                "{error}"
            );
        }
        let error = client.requester(STREAM).open().await.unwrap_err();
        assert!(matches!(error, PublishError::RequestsUnsupported), "{error}");
    }
}
