//! What wardroom calls closed, retired or disabled is refused by its server, also in a session that was already open.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::AuditRecord;

use crate::checks::{Check, Turn, Verdict};
use crate::intent::{Credential, audit_records, is_stored};
use crate::model::secret_object;
use crate::step::Effect;

#[derive(Default)]
pub(crate) struct Withdrawn {
    /// For each value that wardroom has reported as withdrawn, a description of that report.
    claims: BTreeMap<String, String>,
    /// The values that were tried and refused since the servers' counter of changes became `changes`.
    confirmed: BTreeSet<String>,
    changes: usize,
    /// The sequence number of the last audit record that was read.
    last_sequence: u64,
}

impl Check for Withdrawn {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let erased = turn.erased_versions();
        let intent = &turn.before.intent;
        if let Some(name) = turn.step.restored_login() {
            // These statements were true when they were made. The leak reports are checked anew.
            self.claims.retain(|claimed, _| intent.markers_of(name).all(|marker| marker != claimed));
        }
        for (id, credential) in intent.credentials.iter().filter(|(_, credential)| credential.is_managed) {
            let mut existing_versions = intent.view.secrets.values().flat_map(|secret| &secret.versions);
            let is_removed = turn.output.code == 0
                && existing_versions.any(|version| version.id == *id)
                && turn.step.effects.contains(&Effect::Remove(secret_object(&credential.secret)));
            if is_removed || erased.iter().any(|version| version.id == *id) {
                self.claim(turn, credential, "the command has succeeded")?;
            }
        }
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        self.check_earlier_claims(turn)?;
        if !turn.now.intent.is_current {
            return Ok(());
        }
        self.check_audit_log(turn)?;
        self.check_exposure_reports(turn)
    }
}

impl Withdrawn {
    /// Checks the statement that a credential gives no access any more.
    fn claim(&mut self, turn: &Turn<'_>, credential: &Credential, claim: &str) -> Verdict {
        if let Some(access) = turn.lab.servers.remaining_access(&credential.marker) {
            return Err(format!("{claim}, but {credential} {access}"));
        }
        self.claims.insert(credential.marker.clone(), format!("{claim}, but {credential}"));
        Ok(())
    }

    /// Checks that withdrawn values stay refused. wardroom reuses an account with another password, and the old
    /// password must not work again then.
    fn check_earlier_claims(&mut self, turn: &Turn<'_>) -> Verdict {
        let changes = turn.lab.servers.changes();
        if std::mem::replace(&mut self.changes, changes) != changes {
            self.confirmed.clear();
        }
        for (marker, claim) in &self.claims {
            if !self.confirmed.contains(marker) && turn.lab.servers.log_in(marker) == Some(Ok(())) {
                return Err(format!("at an earlier time {claim} logs in now"));
            }
            self.confirmed.insert(marker.clone());
        }
        Ok(())
    }

    /// Checks each new audit record that reports a withdrawal.
    fn check_audit_log(&mut self, turn: &Turn<'_>) -> Verdict {
        let records = audit_records(turn.lab, if turn.step.is_restore() { 0 } else { self.last_sequence });
        if let Some(record) = records.last() {
            self.last_sequence = record.sequence;
        }
        // The records of a backup were checked when they were written. A dump may have undone the latest ones.
        if turn.step.is_restore() || turn.step.restored_login().is_some() {
            return Ok(());
        }
        for record in records.iter().filter(|record| record.outcome == "ok") {
            let Some(credential) = subject(turn, record) else { continue };
            let claim = format!("the audit log has {} {} {}", record.action, record.object, record.detail);
            match record.action.as_str() {
                "secret.retire" | "secret.disconnect" => self.claim(turn, credential, &claim)?,
                "secret.disable" if turn.lab.servers.log_in(&credential.marker) == Some(Ok(())) => {
                    return Err(format!("{claim}, but {credential} still logs in"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that `secret exposure` does not call a leak closed while its value works. Only old values that still
    /// work can be reported wrongly, so the command runs only for them.
    fn check_exposure_reports(&mut self, turn: &Turn<'_>) -> Verdict {
        let intent = &turn.now.intent;
        for secret in intent.view.secrets.values() {
            for version in secret.versions.iter().filter(|version| version.number != secret.current) {
                let Some(credential) = intent.credentials.get(&version.id) else { continue };
                let marker = &credential.marker;
                let is_worth_asking = !is_stored(version) || turn.step.erases.is_some();
                if !credential.is_managed || !is_worth_asking || self.claims.contains_key(marker) {
                    continue;
                }
                if turn.lab.servers.remaining_access(marker).is_some() {
                    let line = format!("w secret exposure {}@{} --format json", secret.name, version.number);
                    if turn.lab.run(&line).json()["closed"] == true {
                        self.claim(turn, credential, &format!("`{line}` calls the leak closed"))?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// The credential of a record whose detail begins with a version, as in `v2, by hook retire`.
fn subject<'a>(turn: &Turn<'a>, record: &AuditRecord) -> Option<&'a Credential> {
    let digits = record.detail.strip_prefix('v')?.split(|letter: char| !letter.is_ascii_digit()).next()?;
    turn.now.intent.credential(&record.object, digits.parse().ok()?)
}
