//! The test's own record of what the accepted commands have asked for. It starts from the empty lab, and changes only
//! by the [`Effect`]s of steps. Where an exit code leaves open whether a change was made, it allows both outcomes
//! until it has seen one.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{OnChange, RotationPhase, Secret, ServiceSpec};

use crate::intent::{Intent, is_set_to_fail, is_stored};
use crate::step::{Effect, Granted, Offer, Step};
use crate::values::{BAD, is_login};

/// The value of each property that is set.
type Settings = BTreeMap<Key, String>;

/// A property of an object, such as `replicas` of `service web`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    object: String,
    property: String,
}

const VALUE: &str = "value";
const GRANT: &str = "grant at ";
const DEFAULT_KEEP: &str = "5";

#[derive(Clone, Default)]
pub(crate) struct Model {
    settings: Settings,
    /// The settings from before a step whose outcome is uncertain. They are accepted as well.
    alternatives: BTreeMap<Key, Option<String>>,
    /// Objects whose next state no command decides.
    unknown: BTreeSet<String>,
    /// The settings of each service before its last update, if that update has certainly changed them.
    previous: BTreeMap<String, Settings>,
    /// What the file of each secret had at its last import, if that has certainly succeeded.
    imported: BTreeMap<String, String>,
    /// The values that rotations and rollbacks have offered.
    manual_values: BTreeSet<String>,
    backup: Option<Box<Model>>,
}

impl Model {
    pub(crate) fn of_new_lab(intent: &Intent) -> Self {
        Self { settings: cluster_settings_of(intent), ..Self::default() }
    }

    /// Applies the effects of a step. `before` is used only to look up versions and previous specs.
    pub(crate) fn apply(&mut self, step: &Step, exit_code: i32, before: &Intent) {
        let earlier = self.settings.clone();
        let mut is_certain = exit_code == 0;
        for effect in &step.effects {
            match effect {
                Effect::Value(name) => self.offer(step, name, before),
                Effect::ValueFromFile(name) => is_certain &= self.import(step, name, exit_code, before),
                Effect::CancelledValue(name) if exit_code != 0 => self.offer(step, name, before),
                Effect::Set(object, property, value) => self.set(object, property, value.clone()),
                Effect::Remove(object) => self.remove(object),
                Effect::Grant(service, grant) => {
                    let key = key(&service_object(service), &format!("{GRANT}{}", grant.target));
                    self.settings.insert(key, grant_text(grant));
                }
                Effect::Ungrant(service, name) => {
                    let object = service_object(service);
                    self.settings.retain(|key, value| key.object != object || !is_grant_of(key, value, name));
                }
                Effect::RollBack(service) => self.roll_back(service, before),
                Effect::Revoke(name, version) => self.revoke(name, *version, before),
                Effect::Unknown(object) => drop(self.unknown.insert(object.clone())),
                Effect::Backup => {
                    self.backup = None;
                    if exit_code == 0 {
                        self.backup = Some(Box::new(self.clone()));
                    }
                }
                Effect::Restore => self.restore(),
                Effect::CancelledValue(_) | Effect::Restart(_) | Effect::WriteOff(_) | Effect::RestoreDatabase(_) => {}
            }
        }
        if !is_certain {
            for key in earlier.keys().chain(self.settings.keys()) {
                self.alternatives.insert(key.clone(), earlier.get(key).cloned());
            }
        }
        self.remember_previous(step, &earlier, is_certain);
    }

    /// Describes the first setting in which the cluster differs from what the commands have asked for.
    pub(crate) fn difference(&self, intent: &Intent) -> Option<String> {
        let cluster_settings = cluster_settings_of(intent);
        for key in self.settings.keys().chain(cluster_settings.keys()) {
            let expected = self.settings.get(key);
            let actual = cluster_settings.get(key);
            let is_alternative = self.alternatives.get(key).is_some_and(|other| other.as_ref() == actual);
            if expected != actual && !is_alternative && !self.may_change_by_itself(key, actual, intent) {
                let Key { object, property } = key;
                return Some(format!(
                    "the {property} of {object} is {actual:?}, but the commands have asked for {expected:?}"
                ));
            }
        }
        None
    }

