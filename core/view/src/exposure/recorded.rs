//! Finds the secret that a report is about. What the cluster no longer lists is rebuilt from the audit records.

use std::borrow::Cow;

use wardroom_api::ClusterView;
use wardroom_api::audit::Event;
use wardroom_api::v1::{AuditRecord, Credential, CredentialStage, Secret, Version, VersionState};

use crate::credentials;

/// A secret with one of its versions, whether or not they still exist.
pub struct Leaked<'a> {
    pub secret: Cow<'a, Secret>,
    pub version: Version,
    /// When the whole secret was removed.
    pub removed_at_ms: Option<i64>,
    /// Whether all versions are meant, because no version was named and they were revoked together.
    pub is_whole: bool,
}

impl<'a> Leaked<'a> {
    /// Takes the newest secret of that name that has had this version. 0 stands for the current or the last one.
    /// `records` are oldest first. A time that is not on record is 0.
    pub fn find(view: &'a ClusterView, name: &str, number: u32, records: &[&AuditRecord]) -> Option<Self> {
        let mut recorded = replay(name, records);
        if let Some(secret) = view.secret_named(name) {
            let last = secret.current_version().or(secret.versions.last());
            if let Some(version) = if number == 0 { last } else { secret.version(number) } {
                let is_revoked = !secret.versions.iter().any(Version::has_value);
                let is_whole = number == 0 && secret.current == 0 && (is_revoked || !secret.credentials.is_empty());
                let version = version.clone();
                return Some(Self { secret: Cow::Borrowed(secret), version, removed_at_ms: None, is_whole });
            }
            let own = recorded.pop_if(|newest| newest.removed_at_ms.is_none());
            if let Some(version) = unlisted(view, secret, number, own.as_ref()) {
                let mut secret = secret.clone();
                secret.versions.insert(secret.versions.partition_point(|it| it.number < number), version.clone());
                return Some(Self { secret: Cow::Owned(secret), version, removed_at_ms: None, is_whole: false });
            }
        }
        recorded.into_iter().rev().find_map(|Recorded { mut secret, removed_at_ms }| {
            let version = if number == 0 { secret.versions.last() } else { secret.version(number) }?.clone();
            // Only the copies that are left still have the id.
            let mut copies =
                view.file_records.values().chain(view.insertions.values()).chain(view.unconfirmed_copies.values());
            let left = copies.find(|it| it.secret_name == secret.name && !view.secrets.contains_key(&it.secret_id));
            secret.id = left.map(|copy| copy.secret_id.clone()).unwrap_or_default();
            let open: Vec<_> =
                credentials::of_removed(view).filter(|it| it.secret_name == secret.name).cloned().collect();
            secret.credentials.extend(open);
            let is_whole = number == 0 && !secret.credentials.is_empty();
            Some(Self { secret: Cow::Owned(secret), version, removed_at_ms, is_whole })
        })
    }
}

/// A version that the secret no longer lists. On a Docker Swarm, the rotation that has erased it knows when.
fn unlisted(view: &ClusterView, secret: &Secret, number: u32, recorded: Option<&Recorded>) -> Option<Version> {
    let rotation = view.rotations.of(&secret.id).find(|rotation| rotation.from == number);
    let on_record = recorded.and_then(|recorded| recorded.secret.version(number)).cloned();
    let mut version = on_record.or_else(|| rotation.map(|_| gone(number)))?;
    if let Some(rotation) = rotation.filter(|rotation| rotation.erases_old && version.state_since_ms == 0) {
        version.state_since_ms = rotation.finished_at_ms;
    }
    Some(version)
}

/// One of the secrets that have had a name, as far as the records tell.
struct Recorded {
    secret: Secret,
    removed_at_ms: Option<i64>,
}

fn gone(number: u32) -> Version {
    Version { number, state: VersionState::Destroyed.into(), ..Version::default() }
}

