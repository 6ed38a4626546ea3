//! What the users have asked for: secrets, grants, teams and people, with the values that the steps have typed. From
//! this follows what the machines should have. The objects come from the leader, and the check `obeyed` compares them
//! with the test's own model after every step. The cluster's file records and receipts are never read here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use wardroom_api::v1::{
    AuditRecord, Executor, Grant, Kind, ListRequest, OperatorRole, Role, RotationPhase, Secret, Service, ServiceSpec,
    Team, Version, VersionState, object,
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
    /// The keys and logins, by the ids of their versions. An entry stays when its secret is removed.
    pub credentials: BTreeMap<String, Credential>,
    /// The values that more than one secret has had.
    shared: BTreeSet<String>,
    /// Whether the database or the provider has been down.
    has_had_outage: bool,
    /// The ids of the versions whose withdrawal an admin has written off.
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
    /// Records a step whose command has ended.
    pub(crate) fn record_step(&mut self, step: &Step, exit_code: i32) {
        self.offers.extend(step.offers.iter().cloned());
        if step.is_restore() {
            // The restored cluster does not know the credentials that were created after the backup.
            self.credentials.clear();
        }
        if let [Effect::WriteOff(name)] = &step.effects[..]
            && exit_code == 0
            && self.has_had_outage
        {
            self.write_off_old_versions(name);
        }
    }

    fn write_off_old_versions(&mut self, name: &str) {
        let current = self.view.secret_named(name).map(|secret| secret.current);
        for (id, credential) in &mut self.credentials {
            if credential.secret == name && Some(credential.number) != current {
                credential.is_managed = false;
                self.written_off.insert(id.clone());
            }
        }
    }

    /// Reads the cluster's objects from `n1`. If `n1` is unreachable, the intent stays as it was.
    pub(crate) fn refresh(&mut self, lab: &Lab) {
        self.has_had_outage |= lab.servers.is_database_down() || lab.servers.is_provider_down();
        let view = if self.accepts_commands(&faults(lab).into_keys().collect()) { snapshot(lab) } else { None };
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

    /// Whether a majority of the managers works while the machines in `faulty` have a fault.
    pub(crate) fn has_quorum(&self, faulty: &BTreeSet<&str>) -> bool {
        let managers = self.view.nodes.values().filter(|node| node.role() == Role::Manager);
        let (down, up): (Vec<_>, Vec<_>) = managers.partition(|node| faulty.contains(node.hostname.as_str()));
        down.is_empty() || up.len() > down.len()
    }

    /// Whether commands can succeed while these machines have a fault.
    pub(crate) fn accepts_commands(&self, faulty: &BTreeSet<&str>) -> bool {
        !faulty.contains("n1") && self.has_quorum(faulty)
    }

    /// Records the text of a version, and the credential that it contains.
    fn learn(&mut self, lab: &Lab, secret: &Secret, version: &Version) {
        let is_new = !self.texts.contains_key(&version.id);
        let is_current = version.number == secret.current;
        if is_new || (is_current && self.text(version).is_empty()) {
            let text = self.find_text(lab, secret, version);
            self.texts.insert(version.id.clone(), text.unwrap_or_default());
        }

        let Some(marker) = self.marker(version).map(str::to_owned) else { return };
        if self.credentials.values().any(|other| other.marker == marker && other.secret != secret.name) {
            self.shared.insert(marker.clone());
        }
        let was_managed = self.credentials.get(&version.id).is_some_and(|credential| credential.is_managed);
        let is_managed = if is_login(&secret.name) {
            !self.written_off.contains(&version.id)
        } else {
            secret.retire_hook.is_some() && (was_managed || is_new || is_current)
        };
        // A removed secret with the same name may have had a version with the same number.
        self.credentials.retain(|_, existing| existing.secret != secret.name || existing.number != version.number);
        let credential = Credential { secret: secret.name.clone(), number: version.number, marker, is_managed };
        self.credentials.insert(version.id.clone(), credential);
    }

    /// The text of a new version: what a step has last offered for its secret, or the login that the managers created.
    fn find_text(&self, lab: &Lab, secret: &Secret, version: &Version) -> Option<String> {
        let offer = &self.offers[&secret.name];
        if is_login(&secret.name) {
            return fetch_login(lab, secret, version);
        }
        match offer {
            Offer::Text(text) => Some(text.clone()),
            Offer::SameAsVersion(number) => Some(self.text(secret.version(*number)?).to_owned()),
            Offer::Login => None,
        }
    }

    pub(crate) fn credential(&self, secret: &str, number: u32) -> Option<&Credential> {
        self.credentials.values().find(|credential| credential.secret == secret && credential.number == number)
    }

    /// The markers of all values that a secret has had.
    pub(crate) fn markers_of<'a>(&'a self, secret: &'a str) -> impl Iterator<Item = &'a str> {
        let credentials = self.credentials.values().filter(move |credential| credential.secret == secret);
        credentials.map(|credential| credential.marker.as_str())
    }

    pub(crate) fn is_shared(&self, marker: &str) -> bool {
        self.shared.contains(marker)
    }

    /// The text that a step has last offered for a secret.
    pub(crate) fn offered(&self, secret: &str) -> Option<&str> {
        if let Some(Offer::Text(text)) = self.offers.get(secret) { Some(text) } else { None }
    }

    pub(crate) fn text(&self, version: &Version) -> &str {
        &self.texts[&version.id]
    }

    /// The unique text by which the version's value is recognized in a file. Configs have none.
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
        let number = if grant.pinned == 0 { secret.current } else { grant.pinned };
        let version = secret.version(number)?;
        is_stored(version).then_some(version)
    }

    /// The target whose value the template of this grant inserts.
    pub(crate) fn input(&self, grant: &Grant) -> Option<&str> {
        self.text(self.version(grant)?).split('"').nth(1)
    }

    /// What the file of a grant should contain. `None` if its value, or the input of its template, is missing.
    pub(crate) fn content(&self, spec: &ServiceSpec, grant: &Grant) -> Option<String> {
        let text = self.text(self.version(grant)?);
        let Some(input) = self.input(grant) else { return Some(text.to_owned()) };
        let input_grant = spec.grants.iter().find(|other| other.target == input)?;
        let inserted = self.text(self.version(input_grant)?);
        Some(text.replace(&format!("{{{{secret \"{input}\"}}}}"), inserted))
    }

    /// The files that each task of a service should have, by target.
    pub(crate) fn files(&self, spec: &ServiceSpec) -> BTreeMap<String, String> {
        spec.grants.iter().filter_map(|grant| Some((target(grant), self.content(spec, grant)?))).collect()
    }

    /// Every content that a file with this marker can have: the value, or any template with any value inserted.
    pub(crate) fn contents_with(&self, marker: &str) -> Vec<String> {
        let mut contents = BTreeSet::new();
        for text in self.texts.values() {
            match text.split_once("/{{") {
                Some((head, _)) => contents.extend(self.texts.values().map(|inserted| format!("{head}/{inserted}"))),
                None => contents.extend([text.clone()]),
            }
        }
        contents.into_iter().filter(|content| content.contains(marker) && !content.contains("{{")).collect()
    }

    /// Whether the service has a grant whose file cannot be created, because a value is missing.
    pub(crate) fn is_impossible(&self, spec: &ServiceSpec) -> bool {
        spec.grants.iter().any(|grant| self.content(spec, grant).is_none())
    }

    /// Whether the users have asked for a program that exits as soon as it starts.
    pub(crate) fn fails(&self, spec: &ServiceSpec) -> bool {
        let has_program = matches!(spec.executor(), Executor::Process | Executor::Container) || spec.one_off;
        has_program && (is_set_to_fail(spec) || self.files(spec).values().any(|text| text.contains(BAD)))
    }

    /// The ids of the secrets with a rotation that has not ended.
    pub(crate) fn rotating(&self) -> BTreeSet<&str> {
        let active_phases = [RotationPhase::Rolling, RotationPhase::Verifying, RotationPhase::RollingBack];
        let running = self.view.rotations.values().filter(|rotation| active_phases.contains(&rotation.phase()));
        running.map(|rotation| rotation.secret_id.as_str()).collect()
    }

    /// The members and runners who can get the value of a version. A member can if the member's team owns the secret,
    /// or a service that is granted this version.
    pub(crate) fn readers(&self, secret: &Secret, version: &Version) -> Vec<&str> {
        if !is_stored(version) {
            return Vec::new();
        }
        let services = self.specs().filter(|(_, spec)| self.is_granted(spec, version)).map(|(_, spec)| &spec.name);
        let objects_with_value: Vec<&String> = services.chain([&secret.name]).collect();

        let mut readers = Vec::new();
        for operator in self.view.operators.values() {
            let can_read = match operator.role() {
                OperatorRole::Runner => operator.secrets.iter().any(|pattern| matches(pattern, &secret.name)),
                _ => objects_with_value.iter().any(|name| self.team_owns(&operator.team, name)),
            };
            if can_read {
                readers.push(operator.name.as_str());
            }
        }
        readers
    }

    fn is_granted(&self, spec: &ServiceSpec, version: &Version) -> bool {
        spec.grants.iter().filter_map(|grant| self.version(grant)).any(|granted| granted.id == version.id)
    }

    fn team_owns(&self, team_name: &str, object_name: &str) -> bool {
        let mut teams = self.teams().iter().filter(|team| team.name == team_name);
        teams.any(|team| team.patterns.iter().any(|pattern| matches(pattern, object_name)))
    }

    pub(crate) fn teams(&self) -> &[Team] {
        match &self.view.teams {
            Some(list) => &list.teams,
            None => &[],
        }
    }
}

