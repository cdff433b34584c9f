//! The reasons of all conditions, and for each whether it ends by itself. Their names are the texts in a status, which programs read.

use std::fmt;

/// What it takes for a reason to end. That decides whether a resource that is not ready for this reason is stalled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallPolicy {
    /// Only a change of the resource itself ends it.
    Final,
    /// Neither the operator nor Kubernetes ends it, but what it lacks may be applied a moment later.
    Lasting,
    /// It can end by itself, or it is no trouble.
    Passing,
}

macro_rules! reasons {
    ($($stall_policy:ident: [$($name:ident,)*])*) => {
        /// Why a condition has its status, in one word.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($(
                #[doc = concat!("It is [`StallPolicy::", stringify!($stall_policy), "`].")]
                $name,
            )*)*
        }

        impl Reason {
            /// The reason with this text. `None` for one that only another version of the operator writes.
            pub fn parse(text: &str) -> Option<Self> {
                match text {
                    $($(stringify!($name) => Some(Self::$name),)*)*
                    _ => None,
                }
            }

            /// Its text in a status.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $($(Self::$name => stringify!($name),)*)*
                }
            }

            /// What it takes for it to end.
            pub const fn stall_policy(self) -> StallPolicy {
                match self {
                    $($(Self::$name)|* => StallPolicy::$stall_policy,)*
                }
            }
        }
    };
}

reasons! {
    Final: [
        BrokerRestarted, ChecksFailed, DeadlineExceeded, DoesNotFit, Evicted, ImageMissing, Invalid, JobDeleted,
        NoBackup, NoOperator, NotMeasured, OutOfMemory, Paused, PodLost, ProcessFailed, ResultsMissing,
        ResultsUnreadable, Stopped, Suspended, ThresholdMissed, Unreadable,
    ]
    Lasting: [
        ApiRefused, AwaitingApproval, BackupFailed, BackupStale, BackupWarning, BrokerTooOld, CaMissing,
        CannotGrow, CertificateExpired, ClaimDeleted, Clamped, ClassDiffers, ClusterOpen, ConsentRequired,
        ContainerWaiting, CrashLoop, Damaged, Differs, DiskFull, DurableShards, Expired, Forbidden,
        ForeignClaim, GrowthRefused, HoldTooOld, ImagePull, InvalidChain, InvalidDelay, InvalidMark,
        InvalidSecret, KeyMismatch, KeysUnreadable, ListedAsLost, LogUnreadable, Lost,
        ManagedCertificateExpired, MissingNames, NameTaken, NoClaim, NoCronJob, NoDeadLetterStream,
        NoFreeVolume, NoIdentities,
        NoNamespace, NoPod, NoRoom, NodeRecreated, NotAllowed, NotPinned, NotUpgraded, OverBudget,
        PasswordInvalid, PasswordMissing, PasswordUnreadable, PodRefused, PortUnreachable, RecordsLost, Refused,
        RestartNeeded, RingsTooLarge, RulesRefused, SecretMissing, SeveralVolumesLost, ShardFull,
        SharedNames, SharedNode, SingleBroker, SpareBrokerNeeded, Stale, TeamLeft, TeamsNotEnabled,
        TeamsRefused, TooFewBrokers, TooFewReplicas, TooFewZones, TooLate, TooManyTeams, UnevenZones,
        UnknownStorageClass, Unlimited, VerificationFailed, VerificationWarning, VolumeLost, VolumeRefused,
        VolumeTooSmall, VolumesEmpty, Warning, WriteFailed, ZonesNotStored,
    ]
    // A missing node or volume is among these, because an autoscaler or a provisioner may take any time.
    Passing: [
        Accepted, AddingShards, Applied, Bound, BrokerAway, CatchingUp, ChecksPassed, ClusterDegraded,
        ClusterMissing, ClusterNotReady, Complete, Connected, Connecting, Copied, CorrectingStorage, Degraded,
        Down, Draining, Ending, ExternalPending, Failed, Fits, Founding, Granted, Growing, GrowthWaiting,
        Healthy, Held, Intact, JobCreated, Joining, Leaving, Listening, Measuring, Moving, MovingShards,
        NoAnswer, NoBackupYet, NoBroker, NoDamageFound, NoLeader, NoMajority, NoSharedNames, NodeDefault,
        NodeNotReady, Nodes, NodesPresent, NotApplied, NotChecked, NotFounded, NotVerifiedYet, NotYetValid,
        Pending, PendingRestart, Recent, Recovering, RecoveryFailed, Recreating, Replaced, Replacing,
        Replicated, Restarting, Restoring, Retrying, ScalingDown, Scheduled, Serving, Settled, ShardsWaiting,
        ShuttingDown, Skipped, Starting, StillExposed, Stopping, StreamMissing, StreamNotReady, TooFewCopies,
        Unschedulable, Unscheduled, Updating, Waiting, WaitingForBrokers, WaitingForClients, WaitingForDeletion,
        WaitingForPod, WaitingForTurn, Writable, Zones, ZonesUnknown,
    ]
}

impl fmt::Display for Reason {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.as_str())
    }
}
