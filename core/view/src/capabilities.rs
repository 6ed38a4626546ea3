//! Lists what a cluster can do. Commands and the console work on a wardroom cluster and on a Docker Swarm. Where the
//! two differ, code asks for the capability that it needs, instead of asking which kind of cluster it has.

use wardroom_api::ClusterView;

/// The software that runs a cluster.
///
/// Check this only in code that is about Docker itself, such as code that calls the Docker Engine or prints a `docker`
/// command. Other code should check a field of `Capabilities`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    Wardroom,
    DockerSwarm,
}

/// What one kind of cluster can do, and what its programs are called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each capability is an independent yes or no")]
pub struct Capabilities {
    pub backend: Backend,
    /// The name of the software on the nodes, as it is written in a sentence.
    pub server_name: &'static str,
    /// The program that users run to join a node to the cluster or to unlock a manager: `wardroom` or `docker`.
    pub cli_name: &'static str,
    /// Workers confirm each secret file that they deliver. Otherwise, we only know which tasks were started with it.
    pub verifies_deliveries: bool,
    /// Workers erase files and confirm it. Otherwise, a file is gone only once its container has stopped.
    pub confirms_erasures: bool,
    /// The files of a running task can be swapped or taken away. Otherwise, every change replaces the task.
    pub changes_files_in_place: bool,
    /// Workers report when a program reads a file.
    pub tracks_reads: bool,
    /// The cluster records who had each version, and from when until when.
    pub keeps_access_history: bool,
    /// Every change is in a hash chain of audit records, which admins cannot alter unnoticed.
    pub chains_audit_records: bool,
    /// Revoking a version destroys its stored value. Otherwise, the value stays until the version is removed.
    pub destroys_revoked_values: bool,
    /// Managers can read a stored value again, to roll back to it or to compare it with a leaked one.
    pub reads_stored_values: bool,
    /// The leader runs rotations, and can pause them. Otherwise, the client that starts a rotation runs it.
    pub runs_rotations: bool,
    /// The leader can check a change without making it.
    pub checks_plans: bool,
    /// Each value is encrypted with its own key, which a master key protects. Destroying that key makes the value
    /// unreadable.
    pub has_master_key: bool,
    /// Each manager reports the state of its disk encryption key, including its progress in a key rotation.
    pub reports_disk_keys: bool,
    /// A new unlock key takes effect only after an admin has confirmed it, instead of at once.
    pub confirms_unlock_key: bool,
    /// An unlock key exists even while autolock is off.
    pub always_has_unlock_key: bool,
    /// The expiry dates of the cluster's own certificates are known.
    pub reports_certificate_expiry: bool,
    /// Managers report their Raft log and their elections.
    pub reports_raft_log: bool,
    /// The uses of a join token are counted, and a token can expire.
    pub tracks_join_tokens: bool,
    /// Access is given to named operators and teams, and their refused calls are recorded.
    pub has_operators: bool,
    /// The leader records the cluster's problems, sends alerts, and knows how far the audit log has been forwarded.
    pub has_monitoring: bool,
    /// The cluster can create and verify backups.
    pub has_backups: bool,
    /// A secret can get its value from an external store, such as Vault, and pick up changes made there.
    pub has_sources: bool,
    /// A secret can have a maximum age, a schedule and hooks.
    pub has_rotation_policies: bool,
    /// A value can have an expiry date.
    pub has_expiry_dates: bool,
}

/// Tells whether a cluster has the capability that something, such as a column or a screen, depends on.
pub type Requirement = fn(Capabilities) -> bool;

impl Capabilities {
    /// A cluster whose nodes run wardroom.
    pub const WARDROOM: Self = Self {
        backend: Backend::Wardroom,
        server_name: "wardroom",
        cli_name: "wardroom",
        verifies_deliveries: true,
        confirms_erasures: true,
        changes_files_in_place: true,
        tracks_reads: true,
        keeps_access_history: true,
        chains_audit_records: true,
        destroys_revoked_values: true,
        reads_stored_values: true,
        runs_rotations: true,
        checks_plans: true,
        has_master_key: true,
        reports_disk_keys: true,
        confirms_unlock_key: true,
        always_has_unlock_key: true,
        reports_certificate_expiry: true,
        reports_raft_log: true,
        tracks_join_tokens: true,
        has_operators: true,
        has_monitoring: true,
        has_backups: true,
        has_sources: true,
        has_rotation_policies: true,
        has_expiry_dates: true,
    };

    /// A Docker Swarm, which wardroom manages through Docker's API.
    pub const DOCKER_SWARM: Self = Self {
        backend: Backend::DockerSwarm,
        server_name: "Docker",
        cli_name: "docker",
        verifies_deliveries: false,
        confirms_erasures: false,
        changes_files_in_place: false,
        tracks_reads: false,
        keeps_access_history: false,
        chains_audit_records: false,
        destroys_revoked_values: false,
        reads_stored_values: false,
        runs_rotations: false,
        checks_plans: false,
        has_master_key: false,
        reports_disk_keys: false,
        confirms_unlock_key: false,
        always_has_unlock_key: false,
        reports_certificate_expiry: false,
        reports_raft_log: false,
        tracks_join_tokens: false,
        has_operators: false,
        has_monitoring: false,
        has_backups: false,
        has_sources: false,
        has_rotation_policies: false,
        has_expiry_dates: false,
    };

    /// The capabilities of the cluster in `view`.
    ///
    /// We recognize a Docker Swarm because its cluster object has no information about encryption keys. A view without
    /// a cluster object counts as a wardroom cluster.
    pub fn of(view: &ClusterView) -> Self {
        match &view.cluster {
            Some(cluster) if cluster.keys.is_none() => Self::DOCKER_SWARM,
            _ => Self::WARDROOM,
        }
    }
}

impl Default for Capabilities {
    fn default() -> Self {
        Self::WARDROOM
    }
}
