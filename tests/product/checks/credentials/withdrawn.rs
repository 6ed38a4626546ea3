//! What wardroom calls closed, retired or disabled is refused by its server, also in a session that was already open.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::AuditRecord;

use crate::checks::{Check, Turn, Verdict};
use crate::intent::{Credential, audit_records};
use crate::model::secret_object;
use crate::step::Effect;

#[derive(Default)]
pub(crate) struct Withdrawn {
    /// Who has said of each value that it logs in no more.
    claims: BTreeMap<String, String>,
    /// The claims that have held since the servers had this many changes.
    confirmed: BTreeSet<String>,
    changes: usize,
    /// The sequence number of the last audit record that was read.
    read: u64,
}

impl Check for Withdrawn {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let erased = turn.erased_versions();
        for (id, credential) in turn.before.intent.credentials.iter().filter(|(_, it)| it.is_managed) {
            let is_removed = turn.output.code == 0
                && turn.before.intent.view.secrets.values().any(|secret| secret.versions.iter().any(|it| it.id == *id))
                && turn.step.effects.contains(&Effect::Remove(secret_object(&credential.secret)));
            if is_removed || erased.iter().any(|version| version.id == *id) {
                self.claim(turn, credential, "the command has succeeded")?;
            }
        }
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        self.earlier_claims(turn)?;
        if !turn.now.intent.is_current {
            return Ok(());
        }
        self.audit_log(turn)?;
        self.reports(turn)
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

    /// An account is used again with another password. The old one must not come back with it.
    fn earlier_claims(&mut self, turn: &Turn<'_>) -> Verdict {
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

    fn audit_log(&mut self, turn: &Turn<'_>) -> Verdict {
        let records = audit_records(turn.lab, if turn.step.is_restore() { 0 } else { self.read });
        self.read = records.last().map_or(self.read, |record| record.sequence);
        // The records of a backup were checked when they were written.
        for record in records.iter().filter(|record| record.outcome == "ok" && !turn.step.is_restore()) {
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

    /// Asks only about old values that work, because no report about the others can be wrong in this way.
    fn reports(&mut self, turn: &Turn<'_>) -> Verdict {
        let intent = &turn.now.intent;
        for secret in intent.view.secrets.values() {
            for version in secret.versions.iter().filter(|version| version.number != secret.current) {
                let Some(credential) = intent.credentials.get(&version.id).filter(|it| it.is_managed) else { continue };
                let marker = &credential.marker;
                let is_worth_asking = !intent.stores(marker) || turn.step.erases.is_some();
                if !is_worth_asking || self.claims.contains_key(marker) {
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
