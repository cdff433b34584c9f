//! Changes the settings of a share group in the catalogue.

use felix_catalogue::ShareSettings;
use felix_wire::SubscriptionName;

use crate::{context::BrokerContext, shards::catalogue::CatalogueError};

/// Gives a group the settings that `decide` makes of its present ones. The inner error is that of `decide`, which is called again if
/// another broker has changed the catalogue meanwhile.
pub async fn change_share_settings<E>(
    context: &BrokerContext,
    group: &SubscriptionName,
    decide: impl Fn(ShareSettings) -> Result<ShareSettings, E>,
) -> Result<Result<(), E>, CatalogueError> {
    let changed = context.catalogue.change(|next| {
        let present = next.share_settings(group.as_str()).cloned();
        match decide(present.unwrap_or_default()) {
            Ok(settings) => next.put_share_settings(group.as_str(), settings).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    });
    Ok(changed.await?.0)
}
