//! Keeps the rules for a cluster that still has managers of earlier releases, or data that they have written.

use wardroom_api::audit::Event;
use wardroom_api::v1;
use wardroom_state::model::secret::{Secret, Version};
use wardroom_state::model::service::OnChange;
use wardroom_state::{Feature, State};

/// What an operator can ask for only once all managers support it. An older manager would refuse or ignore it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum NeedsUpgrade {
    #[error("not all managers support renewing an operator; upgrade the older ones first")]
    Renewal,
    #[error("old values can be erased automatically only once every manager runs this release")]
    EraseOld,
    #[error("on-change=auto is not supported by all managers; upgrade the older ones, or use swap or restart")]
    OnChangeAuto,
    #[error("not all managers support runners yet; upgrade the older ones first")]
    Runners,
    #[error("not all managers support a CA for an issuer; upgrade the older ones first")]
    IssuerCa,
    #[error("not all managers support alerts and scheduled backups yet; upgrade the older ones first")]
    Monitoring,
    #[error("not all managers support teams and Unix users yet; upgrade the older ones first")]
    Teams,
    #[error("not all managers support tracking copies yet; upgrade the older ones first")]
    CopyTracking,
    #[error("a retire hook can be set only once every manager runs this release")]
    RetireHook,
    #[error("hours for rotations can be set only once every manager runs this release")]
    RotateHours,
    #[error("--retire-after and the rollback of an account work only once every manager runs this release")]
    RetireAfter,
}

impl NeedsUpgrade {
    /// Fails unless all managers support the request.
    pub(crate) fn check(self, state: &State) -> Result<(), Self> {
        let feature = match self {
            Self::Renewal => Feature::COMMAND_GROUPS,
            Self::EraseOld => Feature::ERASE_OLD,
            Self::OnChangeAuto => Feature::ON_CHANGE_AUTO,
            Self::Runners => Feature::RUNNERS,
            Self::IssuerCa => Feature::ISSUER_CAS,
            Self::Monitoring => Feature::MONITORING,
            Self::Teams => Feature::TEAMS,
            Self::CopyTracking => Feature::UNCONFIRMED_COPIES,
            Self::RetireHook => Feature::RETIRE_HOOKS,
            Self::RotateHours => Feature::ROTATE_HOURS,
            Self::RetireAfter => Feature::RETIRE_AFTER,
        };
        if state.supports(feature) { Ok(()) } else { Err(self) }
    }
}

/// Refuses `on-change=auto` until all managers support it, because an older leader would treat it as `swap`.
pub(crate) fn check_on_change<'a>(
    state: &State,
    grants: impl IntoIterator<Item = &'a v1::Grant>,
) -> Result<(), NeedsUpgrade> {
    let uses_auto = grants.into_iter().any(|grant| grant.on_change() == v1::OnChange::Auto);
    if uses_auto { NeedsUpgrade::OnChangeAuto.check(state) } else { Ok(()) }
}

pub(crate) fn default_on_change(state: &State) -> OnChange {
    if state.supports(Feature::ON_CHANGE_AUTO) { OnChange::Auto } else { OnChange::Swap }
}

/// Returns the file format version for a backup of `state`. A state that still has the digest of the first releases
/// gets version 1, so that those releases can restore the backup.
pub(crate) fn backup_format(state: &State) -> u8 {
    if state.supports(Feature::INCREMENTAL_DIGEST) { 2 } else { 1 }
}

/// Whether the response to a pre-vote means that the voter would vote for this manager.
///
/// Managers of earlier releases do not understand pre-votes and refuse them all. They can be recognized because they
/// include their last log entry in the response. Assume that such a manager would grant a real vote, unless its log is
/// ahead of this manager's.
pub(crate) fn would_grant_vote(response: &v1::VoteResponse, request: &v1::VoteRequest) -> bool {
    if response.granted {
        return true;
    }
    let (Some(voter_last), Some(own_last)) = (response.last, request.last) else {
        return false;
    };
    (voter_last.term, voter_last.node, voter_last.index) <= (own_last.term, own_last.node, own_last.index)
}

/// Whether the audit log says that the secret's retire hook has revoked this version's key at its provider. For earlier
/// releases, that was the only record of it.
pub(crate) fn audit_log_shows_retirement(state: &State, secret: &Secret, version: &Version) -> bool {
    let mut records = state.audit().rev().take_while(|record| record.at_ms >= version.created_at_ms);
    records.any(|record| match Event::parse(&record.action, &record.object, "ok", &record.detail) {
        Some(Event::Retired { secret: name, version: number, .. }) => name == secret.name && number == version.number,
        _ => false,
    })
}
