//! The test's own record of what the accepted commands have asked for. It starts from the empty lab, and changes only
//! by the [`Effect`]s of steps. Where an exit code leaves open whether a change was made, it allows both outcomes
//! until it has seen one.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{OnChange, RotationPhase, Secret, ServiceSpec};

use crate::intent::{Intent, is_stored, is_told_to_fail};
use crate::step::{Effect, Granted, Offer, Step};
use crate::values::{BAD, is_login};

/// A value by object and property, such as `("service web", "replicas")`. What is not set has no entry.
type Facts = BTreeMap<Key, String>;
type Key = (String, String);

const VALUE: &str = "value";
const GRANT: &str = "grant at ";
const DEFAULT_KEEP: &str = "5";

#[derive(Clone, Default)]
pub(crate) struct Model {
    facts: Facts,
    /// What the facts were before a step that may not have changed them.
    alternatives: BTreeMap<Key, Option<String>>,
    /// Objects whose next state no command decides.
    unknown: BTreeSet<String>,
    /// The facts of each service before its last update, if that has certainly changed it.
    previous: BTreeMap<String, Facts>,
    /// What the file of each secret had at its last import, if that has certainly succeeded.
    imported: BTreeMap<String, String>,
    /// The values that rotations and rollbacks have offered.
    given_by_hand: BTreeSet<String>,
    backup: Option<Box<Model>>,
}

impl Model {
    pub(crate) fn of_new_lab(intent: &Intent) -> Self {
        Self { facts: facts_of(intent), ..Self::default() }
    }

    /// `before` only supplies what the numbers of versions stand for.
    pub(crate) fn apply(&mut self, step: &Step, exit_code: i32, before: &Intent) {
        let earlier = self.facts.clone();
        let mut is_certain = exit_code == 0;
        for effect in &step.effects {
            match effect {
                Effect::Value(name) => self.offer(step, name, before),
                Effect::ValueFromFile(name) => is_certain &= self.import(step, name, exit_code, before),
                Effect::CancelledValue(name) if exit_code != 0 => self.offer(step, name, before),
                Effect::Set(object, property, value) => self.set(object, property, value.clone()),
                Effect::Remove(object) => self.remove(object),
                Effect::Grant(service, grant) => {
                    self.facts.insert(key(&service_object(service), &format!("{GRANT}{}", grant.target)), text(grant));
                }
                Effect::Ungrant(service, name) => {
                    self.facts.retain(|key, value| key.0 != service_object(service) || !is_grant_of(key, value, name));
                }
                Effect::RollBack(service) => self.roll_back(service, before),
                Effect::Revoke(name, version) => self.revoke(name, *version, before),
                Effect::Unknown(object) => drop(self.unknown.insert(object.clone())),
                Effect::Backup => {
                    self.backup = None;
                    self.backup = (exit_code == 0).then(|| Box::new(self.clone()));
                }
                Effect::Restore => self.restore(),
                Effect::CancelledValue(_) | Effect::Restart(_) | Effect::WriteOff(_) => {}
            }
        }
        if !is_certain {
            for key in earlier.keys().chain(self.facts.keys()) {
                self.alternatives.insert(key.clone(), earlier.get(key).cloned());
            }
        }
        self.remember_previous(step, &earlier, is_certain);
    }

    /// The first thing in which the cluster differs from what was asked for.
    pub(crate) fn difference(&self, intent: &Intent) -> Option<String> {
        let found = facts_of(intent);
        for key in self.facts.keys().chain(found.keys()) {
            let (asked, is) = (self.facts.get(key), found.get(key));
            let is_alternative = self.alternatives.get(key).is_some_and(|other| other.as_ref() == is);
            if asked != is && !is_alternative && !self.may_change_by_itself(key, is, intent) {
                return Some(format!(
                    "the {} of {} is {is:?}, but the commands have asked for {asked:?}",
                    key.1, key.0
                ));
            }
        }
        None
    }

    /// Decides what was left open. Call it only while there is no [`Self::difference`].
    pub(crate) fn settle(&mut self, intent: &Intent) {
        self.facts = facts_of(intent);
        self.alternatives.clear();
        self.unknown.clear();
    }

