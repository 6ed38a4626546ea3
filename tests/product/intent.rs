//! What the users have asked for: secrets, grants, teams and people, with the values that the steps have typed. From
//! this follows what the machines should have. The cluster's holdings and receipts are never read here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use wardroom_api::v1::{Grant, Kind, OperatorRole, RotationPhase, Secret, Service, ServiceSpec, Version, VersionState};
use wardroom_api::{Client, ClusterView, FeedEvent, WatchFeed};

use crate::lab::Lab;
use crate::machines::ABSOLUTE;
use crate::scenario::MARKER;
use crate::step::{Offer, matches};

const KINDS: &[Kind] =
    &[Kind::Node, Kind::Secret, Kind::Service, Kind::Task, Kind::Rotation, Kind::Operator, Kind::Teams];

#[derive(Clone, Default)]
pub(crate) struct Intent {
    pub view: ClusterView,
    /// The text of each version that was ever seen, by its id.
    texts: BTreeMap<String, String>,
    /// The latest offer for each secret, by its name.
    offers: BTreeMap<String, Offer>,
    /// False if `n1` did not answer, so that the view is an earlier one.
    pub is_current: bool,
}

impl Intent {
    pub(crate) fn offer(&mut self, offers: &[(String, Offer)]) {
        self.offers.extend(offers.iter().cloned());
    }

    /// Asks `n1`. If it does not answer, the intent stays as it was.
    pub(crate) fn refresh(&mut self, lab: &Lab) {
        let view = snapshot(lab);
        self.is_current = view.is_some();
        let Some(view) = view else { return };
        self.view = view;
        for secret in self.view.secrets.values() {
            for version in &secret.versions {
                let text = match &self.offers[&secret.name] {
                    Offer::Text(text) => Some(text),
                    Offer::SameAsVersion(number) => secret.version(*number).and_then(|it| self.texts.get(&it.id)),
                };
                if let Some(text) = text.cloned() {
                    self.texts.entry(version.id.clone()).or_insert(text);
                }
            }
        }
    }

    pub(crate) fn text(&self, version: &Version) -> &str {
        &self.texts[&version.id]
    }

    /// What identifies the value in a file. Configs have none.
    pub(crate) fn marker(&self, version: &Version) -> Option<&str> {
        self.text(version).split('/').next().filter(|own| own.starts_with(MARKER))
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
            match text.split_once('/') {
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
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let message = runtime.block_on(async { tokio::time::timeout(Duration::from_secs(10), first_message).await });
    let mut view = ClusterView::default();
    view.take(message.ok()??);
    Some(view)
}