    /// Resolves all uncertain outcomes by adopting the cluster's settings. Call it only while there is no
    /// [`Self::difference`].
    pub(crate) fn settle(&mut self, intent: &Intent) {
        self.settings = cluster_settings_of(intent);
        self.alternatives.clear();
        self.unknown.clear();
    }

    /// Whether a setting can have become `actual` without a command: its object is unpredictable, a secret has followed
    /// its source, or a rotation was rolled back.
    fn may_change_by_itself(&self, key: &Key, actual: Option<&String>, intent: &Intent) -> bool {
        if self.unknown.contains(&key.object) {
            return true;
        }
        if key.property != VALUE {
            return false;
        }
        let Some(name) = key.object.strip_prefix("secret ") else { return false };
        let Some(secret) = intent.view.secret_named(name) else { return false };

        let is_last_offer = actual.is_some_and(|actual| intent.offered(&secret.name) == Some(actual.as_str()));
        if secret.schedule.is_some() && is_last_offer {
            return true;
        }

        let Some(rotation) = intent.view.rotation_of_secret(&secret.id) else { return false };
        // A rollback ends as failed if the previous value fails, too.
        let is_undone =
            matches!(rotation.phase(), RotationPhase::RollingBack | RotationPhase::RolledBack | RotationPhase::Failed);
        let was_asked_for = self.settings.get(key) == value(intent, secret, rotation.to).as_ref();
        is_undone && was_asked_for && secret.current == rotation.from
    }

    fn set(&mut self, object: &str, property: &str, value: Option<String>) {
        match value {
            Some(value) => self.settings.insert(key(object, property), value),
            None => self.settings.remove(&key(object, property)),
        };
    }

    fn remove(&mut self, object: &str) {
        self.settings.retain(|key, _| key.object != object);
    }

    /// Gives a secret the value that the step has offered for it.
    fn offer(&mut self, step: &Step, name: &str, before: &Intent) {
        let secret = before.view.secret_named(name);
        let offer = step.offer(name);
        let value = if is_login(name) {
            let newest = secret.and_then(|secret| secret.versions.last());
            Some(format!("v{}", newest.map_or(0, |version| version.number) + 1))
        } else {
            match offer {
                Offer::Text(text) => Some(text.clone()),
                Offer::SameAsVersion(number) => secret.and_then(|secret| value(before, secret, *number)),
                Offer::Login => None,
            }
        };
        if let Some(value) = &value {
            self.manual_values.insert(value.clone());
        }
        self.set_value(name, value);
    }

    fn set_value(&mut self, name: &str, value: Option<String>) {
        let object = secret_object(name);
        self.settings.entry(key(&object, "keep")).or_insert_with(|| DEFAULT_KEEP.to_owned());
        self.set(&object, VALUE, value);
    }

