//! Decides whether the user has agreed to lose the durable shards of a broker. An empty data directory is no consent,
//! because a node can boot without its disk. Pure.

use std::collections::BTreeMap;

use felix_admin::Member;
use felix_crds::{BrokerClaim, FelixCluster};
use kube::ResourceExt;

use super::Views;
use crate::{
    cluster::observed::Workload,
    k8s::names::{ClusterNames, LOST_BROKERS},
};

/// The three ways to consent: the annotation, `allowDurableLoss`, and the deletion of the broker's claim.
#[derive(Clone, Copy)]
pub(crate) struct LossConsent<'a> {
    pub(crate) object: &'a FelixCluster,
    pub(crate) names: &'a ClusterNames,
    pub(crate) workload: &'a Workload,
}

impl LossConsent<'_> {
    /// Whether the member has durable shards that must not be given up.
    pub(crate) fn is_missing_for(&self, member: &Member) -> bool {
        member.durable_shards > 0 && !self.is_given(&member.id, &member.name)
    }

    /// Whether the user has given up the broker with this ID, which ran in this pod.
    pub(super) fn is_given(&self, id: &str, pod: &str) -> bool {
        let policy = self.object.spec.storage.replace_lost_volumes.as_ref();
        policy.is_some_and(|policy| policy.allow_durable_loss)
            || self.lists(id)
            || self.has_new_claim(id, pod)
    }

    /// Whether the annotation names this very member. IDs are never reused, so it may stay once the member is replaced.
    pub(crate) fn lists(&self, id: &str) -> bool {
        let listed = self.object.annotations().get(LOST_BROKERS);
        listed.is_some_and(|ids| ids.split(',').any(|each| each.trim() == id))
    }

    /// The command that consents for this member.
    pub(crate) fn command(&self, id: &str) -> String {
        format!(
            "kubectl annotate felixcluster {} --namespace {} --overwrite {LOST_BROKERS}={id}",
            self.names.cluster(),
            self.names.namespace(),
        )
    }

    /// The claim on which each member was last seen, for the status.
    pub(crate) fn broker_claims(&self, views: &Views) -> Vec<BrokerClaim> {
        let Some((_, majority)) = views.of_majority() else {
            return self.recorded().cloned().collect();
        };
        let recorded = self.recorded().map(|known| (&known.id, &known.claim_uid));
        let mut claims: BTreeMap<_, _> = recorded.collect();
        // A broker that is refused may run on a copy of the member's volume.
        let running = views.by_pod.iter().filter(|(_, view)| view.has_majority());
        claims.extend(running.filter_map(|(pod, view)| Some((&view.broker_id, self.claim_uid(pod)?))));
        claims.retain(|id, _| majority.brokers.iter().any(|member| member.id == **id));
        let claims = claims.into_iter().map(|(id, claim_uid)| BrokerClaim {
            id: id.clone(),
            claim_uid: claim_uid.clone(),
        });
        claims.collect()
    }

    /// Whether a member's claim has another uid than the status has recorded. If the status has none, the claim counts
    /// as unchanged.
    fn has_new_claim(&self, id: &str, pod: &str) -> bool {
        let recorded = self.recorded().find(|known| known.id == id);
        let both = recorded.zip(self.claim_uid(pod));
        both.is_some_and(|(recorded, now)| recorded.claim_uid != *now)
    }

    fn recorded(&self) -> impl Iterator<Item = &BrokerClaim> {
        self.object.status.iter().flat_map(|status| &status.broker_claims)
    }

    pub(super) fn claim_uid(&self, pod: &str) -> Option<&String> {
        let claim = self.workload.claim(&self.names.claim(self.names.ordinal(pod)?))?;
        claim.metadata.uid.as_ref()
    }
}
