//! Finds the secret and the version that a leak is about. A secret or a version that the cluster no longer lists is
//! reconstructed from the audit log.

use std::borrow::Cow;

use wardroom_api::ClusterView;
use wardroom_api::audit::{Event, Versions};
use wardroom_api::v1::{AuditRecord, Credential, CredentialStage, Secret, Version, VersionState};

use super::UNKNOWN_TIME_MS;
use crate::credentials;

/// The version number that a caller passes if the user has named no version.
const UNSPECIFIED_VERSION: u32 = 0;

/// A secret and its leaked version. If the cluster no longer lists one of them, it is rebuilt from what is recorded,
/// such as the audit log, and its unknown times are 0.
pub struct LeakedVersion<'a> {
    pub secret: Cow<'a, Secret>,
    pub version: Version,
    /// When the whole secret was removed, if it was.
    pub removed_at_ms: Option<i64>,
    /// Whether all versions count as leaked. They do if the user named no version, the secret has no current version,
    /// and either it has database accounts or keys, or it still exists with all its versions revoked.
    pub covers_all_versions: bool,
}

impl<'a> LeakedVersion<'a> {
    /// Finds version `number` of the secret called `name`, even if the secret was removed. If several secrets have had
    /// this name, the newest one with such a version wins.
    ///
    /// A `number` of 0 selects the current version, or else the last one. `records` must be sorted oldest first.
    pub fn find(view: &'a ClusterView, name: &str, number: u32, records: &[&AuditRecord]) -> Option<Self> {
        let mut past_secrets = reconstruct_secrets(name, records);
        if let Some(secret) = view.secret_named(name) {
            if let Some(leaked) = Self::from_listed_version(secret, number) {
                return Some(leaked);
            }
            // The last secret in `past_secrets` is the one that still exists, unless the audit log shows its removal.
            let reconstructed = past_secrets.pop_if(|newest| newest.removed_at_ms.is_none());
            if let Some(version) = reconstruct_version(view, secret, number, reconstructed.as_ref()) {
                return Some(Self::from_unlisted_version(secret, version));
            }
        }
        past_secrets.into_iter().rev().find_map(|past_secret| Self::from_removed_secret(view, past_secret, number))
    }

    /// Selects a version that an existing secret still lists: by default the current version, or else the last one.
    fn from_listed_version(secret: &'a Secret, number: u32) -> Option<Self> {
        let version = if number == UNSPECIFIED_VERSION {
            secret.current_version().or(secret.versions.last())?
        } else {
            secret.version(number)?
        };
        // A secret without a current version was revoked. If the user names no version of such a secret, the report
        // covers all versions in two cases: none of them has a value any more, or the secret has accounts or keys.
        let are_all_revoked = !secret.versions.iter().any(Version::has_value);
        let has_current_version = secret.current != 0;
        let covers_all_versions = number == UNSPECIFIED_VERSION
            && !has_current_version
            && (are_all_revoked || !secret.credentials.is_empty());
        Some(Self { secret: Cow::Borrowed(secret), version: version.clone(), removed_at_ms: None, covers_all_versions })
    }

    /// Inserts a reconstructed version into a copy of the existing secret.
    fn from_unlisted_version(secret: &Secret, version: Version) -> Self {
        let mut secret = secret.clone();
        let position = secret.versions.partition_point(|listed| listed.number < version.number);
        secret.versions.insert(position, version.clone());
        Self { secret: Cow::Owned(secret), version, removed_at_ms: None, covers_all_versions: false }
    }

    /// Selects a version, by default the last one, of a secret that only the audit log knows. Completes the secret with
    /// what the view still has of it: its id, and the credentials whose withdrawal has not finished.
    fn from_removed_secret(view: &ClusterView, reconstructed: ReconstructedSecret, number: u32) -> Option<Self> {
        let ReconstructedSecret { mut secret, removed_at_ms } = reconstructed;
        let version = if number == UNSPECIFIED_VERSION { secret.versions.last()? } else { secret.version(number)? };
        let version = version.clone();

        secret.id = find_removed_secret_id(view, &secret.name).unwrap_or_default();
        let open_credentials =
            credentials::of_removed_secrets(view).filter(|credential| credential.secret_name == secret.name);
        secret.credentials.extend(open_credentials.cloned());

        // If the user names no version, the credentials of every version count as leaked.
        let covers_all_versions = number == UNSPECIFIED_VERSION && !secret.credentials.is_empty();
        Some(Self { secret: Cow::Owned(secret), version, removed_at_ms, covers_all_versions })
    }
}

