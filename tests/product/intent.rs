//! What the users have asked for: secrets, grants, teams and people, with the values that the steps have typed. From
//! this follows what the machines should have. The objects come from the leader, and the check `obeyed` compares them
//! with the test's own model after every step. The cluster's holdings and receipts are never read here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use wardroom_api::v1::{
    AuditRecord, Executor, Grant, Kind, ListRequest, OperatorRole, Role, RotationPhase, Secret, Service, ServiceSpec,
    Version, VersionState, object,
};
use wardroom_api::{Client, ClusterView, FeedEvent, WatchFeed};

use crate::lab::Lab;
use crate::machines::{ABSOLUTE, faults};
use crate::step::{Effect, Offer, Step, matches};
use crate::values::{BAD, is_login, markers};

const KINDS: &[Kind] =
    &[Kind::Node, Kind::Secret, Kind::Service, Kind::Task, Kind::Rotation, Kind::Operator, Kind::Teams];

#[derive(Clone, Default)]
pub(crate) struct Intent {
    pub view: ClusterView,
    /// The text of each version that was ever seen, by its id. It is empty for a login that the test could not fetch.
    texts: BTreeMap<String, String>,
    /// The latest offer for each secret, by its name.
    offers: BTreeMap<String, Offer>,
    /// The keys and logins, by the ids of their versions. They stay when their secret is removed.
    pub credentials: BTreeMap<String, Credential>,
    /// Whether the database or the provider has been down.
    has_had_outage: bool,
    /// The versions whose steps an admin has given up.
    written_off: BTreeSet<String>,
    /// False if `n1` did not answer, so that the view is an earlier one.
    pub is_current: bool,
}

#[derive(Clone)]
pub(crate) struct Credential {
    pub secret: String,
    pub number: u32,
    pub marker: String,
    /// Whether wardroom has to make it stop working: it is a login, or was current while its secret had a retire hook.
    pub is_managed: bool,
}

impl fmt::Display for Credential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} v{} ({})", self.secret, self.number, self.marker)
    }
}

impl Intent {
    /// Notes a step whose command has ended.
    pub(crate) fn take_step(&mut self, step: &Step, exit_code: i32) {
        self.offers.extend(step.offers.iter().cloned());
        if step.is_restore() {
            // The backup knows nothing of what came after it.
            self.credentials.clear();
        }
        if let ([Effect::WriteOff(name)], 0, true) = (&step.effects[..], exit_code, self.has_had_outage) {
            let current = self.view.secret_named(name).map(|secret| secret.current);
            for (id, credential) in &mut self.credentials {
                if credential.secret == *name && Some(credential.number) != current {
                    credential.is_managed = false;
                    self.written_off.insert(id.clone());
                }
            }
        }
    }

    /// Asks `n1`. If it does not answer, the intent stays as it was.
    pub(crate) fn refresh(&mut self, lab: &Lab) {
        self.has_had_outage |= lab.servers.is_database_down() || lab.servers.is_provider_down();
        let view = if self.can_ask(&faults(lab).into_keys().collect()) { snapshot(lab) } else { None };
        self.is_current = view.is_some();
        if let Some(view) = view {
            self.view = view;
            for secret in self.view.secrets.clone().values() {
                for version in &secret.versions {
                    self.learn(lab, secret, version);
                }
            }
        }
        lab.servers.open_sessions();
    }

    /// Whether most managers work while these machines have a fault.
    pub(crate) fn has_quorum(&self, faulty: &BTreeSet<&str>) -> bool {
        let managers = self.view.nodes.values().filter(|node| node.role() == Role::Manager);
        let (down, up): (Vec<_>, Vec<_>) = managers.partition(|node| faulty.contains(node.hostname.as_str()));
        down.is_empty() || up.len() > down.len()
    }

    /// Whether commands can succeed while these machines have a fault.
    pub(crate) fn can_ask(&self, faulty: &BTreeSet<&str>) -> bool {
        !faulty.contains("n1") && self.has_quorum(faulty)
    }

