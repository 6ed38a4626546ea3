//! Converts credentials for clients, and puts the reasons why they wait into words.

use wardroom_api::v1::{self, CredentialUseEnd};
use wardroom_state::State;
use wardroom_state::model::credential::{Credential, CredentialKey, Kind, Program, Stage, Use};
use wardroom_view::time;

pub(crate) fn credential(state: &State, key: &CredentialKey, credential: &Credential) -> v1::Credential {
    let hook = state.retire_hooks().get(&key.secret).filter(|_| key.kind == Kind::Key);
    let reached = match credential.stage {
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
        stage: reached.into(),
        since_ms: credential.since_ms,
        revoked: credential.is_revoked,
        uses: credential.uses.iter().map(|reason| described(reason, name, key.version, key.kind)).collect(),
        failure,
        value_kept: credential.kept.is_some(),
    }
}

/// The credentials of removed secrets.
pub(super) fn removed(state: &State) -> Vec<v1::Credential> {
    let removed = state.credentials_of_removed_secrets();
    removed.map(|(key, found)| credential(state, key, found)).collect()
}

pub(crate) fn described(reason: &Use, secret: &str, version: u32, kind: Kind) -> v1::CredentialUse {
    use CredentialUseEnd::{ByPerson, NextRotation, Soon, Timed};
    // wardroom cannot restart the programs of a host or of `run`. Once their owner has, only a revoke says so.
    let restart = |program: &Program, otherwise: String| {
        if program.is_restartable { format!("service update --force {}", program.service) } else { otherwise }
    };
    let holders = format!("secret holders {secret}");
    let (end, text, command) = match reason {
        Use::Current { version: current } => {
            let what = if kind == Kind::Account { "account" } else { "key" };
            (NextRotation, format!("the current v{current} has the same {what}"), format!("secret rotate {secret}"))
        }
        Use::OldCluster => {
            let text = "the cluster was restored, and the old one may still run and use it";
            (ByPerson, text.to_owned(), "swarm update --old-cluster-gone".to_owned())
        }
        Use::Rotation => (Soon, "the rotation has not finished".to_owned(), format!("rotation inspect {secret}")),
        Use::FailedRotation => {
            let text = "no rotation has succeeded since, so it may be the only value that works";
            (ByPerson, text.to_owned(), format!("rotation inspect {secret}"))
        }
        Use::Pin { service } => (ByPerson, format!("{service} pins it"), format!("service inspect {service}")),
        Use::PreviousPin { service } => {
            let text = format!("a rollback of {service} would return to it");
            (ByPerson, text, format!("service update --force {service}"))
        }
        Use::NodeDown { hostname } => {
            (ByPerson, format!("{hostname} is unreachable, and its programs may use it"), "node ls".to_owned())
        }
        Use::Task { service } => (Soon, format!("a task of {service} still has it"), format!("service ps {service}")),
        Use::Read(program) => {
            let text = format!("{} has read it, and has not read a newer value or restarted", program.service);
            (ByPerson, text, restart(program, holders))
        }
        Use::MaybeRead(program) => {
            let text = format!("{} may have read it, and has not restarted since", program.service);
            (ByPerson, text, restart(program, holders))
        }
        Use::Connections { program, until_ms } => {
            let until = time::day_and_minute(*until_ms);
            let text = format!("{} has not restarted, so it may use the account until {until} UTC", program.service);
            (Timed, text, restart(program, format!("secret revoke {secret}@{version}")))
        }
        Use::RenderedFile { place } => {
            (ByPerson, format!("it was rendered into {place}; render that again, or write it off"), holders)
        }
        Use::SwarmService { name } => (ByPerson, format!("Docker Swarm service {name} still has it"), holders),
        Use::SwarmNode { hostname } => {
            (ByPerson, format!("Docker Swarm node {hostname} is unreachable, and its containers may use it"), holders)
        }
    };
    v1::CredentialUse { text, command: format!("wardroom {command}"), end: end.into() }
}
