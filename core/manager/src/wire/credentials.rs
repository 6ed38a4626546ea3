//! Converts credentials for clients, and explains why a credential cannot be withdrawn yet.

use wardroom_api::v1::{self, CredentialUseEnd};
use wardroom_state::State;
use wardroom_state::model::credential::{AccountNotes, Credential, CredentialKey, DatabaseCheck, Kind, Stage, Use};
use wardroom_state::model::secret::Secret;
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
    let AccountNotes { server, unreached, .. } = state.account_notes(key).cloned().unwrap_or_default();
    // A revoked credential waits only for the users of another version with the same key or account.
    let twin = credential.is_revoked.then(|| state.credentials_of(&key.secret)).and_then(|mut all| {
        all.find(|(_, other)| other.must_keep_working() && other.identity.overlaps(&credential.identity))
    });
    let used_version = twin.map_or(key.version, |(key, _)| key.version);
    v1::Credential {
        secret_id: key.secret.to_string(),
        secret_name: name.clone(),
        version: key.version,
        accounts: credential.identity.issued_accounts().into_iter().map(str::to_owned).collect(),
        hook: hook.map_or_default(|hook| hook.name.clone()),
        stage: proto_stage.into(),
        since_ms: credential.since_ms,
        revoked: credential.is_revoked,
        uses: credential.uses.iter().map(|reason| describe_use(reason, name, used_version, key.kind)).collect(),
        failure,
        value_kept: credential.retained_value.is_some(),
        server,
        unreached,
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
            let text = "the last rotation has failed or was revoked, so it may be the only value that works";
            credential_use(ByPerson, text, &format!("rotation inspect {secret}"))
        }
        Use::Pin { service } => {
            credential_use(ByPerson, format!("{service} pins it"), &format!("service inspect {service}"))
        }
        Use::PreviousPin { service } => {
            let text = format!("a rollback of {service} would return to it, until its tasks are restarted");
            credential_use(ByPerson, text, &format!("service update --force {service}"))
        }
        Use::NodeDown { hostname } => {
            credential_use(ByPerson, format!("{hostname} is unreachable, and its programs may use it"), "node ls")
        }
        Use::Task { service } => {
            credential_use(Soon, format!("a task of {service} still has it"), &format!("service ps {service}"))
        }
        Use::Read(program) | Use::MaybeRead(program) | Use::Connections { program, .. } => {
            credential_use(ByPerson, format!("{} may still use it", program.service), &list_holders)
        }
        Use::InMemory { location, service: Some(service) } => credential_use(
            ByPerson,
            format!("{location} may still use it; restart it, unless its logs show that it rejects the new value"),
            &format!("service update --force {service}"),
        ),
        Use::InMemory { location, service: None } | Use::RemovedSecret { location, .. } => {
            let text = format!(
                "{location} may still use it; restart that, and if the version still waits, run \
                 `wardroom secret revoke {secret}@{version}`"
            );
            credential_use(ByPerson, text, &list_holders)
        }
        Use::LostCopy { location } => {
            let text = format!("{location} may still use it; make sure that it has stopped");
            credential_use(ByPerson, text, &format!("secret write-off {secret}@{version}"))
        }
        Use::OtherSecret { name, .. } if let Some(source) = name.strip_prefix(wardroom_api::SOURCE) => {
            let text =
                format!("source {source} logs in with it; give that new credentials with `source add --replace`");
            credential_use(ByPerson, text, &format!("source inspect {source}"))
        }
        Use::OtherSecret { name, version, .. } => {
            let text =
                format!("the secret {name} has the same value or key in its v{version}, which is current or in use");
            credential_use(ByPerson, text, &format!("secret exposure {name}@{version}"))
        }
        Use::Setting { location } => {
            let text = format!("{location} contains it; have that program read a secret's file instead");
            credential_use(ByPerson, text, "service ls")
        }
        Use::NoSuccessor => {
            let origin = if kind == Kind::Key { "was generated by wardroom" } else { "is not from its database" };
            let text =
                format!("the current value {origin}, so this may be the only one that works; roll back, or revoke it");
            credential_use(ByPerson, text, &format!("secret rollback {secret} --to {version}"))
        }
        Use::TimeToGoBack { until_ms } => {
            let text = format!("it stays valid for a rollback until {} UTC", time::day_and_minute(*until_ms));
            credential_use(Timed, text, &format!("secret versions {secret}"))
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

pub(crate) fn database_check_to_proto(state: &State, secret: &Secret, check: &DatabaseCheck) -> v1::DatabaseCheck {
    let name = &secret.name;
    let current = secret.current.and_then(|number| state.credential_of(&secret.id, number, Kind::Account));
    let previous = state.old_credentials(&secret.id).rfind(|(key, old)| {
        key.kind == Kind::Account && old.works() && current.is_some_and(|current| current.identity != old.identity)
    });
    let fix = match (check.refused_version, previous) {
        (Some(version), _) if Some(version) != secret.current => format!("wardroom secret revoke {name}@{version}"),
        // A rotation would have to take the previous account away from its programs.
        (Some(_), Some((key, _))) => format!("wardroom secret rollback {name} --to {}", key.version),
        _ if secret.current.is_some() && secret.schedule.is_some() => {
            format!("wardroom secret rotate --erase-old {name}")
        }
        _ => {
            let enabled = state
                .credentials_of(&secret.id)
                .rfind(|(_, old)| old.identity.accounts().iter().any(|account| check.enabled_again.contains(*account)));
            let version = enabled.filter(|_| secret.current.is_some()).map(|(key, _)| format!("@{}", key.version));
            format!("wardroom secret revoke {name}{}", version.unwrap_or_default())
        }
    };
    let enabled = check.enabled_again.iter().map(|account| format!("the disabled account {account} can log in again"));
    let refused = check.refused_version.map(|version| format!("the database refuses the login of v{version}"));
    v1::DatabaseCheck {
        reverted: enabled.chain(refused).collect::<Vec<_>>().join(", and "),
        role_login: check.role_login.clone().unwrap_or_default(),
        expiry: check.expiry.clone().unwrap_or_default(),
        fix,
    }
}
