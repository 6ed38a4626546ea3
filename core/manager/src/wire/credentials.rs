//! Converts credentials for clients, and explains why a credential cannot be withdrawn yet.

use wardroom_api::v1::{self, CredentialUseEnd};
use wardroom_state::State;
use wardroom_state::model::credential::{Credential, CredentialKey, Kind, Program, Stage, Use};
use wardroom_view::time;

pub(crate) fn credential_to_proto(state: &State, key: &CredentialKey, credential: &Credential) -> v1::Credential {
    let hook = if key.kind == Kind::Key { state.retire_hooks().get(&key.secret) } else { None };
    let proto_stage = match credential.stage {
        Stage::InUse => v1::CredentialStage::InUse,
        Stage::Unused => v1::CredentialStage::Unused,
        Stage::Disabled => v1::CredentialStage::Disabled,
        Stage::Closed => v1::CredentialStage::Closed,
        Stage::WrittenOff => v1::CredentialStage::WrittenOff,
    };
    let failure = credential.failure.as_ref().map(|failure| v1::CredentialFailure {
        error: failure.error.clone(),
        count: failure.count,
        first_at_ms: failure.first_at_ms,
        retry_at_ms: credential.retry_at_ms().unwrap_or(0),
        sql: failure.sql.clone(),
    });
    let name = &credential.secret_name;
    v1::Credential {
        secret_id: key.secret.to_string(),
        secret_name: name.clone(),
        version: key.version,
        accounts: credential.identity.issued_accounts().into_iter().map(str::to_owned).collect(),
        hook: hook.map(|hook| hook.name.clone()).unwrap_or_default(),
        stage: proto_stage.into(),
        since_ms: credential.since_ms,
        revoked: credential.is_revoked,
        uses: credential.uses.iter().map(|reason| describe_use(reason, name, key.version, key.kind)).collect(),
        failure,
        value_kept: credential.retained_value.is_some(),
    }
}

pub(super) fn credentials_of_removed_secrets(state: &State) -> Vec<v1::Credential> {
    state.credentials_of_removed_secrets().map(|(key, stored)| credential_to_proto(state, key, stored)).collect()
}

/// Describes one reason why an old database account or key cannot be disabled yet. The description says what still uses
/// it, how that use will end, and which command helps.
pub(crate) fn describe_use(reason: &Use, secret: &str, version: u32, kind: Kind) -> v1::CredentialUse {
    use CredentialUseEnd::{ByPerson, NextRotation, Soon, Timed};
    let list_holders = format!("secret holders {secret}");
    match reason {
        Use::Current { version: current } => {
            let noun = if kind == Kind::Account { "account" } else { "key" };
            let text = format!("the current v{current} has the same {noun}");
            credential_use(NextRotation, text, &format!("secret rotate {secret}"))
        }
        Use::OldCluster => {
            let text = "the cluster was restored, and the old one may still run and use it";
            credential_use(ByPerson, text, "swarm update --old-cluster-gone")
        }
        Use::Rotation => credential_use(Soon, "the rotation has not finished", &format!("rotation inspect {secret}")),
        Use::FailedRotation => {
            let text = "no rotation has succeeded since, so it may be the only value that works";
            credential_use(ByPerson, text, &format!("rotation inspect {secret}"))
        }
        Use::Pin { service } => {
            credential_use(ByPerson, format!("{service} pins it"), &format!("service inspect {service}"))
        }
        Use::PreviousPin { service } => {
            let text = format!("a rollback of {service} would return to it");
            credential_use(ByPerson, text, &format!("service update --force {service}"))
        }
        Use::NodeDown { hostname } => {
            credential_use(ByPerson, format!("{hostname} is unreachable, and its programs may use it"), "node ls")
        }
        Use::Task { service } => {
            credential_use(Soon, format!("a task of {service} still has it"), &format!("service ps {service}"))
        }
        Use::Read(program) => {
            let text = format!("{} has read it, and has not read a newer value or restarted", program.service);
            credential_use(ByPerson, text, &restart_command(program).unwrap_or(list_holders))
        }
        Use::MaybeRead(program) => {
            let text = format!("{} may have read it, and has not restarted since", program.service);
            credential_use(ByPerson, text, &restart_command(program).unwrap_or(list_holders))
        }
        Use::Connections { program, until_ms } => {
            let until = time::day_and_minute(*until_ms);
            let text = format!("{} has not restarted, so it may use the account until {until} UTC", program.service);
            // If wardroom cannot restart the program, it also cannot tell when its owner has done so. We therefore
            // suggest revoking the version, which the owner can do after the restart.
            let command = restart_command(program).unwrap_or_else(|| format!("secret revoke {secret}@{version}"));
            credential_use(Timed, text, &command)
        }
        Use::RenderedFile { location } => {
            let text = format!("it was rendered into {location}; render that again, or write it off");
            credential_use(ByPerson, text, &list_holders)
        }
        Use::SwarmService { name } => {
            credential_use(ByPerson, format!("Docker Swarm service {name} still has it"), &list_holders)
        }
        Use::SwarmNode { hostname } => {
            let text = format!("Docker Swarm node {hostname} is unreachable, and its containers may use it");
            credential_use(ByPerson, text, &list_holders)
        }
    }
}

fn credential_use(end: CredentialUseEnd, text: impl Into<String>, subcommand: &str) -> v1::CredentialUse {
    v1::CredentialUse { text: text.into(), command: format!("wardroom {subcommand}"), end: end.into() }
}

/// The CLI subcommand that restarts the program's service. Returns `None` for a program that the cluster cannot
/// restart, such as one that the host starts or one under `wardroom run`.
fn restart_command(program: &Program) -> Option<String> {
    program.is_restartable.then(|| format!("service update --force {}", program.service))
}