    fn learn(&mut self, lab: &Lab, secret: &Secret, version: &Version) {
        let is_new = !self.texts.contains_key(&version.id);
        let is_current = version.number == secret.current;
        if is_new || (is_current && self.text(version).is_empty()) {
            let text = match &self.offers[&secret.name] {
                _ if is_login(&secret.name) => fetch_login(lab, secret, version),
                Offer::Text(text) => Some(text.clone()),
                Offer::SameAsVersion(number) => secret.version(*number).map(|it| self.text(it).to_owned()),
                Offer::Login => None,
            };
            self.texts.insert(version.id.clone(), text.unwrap_or_default());
        }
        let Some(marker) = self.marker(version).map(str::to_owned) else { return };
        let was_managed = self.credentials.get(&version.id).is_some_and(|known| known.is_managed);
        let is_managed = if is_login(&secret.name) {
            !self.written_off.contains(&version.id)
        } else {
            secret.retire_hook.is_some() && (was_managed || is_new || is_current)
        };
        // The name may have belonged to another secret.
        self.credentials.retain(|_, known| known.secret != secret.name || known.number != version.number);
        let credential = Credential { secret: secret.name.clone(), number: version.number, marker, is_managed };
        self.credentials.insert(version.id.clone(), credential);
    }

    pub(crate) fn credential(&self, secret: &str, number: u32) -> Option<&Credential> {
        self.credentials.values().find(|credential| credential.secret == secret && credential.number == number)
    }

    /// The text that a step has last offered for a secret.
    pub(crate) fn offered(&self, secret: &str) -> Option<&str> {
        if let Some(Offer::Text(text)) = self.offers.get(secret) { Some(text) } else { None }
    }

    pub(crate) fn text(&self, version: &Version) -> &str {
        &self.texts[&version.id]
    }

    /// What identifies the value in a file. Configs have none.
    pub(crate) fn marker(&self, version: &Version) -> Option<&str> {
        markers(self.text(version)).next()
    }

    pub(crate) fn is_bad(&self, version: &Version) -> bool {
        self.text(version).contains(BAD)
    }

    /// Whether the managers store a version with this marker.
    pub(crate) fn stores(&self, marker: &str) -> bool {
        self.view.secrets.values().any(|secret| self.stored_markers(secret).any(|stored| stored == marker))
    }

    /// The markers of a secret's versions whose values the managers store.
    pub(crate) fn stored_markers<'a>(&'a self, secret: &'a Secret) -> impl Iterator<Item = &'a str> {
        secret.versions.iter().filter(|version| is_stored(version)).filter_map(|version| self.marker(version))
    }

    pub(crate) fn specs(&self) -> impl Iterator<Item = (&Service, &ServiceSpec)> {
        self.view.services.values().map(|service| (service, service.spec.as_ref().unwrap()))
    }

    /// The version that a grant stands for, if it has a value.
    pub(crate) fn version(&self, grant: &Grant) -> Option<&Version> {
        let secret = self.view.secrets.get(&grant.secret_id)?;
        secret.version(if grant.pinned == 0 { secret.current } else { grant.pinned }).filter(|it| is_stored(it))
    }

    /// The target whose value the template of this grant inserts.
    pub(crate) fn input(&self, grant: &Grant) -> Option<&str> {
        self.text(self.version(grant)?).split('"').nth(1)
    }

    /// What the file of a grant should contain. `None` if its value, or the input of its template, is missing.
    pub(crate) fn content(&self, spec: &ServiceSpec, grant: &Grant) -> Option<String> {
        let text = self.text(self.version(grant)?);
        let Some(input) = self.input(grant) else { return Some(text.to_owned()) };
        let inserted = self.text(self.version(spec.grants.iter().find(|it| it.target == input)?)?);
        Some(text.replace(&format!("{{{{secret \"{input}\"}}}}"), inserted))
    }

    /// The files that each task of a service should have, by target.
    pub(crate) fn files(&self, spec: &ServiceSpec) -> BTreeMap<String, String> {
        spec.grants.iter().filter_map(|grant| Some((target(grant), self.content(spec, grant)?))).collect()
    }

    /// All that a file with this marker may contain: a value, or any template with any value inserted.
    pub(crate) fn contents_with(&self, marker: &str) -> Vec<String> {
        let mut contents = BTreeSet::new();
        for text in self.texts.values() {
            match text.split_once("/{{") {
                Some((own, _)) => contents.extend(self.texts.values().map(|inserted| format!("{own}/{inserted}"))),
                None => contents.extend([text.clone()]),
            }
        }
        contents.into_iter().filter(|content| content.contains(marker) && !content.contains("{{")).collect()
    }

    /// Whether the users have asked for a file that cannot be made.
    pub(crate) fn is_impossible(&self, spec: &ServiceSpec) -> bool {
        spec.grants.iter().any(|grant| self.content(spec, grant).is_none())
    }

