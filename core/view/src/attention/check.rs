//! Lists every check that can produce a finding. Users mute findings and route alerts by the names of the checks, so
//! these names must never change.

use wardroom_api::{ClusterView, Severity};

use crate::about::About;
use crate::copies::swarm;
use crate::{Backend, Capabilities};

/// The clusters to which a check applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Every,
    DockerSwarm,
    Wardroom,
    /// A wardroom cluster that syncs secrets into a Docker Swarm.
    SyncsSwarm,
    /// A Docker Swarm, or a wardroom cluster that syncs secrets into one.
    IsOrSyncsSwarm,
    /// A wardroom cluster whose leader keeps a list of the current problems, from which it sends alerts.
    Monitored,
    /// Applies to the same clusters as `Monitored`, but clients cannot run the check, because it needs secret values or
    /// audit records. The leader runs it, and clients show the findings that the leader has recorded.
    Leader,
}

/// The template for a summary line, such as `12 nodes are down`, which is shown in place of many similar findings.
pub(super) struct Summary {
    /// The text that follows the number of affected objects, such as `nodes are down`.
    pub(super) what: &'static str,
    /// The command that lists the objects, without the leading `wardroom`.
    pub(super) command: &'static str,
    pub(super) about: About,
}

/// Defines [`Check`] from a table. Each row has the variant, the name, the [`Scope`] and the goal of a check. If many
/// objects can fail a check at once, its row ends with braces that contain a [`Summary`] for each severity.
macro_rules! checks {
    ($($check:ident $name:literal $scope:ident $goal:literal
        $({ $($severity:ident $what:literal $command:literal $about:expr;)+ })?;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Check {
            $($check,)+
        }

        impl Check {
            pub const ALL: &[Self] = &[$(Self::$check,)+];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$check => $name,)+
                }
            }

            /// Describes what is true while the check has no finding, such as `no node is down`.
            pub fn goal(self) -> &'static str {
                match self {
                    $(Self::$check => $goal,)+
                }
            }

            /// The summary line for many findings of this check and severity, or `None` if they are always listed one
            /// by one.
            pub(super) fn summary(self, severity: Severity) -> Option<Summary> {
                match (self, severity) {
                    $($($((Self::$check, Severity::$severity) => {
                        Some(Summary { what: $what, command: $command, about: $about })
                    })+)?)+
                    _ => None,
                }
            }

            fn scope(self) -> Scope {
                match self {
                    $(Self::$check => Scope::$scope,)+
                }
            }
        }
    };
}