/// The id of a removed secret. The audit log has only its name, so the id is known only while the view still has the
/// record of a file with one of its values.
fn find_removed_secret_id(view: &ClusterView, name: &str) -> Option<String> {
    let mut copies = view.file_records.values().chain(view.insertions.values()).chain(view.unconfirmed_copies.values());
    let copy = copies.find(|copy| copy.secret_name == name && !view.secrets.contains_key(&copy.secret_id))?;
    Some(copy.secret_id.clone())
}

/// Reconstructs a version that an existing secret no longer lists, from the audit log or from the rotation that
/// replaced it. Returns `None` if neither knows the version.
fn reconstruct_version(
    view: &ClusterView,
    secret: &Secret,
    number: u32,
    reconstructed: Option<&ReconstructedSecret>,
) -> Option<Version> {
    let rotation = view.rotations.owned_by(&secret.id).find(|rotation| rotation.from == number);
    let mut version = match reconstructed.and_then(|reconstructed| reconstructed.secret.version(number)) {
        Some(version) => version.clone(),
        None if rotation.is_some() => destroyed_version(number),
        None => return None,
    };
    // On a Docker Swarm, only the rotation that erased the version may know when that happened.
    if let Some(rotation) = rotation
        && rotation.erases_old
        && version.state_since_ms == UNKNOWN_TIME_MS
    {
        version.state_since_ms = rotation.finished_at_ms;
    }
    Some(version)
}

/// A destroyed version of which only the number is known.
fn destroyed_version(number: u32) -> Version {
    Version { number, state: VersionState::Destroyed.into(), ..Version::default() }
}

/// A destroyed version whose creation time and author come from the audit record that created it.
fn version_created_by(record: &AuditRecord, number: u32, name: &str) -> Version {
    Version {
        name: name.to_owned(),
        created_at_ms: record.at_ms,
        created_by: record.actor.clone(),
        ..destroyed_version(number)
    }
}

/// Replays the audit log to reconstruct every secret that has had this name, oldest first. All their versions are
/// marked as destroyed.
fn reconstruct_secrets(name: &str, records: &[&AuditRecord]) -> Vec<ReconstructedSecret> {
    let mut secrets: Vec<ReconstructedSecret> = Vec::new();
    for record in records.iter().filter(|record| record.outcome == "ok") {
        if let Some(newest) = secrets.last_mut() {
            if let Some(Event::Destroyed { versions, .. }) = record.event() {
                newest.set_destruction_time(name, &versions, record.at_ms);
            }
            if let Some(credential) = credential_ended_by(record, name) {
                newest.add_ended_credential(credential);
            }
        }

        let is_change = ["secret.create", "secret.rotate", "secret.remove"].contains(&record.action.as_str());
        if !is_change || !record.object.eq_ignore_ascii_case(name) {
            continue;
        }
        // A record continues the newest secret, unless that secret was removed or the record creates a new one. A
        // rotation or removal can start a secret too, because the record of its creation may have been dropped.
        let continued = secrets.pop_if(|newest| newest.removed_at_ms.is_none() && record.action != "secret.create");
        let mut newest = continued.unwrap_or_else(|| ReconstructedSecret::new(&record.object));
        newest.apply_change(record);
        secrets.push(newest);
    }
    secrets
}