/// The secrets that have had this name, oldest first. All their versions count as destroyed.
fn replay(name: &str, records: &[&AuditRecord]) -> Vec<Recorded> {
    let mut all: Vec<Recorded> = Vec::new();
    for record in records.iter().filter(|record| record.outcome == "ok") {
        if let Some(Event::Destroyed { versions: destroyed, .. }) = record.event() {
            for version in all.last_mut().into_iter().flat_map(|newest| &mut newest.secret.versions) {
                let is_meant = match destroyed.number {
                    Some(number) => number == version.number && destroyed.secret.eq_ignore_ascii_case(name),
                    // A Docker Swarm records Docker's name of the version.
                    None => destroyed.secret.eq_ignore_ascii_case(&version.name),
                };
                if is_meant {
                    version.state_since_ms = record.at_ms;
                }
            }
        }
        if let (Some(closed), Some(newest)) = (closed_by(record, name), all.last_mut()) {
            let is_given_up =
                |it: &Credential| it.stage() == CredentialStage::WrittenOff && it.version == closed.version;
            // An account can be taken up again, and a key cannot.
            newest.secret.credentials.retain(|earlier| credentials::is_key(&closed) || !is_given_up(earlier));
            newest.secret.credentials.push(closed);
        }
        let is_change = ["secret.create", "secret.rotate", "secret.remove"].contains(&record.action.as_str());
        if !is_change || !record.object.eq_ignore_ascii_case(name) {
            continue;
        }
        let mut newest =
            all.pop_if(|it| it.removed_at_ms.is_none() && record.action != "secret.create").unwrap_or(Recorded {
                secret: Secret { name: record.object.clone(), ..Secret::default() },
                removed_at_ms: None,
            });
        newest.take(record);
        all.push(newest);
    }
    all
}

/// The credential of the named secret that the record has closed, or given up on.
fn closed_by(record: &AuditRecord, name: &str) -> Option<Credential> {
    let (secret, version, accounts, stage) = match record.event()? {
        Event::Retired { secret, version, .. } => (secret, version, Vec::new(), CredentialStage::Closed),
        Event::Disconnected { secret, version, accounts, .. } => (secret, version, accounts, CredentialStage::Closed),
        Event::GivenUp { secret, version, .. } => (secret, version, Vec::new(), CredentialStage::WrittenOff),
        _ => return None,
    };
    secret.eq_ignore_ascii_case(name).then(|| Credential {
        secret_name: secret.to_owned(),
        version,
        accounts: accounts.into_iter().map(str::to_owned).collect(),
        stage: stage.into(),
        since_ms: record.at_ms,
        ..Credential::default()
    })
}

impl Recorded {
    fn take(&mut self, record: &AuditRecord) {
        let versions = &mut self.secret.versions;
        let new = |number, name: &str| Version {
            name: name.to_owned(),
            created_at_ms: record.at_ms,
            created_by: record.actor.clone(),
            ..gone(number)
        };
        match (record.action.as_str(), record.event()) {
            ("secret.create", _) => versions.push(new(1, &record.object)),
            (_, Some(Event::Rotated { from, to, name, same_as, .. })) => {
                if versions.is_empty() {
                    versions.extend(from.map(gone));
                }
                let earlier = versions.iter().find(|version| Some(version.number) == same_as);
                let same_as = earlier.map_or(0, Version::first_with_value);
                versions.push(Version { same_as, ..new(to, name) });
            }
            (_, Some(Event::RotatedOnSwarm { from, to, .. })) => {
                if versions.is_empty() {
                    versions.push(Version { name: from.to_owned(), ..gone(number_in(from).unwrap_or(1)) });
                }
                versions.extend(number_in(to).map(|number| new(number, to)));
            }
            ("secret.remove", _) => {
                if versions.is_empty() {
                    versions.push(gone(1));
                }
                for version in versions.iter_mut().filter(|version| version.state_since_ms == 0) {
                    version.state_since_ms = record.at_ms;
                }
                self.removed_at_ms = Some(record.at_ms);
            }
            _ => {}
        }
    }
}

/// The number in Docker's name of a version: 2 of `db_v2`.
fn number_in(name: &str) -> Option<u32> {
    name.rsplit_once("_v")?.1.parse().ok()
}
