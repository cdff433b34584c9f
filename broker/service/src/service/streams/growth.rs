//! The checks before a stream grows that the catalogue cannot make: the consent for a memory stream, and the clients of all brokers.

use std::{collections::BTreeSet, sync::Arc};

use felix_catalogue::{Catalogue, ChangeError, GrowthRefusal, PutStream};
use futures::future::join_all;
use tokio::time;

use super::{PutMode, apply, readiness};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::{ListOlderClients, PeerRequest},
    service::peers::{PEER_TIMEOUT, Serve},
    shards::catalogue::CatalogueError,
};

/// Maximum number of clients that a refusal names.
const MAX_NAMED: usize = 3;

/// Whether a request would raise the number of shards of a stream that exists.
pub(super) fn is_requested(catalogue: &Catalogue, put: &PutStream<'_>, mode: PutMode<'_>) -> bool {
    let entry = catalogue.streams().get(put.name);
    mode.may_change() && entry.is_some_and(|entry| entry.spec.shards < put.spec.shards)
}

/// The catalogue with all changes that any broker has made so far.
pub(super) async fn newest_catalogue(context: &BrokerContext) -> Result<Arc<Catalogue>, CatalogueError> {
    context.catalogue.catch_up().await?;
    Ok(context.catalogue.current())
}

/// Makes all checks of a growth, and changes nothing. Returns whether the growth takes room for readers.
pub(super) async fn check(
    context: &BrokerContext,
    catalogue: &Catalogue,
    put: &PutStream<'_>,
    mode: PutMode<'_>,
) -> Result<bool, CatalogueError> {
    let mut trial = catalogue.clone();
    apply(&mut trial, put.clone(), mode, &[])?;
    if !is_requested(catalogue, put, mode) {
        return Ok(false);
    }
    let has_consent = matches!(
        mode,
        PutMode::CreateOrChange {
            discards_records: true,
            ..
        }
    );
    if !put.spec.class.has_logs() && !has_consent {
        return Err(ChangeError::from(GrowthRefusal::NeedsConsent).into());
    }
    let grown = trial.streams().get(put.name).ok_or(ChangeError::NotFound)?;
    let checks = async {
        if grown.is_growing() {
            readiness::check_leaders(context, put.name).await?;
        }
        check_clients(context, catalogue, put.name).await?;
        readiness::check_readers(context, catalogue, put.name, grown).await
    };
    checks.await.map_err(|refusal| ChangeError::from(refusal).into())
}

/// Fails unless every running broker says that it has no client which the growth would end.
async fn check_clients(
    context: &BrokerContext,
    catalogue: &Catalogue,
    name: &str,
) -> Result<(), GrowthRefusal> {
    let older = request_running(context, catalogue, &ListOlderClients(name.to_owned())).await;
    let clients = BTreeSet::from_iter(older.responses.into_iter().flatten());
    if clients.is_empty() {
        return older
            .unanswered
            .map_or(Ok(()), |broker| Err(GrowthRefusal::Unanswered(broker)));
    }
    let mut named = Vec::from_iter(clients.iter().take(MAX_NAMED).map(String::as_str));
    if clients.len() > MAX_NAMED {
        named.push("and others");
    }
    Err(GrowthRefusal::OlderClients(named.join(", ")))
}

/// What the running brokers have said, this one included.
struct Responses<R: PeerRequest> {
    responses: Vec<R::Response>,
    /// The name of one whose response is missing.
    unanswered: Option<String>,
}

async fn request_running<R>(context: &BrokerContext, catalogue: &Catalogue, request: &R) -> Responses<R>
where
    R: PeerRequest + Serve<BrokerContext>,
{
    let mut responses = Vec::from_iter(request.serve(context).await);
    let mut unanswered = None;
    if let Some(cluster) = &context.cluster {
        let mut asked = Vec::new();
        for (&node_id, member) in catalogue.members() {
            if node_id != cluster.node_id && !member.silent && member.boot_id != 0 {
                let response = time::timeout(PEER_TIMEOUT, cluster.peers.request(node_id, request));
                asked.push(async move { (member, response.await) });
            }
        }
        for (member, response) in join_all(asked).await {
            match response {
                Ok(Some(Ok(response))) => responses.push(response),
                Ok(Some(Err(_)) | None) | Err(_) => unanswered = Some(member.contact.name.clone()),
            }
        }
    }
    Responses {
        responses,
        unanswered,
    }
}

impl Serve<BrokerContext> for ListOlderClients {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let Some(stream) = context.catalogue.streams().get(&self.0) else {
            return Ok(BTreeSet::new());
        };
        Ok(context.sessions.delaying_growth(&stream, MAX_NAMED + 1).await)
    }
}