    /// Gives a secret the value in a file, unless the file has not changed since its last import, so that it undoes no
    /// rotation. Returns whether the outcome is certain.
    fn import(&mut self, step: &Step, name: &str, exit_code: i32, before: &Intent) -> bool {
        let Offer::Text(text) = step.offer(name) else { panic!("a file has a text") };
        let secret = before.view.secret_named(name);
        let last_import = self.imported.remove(name);
        let last = if secret.is_some() { last_import } else { None };
        let is_certain = match secret {
            Some(secret) if secret.versions.iter().any(|version| before.text(version) == text) => {
                // A value that was also given by hand, or revoked, may count as that of an unchanged file.
                last.is_some() && secret.current != 0 && !self.manual_values.contains(text)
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
            for settings in self.previous.values_mut().chain([&mut self.settings]) {
                settings.retain(|key, value| !is_grant_of(key, value, name));
            }
        }
    }

    fn roll_back(&mut self, service: &str, before: &Intent) {
        let object = service_object(service);
        let previous = if let Some(previous) = self.previous.remove(&object) {
            previous
        } else if let Some(service) = before.view.service_named(service)
            && let Some(spec) = &service.previous_spec
        {
            settings_of_service(spec)
        } else {
            return;
        };
        self.remove(&object);
        self.settings.extend(previous);
    }

    /// Records the settings to which a rollback would return each service that the step names.
    fn remember_previous(&mut self, step: &Step, earlier: &Settings, is_certain: bool) {
        if step.effects.is_empty() {
            return;
        }
        let is_rollback = step.effects.iter().any(|effect| matches!(effect, Effect::RollBack(_)));
        for name in &step.names {
            let object = service_object(name);
            let old = settings_of_object(earlier, &object);
            let new = settings_of_object(&self.settings, &object);
            let is_update = !old.is_empty() && !new.is_empty() && old != new;
            if is_certain && is_update && !is_rollback {
                self.previous.insert(object, old);
            } else {
                self.previous.remove(&object);
            }
        }
    }

    fn restore(&mut self) {
        let Some(backup) = self.backup.take() else { return };
        *self = Self { backup: Some(backup.clone()), ..*backup };
        // A login that has stopped working since the backup is replaced.
        let logins = self.settings.keys().map(|key| &key.object).filter(|object| is_login(object));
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
    Key { object: object.to_owned(), property: property.to_owned() }
}

fn settings_of_object(settings: &Settings, object: &str) -> Settings {
    settings.clone().into_iter().filter(|(key, _)| key.object == object).collect()
}

fn grant_text(grant: &Granted) -> String {
    let Granted { secret, pinned, on_change, is_for_group, .. } = grant;
    format!("{secret}@{pinned}, on-change={on_change}{}", if *is_for_group { ", mode=0440" } else { "" })
}

fn is_grant_of(key: &Key, value: &str, secret: &str) -> bool {
    key.property.starts_with(GRANT) && value.starts_with(&format!("{secret}@"))
}

/// The text that stands for a version in the model: its value, or for a login its number, because the managers choose
/// the password.
fn value(intent: &Intent, secret: &Secret, number: u32) -> Option<String> {
    let version = secret.version(number)?;
    Some(if is_login(&secret.name) { format!("v{number}") } else { intent.text(version).to_owned() })
}

/// The settings that the cluster really has, in the model's form.
fn cluster_settings_of(intent: &Intent) -> Settings {
    let view = &intent.view;
    let mut settings = Settings::new();
    for secret in view.secrets.values() {
        let object = secret_object(&secret.name);
        settings.insert(key(&object, "keep"), secret.keep_versions.to_string());
        if secret.current_version().is_some_and(is_stored) {
            settings.insert(key(&object, VALUE), value(intent, secret, secret.current).unwrap());
        }
        if secret.lease_ms > 0 {
            settings.insert(key(&object, "lease"), format!("{}s", secret.lease_ms / 1000));
        }
        if let Some(hook) = &secret.retire_hook {
            settings.insert(key(&object, "retire hook"), hook.name.clone());
        }
    }
    for (_, spec) in intent.specs().filter(|(_, spec)| !spec.one_off) {
        settings.extend(settings_of_service(spec));
    }
    for operator in view.operators.values() {
        settings.insert(key(&format!("operator {}", operator.name), "team"), operator.team.clone());
    }
    for team in intent.teams() {
        for pattern in &team.patterns {
            settings.insert(key(&format!("team {}", team.name), pattern), "owned".to_owned());
        }
    }
    for node in view.nodes.values().filter(|node| !node.runner) {
        let availability = format!("{:?}", node.availability()).to_lowercase();
        settings.insert(key(&format!("node {}", node.hostname), "availability"), availability);
    }
    settings
}

fn settings_of_service(spec: &ServiceSpec) -> Settings {
    let object = service_object(&spec.name);
    let mut settings = Settings::from([(key(&object, "replicas"), spec.replicas.to_string())]);
    if is_set_to_fail(spec) {
        settings.insert(key(&object, "FAIL"), BAD.to_owned());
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
        settings.insert(key(&object, &format!("{GRANT}{}", granted.target)), grant_text(&granted));
    }
    settings
}
