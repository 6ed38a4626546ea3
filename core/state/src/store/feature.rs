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
pub(crate) struct Feature(u8);

impl Feature {
    /// The state records whether programs have read their files.
    pub(crate) const READS: Self = Self(4);
    /// A rotation can destroy the previous version once it is done.
    pub(crate) const ERASE_OLD: Self = Self(4);
    pub(crate) const NODE_INFO: Self = Self(4);
    /// The files of a node that has left the cluster count as erased.
    pub(crate) const ERASURE_BY_LEAVING: Self = Self(4);
    /// A change of placement constraints starts a rolling update.
    pub(crate) const ROLLING_CONSTRAINTS: Self = Self(4);

    pub(crate) const AUDIT_ARCHIVE: Self = Self(5);
    pub(crate) const NETWORKS: Self = Self(5);
    pub(crate) const RUNNERS: Self = Self(5);
    pub(crate) const OPERATORS_ON_MANAGERS_POLICY: Self = Self(5);
    /// The state records a restore, instead of inferring it from the audit log.
    pub(crate) const RESTORE_RECORD: Self = Self(5);
    /// A file whose erasure may have failed does not count as erased when its task ends.
    pub(crate) const WAITING_FOR_FAILED_ERASURES: Self = Self(5);
    /// A file that may still be on its way does not count as erased if an inventory omits it, even if its task no
    /// longer needs it.
    pub(crate) const WAITING_FOR_PENDING_FILES: Self = Self(5);
    pub(crate) const INCREMENTAL_DIGEST: Self = Self(5);

    pub(crate) const UNCONFIRMED_COPIES: Self = Self(6);
    pub(crate) const MONITORING: Self = Self(6);
    pub(crate) const TEAMS: Self = Self(6);
    pub(crate) const ISSUER_CAS: Self = Self(6);
    pub(crate) const VALUE_EXPIRIES: Self = Self(6);
    pub(crate) const DENIED_CALL_COUNT: Self = Self(6);
    /// A file is recorded even if it arrives after its secret was removed.
    pub(crate) const LATE_FILES_OF_REMOVED_SECRETS: Self = Self(6);
    pub(crate) const AUDIT_OF_REUSED_VALUES: Self = Self(6);
    pub(crate) const SKIPPING_TAKEN_VERSION_NAMES: Self = Self(6);
    pub(crate) const FORGETTING_DESTROYED_VERSIONS: Self = Self(6);

    /// A value that a template has inserted has a file record.
    pub(crate) const INSERTIONS: Self = Self(7);
    pub(crate) const ACCESS_HISTORY: Self = Self(7);
    pub(crate) const SUSPECT_MACHINES: Self = Self(7);
    /// Tasks stay assigned to a node that is down.
    pub(crate) const UNREACHABLE_TASKS: Self = Self(7);
    /// A failed delivery stays on record if an inventory omits the file.
    pub(crate) const KEEPING_FAILED_DELIVERIES: Self = Self(7);

    pub(crate) const CREDENTIALS: Self = Self(8);
    pub(crate) const RESTORE_CONFIRMATION_TIME: Self = Self(8);
    /// A template that could not be expanded counts as unread.
    pub(crate) const UNREAD_FAILED_TEMPLATES: Self = Self(8);
    /// A delivery does not prove the absence of a file that may have been sent after it.
    pub(crate) const LATE_DELIVERY_RECEIPTS: Self = Self(8);
    pub(crate) const AUDIT_OF_SENSITIVE_LABEL: Self = Self(8);
}

impl State {
    /// Whether the state's format has the feature, which means that every manager supports it.
    pub(crate) fn supports(&self, Feature(first_format): Feature) -> bool {
        self.format() >= first_format
    }
}
