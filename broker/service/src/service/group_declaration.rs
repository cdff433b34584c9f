//! Declares consumer groups, for a command or for a stream's owner.
//!
//! A group is created in its shards before its declaration is stored. Shard 0 thus decides a race with a first member, and no
//! declaration names another kind than its group has.

use std::{collections::BTreeMap, sync::Arc};

use felix_admin::GroupUsers;
use felix_catalogue::{Catalogue, ChangeError, GroupChanges, GroupSpec, GroupStart, SettingsRefusal};
use felix_wire::{ErrorCode, GroupKind, RESPONDERS_GROUP, StreamClass, SubscriptionName};

use super::{
    group_placement::{IfExists, Placement, PlacementError, place_group},
    group_settings::check_new_dead_letter_stream,
};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::ResetTo,
    shards::{catalogue::CatalogueError, streams::Stream},
    subscriptions::groups::lookup::{GroupPresence, presence_of_group},
};

/// What a command wants of a group.
pub enum Declaration {
    /// It is created unless it exists, at these offsets of its shards. It must not be declared with other values.
    Create(BTreeMap<u32, u64>),
    /// It has to exist.
    Update,
}

/// Why a group was not declared.
#[derive(Debug, thiserror::Error)]
pub enum DeclarationError {
    /// The catalogue refuses the settings, or is unavailable.
    #[error(transparent)]
    Catalogue(#[from] CatalogueError),
    /// The shards refuse the group, or are unavailable.
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// The dead-letter stream is missing or unsuitable.
    #[error("{}", .0.message)]
    DeadLetters(RequestError),
}

impl From<ChangeError> for DeclarationError {
    fn from(error: ChangeError) -> Self {
        Self::Catalogue(error.into())
    }
}

impl From<RequestError> for DeclarationError {
    fn from(error: RequestError) -> Self {
        Self::Placement(error.into())
    }
}

/// Declares a group with what holds for it, and with these changes. Returns whether it is new, and the catalogue that has it.
pub async fn declare_group(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
    mut changes: GroupChanges,
    declaration: Declaration,
) -> Result<(bool, Arc<Catalogue>), DeclarationError> {
    let (stream_name, group) = (stream.name().as_str(), name.as_str());
    let mut trial = newest_catalogue(context).await?;
    let is_declared = trial.is_group_declared(stream_name, group);
    if !is_declared {
        match (existing_order(context, stream, name).await?, &declaration) {
            (Some(is_ordered), _) => {
                check_order(name, *changes.ordered.get_or_insert(is_ordered), Some(is_ordered))?;
            }
            (None, Declaration::Create(_)) => {}
            (None, Declaration::Update) => {
                return Err(RequestError::new(ErrorCode::UnknownGroup, "there is no such group").into());
            }
        }
    }
    let now = context.clock.now().0;
    let may_change = matches!(declaration, Declaration::Update);
    let declare = |next: &mut Catalogue| next.change_group(stream_name, group, &changes, may_change, now);
    let spec = declare(&mut trial)?;
    // A stream that comes from Kafka's settings of the name has not been checked for this one.
    let is_inherited = context.catalogue.current().group(stream_name, group).is_none();
    let inherited = spec.dead_letters.as_deref().filter(|_| is_inherited);
    if let Some(letters) = changes.named_stream().or(inherited) {
        let checked = check_new_dead_letter_stream(context, stream, letters).await;
        checked.map_err(DeclarationError::DeadLetters)?;
    }
    let mut is_new = false;
    if let Declaration::Create(offsets) = declaration
        && !is_declared
    {
        is_new = create(context, stream, name, &spec, offsets).await?;
    }
    let store = |next: &mut Catalogue| {
        declare(next)?;
        if is_new {
            next.record_unused_name(stream_name, group);
        }
        Ok(())
    };
    Ok((is_new, context.catalogue.change(store).await?.1))
}

/// Replaces the groups that the stream's owner declares. Their dead-letter streams may be created later. A new group begins at its `offsets`.
pub async fn declare_groups_of_owner(
    context: &BrokerContext,
    stream: &Stream,
    owner: &str,
    specs: &BTreeMap<String, GroupSpec>,
    mut offsets: BTreeMap<String, BTreeMap<u32, u64>>,
) -> Result<Arc<Catalogue>, DeclarationError> {
    let stream_name = stream.name().as_str();
    let now = context.clock.now().0;
    let declare = |next: &mut Catalogue| next.declare_groups_of_owner(stream_name, owner, specs, now);
    let mut trial = newest_catalogue(context).await?;
    let mut undeclared = Vec::new();
    for (name, spec) in specs {
        if let Ok(name) = SubscriptionName::new(name)
            && !trial.is_group_declared(stream_name, name.as_str())
        {
            undeclared.push((name, spec));
        }
    }
    declare(&mut trial)?;
    for (name, spec) in &undeclared {
        check_order(name, spec.ordered, existing_order(context, stream, name).await?)?;
    }
    let mut created = Vec::new();
    for (name, spec) in &undeclared {
        let offsets = offsets.remove(name.as_str()).unwrap_or_default();
        if create(context, stream, name, spec, offsets).await? {
            created.push(name);
        }
    }
    let store = |next: &mut Catalogue| {
        declare(next)?;
        for name in &created {
            next.record_unused_name(stream_name, name.as_str());
        }
        Ok(())
    };
    Ok(context.catalogue.change(store).await?.1)
}

async fn newest_catalogue(context: &BrokerContext) -> Result<Catalogue, CatalogueError> {
    context.catalogue.catch_up().await?;
    Ok(Catalogue::clone(&context.catalogue.current()))
}

/// Creates the group in the shards that lack it, and returns whether it is new.
async fn create(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
    spec: &GroupSpec,
    offsets: BTreeMap<u32, u64>,
) -> Result<bool, DeclarationError> {
    let placement = Placement {
        offsets,
        start: match spec.start {
            GroupStart::Earliest => ResetTo::Earliest,
            GroupStart::Latest => ResetTo::Latest,
            GroupStart::Time(time) => ResetTo::Time(time),
        },
        is_ordered: Some(spec.ordered),
        users: GroupUsers::Felix,
        if_exists: IfExists::Keep,
    };
    let is_new = place_group(context, stream, name, &placement).await?;
    // A member may have been first.
    check_order(name, spec.ordered, existing_order(context, stream, name).await?)?;
    Ok(is_new)
}

/// Whether the group is ordered, if it exists.
async fn existing_order(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
) -> Result<Option<bool>, RequestError> {
    let of_responders = || {
        let message = "the responders of a stream have no settings; use another name";
        RequestError::new(ErrorCode::GroupKindMismatch, message)
    };
    if name.as_str() == RESPONDERS_GROUP && stream.class() == StreamClass::Memory {
        return Err(of_responders());
    }
    match presence_of_group(context, stream, name).await? {
        GroupPresence::Exists(GroupKind::Shared) | GroupPresence::BeingCreated => Ok(Some(false)),
        GroupPresence::Exists(GroupKind::Ordered) => Ok(Some(true)),
        GroupPresence::Exists(GroupKind::Responders) => Err(of_responders()),
        GroupPresence::Absent | GroupPresence::NoRoom => Ok(None),
    }
}

fn check_order(name: &SubscriptionName, wanted: bool, existing: Option<bool>) -> Result<(), ChangeError> {
    if existing.is_none_or(|is_ordered| is_ordered == wanted) {
        return Ok(());
    }
    Err(ChangeError::Group(SettingsRefusal::Order {
        group: name.to_string(),
        is_ordered: !wanted,
    }))
}
