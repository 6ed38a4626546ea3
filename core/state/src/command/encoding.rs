//! Encodes proposals for the Raft log. Each is written in the oldest format that supports its command, so that older
//! managers can read it during an upgrade.
//!
//! See [`crate::encoding`] for the formats.

use crate::command::MonitoringChange;
use crate::command::{Command, NewVersion, Proposal, TaskChange};
use crate::encoding::{
    Damage, DecodeError, OLDEST_FORMAT, TYPICAL_ENCODED_SIZE, check_format, check_no_trailing_bytes, damaged, encode,
    malformed,
};
use crate::model::constraint::Constraint;
use crate::model::monitoring::Delivery;
use crate::model::rotation::RotationCause;
use crate::model::secret::Schedule;
use crate::model::service::{Executor, OnChange, ServiceSpec};
use crate::model::task::SecretFile;
use crate::validate::{CONFIG_PREFIX, SECRET_SIZE_LIMIT, SOURCE_PREFIX, TEMPLATE_START};

/// Encodes a proposal as a log entry: one byte with the oldest format that supports the command, and then the proposal
/// in postcard's encoding.
pub fn encode_proposal(proposal: &Proposal) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(TYPICAL_ENCODED_SIZE);
    bytes.push(proposal.command.format());
    encode(proposal, bytes)
}

/// Decodes a log entry that `encode_proposal` has written. Fails if its format is unsupported or the entry is damaged.
pub fn decode_proposal(bytes: &[u8]) -> Result<Proposal, DecodeError> {
    const WHAT: &str = "log entry";
    let (&format, body) = bytes.split_first().ok_or(DecodeError::Empty { what: WHAT })?;
    check_format(WHAT, format)?;
    let (proposal, trailing_bytes) =
        postcard::take_from_bytes::<Proposal>(body).map_err(|error| malformed(WHAT, error))?;
    check_no_trailing_bytes(WHAT, trailing_bytes.len())?;
    if proposal.command.format() > format {
        return Err(damaged(WHAT, Damage::CommandOfNewerFormat));
    }
    Ok(proposal)
}

impl Command {
    /// The oldest format that can encode the command.
    pub fn format(&self) -> u8 {
        match self {
            Self::ReportWithMemory { .. } | Self::NoteUnknownNode { .. } | Self::NoteUnknownNodeLeft { .. } => 9,
            Self::Credential(change) => change.format(),
            Self::SetRotateHours { .. } | Self::ReportWithSyncing { .. } => 8,
            Self::WriteOffMachines { .. }
            | Self::ReportWithSwarms { .. }
            | Self::Retire { .. }
            | Self::Monitoring(MonitoringChange::NoteDelivery { delivery: Delivery::Refused { .. }, .. }) => 7,
            Self::CloseCopies { .. }
            | Self::SetIssuerCa { .. }
            | Self::SetValueExpiry { .. }
            | Self::Monitoring(_)
            | Self::Team(_) => 6,
            Self::CreateSecret(new) if is_large_config(&new.version) => 5,
            Self::RotateSecret(new) if is_large_config(&new.version) => 5,
            Self::SetTimeBack
            | Self::CreateNetwork { .. }
            | Self::RemoveNetwork { .. }
            | Self::AllowOperatorsOnManagers { .. }
            | Self::ConfirmOldClusterGone
            | Self::AddRunner { .. }
            | Self::AllowRunners { .. } => 5,
            Self::CreateService { spec, .. } | Self::UpdateService { spec, .. } => format_of_spec(spec),
            Self::UpdateServices { updates } => {
                updates.iter().map(|update| format_of_spec(&update.spec)).fold(OLDEST_FORMAT, u8::max)
            }
            // These two commands were themselves added in format 4.
            Self::RaiseFormat { format } => (*format).max(4),
            Self::All(commands) => commands.iter().map(Self::format).fold(4, u8::max),
            _ if self.needs_format_4() => 4,
            _ => OLDEST_FORMAT,
        }
    }

    /// Whether the command uses something that format 4 added. It is called only for commands that need no later
    /// format.
    fn needs_format_4(&self) -> bool {
        match self {
            Self::ReportWithReads { .. } | Self::EraseOld { .. } | Self::SetNodeInfo { .. } => true,
            Self::CreateSecret(new) => {
                new.name.starts_with(CONFIG_PREFIX)
                    || new.name.starts_with(SOURCE_PREFIX)
                    || matches!(new.schedule, Some(Schedule::Follow { .. }))
            }
            // `Some(Some(_))` sets a new schedule.
            Self::UpdateRetention(new) => matches!(new.schedule, Some(Some(Schedule::Follow { .. }))),
            Self::RotateSecret(new) => new.cause == RotationCause::Source,
            // An empty reason means "clear the last failure", which managers of format 3 do not understand.
            Self::NoteScheduleFailure { reason, .. } => reason.is_empty(),
            Self::CreateTasks { tasks } => tasks.iter().any(|task| has_auto_on_change(&task.files)),
            Self::ChangeTasks { changes } => changes
                .iter()
                .any(|change| matches!(change, TaskChange::Files { files, .. } if has_auto_on_change(files))),
            _ => false,
        }
    }
}

