//! No program is ever refused by the database or the provider, unless a user has asked for that. The test logs in for
//! each program with the value that the program has read, whenever that value or a server changes.

use std::collections::{BTreeMap, BTreeSet};

use super::holders::{Holder, holders, written_off};
use crate::checks::{Check, Turn, Verdict};
use crate::lab::Lab;
use crate::machines::Machines;
use crate::model::secret_object;
use crate::step::{Effect, Step};
use crate::values::{is_login, markers};
use crate::world::World;

#[derive(Default)]
pub(crate) struct Logins {
    /// Values whose programs may be refused, because a user has revoked them, removed their secret or restored a
    /// backup.
    withdrawn: BTreeSet<String>,
    /// Values of which the cluster has lost track, because their secret was removed or a backup was restored.
    forgotten: BTreeSet<String>,
    /// See [`Turn::written_off_in_swarm`].
    written_off: BTreeSet<String>,
    /// See [`written_off`].
    excused: BTreeSet<Holder>,
    /// What the running step withdraws, unless it is refused.
    being_withdrawn: BTreeSet<String>,
    /// The values that the servers have accepted since their counter of changes became `changes`.
    accepted: BTreeSet<String>,
    changes: usize,
    /// The programs that were refused during the step, with the reasons.
    refusals: BTreeMap<Holder, String>,
}

impl Check for Logins {
    fn begin(&mut self, step: &Step, before: &World) {
        self.being_withdrawn.clear();
        for effect in &step.effects {
            let withdrawn = before.intent.credentials.values().filter(|credential| match effect {
                Effect::Revoke(name, number) => {
                    credential.secret == *name && number.is_none_or(|number| number == credential.number)
                }
                Effect::Remove(object) => *object == secret_object(&credential.secret),
                Effect::Restore => true,
                Effect::RestoreDatabase(name) => credential.secret == *name,
                _ => false,
            });
            self.being_withdrawn.extend(withdrawn.map(|credential| credential.marker.clone()));
        }
    }

    fn watch(&mut self, lab: &Lab) {
        if lab.servers.changes() != self.changes {
            self.log_in_for_programs(lab, &Machines::read(lab));
        }
    }

    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let mut withdrawn = std::mem::take(&mut self.being_withdrawn);
        if turn.step.is_restore() || turn.step.restored_login().is_some() {
            self.forgotten.extend(withdrawn.iter().cloned());
        }
        for credential in turn.before.intent.credentials.values() {
            if withdrawn.contains(&credential.marker) && turn.now.intent.view.secret_named(&credential.secret).is_none()
            {
                self.forgotten.insert(credential.marker.clone());
            }
        }
        if turn.output.is_refusal() && turn.step.restored_login().is_none() {
            // A command may make some of its changes before another one is refused.
            withdrawn.retain(|marker| !turn.now.intent.stores(marker));
        }
        self.withdrawn.extend(withdrawn);
        self.excused.extend(written_off(turn));
        self.written_off.extend(turn.written_off_in_swarm());
        self.log_in_for_programs(turn.lab, &turn.now.machines);
        self.take_refusal()
    }

    /// Only records refusals for [`Self::when_settled`]. Waiting could not undo one.
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        self.log_in_for_programs(turn.lab, &turn.now.machines);
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        self.take_refusal()?;
        self.check_current_values(turn)?;
        self.check_files(turn)?;
        self.check_swarm(turn)
    }
}

impl Logins {
    fn take_refusal(&mut self) -> Verdict {
        match std::mem::take(&mut self.refusals).into_iter().find(|(holder, _)| !self.excused.contains(holder)) {
            Some((holder, reason)) => {
                Err(format!("{} is refused with {}: {reason}", holder.description, holder.marker))
            }
            None => Ok(()),
        }
    }

    fn log_in_for_programs(&mut self, lab: &Lab, machines: &Machines) {
        for holder in holders(lab, machines) {
            let Err(reason) = self.log_in(lab, &holder.marker) else { continue };
            // The program may have ended, or read another value, just before its value was withdrawn.
            if holder.still_has_value(lab) {
                self.refusals.insert(holder, reason);
            }
        }
        self.notice_changes(lab);
    }

    /// Forgets which values were accepted if a server has changed since.
    fn notice_changes(&mut self, lab: &Lab) {
        let changes = lab.servers.changes();
        if std::mem::replace(&mut self.changes, changes) != changes {
            self.accepted.clear();
        }
    }

    /// Checks that a value works, unless a user has withdrawn it.
    fn log_in(&mut self, lab: &Lab, marker: &str) -> Verdict {
        if self.withdrawn.contains(marker) || self.being_withdrawn.contains(marker) {
            return Ok(());
        }
        self.use_value(lab, marker)
    }

    fn use_value(&mut self, lab: &Lab, marker: &str) -> Verdict {
        self.notice_changes(lab);
        if !self.accepted.contains(marker) {
            let Some(answer) = lab.servers.log_in(marker) else { return Ok(()) };
            answer?;
            self.accepted.insert(marker.to_owned());
        }
        lab.servers.use_session(marker).unwrap_or(Ok(()))
    }

    /// The next program to start gets the current value, so that must work even if it was once revoked.
    fn check_current_values(&mut self, turn: &Turn<'_>) -> Verdict {
        let intent = &turn.now.intent;
        if !intent.is_current {
            return Ok(());
        }
        for secret in intent.view.secrets.values() {
            let Some(marker) = secret.current_version().and_then(|version| intent.marker(version)) else { continue };
            let is_replaced_if_dead = turn.step.is_restore() && is_login(&secret.name);
            let is_revoked_elsewhere = intent.is_shared(marker) && self.withdrawn.contains(marker);
            if is_revoked_elsewhere || (self.forgotten.contains(marker) && !is_replaced_if_dead) {
                continue;
            }
            if let Err(reason) = self.use_value(turn.lab, marker) {
                return Err(format!("{marker}, the current value of {}, is refused: {reason}", secret.name));
            }
        }
        Ok(())
    }

    /// Checks that the value in every file works, because a program may read its file at any time.
    fn check_files(&mut self, turn: &Turn<'_>) -> Verdict {
        let machines = &turn.now.machines;
        for file in machines.files().iter().filter(|file| machines.removed != Some(file.machine)) {
            for marker in markers(&file.text) {
                let Err(reason) = self.log_in(turn.lab, marker) else { continue };
                if machines.read_file(&file.path).is_some_and(|text| text.contains(marker)) {
                    return Err(format!("{marker} in {} is refused: {reason}", file.path.display()));
                }
            }
        }
        Ok(())
    }

    /// Checks that the values in the containers of a synced Docker Swarm work. Without a sync, wardroom cannot know
    /// what the Swarm uses. Values that the managers no longer store are exempt, because Docker's own client can
    /// deploy them.
    fn check_swarm(&mut self, turn: &Turn<'_>) -> Verdict {
        if turn.before.syncing().is_none() || turn.now.syncing().is_none() {
            return Ok(());
        }
        for container in &turn.now.swarm.containers {
            for marker in container.files.values().flat_map(|text| markers(text)) {
                let Err(reason) = self.log_in(turn.lab, marker) else { continue };
                if turn.before.intent.stores(marker)
                    && !self.written_off.contains(marker)
                    && crate::swarm::is_running(container)
                {
                    return Err(format!("{container:?} in the Docker Swarm is refused with {marker}: {reason}"));
                }
            }
        }
        Ok(())
    }
}