    /// Whether the users have asked for a program that exits as soon as it starts.
    pub(crate) fn fails(&self, spec: &ServiceSpec) -> bool {
        let has_program = matches!(spec.executor(), Executor::Process | Executor::Container) || spec.one_off;
        has_program && (is_told_to_fail(spec) || self.files(spec).values().any(|text| text.contains(BAD)))
    }

    /// The ids of the secrets with a rotation that has not ended.
    pub(crate) fn rotating(&self) -> BTreeSet<&str> {
        let runs = [RotationPhase::Rolling, RotationPhase::Verifying, RotationPhase::RollingBack];
        let running = self.view.rotations.values().filter(|rotation| runs.contains(&rotation.phase()));
        running.map(|rotation| rotation.secret_id.as_str()).collect()
    }

    /// The people and runners who can get the value of a version: it is their team's, or a service of theirs has it.
    pub(crate) fn readers(&self, secret: &Secret, version: &Version) -> Vec<&str> {
        let is_granted = |spec: &ServiceSpec| {
            spec.grants.iter().any(|grant| self.version(grant).is_some_and(|granted| granted.id == version.id))
        };
        let services = self.specs().filter(|(_, spec)| is_granted(spec)).map(|(_, spec)| &spec.name);
        let ways: Vec<&String> = services.chain([&secret.name]).collect();
        let teams = self.view.teams.iter().flat_map(|all| &all.teams);
        let mut readers = Vec::new();
        for operator in self.view.operators.values() {
            let can_read = match operator.role() {
                OperatorRole::Runner => operator.secrets.iter().any(|pattern| matches(pattern, &secret.name)),
                _ => teams
                    .clone()
                    .filter(|team| team.name == operator.team)
                    .flat_map(|team| &team.patterns)
                    .any(|pattern| ways.iter().any(|name| matches(pattern, name))),
            };
            if can_read && is_stored(version) {
                readers.push(operator.name.as_str());
            }
        }
        readers
    }
}

/// The path of a grant's file in the directory of its task.
pub(crate) fn target(grant: &Grant) -> String {
    if grant.target.starts_with('/') { format!("{ABSOLUTE}{}", grant.target) } else { grant.target.clone() }
}

pub(crate) fn is_stored(version: &Version) -> bool {
    !matches!(version.state(), VersionState::Revoked | VersionState::Destroyed)
}

pub(crate) fn is_told_to_fail(spec: &ServiceSpec) -> bool {
    spec.run.iter().flat_map(|run| &run.env).any(|variable| *variable == format!("FAIL={BAD}"))
}

/// The managers choose the password, so the test gets it as a user would.
fn fetch_login(lab: &Lab, secret: &Secret, version: &Version) -> Option<String> {
    if !is_stored(version) {
        return None;
    }
    let output = lab.run(&format!("print_value {} {}", secret.name, version.number));
    let url = output.text.lines().find(|line| line.starts_with("postgresql://"))?;
    lab.servers.add_login(url);
    Some(url.to_owned())
}

/// The records after this sequence number, oldest first.
pub(crate) fn audit_records(lab: &Lab, after_sequence: u64) -> Vec<AuditRecord> {
    let request = ListRequest { kind: Kind::Audit.into(), after_sequence, ..ListRequest::default() };
    let answer = ask(async { Client::unix(lab.disks.join("n1/socket")).call(request).await.ok() });
    let mut records = Vec::new();
    for object in answer.into_iter().flat_map(|answer| answer.objects) {
        if let Some(object::Kind::Audit(record)) = object.kind {
            records.push(record);
        }
    }
    records.sort_by_key(|record| record.sequence);
    records
}

fn ask<T>(question: impl Future<Output = Option<T>>) -> Option<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(Duration::from_secs(10), question).await }).ok()?
}

fn snapshot(lab: &Lab) -> Option<ClusterView> {
    let first_message = async {
        let mut feed = WatchFeed::new(Client::unix(lab.disks.join("n1/socket")), KINDS, false);
        loop {
            match feed.event().await {
                FeedEvent::Connected => {}
                FeedEvent::Message(message) => return Some(message),
                FeedEvent::Lost(_) => return None,
            }
        }
    };
    let mut view = ClusterView::default();
    view.take(ask(first_message)?);
    Some(view)
}