/// Whether the value exceeds the size limit of secrets. Only configs may be that large, and only since format 5.
fn is_large_config(version: &NewVersion) -> bool {
    version.size as usize >= SECRET_SIZE_LIMIT
}

fn has_auto_on_change(files: &[SecretFile]) -> bool {
    files.iter().any(|file| file.on_change == OnChange::Auto)
}

/// The oldest format that can encode the spec.
fn format_of_spec(spec: &ServiceSpec) -> u8 {
    if spec.run.executor.is_swarm() {
        return 7;
    }
    // Before format 5, a constraint cannot be stored with the letter case and the spaces that the user wrote.
    if !spec.constraints.iter().all(Constraint::is_normalized) {
        return 5;
    }
    let needs_format_4 = spec.grants.iter().any(|grant| grant.on_change == OnChange::Auto)
        || matches!(spec.run.executor, Executor::ContainerWith(_))
        || spec.constraints.iter().any(Constraint::tests_platform_or_engine)
        || spec.run.hostname.contains(TEMPLATE_START)
        || spec.run.mounts.iter().any(|mount| mount.source.contains(TEMPLATE_START));
    if needs_format_4 { 4 } else { OLDEST_FORMAT }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::State;
    use crate::command::Actor;
    use crate::encoding::FORMAT;
    use crate::model::ids::ServiceId;
    use crate::testing::Script;

    #[test]
    fn a_newer_format_is_refused_by_number() {
        let newer = DecodeError::Newer { what: "snapshot", found: FORMAT + 1 };
        assert_eq!(State::decode(&[FORMAT + 1, 0, 0]), Err(newer));
        assert_eq!(State::decode(&[]), Err(DecodeError::Empty { what: "snapshot" }));
        for unreleased in 0..OLDEST_FORMAT {
            let read = decode_proposal(&[unreleased, 1]);
            assert!(matches!(read, Err(DecodeError::Damaged { .. })), "{unreleased}");
        }
    }

    #[test]
    fn missing_and_additional_bytes_are_refused() {
        for script in [Script::with_web(&["db"]), Script::of_format_3(&["db"])] {
            let bytes = script.state.encode();
            for length in 0..bytes.len() {
                assert!(State::decode(&bytes[..length]).is_err(), "cut at {length}");
            }
            let longer = [bytes.as_slice(), &[0]].concat();
            assert!(matches!(State::decode(&longer), Err(DecodeError::Damaged { .. })));
        }
    }

    fn proposal(command: Command) -> Proposal {
        let actor = Actor { name: "admin:root".into(), from: "local".into() };
        Proposal { at_ms: 1, actor, command }
    }

    /// Frozen bytes from commit 6641ab9. This program must read them and write the same, so they never change.
    #[test]
    fn the_log_format_is_frozen() {
        let refusal = proposal(Command::NoteRefusal { method: "m".into(), reason: "r".into() });
        let mut frozen = vec![3, 2, 10];
        frozen.extend(b"admin:root\x05local\x0f\x01m\x01r");
        assert_eq!(encode_proposal(&refusal), frozen);
        assert_eq!(decode_proposal(&frozen).as_ref(), Ok(&refusal));
    }

    /// The newest command of format 3 is at place 44, place 45 is vacant, and the commands of format 4 follow.
    #[test]
    fn commands_keep_their_places() {
        let place = |command| encode_proposal(&proposal(command))[19];
        assert_eq!(place(Command::SetPolicy { refuse_env: true }), 44);
        assert_eq!(place(Command::RaiseFormat { format: 4 }), 46);
        let mut vacant = encode_proposal(&proposal(Command::OrderDek));
        vacant[19] = 45;
        assert!(matches!(decode_proposal(&vacant), Err(DecodeError::Damaged { .. })));
    }

    #[test]
    fn a_log_entry_of_format_3_cannot_contain_format_4() {
        let raise = proposal(Command::RaiseFormat { format: 4 });
        let mut bytes = encode_proposal(&raise);
        assert_eq!((bytes[0], decode_proposal(&bytes)), (4, Ok(raise)));
        bytes[0] = 3;
        assert!(matches!(decode_proposal(&bytes), Err(DecodeError::Damaged { .. })));
    }

    #[test]
    fn a_manager_of_format_4_refuses_what_belongs_to_format_5() {
        let several = Command::All(vec![Command::OrderDek, Command::SetTimeBack]);
        let network = Command::RemoveNetwork { name: "edge".into() };
        for command in [Command::SetTimeBack, several, network, Command::RaiseFormat { format: 5 }] {
            assert_eq!(encode_proposal(&proposal(command))[0], 5);
        }
        for (constraint, format) in [("node.role==worker", 3), ("node.role == worker", 5), ("Node.Labels.a==b", 5)] {
            let constraints = vec![Constraint::parse(constraint).unwrap()];
            let spec = ServiceSpec { constraints, ..ServiceSpec::default() };
            let create = Command::CreateService { id: ServiceId::new("s"), spec };
            assert_eq!(create.format(), format, "{constraint}");
        }
    }
}
