//! Names what each state format has added to the data or changed in the rules.
//!
//! Old and new managers apply the same log during an upgrade. A feature therefore takes effect only once the state has
//! the format that introduced it, and the rules from before that format must stay as they are.
//!
//! Other code asks for a feature by its name. Apart from this list, only `Command::format` and `snapshot` know the
//! numbers, for the commands and for the stored fields.

/// Data or a rule that earlier formats lack. The number is the first format that has it, and must never change.
#[derive(Clone, Copy)]
pub struct Feature(u8);

impl Feature {
    /// Several commands can be applied as one.
    pub const COMMAND_GROUPS: Self = Self(4);
    /// The leader accepts proposals, and requests for its commit index, from other managers.
    pub const FORWARDED_PROPOSALS: Self = Self(4);
    pub const ON_CHANGE_AUTO: Self = Self(4);
    /// The state records whether programs have read their files.
    pub const READS: Self = Self(4);
    /// A rotation can destroy the previous version once it is done.
    pub const ERASE_OLD: Self = Self(4);
    pub const NODE_INFO: Self = Self(4);
    /// The files of a node that has left the cluster count as erased.
    pub const ERASURE_BY_LEAVING: Self = Self(4);
    /// A change of placement constraints starts a rolling update.
    pub const ROLLING_CONSTRAINTS: Self = Self(4);

    pub const AUDIT_ARCHIVE: Self = Self(5);
    /// The first raise of a new cluster's format is not audited as an upgrade.
    pub const SILENT_FIRST_RAISE: Self = Self(5);
    pub const SETTING_TIME_BACK: Self = Self(5);
    /// A manager puts its current time into every status that it sends, even a repeated one.
    pub const CLOCK_IN_STATUS: Self = Self(5);
    pub const NETWORKS: Self = Self(5);
    pub const RUNNERS: Self = Self(5);
    pub const OPERATORS_ON_MANAGERS_POLICY: Self = Self(5);
    /// The state records a restore, instead of inferring it from the audit log.
    pub const RESTORE_RECORD: Self = Self(5);
    /// A file whose erasure may have failed does not count as erased when its task ends.
    pub const WAITING_FOR_FAILED_ERASURES: Self = Self(5);
    /// A file that may still be on its way to a worker does not count as erased if the worker's list of its files omits
    /// it, even if its task no longer needs it.
    pub const WAITING_FOR_PENDING_FILES: Self = Self(5);
    /// The hash by which managers compare their states is cheap to compute, however large the state is.
    pub const INCREMENTAL_DIGEST: Self = Self(5);
    /// A placement constraint is stored as the user wrote it, and not in a normalized form.
    pub const VERBATIM_CONSTRAINTS: Self = Self(5);

    pub const UNCONFIRMED_COPIES: Self = Self(6);
    pub const MONITORING: Self = Self(6);
    pub const TEAMS: Self = Self(6);
    /// The state records what an operator could read before losing access.
    pub const FORMER_OPERATORS: Self = Self(6);
    pub const ISSUER_CAS: Self = Self(6);
    pub const VALUE_EXPIRIES: Self = Self(6);
    pub const DENIED_CALL_COUNT: Self = Self(6);
    /// A worker's receipt for a file updates the file's record even if the secret has been removed in the meantime.
    pub const LATE_FILES_OF_REMOVED_SECRETS: Self = Self(6);
    pub const AUDIT_OF_REUSED_VALUES: Self = Self(6);
    pub const SKIPPING_TAKEN_VERSION_NAMES: Self = Self(6);
    pub const FORGETTING_DESTROYED_VERSIONS: Self = Self(6);
    /// A service without secrets may mount a volume on the secrets directory.
    pub const MOUNTS_ON_SECRETS_DIR: Self = Self(6);

    /// A secret value that a worker has inserted into a template is tracked with a file record of its own.
    pub const INSERTIONS: Self = Self(7);
    pub const ACCESS_HISTORY: Self = Self(7);
    pub const RETIRE_HOOKS: Self = Self(7);
    /// The state records that a receiver has refused an alert permanently.
    pub const REFUSED_ALERTS: Self = Self(7);
    /// The state stores which secret values workers have found in the Docker Swarms that they copy secrets into.
    pub const SWARM_REPORTS: Self = Self(7);
    pub const SUSPECT_MACHINES: Self = Self(7);
    /// Tasks stay assigned to a node that is down.
    pub const UNREACHABLE_TASKS: Self = Self(7);
    /// The record of a file that a worker failed to write stays `Failed` if the worker's list of its files omits it.
    pub const KEEPING_FAILED_DELIVERIES: Self = Self(7);

    pub const CREDENTIALS: Self = Self(8);
    pub const ROTATE_HOURS: Self = Self(8);
    /// The state stores which secrets each task is still copying into its Docker Swarm, as its worker reports them.
    pub const SYNCING_REPORTS: Self = Self(8);
    pub const RESTORE_CONFIRMATION_TIME: Self = Self(8);
    /// If a worker cannot expand a template, its file is recorded as not read by the task's program.
    pub const UNREAD_FAILED_TEMPLATES: Self = Self(8);
    /// A worker's receipt for one version of a file no longer proves that a later version is absent from the same path,
    /// because the receipt may have been delayed.
    pub const LATE_DELIVERY_RECEIPTS: Self = Self(8);
    pub const AUDIT_OF_SENSITIVE_LABEL: Self = Self(8);

    /// A delivered value counts as being in a program's memory until the opposite is proved.
    pub const MEMORY_COPIES: Self = Self(9);
    /// A replaced credential stays valid for a time that can be set, and a rollback can return to it.
    pub const RETIRE_AFTER: Self = Self(9);
    /// The state records what databases have answered, and tracks an account until it is disabled.
    pub const DATABASE_CHECKS: Self = Self(9);
    /// A retired key is refused in every secret, and all versions that have it are destroyed.
    pub const RETIRED_KEYS: Self = Self(9);
    pub const SHARED_VALUES: Self = Self(9);
    /// A sync task's report reopens the record of a revoked value whose name is back in its Docker Swarm.
    pub const RESTORED_SWARM_COPIES: Self = Self(9);
    /// The status of a task is dated anew when its worker begins to monitor the host's programs after a change.
    pub const MONITORED_PROGRAMS: Self = Self(9);
    /// A files service can have a health check for the programs of its hosts.
    pub const HOST_HEALTH_CHECKS: Self = Self(9);
    /// The state records the machines that contact a restored cluster although it does not know them.
    pub const UNKNOWN_NODES: Self = Self(9);
    /// The state counts the grants that revocations have taken from a files service.
    pub const REVOKED_GRANTS: Self = Self(9);
    /// A restore waits for the files of a recently demoted manager, as for those of any worker.
    pub const HELD_FORMER_MANAGERS: Self = Self(9);

    pub fn is_in(self, format: impl Into<u32>) -> bool {
        format.into() >= u32::from(self.0)
    }
}

/// Returns the newest state format that the given release of wardroom supports, for example 5 for `0.3.0`. A release
/// that is not listed here is assumed to support the same format as this build.
pub fn newest_format(version: &str) -> u8 {
    match version {
        "0.1.0" => 3,
        "0.2.0" => 4,
        "0.3.0" => 5,
        "0.4.0" => 6,
        "0.5.0" => 7,
        "0.6.0" => 8,
        _ => super::FORMAT,
    }
}
