//! Planned replacement: a broker whose claim has the annotation `felix.dev/replace` is drained and removed, and its pod gets a new
//! claim. `decision.rs` says what is next. This file deletes claim and pod.

mod decision;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{ResourceExt, api::PropagationPolicy};

pub(crate) use self::decision::{Deletion, Phase, decide, has_deleted_claim};
use crate::{cluster::observed::Observed, k8s::apply::delete_unchanged, runtime::context::Context};

/// Carries a deletion out, unless the spec or the object has changed since it was decided. So a mark can be taken back until the
/// claim is deleted, and a pod whose container has started again is left alone.
pub(crate) async fn delete(
    context: &Context,
    observed: &Observed,
    deletion: &Deletion,
) -> Result<(), kube::Error> {
    if !observed.has_current_spec(context).await? {
        return Ok(());
    }
    let namespace = observed.names.namespace();
    match deletion {
        Deletion::Claim(claim) => {
            let claims = context.api::<PersistentVolumeClaim>(namespace);
            delete_unchanged(&claims, claim, PropagationPolicy::Background).await?;
            let note = format!(
                "deleted the marked claim {}, which has no logs. Its pod gets a new volume",
                claim.name_any()
            );
            context
                .events
                .normal(&observed.cluster, "MarkedClaimDeleted", note)
                .await;
            Ok(())
        }
        Deletion::Pod(pod) => {
            delete_unchanged(&context.api::<Pod>(namespace), pod, PropagationPolicy::Background).await
        }
    }
}
