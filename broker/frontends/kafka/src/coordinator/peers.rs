//! The requests about Kafka's groups that brokers send each other.

use felix_broker_service::{
    RequestError,
    read::near_jumps,
    routing::{Serve, request_broker, requests::PeerRequest},
};
use felix_wire::ErrorCode;
use serde_json::Value;

use super::{Coordinator, report};
use crate::coordinator::requests::{KafkaRequest, ListTransactions};

impl Coordinator {
    /// Serves a peer's request.
    pub async fn respond(&self, request: Value) -> Result<Value, RequestError> {
        let request = serde_json::from_value(request).map_err(|error| {
            let message = format!("a broker cannot read a request about Kafka's groups ({error}); try again");
            RequestError::new(ErrorCode::NotLeader, message)
        })?;
        Ok(match request {
            KafkaRequest::Bounds(request) => {
                near_jumps::search(&self.context, request.0.as_deref()).await;
                request.encode(report::bounds(&self.context, request.0.as_deref()))
            }
            KafkaRequest::Entries(request) => request.encode(request.serve(self).await?),
            KafkaRequest::ListTransactions => ListTransactions.encode(ListTransactions.serve(self).await?),
            KafkaRequest::AbortTransaction(request) => request.encode(request.serve(self).await?),
            KafkaRequest::Groups(request) => request.encode(request.serve(self).await?),
            KafkaRequest::Offsets(request) => request.encode(request.serve(self).await?),
            KafkaRequest::Reset(request) => request.encode(request.serve(self).await?),
            KafkaRequest::Restore(request) => request.encode(request.serve(self).await?),
            KafkaRequest::Markers(request) => request.encode(request.serve(&self.context).await?),
            KafkaRequest::CheckTransactions(request) => request.encode(request.serve(self).await?),
            KafkaRequest::FenceProducer(request) => request.encode(request.serve(self).await?),
            KafkaRequest::ShareGroups(request) => request.encode(request.serve(self).await?),
            KafkaRequest::FelixOffsets(request) => request.encode(request.serve(self).await?),
            KafkaRequest::LastAcceptance(request) => request.encode(request.serve(self).await?),
            KafkaRequest::IsolationLease(request) => request.encode(request.serve(self).await?),
            KafkaRequest::Delete(request) => request.encode(request.serve(self).await?),
        })
    }

    /// The response of a broker, which may be this one.
    pub(super) async fn request<R: Serve<Self>>(
        &self,
        broker: u64,
        request: &R,
    ) -> Result<R::Response, RequestError> {
        request_broker(
            &self.context,
            self,
            broker,
            request,
            "a shard that Kafka's groups need",
        )
        .await
    }
}
