//! If a restore of the database revives an old password or loses the current one, `source test` fails and `status`
//! reports it. After `secret rotate --erase-old`, the revived passwords are refused again.

use std::collections::BTreeSet;

use crate::checks::{Check, Turn, Verdict};
use crate::step::Erases;

#[derive(Default)]
pub(crate) struct Revived {
    /// The passwords that the database has refused at some time.
    refused: BTreeSet<String>,
    changes: usize,
}

impl Check for Revived {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        if matches!(turn.step.erases, Some(Erases::Current | Erases::All))
            && turn.output.code == 0
            && let Some(damage) = self.revived_password(turn, &turn.step.names[0])
        {
            return Err(format!("the command has succeeded, but {damage}"));
        }
        match self.damage(turn) {
            Some(damage) if turn.output.code == 0 => Err(format!("`source test` has succeeded, but {damage}")),
            _ => Ok(()),
        }
    }

    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        let (Some(name), Some(damage)) = (turn.step.restored_login(), self.damage(turn)) else { return Ok(()) };
        let status = turn.lab.run("w status --format json");
        if status.text.contains(&format!("database/{name}")) {
            return Ok(());
        }
        Err(format!("{damage}, but `status` has no finding: {}", status.json()["findings"]))
    }

    fn is_needed_by_others(&self) -> bool {
        false
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let servers = &turn.lab.servers;
        if std::mem::replace(&mut self.changes, servers.changes()) != self.changes {
            for credential in turn.now.intent.credentials.values() {
                let marker = &credential.marker;
                if !self.refused.contains(marker) && matches!(servers.log_in(marker), Some(Err(_))) {
                    self.refused.insert(marker.clone());
                }
            }
        }
        Ok(())
    }
}

impl Revived {
    /// What the step has broken, if it has restored the database.
    fn damage(&self, turn: &Turn<'_>) -> Option<String> {
        let intent = &turn.now.intent;
        let secret = intent.view.secret_named(turn.step.restored_login()?)?;
        if let Some(current) = intent.credential(&secret.name, secret.current)
            && intent.stores(&current.marker)
            && let Some(Err(reason)) = turn.lab.servers.log_in(&current.marker)
        {
            return Some(format!("{current} is current, and is refused: {reason}"));
        }
        self.revived_password(turn, &secret.name)
    }

    fn revived_password(&self, turn: &Turn<'_>, name: &str) -> Option<String> {
        let mut refused = turn.now.intent.markers_of(name).filter(|marker| self.refused.contains(*marker));
        let marker = refused.find(|marker| turn.lab.servers.log_in(marker) == Some(Ok(())))?;
        Some(format!("the old password {marker} logs in again"))
    }
}