    /// A rotation may be rolled back, and a secret follows its source.
    fn may_change_by_itself(&self, key: &Key, found: Option<&String>, intent: &Intent) -> bool {
        if self.unknown.contains(&key.0) {
            return true;
        }
        let name = key.0.strip_prefix("secret ").filter(|_| key.1 == VALUE);
        let Some(secret) = name.and_then(|name| intent.view.secret_named(name)) else { return false };
        if secret.schedule.is_some() && found.is_some() && found.map(String::as_str) == intent.offered(&secret.name) {
            return true;
        }
        let Some(rotation) = intent.view.rotation_of_secret(&secret.id) else { return false };
        // A rollback ends as failed if the previous value fails, too.
        let is_undone =
            matches!(rotation.phase(), RotationPhase::RollingBack | RotationPhase::RolledBack | RotationPhase::Failed);
        let was_asked_for = self.facts.get(key) == value(intent, secret, rotation.to).as_ref();
        is_undone && was_asked_for && secret.current == rotation.from
    }

    fn set(&mut self, object: &str, property: &str, value: Option<String>) {
        match value {
            Some(value) => self.facts.insert(key(object, property), value),
            None => self.facts.remove(&key(object, property)),
        };
    }

    fn remove(&mut self, object: &str) {
        self.facts.retain(|key, _| key.0 != object);
    }

    fn offer(&mut self, step: &Step, name: &str, before: &Intent) {
        let secret = before.view.secret_named(name);
        let value = match step.offer(name) {
            _ if is_login(name) => {
                let newest = secret.and_then(|secret| secret.versions.last()).map_or(0, |version| version.number);
                Some(format!("v{}", newest + 1))
            }
            Offer::Text(text) => Some(text.clone()),
            Offer::SameAsVersion(number) => secret.and_then(|secret| value(before, secret, *number)),
            Offer::Login => None,
        };
        self.given_by_hand.extend(value.clone());
        self.set_value(name, value);
    }

    fn set_value(&mut self, name: &str, value: Option<String>) {
        let object = secret_object(name);
        self.facts.entry(key(&object, "keep")).or_insert_with(|| DEFAULT_KEEP.to_owned());
        self.set(&object, VALUE, value);
    }

    /// A file that has not changed since its last import undoes no rotation. Returns whether the outcome is certain.
    fn import(&mut self, step: &Step, name: &str, exit_code: i32, before: &Intent) -> bool {
        let Offer::Text(text) = step.offer(name) else { panic!("a file has a text") };
        let secret = before.view.secret_named(name);
        let last = self.imported.remove(name).filter(|_| secret.is_some());
        let is_certain = match secret {
            Some(secret) if secret.versions.iter().any(|version| before.text(version) == text) => {
                // A value that was also given by hand, or revoked, may count as that of an unchanged file.
                last.is_some() && secret.current != 0 && !self.given_by_hand.contains(text)
            }
            _ => true,
        };
        if last.as_ref() != Some(text) {
            self.set_value(name, Some(text.clone()));
        }
        if is_certain && exit_code == 0 {
            self.imported.insert(name.to_owned(), text.clone());
        }
        is_certain
    }

    fn revoke(&mut self, name: &str, version: Option<u32>, before: &Intent) {
        let current = before.view.secret_named(name).map(|secret| secret.current);
        if version.is_none() || version == current {
            self.set(&secret_object(name), VALUE, None);
        }
        if version.is_none() {
            for facts in self.previous.values_mut().chain([&mut self.facts]) {
                facts.retain(|key, value| !is_grant_of(key, value, name));
            }
        }
    }

    fn roll_back(&mut self, service: &str, before: &Intent) {
        let object = service_object(service);
        let stored = before.view.service_named(service).and_then(|service| service.previous_spec.as_ref());
        if let Some(previous) = self.previous.remove(&object).or_else(|| stored.map(facts_of_service)) {
            self.remove(&object);
            self.facts.extend(previous);
        }
    }

