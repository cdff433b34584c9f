//! Applies objects that must outlive their FelixCluster, such as the CA's Secret, and so must have no owner reference.
//!
//! An object that is created just after the FelixCluster was deleted would leak. So it is created with an owner reference, and
//! the garbage collector deletes it if the owner is gone by then. The operator then checks the owner again, and only then removes
//! the reference, with the object's uid as a precondition.

use felix_crds::FelixCluster;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Api, Resource, ResourceExt};

use crate::{
    k8s::apply::{ApplyError, Desired, change, check_unchanged, create, differs, find},
    runtime::{context::Context, retry::ReconcileError},
};

/// The FelixCluster that an object is created for.
pub(crate) struct Owner<'a> {
    context: &'a Context,
    namespace: &'a str,
    reference: &'a OwnerReference,
}

impl<'a> Owner<'a> {
    /// The FelixCluster of this reference.
    pub(crate) fn new(context: &'a Context, namespace: &'a str, reference: &'a OwnerReference) -> Self {
        Self {
            context,
            namespace,
            reference,
        }
    }

    /// Fails unless the owner exists with the same uid, and is not being deleted.
    ///
    /// # Errors
    /// [`ReconcileError::OwnerGone`], or the API server's error.
    pub(crate) async fn ensure_exists(&self) -> Result<(), ReconcileError> {
        let api: Api<FelixCluster> = self.context.api(self.namespace);
        let lives = api
            .get_metadata_opt(&self.reference.name)
            .await?
            .is_some_and(|owner| {
                owner.metadata.uid.as_ref() == Some(&self.reference.uid)
                    && owner.metadata.deletion_timestamp.is_none()
            });
        if lives {
            Ok(())
        } else {
            Err(ReconcileError::OwnerGone(self.reference.name.clone()))
        }
    }
}

/// Applies an object that outlives its owner. Its content was derived from `read`.
///
/// # Errors
/// See [`ReconcileError`].
pub(crate) async fn apply_retained<K: Resource>(
    owner: &Owner<'_>,
    desired: &Desired,
    read: Option<&K>,
) -> Result<(), ReconcileError> {
    let client = &owner.context.client;
    let found = find(client, desired).await?;
    if found
        .as_ref()
        .is_some_and(|live| has_other_owner(live, &owner.reference.uid))
    {
        return Err(ApplyError::Terminating {
            object: desired.label(),
        }
        .into());
    }
    check_unchanged(desired, found.as_ref(), read)?;
    let live = match found {
        Some(live) => live,
        None => {
            create(client, &desired.owned_by(owner.reference)).await?;
            let conflict = || ApplyError::Conflict {
                object: desired.label(),
            };
            find(client, desired).await?.ok_or_else(conflict)?
        }
    };
    if differs(desired, &live)?.is_some() {
        owner.ensure_exists().await?;
        change(client, desired, &live).await?;
    }
    Ok(())
}

/// Whether such an object still has the owner reference of an earlier FelixCluster. The garbage collector is about to delete it,
/// so its content must not be used.
pub(crate) fn has_other_owner<K: Resource>(object: &K, owner_uid: &str) -> bool {
    object
        .owner_references()
        .iter()
        .any(|owner| owner.controller == Some(true) && owner.uid != owner_uid)
}
