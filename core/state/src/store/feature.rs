//! Names what each state format has added to the data or changed in the rules.
//!
//! Old and new managers apply the same log during an upgrade. A feature therefore takes effect only once the state has
//! the format that introduced it, and the rules from before that format must stay as they are.
//!
//! This list is not complete: `Command::format` says which format each command needs, and `validate::service_spec` has
//! a rule of format 6.

use crate::store::State;

/// Data or a rule that earlier formats lack. The number is the first format that has it, and must never change.
#[derive(Clone, Copy)]
pub struct Feature(u8);

impl Feature {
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
    /// The state stores which secrets each task is still copying into its Docker Swarm, as its worker reports them.
    pub const SYNCING_REPORTS: Self = Self(8);
    pub const RESTORE_CONFIRMATION_TIME: Self = Self(8);
    /// If a worker cannot expand a template, its file is recorded as not read by the task's program.
    pub const UNREAD_FAILED_TEMPLATES: Self = Self(8);
    /// A worker's receipt for one version of a file no longer proves that a later version is absent from the same path,
    /// because the receipt may have been delayed.
    pub const LATE_DELIVERY_RECEIPTS: Self = Self(8);
    pub const AUDIT_OF_SENSITIVE_LABEL: Self = Self(8);
}

impl State {
    /// Whether the state's format has the feature, which means that every manager supports it.
    pub fn supports(&self, Feature(first_format): Feature) -> bool {
        self.format() >= first_format
    }
}