/// The path of a grant's file in the directory of its task.
pub(crate) fn target(grant: &Grant) -> String {
    if grant.target.starts_with('/') { format!("{ABSOLUTE}{}", grant.target) } else { grant.target.clone() }
}

pub(crate) fn is_stored(version: &Version) -> bool {
    !matches!(version.state(), VersionState::Revoked | VersionState::Destroyed)
}

/// Whether the service sets the variable that makes the lab's program exit.
pub(crate) fn is_set_to_fail(spec: &ServiceSpec) -> bool {
    spec.run.as_ref().is_some_and(|run| run.env.contains(&format!("FAIL={BAD}")))
}

/// Returns the URL of a database login. The managers choose its password, so the test has to get it as a user would.
fn fetch_login(lab: &Lab, secret: &Secret, version: &Version) -> Option<String> {
    if !is_stored(version) {
        return None;
    }
    let output = lab.run(&format!("print_value {} {}", secret.name, version.number));
    let url = output.text.lines().find(|line| line.starts_with("postgresql://"))?;
    lab.servers.add_login(url);
    Some(url.to_owned())
}

/// The audit records after this sequence number, oldest first.
pub(crate) fn audit_records(lab: &Lab, after_sequence: u64) -> Vec<AuditRecord> {
    let request = ListRequest { kind: Kind::Audit.into(), after_sequence, ..ListRequest::default() };
    let response = block_on_request(async { Client::unix(lab.disks.join("n1/socket")).call(request).await.ok() });
    let Some(response) = response else { return Vec::new() };
    let mut records = Vec::new();
    for object in response.objects {
        if let Some(object::Kind::Audit(record)) = object.kind {
            records.push(record);
        }
    }
    records.sort_by_key(|record| record.sequence);
    records
}

/// Waits for the result of a request. Returns `None` after ten seconds.
fn block_on_request<T>(request: impl Future<Output = Option<T>>) -> Option<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(Duration::from_secs(10), request).await }).ok()?
}

fn snapshot(lab: &Lab) -> Option<ClusterView> {
    let first_message = async {
        let mut feed = WatchFeed::new(Client::unix(lab.disks.join("n1/socket")), KINDS);
        loop {
            match feed.next_event().await {
                FeedEvent::Connected => {}
                FeedEvent::Message(message) => return Some(message),
                FeedEvent::Lost(_) => return None,
            }
        }
    };
    let mut view = ClusterView::default();
    view.apply_owned(block_on_request(first_message)?);
    Some(view)
}