/// The credential of the secret `name` that this audit record reports as closed or written off, if any.
fn credential_ended_by(record: &AuditRecord, name: &str) -> Option<Credential> {
    let (secret, version, accounts, stage) = match record.event()? {
        Event::Retired { secret, version, .. } => (secret, version, Vec::new(), CredentialStage::Closed),
        Event::Disconnected { secret, version, accounts, .. } => (secret, version, accounts, CredentialStage::Closed),
        Event::GivenUp { secret, version, .. } => (secret, version, Vec::new(), CredentialStage::WrittenOff),
        _ => return None,
    };
    if !secret.eq_ignore_ascii_case(name) {
        return None;
    }
    Some(Credential {
        secret_name: secret.to_owned(),
        version,
        accounts: accounts.into_iter().map(str::to_owned).collect(),
        stage: stage.into(),
        since_ms: record.at_ms,
        ..Credential::default()
    })
}

/// A secret as far as the audit log describes it.
struct ReconstructedSecret {
    secret: Secret,
    removed_at_ms: Option<i64>,
}

impl ReconstructedSecret {
    fn new(name: &str) -> Self {
        Self { secret: Secret { name: name.to_owned(), ..Secret::default() }, removed_at_ms: None }
    }

    /// Records when a version was destroyed, if `destroyed` refers to a version of this secret, which is called `name`.
    fn set_destruction_time(&mut self, name: &str, destroyed: &Versions<'_>, at_ms: i64) {
        for version in &mut self.secret.versions {
            let is_destroyed = match destroyed.number {
                Some(number) => number == version.number && destroyed.secret.eq_ignore_ascii_case(name),
                // A Docker Swarm records Docker's name of the version, such as `db_v2`, and no number.
                None => destroyed.secret.eq_ignore_ascii_case(&version.name),
            };
            if is_destroyed {
                version.state_since_ms = at_ms;
            }
        }
    }

    /// Adds a database account or key that wardroom has finished disabling, or on which an admin has given up.
    fn add_ended_credential(&mut self, ended: Credential) {
        // After an admin has given up on disabling a database account, wardroom can be told to try again. The result of
        // that attempt replaces the earlier `WrittenOff` entry.
        if !credentials::is_key(&ended) {
            self.secret
                .credentials
                .retain(|earlier| earlier.stage() != CredentialStage::WrittenOff || earlier.version != ended.version);
        }
        self.secret.credentials.push(ended);
    }

    /// Applies the audit record of a creation, rotation or removal. If the earlier records are missing, the version
    /// that must have existed before is added too.
    fn apply_change(&mut self, record: &AuditRecord) {
        let versions = &mut self.secret.versions;
        match (record.action.as_str(), record.event()) {
            ("secret.create", _) => versions.push(version_created_by(record, 1, &record.object)),
            (_, Some(Event::Rotated { from, to, name, same_as, .. })) => {
                if versions.is_empty()
                    && let Some(from) = from
                {
                    versions.push(destroyed_version(from));
                }
                // A rollback repeats an earlier value. `Version::same_as` is the oldest version with that value, or 0
                // if the value is new.
                let same_as = match versions.iter().find(|version| Some(version.number) == same_as) {
                    Some(earlier) => earlier.first_with_value(),
                    None => 0,
                };
                versions.push(Version { same_as, ..version_created_by(record, to, name) });
            }
            (_, Some(Event::RotatedOnSwarm { from, to, .. })) => {
                if versions.is_empty() {
                    let number = parse_version_number(from).unwrap_or(1);
                    versions.push(Version { name: from.to_owned(), ..destroyed_version(number) });
                }
                if let Some(number) = parse_version_number(to) {
                    versions.push(version_created_by(record, number, to));
                }
            }
            ("secret.remove", _) => {
                if versions.is_empty() {
                    versions.push(destroyed_version(1));
                }
                for version in versions.iter_mut().filter(|version| version.state_since_ms == UNKNOWN_TIME_MS) {
                    version.state_since_ms = record.at_ms;
                }
                self.removed_at_ms = Some(record.at_ms);
            }
            _ => {}
        }
    }
}

/// Parses the number from Docker's name of a version, such as 2 from `db_v2`.
fn parse_version_number(name: &str) -> Option<u32> {
    let (_, number) = name.rsplit_once("_v")?;
    number.parse().ok()
}
