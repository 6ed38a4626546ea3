//! Lists every check that can have a finding. Users mute findings and route alerts by these names, so they never
//! change.

use wardroom_api::{ClusterView, Severity};

use crate::about::About;
use crate::copies::swarm;
use crate::keys;

/// On which clusters a check is made.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Every,
    DockerSwarm,
    /// A wardroom cluster.
    Own,
    /// A wardroom cluster with a service of the swarm executor.
    Syncing,
    /// A wardroom cluster whose leader records findings.
    Monitored,
    /// The same, but the check needs values or audit records. Clients take the leader's record of its findings.
    Leader,
}

/// The line that stands for many findings of one check and severity.
pub(super) struct Summary {
    /// What is said about all of them, after their number.
    pub(super) what: &'static str,
    /// The command that shows them, without `wardroom`.
    pub(super) command: &'static str,
    pub(super) about: About,
}

/// A row has the name, the [`Scope`] and the goal of a check. If many objects can fail the check at once, the braces
/// have a [`Summary`] for each severity.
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

            /// What is true while the check has no finding.
            pub fn goal(self) -> &'static str {
                match self {
                    $(Self::$check => $goal,)+
                }
            }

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
    ManagerDown "manager-down" Every "every manager answers";
    ManagerLag "manager-lag" Own "no manager is far behind";
    ManagerTrouble "manager-trouble" Own "no manager reports a full disk or a wrong clock";
    SlowDisk "slow-disk" Own "the managers' disks are fast enough";
    EvenManagers "even-managers" Every "the number of managers is odd";
    NodeDown "node-down" Every "no node is down" {
        Failure "nodes are down" "node ls" About::Nodes("state=down|left");
    };
    Machine "machine" Own "the machines allow what their tasks need" {
        Failure "nodes cannot deliver secrets" "status" About::Nodes("");
        Warning "nodes lack rights that tasks need" "status" About::Nodes("");
    };
    Upgrade "upgrade" Own "all nodes run the same release";
    Service "service" Every "every service runs as it should" {
        Failure "services have failed" "service ls" About::Services("state=failed|paused|rolled");
        Warning "services have failed recently" "service ls" About::Services("");
    };
    Update "update" Every "no update of a service has failed" {
        Warning "services have failed updates" "service ls" About::Services("state=paused|rolled");
    };
    EarlierValue "earlier-value" Every "no service is known to use an earlier value" {
        Warning "services still use an earlier value" "service ls" About::Services("");
    };
    RotationPaused "rotation-paused" Every "no rotation is paused";
    RotationFailed "rotation-failed" Every "the last rotation of each secret has succeeded" {
        Warning "rotations have failed" "rotation ls" About::Secrets("state=rolled");
    };
    Schedule "schedule" Own "scheduled rotations begin" {
        Warning "scheduled rotations did not begin" "secret ls" About::Secrets("");
    };
    Retire "retire" Own "retire hooks have revoked every replaced value" {
        Warning "secrets have old values that are not retired" "status --all" About::Secrets("");
        Notice "secrets have old values that are about to be retired" "status --all" About::Secrets("");
    };
    OldCluster "old-cluster" Own "nothing waits after a restore";
    Source "source" Own "the logins of sources can be renewed";
    OldValue "old-value" Every "values that a rotation should erase are gone" {
        Failure "secrets still have an old value" "secret ls" About::Secrets("state=erased");
    };
    Erasure "erasure" Every "the workers have confirmed every erasure" {
        Failure "secrets have unconfirmed erasures" "secret ls" About::Secrets("state=erased");
    };
    OpenCopies "open-copies" Own "no copy of a value is lost";
    StoredByDocker "stored-by-docker" DockerSwarm "Docker stores no value that should be gone";
    SwarmReverted "swarm-reverted" Syncing "no deployment has put a Docker Swarm's service back on an earlier version";
    SecretAge "secret-age" Own "no secret is older than its policy allows";
    SecretEnds "secret-ends" Monitored "no value with a date ends within 14 days" {
        Failure "values in use have ended" "secret ls" About::Due;
        Warning "values have ended or end soon" "secret ls" About::Due;
    };
    SecretUnused "secret-unused" Every "every secret is used by a service";
    LoginEnds "login-ends" Own "no login of a source is known to end within 14 days";
    Certificate "certificate" Own "no certificate of the cluster is about to end" {
        Warning "certificates have expired or end soon" "node ls" About::Keys;
    };
    FutureCertificate "future-certificate" Own "the certificates of the cluster are valid already" {
        Warning "certificates are not valid yet" "node ls" About::Keys;
    };
    RunnerToken "runner-token" Own "no runner's token is about to end";
    OldRoot "old-root" Every "everybody has a certificate from the current root";
    JoinToken "join-token" Own "no join token is old or overused";
    ManagerKeys "manager-keys" Own "the managers' keys are as they should be";
    UnlockKey "unlock-key" Own "the managers use the current unlock key";
    Backup "backup" Monitored "there is a recent backup";
    AuditForwarding "audit-forwarding" Leader "no forwarder of audit records is behind";
    AlertDelivery "alert-delivery" Monitored "no receiver of alerts is failing";
    Refusals "refusals" Leader "nobody is refused again and again";
    OutsideHours "outside-hours" Leader "nobody acts outside the hours that an admin has stated";
    OutsideNetworks "outside-networks" Leader "nobody acts from outside the networks that an admin has stated";
    ExposedValue "exposed-value" Leader "no password or key was found in a service's variable or in a config";
    SameValue "same-value" Leader "no password or key was found in two environments";
    FormerOperator "former-operator" Leader "no removed operator could read a current value";
    UnreadGrant "unread-grant" Monitored "no service has left a secret unread for a day" {
        Advice "services have secrets that they have not read" "status" About::Services("");
    };
    Autolock "autolock" Monitored "autolock protects the managers' disks";
    SingleManager "single-manager" Monitored "there is more than one manager";
    GroupAdmins "group-admins" Monitored "if Unix users have roles, the socket's group makes nobody an admin";
    NoAlerts "no-alerts" Monitored "alerts have a receiver";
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
    /// The name of this check's finding about an object.
    pub fn about(self, object: impl std::fmt::Display) -> FindingName {
        FindingName { check: self, text: format!("{}/{object}", self.name()) }
    }

    /// The check of the finding with that name. `None` for a check of a later release.
    pub fn of(name: &str) -> Option<Self> {
        let check = name.split('/').next()?;
        Self::ALL.iter().copied().find(|known| known.name() == check)
    }

    pub fn is_made_by_leader(self) -> bool {
        self.scope() == Scope::Leader
    }

    pub fn applies_to(self, view: &ClusterView) -> bool {
        match self.scope() {
            Scope::Every => true,
            Scope::DockerSwarm => keys::is_docker_swarm(view),
            Scope::Own => !keys::is_docker_swarm(view),
            Scope::Syncing => view.services.values().any(swarm::syncs),
            Scope::Monitored | Scope::Leader => view.monitoring.is_some(),
        }
    }
}