    fn remember_previous(&mut self, step: &Step, earlier: &Facts, is_certain: bool) {
        let of = |facts: &Facts, object: &str| -> Facts {
            facts.clone().into_iter().filter(|(key, _)| key.0 == object).collect()
        };
        let is_rollback = step.effects.iter().any(|effect| matches!(effect, Effect::RollBack(_)));
        for name in step.names.iter().filter(|_| !step.effects.is_empty()) {
            let object = service_object(name);
            let (was, is) = (of(earlier, &object), of(&self.facts, &object));
            if is_certain && !is_rollback && !was.is_empty() && !is.is_empty() && was != is {
                self.previous.insert(object, was);
            } else {
                self.previous.remove(&object);
            }
        }
    }

    fn restore(&mut self) {
        let Some(backup) = self.backup.take() else { return };
        *self = Self { backup: Some(backup.clone()), ..*backup };
        // A login that has stopped working since the backup is replaced.
        let logins = self.facts.keys().map(|key| &key.0).filter(|object| is_login(object));
        self.unknown.extend(logins.cloned());
    }
}

pub(crate) fn secret_object(name: &str) -> String {
    format!("secret {name}")
}

pub(crate) fn service_object(name: &str) -> String {
    format!("service {name}")
}

fn key(object: &str, property: &str) -> Key {
    (object.to_owned(), property.to_owned())
}

fn text(grant: &Granted) -> String {
    let Granted { secret, pinned, on_change, is_for_group, .. } = grant;
    format!("{secret}@{pinned}, on-change={on_change}{}", if *is_for_group { ", mode=0440" } else { "" })
}

fn is_grant_of(key: &Key, value: &str, secret: &str) -> bool {
    key.1.starts_with(GRANT) && value.starts_with(&format!("{secret}@"))
}

/// The managers choose the text of a login, so its number stands for it.
fn value(intent: &Intent, secret: &Secret, number: u32) -> Option<String> {
    let version = secret.version(number)?;
    Some(if is_login(&secret.name) { format!("v{number}") } else { intent.text(version).to_owned() })
}

/// The same facts as the cluster has them.
fn facts_of(intent: &Intent) -> Facts {
    let view = &intent.view;
    let mut facts = Facts::new();
    for secret in view.secrets.values() {
        let object = secret_object(&secret.name);
        facts.insert(key(&object, "keep"), secret.keep_versions.to_string());
        if secret.current_version().is_some_and(is_stored) {
            facts.insert(key(&object, VALUE), value(intent, secret, secret.current).unwrap());
        }
        if secret.lease_ms > 0 {
            facts.insert(key(&object, "lease"), format!("{}s", secret.lease_ms / 1000));
        }
        if let Some(hook) = &secret.retire_hook {
            facts.insert(key(&object, "retire hook"), hook.name.clone());
        }
    }
    for (_, spec) in intent.specs().filter(|(_, spec)| !spec.one_off) {
        facts.extend(facts_of_service(spec));
    }
    for operator in view.operators.values() {
        facts.insert(key(&format!("operator {}", operator.name), "team"), operator.team.clone());
    }
    for team in view.teams.iter().flat_map(|all| &all.teams) {
        for pattern in &team.patterns {
            facts.insert(key(&format!("team {}", team.name), pattern), "owned".to_owned());
        }
    }
    for node in view.nodes.values().filter(|node| !node.runner) {
        let availability = format!("{:?}", node.availability()).to_lowercase();
        facts.insert(key(&format!("node {}", node.hostname), "availability"), availability);
    }
    facts
}

fn facts_of_service(spec: &ServiceSpec) -> Facts {
    let object = service_object(&spec.name);
    let mut facts = Facts::from([(key(&object, "replicas"), spec.replicas.to_string())]);
    if is_told_to_fail(spec) {
        facts.insert(key(&object, "FAIL"), BAD.to_owned());
    }
    for grant in &spec.grants {
        let on_change = match grant.on_change() {
            OnChange::Swap => "swap",
            OnChange::Restart => "restart",
            OnChange::Signal => "signal:HUP",
            OnChange::Auto | OnChange::Unspecified => "auto",
        };
        let (secret, target) = (grant.secret_name.clone(), grant.target.trim_start_matches('/').to_owned());
        let granted = Granted { secret, target, pinned: grant.pinned, on_change, is_for_group: grant.mode == 0o440 };
        facts.insert(key(&object, &format!("{GRANT}{}", granted.target)), text(&granted));
    }
    facts
}
