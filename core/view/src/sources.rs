//! Describes a source: what its login's labels say, and what the managers have heard from it.

use wardroom_api::v1::schedule::Source as Schedule;
use wardroom_api::v1::{Follow, Secret, SourceCheck, SourceStatus};
use wardroom_api::{ClusterView, SOURCE};

use crate::order::natural_order;

/// The labels with the facts about a source that operators can see.
pub const KIND_LABEL: &str = "kind";
pub const ADDRESS_LABEL: &str = "at";

/// The path at a source that provides the secret's value.
pub fn followed(secret: &Secret) -> Option<&Follow> {
    match secret.schedule.as_ref()?.source.as_ref()? {
        Schedule::Follow(follow) => Some(follow),
        _ => None,
    }
}

/// The name of the source that the secret follows.
pub fn source_of(secret: &Secret) -> Option<&str> {
    followed(secret)?.from.split(':').next()
}

/// The name of the source whose login this secret is.
pub fn name(credentials: &Secret) -> &str {
    credentials.name.strip_prefix(SOURCE).unwrap_or(&credentials.name)
}

#[derive(Debug)]
pub struct Source<'a> {
    pub credentials: &'a Secret,
    /// Those of all managers since the login was stored, oldest first.
    pub checks: Vec<&'a SourceCheck>,
    /// Only the leader renews logins.
    of_leader: Option<&'a SourceStatus>,
}

impl<'a> Source<'a> {
    pub fn new_login_command(&self) -> String {
        format!("wardroom source add --replace {} {}", self.name(), self.kind())
    }

    pub fn new(view: &'a ClusterView, credentials: &'a Secret) -> Self {
        let is_it = |status: &&SourceStatus| status.name.eq_ignore_ascii_case(name(credentials));
        let stored_ms = credentials.current_version().map_or(0, |version| version.created_at_ms);
        let statuses = view.managers.values().flat_map(|manager| &manager.sources).filter(is_it);
        let checks = statuses.flat_map(|status| &status.checks).filter(|check| check.at_ms >= stored_ms);
        let mut checks: Vec<&SourceCheck> = checks.collect();
        checks.sort_by_key(|check| check.at_ms);
        Self { credentials, checks, of_leader: view.leader().and_then(|leader| leader.sources.iter().find(is_it)) }
    }

    /// All sources, by name.
    pub fn all(view: &'a ClusterView) -> Vec<Self> {
        let mut all: Vec<Self> = view.sources.values().map(|credentials| Self::new(view, credentials)).collect();
        all.sort_by(|a, b| natural_order(a.name(), b.name()));
        all
    }

    pub fn name(&self) -> &'a str {
        name(self.credentials)
    }

    pub fn kind(&self) -> &'a str {
        self.credentials.labels.get(KIND_LABEL).map_or("", String::as_str)
    }

    /// A CA and a program need none.
    pub fn has_login(&self) -> bool {
        !matches!(self.kind(), "certificate" | "exec")
    }

    pub fn address(&self) -> &'a str {
        self.credentials.labels.get(ADDRESS_LABEL).map_or("", String::as_str)
    }

    /// Why the source cannot be used now, without its name.
    pub fn error(&self) -> Option<&'a str> {
        let of_login = self.of_leader.map(|status| status.credentials_error.as_str());
        let of_check = self.checks.last().map(|check| check.error.as_str());
        let error = of_login.into_iter().chain(of_check).find(|error| !error.is_empty())?;
        Some(wardroom_api::cause_at_source(error).unwrap_or(error))
    }

    /// The first of the checks that have failed since the last answer.
    pub fn failing_since_ms(&self) -> Option<i64> {
        self.checks.iter().rev().take_while(|check| !check.error.is_empty()).last().map(|check| check.at_ms)
    }

    pub fn credentials_expire_at_ms(&self) -> Option<i64> {
        self.of_leader.map(|status| status.credentials_expire_at_ms).filter(|at_ms| *at_ms > 0)
    }
}
