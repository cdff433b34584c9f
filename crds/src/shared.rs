//! Parts of a spec that more than one kind has.

mod resources;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::resources::{ResourceAmounts, ResourceSpec};

/// A FelixCluster in the same namespace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterReference {
    /// Name of the FelixCluster.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
}

/// What happens to the data when the object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeletionPolicy {
    /// The data stays, and a new object of the same name adopts it.
    #[default]
    Retain,
    /// The data is deleted, too.
    Delete,
}
