//! Changes Kafka's settings of a group's name in the catalogue, together with the stored settings of the groups that have this name.

use felix_catalogue::{Catalogue, ChangeError, GroupChanges, ShareSettings, SpecError};
use felix_wire::SubscriptionName;

use super::group_settings::check_dead_letter_stream;
use crate::{context::BrokerContext, shards::catalogue::CatalogueError};

/// What a change of Kafka's settings means for the groups of that name which have stored settings.
pub struct StoredChanges<'a> {
    /// The attempts and the dead-letter stream, as far as the request has them.
    pub changes: GroupChanges,
    /// The streams whose groups get the changes.
    pub streams: &'a [String],
}

/// Gives a group's name the settings that `decide` makes of its present ones. The inner error is that of `decide`, which is called again
/// if another broker has changed the catalogue meanwhile. With `validate_only`, nothing changes.
pub async fn change_share_settings<E>(
    context: &BrokerContext,
    group: &SubscriptionName,
    stored: &StoredChanges<'_>,
    validate_only: bool,
    decide: impl Fn(ShareSettings) -> Result<ShareSettings, E>,
) -> Result<Result<(), E>, CatalogueError> {
    let change = |next: &mut Catalogue| {
        let present = next.share_settings(group.as_str()).cloned();
        let settings = match decide(present.unwrap_or_default()) {
            Ok(settings) => settings,
            Err(refusal) => return Ok(Err(refusal)),
        };
        next.put_share_settings(group.as_str(), settings)?;
        for stream in stored.streams {
            check_named_stream(context, stream, &stored.changes)?;
            next.change_stored_group(stream, group.as_str(), &stored.changes)?;
        }
        Ok(Ok(()))
    };
    if validate_only {
        return Ok(change(&mut Catalogue::clone(&context.catalogue.current()))?);
    }
    Ok(context.catalogue.change(change).await?.0)
}

fn check_named_stream(
    context: &BrokerContext,
    stream: &str,
    changes: &GroupChanges,
) -> Result<(), ChangeError> {
    if let Some(letters) = changes.named_stream()
        && let Some(jobs) = context.catalogue.streams().get(stream)
        && let Err(error) = check_dead_letter_stream(context, &jobs, letters)
    {
        return Err(ChangeError::Invalid(SpecError {
            field: "deadLetters",
            message: error.message,
        }));
    }
    Ok(())
}
