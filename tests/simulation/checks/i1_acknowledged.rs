//! I1: checks that no acknowledged write is lost. A confirmed change must be in every manager's state. A call with
//! an unknown outcome may have taken effect, so any loss that it could have caused is accepted. A refused call that has
//! changed something, and confirmed calls in the wrong order, are findings of L.

use wardroom_state::State;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::secret::{Secret, VersionState};

use super::Findings;
use super::values::open;
use crate::history::{Answer, Call, ClientRequest, History, Outcome};
use crate::world::World;

pub(crate) fn check(who: &str, history: &History, state: &State, world: &World) -> Findings {
    let case = Case { history, state, world };
    let lost = history.calls.iter().filter_map(|call| {
        let (finding, why) = match &call.outcome {
            Outcome::Ok(answer) => ("I1", case.confirmed(call, answer)),
            Outcome::Refused(_) => ("L", case.refused(call)),
            Outcome::Unknown(_) => return None,
        };
        why.map(|why| format!("{finding} {who} at {}: {why}; {call}", state.index()))
    });
    lost.collect()
}

struct Case<'a> {
    history: &'a History,
    state: &'a State,
    world: &'a World,
}

impl Case<'_> {
    fn confirmed(&self, call: &Call, answer: &Answer) -> Option<String> {
        if answer.index > self.state.index() {
            return Some(format!("index {} was acknowledged but not applied", answer.index));
        }
        match &call.ask {
            ClientRequest::CreateSecret { value, .. } | ClientRequest::RotateSecret { value, .. } => {
                self.version(answer, value)
            }
            ClientRequest::RevokeSecret { secret } => self.revoked(answer, secret),
            ClientRequest::RemoveSecret { .. } => {
                self.secret(&answer.id).map(|_| "the secret was removed but exists again".to_owned())
            }
            ClientRequest::CreateService { .. } => {
                let gone = !self.state.services().contains_key(&ServiceId::new(&answer.id));
                let excused = self.history.asked_to_remove_service(&answer.id);
                (gone && !excused).then(|| "the service is lost".to_owned())
            }
            ClientRequest::RemoveService { service } => {
                let there = self.state.services().contains_key(&ServiceId::new(service));
                there.then(|| "the service was removed but exists again".to_owned())
            }
        }
    }

    fn secret(&self, id: &str) -> Option<&Secret> {
        self.state.secrets().get(&SecretId::new(id))
    }

    /// The version must exist with the given value, unless a client asked to revoke or remove it.
    fn version(&self, answer: &Answer, value: &str) -> Option<String> {
        let Some(secret) = self.secret(&answer.id) else {
            let excused = self.history.asked_to_remove_secret(&answer.id);
            return (!excused).then(|| "the secret is lost".to_owned());
        };
        let Some(version) = secret.versions.get(&answer.version) else {
            return Some(format!("version {} is lost", answer.version));
        };
        if version.encrypted.is_none() {
            let newest = secret.versions.keys().next_back().copied().unwrap_or(0);
            let old = version.state == VersionState::Destroyed && newest > answer.version + secret.keep_versions;
            let excused = old || self.history.asked_to_revoke(&answer.id);
            return (!excused).then(|| format!("the value of version {} is missing", answer.version));
        }
        let same = open(self.world, secret, version).is_some_and(|opened| opened == value.as_bytes());
        (!same).then(|| format!("version {} has another value", answer.version))
    }

    /// Every version that was certainly created before the revoke must stay revoked.
    fn revoked(&self, revoke: &Answer, id: &str) -> Option<String> {
        let secret = self.secret(id)?;
        let made_before = self.history.calls.iter().filter_map(|call| match (&call.ask, call.answer()) {
            (ClientRequest::CreateSecret { .. } | ClientRequest::RotateSecret { .. }, Some(answer)) => Some(answer),
            _ => None,
        });
        let mut made_before = made_before.filter(|made| made.id == id && made.index < revoke.index);
        let alive = made_before.find(|made| {
            secret.versions.get(&made.version).is_none_or(|version| {
                !matches!(version.state, VersionState::Revoked | VersionState::Destroyed) || version.encrypted.is_some()
            })
        });
        alive.map(|made| format!("version {} was revoked but is valid again", made.version))
    }

    /// A refused call must change nothing. Only this call used its name, so no object may have that name.
    fn refused(&self, call: &Call) -> Option<String> {
        let there = match &call.ask {
            ClientRequest::CreateSecret { name, .. } => {
                self.state.secrets().values().any(|secret| secret.name == *name)
            }
            ClientRequest::CreateService { name, .. } => {
                self.state.services().values().any(|service| service.spec.name == *name)
            }
            ClientRequest::RotateSecret { secret, value } => self.secret(secret).is_some_and(|secret| {
                let mut versions = secret.versions.values();
                versions.any(|version| open(self.world, secret, version).as_deref() == Some(value.as_bytes()))
            }),
            _ => false,
        };
        there.then(|| "the call was refused but took effect".to_owned())
    }
}

/// Checks the order of confirmed writes: a call that was answered before another was sent has the lower index.
pub(crate) fn order(history: &History) -> Findings {
    let mut findings = Findings::new();
    for later in &history.calls {
        let Some(later_answer) = later.answer() else { continue };
        for earlier in &history.calls {
            let Some(earlier_answer) = earlier.answer() else {
                continue;
            };
            let before = earlier.answered_ms.is_some_and(|answered| answered < later.asked_ms);
            if before && earlier_answer.index >= later_answer.index {
                findings.push(format!("L order: {earlier} came before {later}"));
            }
        }
    }
    findings
}
