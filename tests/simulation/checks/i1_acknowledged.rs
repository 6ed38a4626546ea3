//! I1: checks that no acknowledged write is lost. A confirmed change must be in every manager's state. A call with
//! an unknown outcome may have taken effect, so any loss that it could have caused is accepted. A refused call that has
//! changed something, and confirmed calls in the wrong order, are findings of L.

use wardroom_state::State;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::secret::{Secret, Version, VersionState};

use super::Findings;
use super::values::decrypt;
use crate::history::{Answer, Call, ClientRequest, History, Outcome};
use crate::world::World;

pub(crate) fn check(manager: &str, history: &History, state: &State, world: &World) -> Findings {
    let case = Case { history, state, world };
    let mut findings = Findings::new();
    for call in &history.calls {
        let (invariant, problem) = match &call.outcome {
            Outcome::Ok(answer) => ("I1", case.check_confirmed(call, answer)),
            Outcome::Refused(_) => ("L", case.check_refused(call)),
            Outcome::Unknown(_) => continue,
        };
        if let Some(problem) = problem {
            findings.push(format!("{invariant} {manager} at {}: {problem}; {call}", state.index()));
        }
    }
    findings
}

/// Compares calls with the state of one manager. Each `check_` method returns the problem that it finds, if any.
struct Case<'a> {
    history: &'a History,
    state: &'a State,
    world: &'a World,
}

impl Case<'_> {
    fn check_confirmed(&self, call: &Call, answer: &Answer) -> Option<String> {
        if answer.index > self.state.index() {
            return Some(format!("index {} was acknowledged but not applied", answer.index));
        }
        match &call.request {
            ClientRequest::CreateSecret { value, .. } | ClientRequest::RotateSecret { value, .. } => {
                self.check_version(answer, value)
            }
            ClientRequest::RevokeSecret { secret } => self.check_revoked(answer, secret),
            ClientRequest::RemoveSecret { .. } if self.secret(&answer.id).is_some() => {
                Some("the secret was removed but exists again".to_owned())
            }
            ClientRequest::CreateService { .. }
                if !self.has_service(&answer.id) && !self.history.asked_to_remove_service(&answer.id) =>
            {
                Some("the service is lost".to_owned())
            }
            ClientRequest::RemoveService { service } if self.has_service(service) => {
                Some("the service was removed but exists again".to_owned())
            }
            ClientRequest::RemoveSecret { .. }
            | ClientRequest::CreateService { .. }
            | ClientRequest::RemoveService { .. } => None,
        }
    }

    fn has_service(&self, id: &str) -> bool {
        self.state.services().contains_key(&ServiceId::new(id))
    }

    fn secret(&self, id: &str) -> Option<&Secret> {
        self.state.secrets().get(&SecretId::new(id))
    }

    /// The version must exist with the given value, unless a client asked to revoke or remove it.
    fn check_version(&self, answer: &Answer, value: &str) -> Option<String> {
        let Some(secret) = self.secret(&answer.id) else {
            let excused = self.history.asked_to_remove_secret(&answer.id);
            return (!excused).then(|| "the secret is lost".to_owned());
        };
        let Some(version) = secret.versions.get(&answer.version) else {
            return Some(format!("version {} is lost", answer.version));
        };
        if version.encrypted.is_none() {
            let newest = secret.versions.keys().next_back().copied().unwrap_or(0);
            let is_pruned = version.state == VersionState::Destroyed && newest > answer.version + secret.keep_versions;
            let excused = is_pruned || self.history.asked_to_revoke(&answer.id);
            return (!excused).then(|| format!("the value of version {} is missing", answer.version));
        }
        if !self.has_value(secret, version, value) {
            return Some(format!("version {} has another value", answer.version));
        }
        None
    }

    fn has_value(&self, secret: &Secret, version: &Version, value: &str) -> bool {
        decrypt(self.world, secret, version).as_deref() == Some(value.as_bytes())
    }

    /// Every version that was certainly created before the revoke must stay revoked.
    fn check_revoked(&self, revoke: &Answer, id: &str) -> Option<String> {
        let secret = self.secret(id)?;
        let creations =
            self.history.calls.iter().filter(|call| call.request.value().is_some()).filter_map(Call::answer);
        for creation in creations.filter(|creation| creation.id == id && creation.index < revoke.index) {
            let is_revoked = secret.versions.get(&creation.version).is_some_and(|version| {
                matches!(version.state, VersionState::Revoked | VersionState::Destroyed) && version.encrypted.is_none()
            });
            if !is_revoked {
                return Some(format!("version {} was revoked but is valid again", creation.version));
            }
        }
        None
    }

    /// A refused call must change nothing. Only this call used its name or value, so no object may have it.
    fn check_refused(&self, call: &Call) -> Option<String> {
        let took_effect = match &call.request {
            ClientRequest::CreateSecret { name, .. } => {
                self.state.secrets().values().any(|secret| secret.name == *name)
            }
            ClientRequest::CreateService { name, .. } => {
                self.state.services().values().any(|service| service.spec.name == *name)
            }
            ClientRequest::RotateSecret { secret, value } => self.secret(secret).is_some_and(|secret| {
                let mut versions = secret.versions.values();
                versions.any(|version| self.has_value(secret, version, value))
            }),
            _ => false,
        };
        took_effect.then(|| "the call was refused but took effect".to_owned())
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
            let before = earlier.answered_ms.is_some_and(|answered| answered < later.sent_ms);
            if before && earlier_answer.index >= later_answer.index {
                findings.push(format!("L order: {earlier} came before {later}"));
            }
        }
    }
    findings
}