checks! {
    Quorum "quorum" Every "the managers have a quorum and a leader";
    ManagerDown "manager-down" Every "every manager is reachable";
    ManagerLag "manager-lag" Wardroom "no manager lags far behind the leader";
    ManagerTrouble "manager-trouble" Wardroom "no manager reports a full disk or a wrong clock";
    SlowDisk "slow-disk" Wardroom "the managers' disks are fast enough";
    EvenManagers "even-managers" Every "the number of managers is odd";
    NodeDown "node-down" Every "no node is down" {
        Failure "nodes are down" "node ls" About::Nodes("state=down|left");
    };
    Machine "machine" Wardroom "every node has the permissions that its tasks need" {
        Failure "nodes cannot deliver secrets" "status" About::ALL_NODES;
        Warning "nodes do not have the permissions that tasks need" "status" About::ALL_NODES;
    };
    Upgrade "upgrade" Wardroom "all nodes run the same release";
    Service "service" Every "every service is running normally" {
        Failure "services are failing or unreachable" "service ls" About::Services("state=failed|paused|rolled");
        Warning "services are not running normally" "service ls" About::ALL_SERVICES;
    };
    Update "update" Every "no service update has failed" {
        Warning "services failed to update" "service ls" About::Services("state=paused|rolled");
    };
    EarlierValue "earlier-value" Every "no service is known to use an earlier value" {
        Warning "services may still use an earlier value" "service ls" About::ALL_SERVICES;
    };
    RotationPaused "rotation-paused" Every "no rotation is paused";
    RotationFailed "rotation-failed" Every "the last rotation of each secret has succeeded" {
        Warning "rotations have failed" "rotation ls" About::Secrets("state=rolled");
    };
    Schedule "schedule" Wardroom "scheduled rotations start on time" {
        Warning "scheduled rotations did not start" "secret ls" About::ALL_SECRETS;
    };
    ScheduledOutage "scheduled-outage" Wardroom "no scheduled rotation stops all tasks of a service" {
        Warning "services go down in scheduled rotations" "status --all" About::ALL_SERVICES;
        Advice "services go down in scheduled rotations" "status --all" About::ALL_SERVICES;
    };
    Retire "retire" Wardroom "old database accounts and keys no longer work" {
        Failure "revoked values may still work" "status --all" About::ALL_SECRETS;
        Warning "secrets have old values that are not retired" "status --all" About::ALL_SECRETS;
        Notice "secrets have old values that are about to be retired" "status --all" About::ALL_SECRETS;
    };
    Database "database" Wardroom "database accounts are as wardroom has set them";
    OldCluster "old-cluster" Wardroom "nothing is on hold after a restore";
    Source "source" Wardroom "source credentials can be renewed";
    OldValue "old-value" Every "rotations have erased old values as requested" {
        Failure "secrets still have an old value" "secret ls" About::Secrets("state=erased|rolled");
    };
    Erasure "erasure" Every "the workers have confirmed every erasure" {
        Failure "secrets have unconfirmed erasures" "secret ls" About::Secrets("state=erased");
    };
    UnconfirmedCopies "open-copies" Wardroom "every copy of a value is accounted for";
    StoredByDocker "stored-by-docker" DockerSwarm "Docker stores no value that should have been removed";
    SwarmReverted "swarm-reverted" SyncsSwarm "no deployment has reverted a Swarm service to an earlier secret version";
    SwarmWaiting "swarm-waiting" IsOrSyncsSwarm "no rotation has been waiting long for a Docker Swarm";
    SecretAge "secret-age" Wardroom "no secret is older than its policy allows";
    SecretExpiry "secret-ends" Monitored "no value is known to expire within 14 days" {
        Failure "values in use have expired" "secret ls" About::Due;
        Warning "values have expired or will expire soon" "secret ls" About::Due;
    };
    SecretUnused "secret-unused" Every "every secret is used by a service";
    SourceCredentialsExpiry "login-ends" Wardroom "no source credentials are known to expire within 14 days";
    Certificate "certificate" Wardroom "no cluster certificate is about to expire" {
        Warning "certificates have expired or will expire soon" "node ls" About::Keys;
    };
    FutureCertificate "future-certificate" Wardroom "no cluster certificate has a start date in the future" {
        Warning "certificates are not valid yet" "node ls" About::Keys;
    };
    RunnerToken "runner-token" Wardroom "no runner token is about to expire";
    OldRoot "old-root" Every "all certificates are from the current root CA";
    JoinToken "join-token" Wardroom "no join token is old or overused";
    ManagerKeys "manager-keys" Wardroom "the managers' keys have no problems";
    UnlockKey "unlock-key" Wardroom "the managers use the current unlock key";
    Backup "backup" Monitored "there is a recent backup";
    AuditForwarding "audit-forwarding" Leader "no audit log forwarder is behind";
    AlertDelivery "alert-delivery" Monitored "no alert receiver is failing";
    Refusals "refusals" Leader "no client has been refused repeatedly";
    OutsideHours "outside-hours" Leader "there is no activity outside the configured hours";
    OutsideNetworks "outside-networks" Leader "there is no activity from outside the configured networks";
    ExposedValue "exposed-value" Leader "no password or key was found in a service variable or a config";
    RevokedValue "revoked-value" Leader "no current value is known to have a revoked password or key";
    SameValue "same-value" Leader "no two environments share a password or key";
    Mount "mount" Wardroom "no service mounts wardroom's default directories";
    FormerOperator "former-operator" Leader "no removed operator had access to a current value";
    UnreadGrant "unread-grant" Monitored "no service has left a secret unread for a day" {
        Advice "services have secrets that they have not read" "status" About::ALL_SERVICES;
    };
    Placement "placement" Wardroom "no service is known to have its replicas badly spread" {
        Advice "services have their replicas badly spread" "status --all" About::ALL_SERVICES;
    };
    Autolock "autolock" Monitored "autolock protects the managers' disks";
    SingleManager "single-manager" Monitored "there is more than one manager";
    GroupAdmins "group-admins" Monitored "the socket's group does not bypass the roles of Unix users";
    NoAlerts "no-alerts" Monitored "an alert receiver is configured";
}

/// The name of a finding: `CHECK`, or `CHECK/OBJECT`.
pub struct FindingName {
    pub check: Check,
    pub text: String,
}

impl From<Check> for FindingName {
    fn from(check: Check) -> Self {
        Self { check, text: check.name().to_owned() }
    }
}

impl Check {
    /// Builds the name `CHECK/OBJECT` for this check's finding about an object.
    pub fn finding_name(self, object: impl std::fmt::Display) -> FindingName {
        FindingName { check: self, text: format!("{}/{object}", self.name()) }
    }

    /// The check that produces the finding with this name, or `None` if the check was added in a later release.
    pub fn from_finding_name(finding_name: &str) -> Option<Self> {
        let check_name = finding_name.split('/').next()?;
        Self::ALL.iter().copied().find(|check| check.name() == check_name)
    }

    /// Whether only the leader can run this check, because it needs values or audit records.
    pub fn runs_only_on_leader(self) -> bool {
        self.scope() == Scope::Leader
    }

    /// Whether the check is relevant for this kind of cluster.
    pub fn applies_to(self, view: &ClusterView) -> bool {
        let backend = Capabilities::of(view).backend;
        match self.scope() {
            Scope::Every => true,
            Scope::DockerSwarm => backend == Backend::DockerSwarm,
            Scope::Wardroom => backend == Backend::Wardroom,
            Scope::SyncsSwarm => view.services.values().any(swarm::is_sync_service),
            Scope::IsOrSyncsSwarm => {
                backend == Backend::DockerSwarm || view.services.values().any(swarm::is_sync_service)
            }
            Scope::Monitored | Scope::Leader => view.monitoring.is_some(),
        }
    }
}
