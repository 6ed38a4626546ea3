//! Describes an external source of secret values, such as Vault: its kind and address, and whether the managers can
//! reach it.

use wardroom_api::v1::schedule::Source as Schedule;
use wardroom_api::v1::{Follow, Secret, SourceCheck, SourceStatus};
use wardroom_api::{ClusterView, SOURCE};

use crate::order::natural_order;

/// The label on a source's credentials that holds the kind of the source.
pub const KIND_LABEL: &str = "kind";
/// The label on a source's credentials that holds the address of the source.
pub const ADDRESS_LABEL: &str = "at";

/// The settings for getting the secret's values from an external source, such as a path in Vault. Returns `None` if the
/// secret does not use a source.
pub fn external_source_settings(secret: &Secret) -> Option<&Follow> {
    match secret.schedule.as_ref()?.source.as_ref()? {
        Schedule::Follow(follow) => Some(follow),
        _ => None,
    }
}

/// The name of the hook that creates the secret's values, if it has one.
pub fn rotate_hook(secret: &Secret) -> Option<&str> {
    match secret.schedule.as_ref()?.source.as_ref()? {
        Schedule::Hook(name) => Some(name),
        _ => None,
    }
}

/// The name of the external source from which the secret gets its values, if it has one.
pub fn followed_source_name(secret: &Secret) -> Option<&str> {
    external_source_settings(secret)?.from.split(':').next()
}

/// The name of the source to which these credentials belong.
pub fn name(credentials: &Secret) -> &str {
    credentials.name.strip_prefix(SOURCE).unwrap_or(&credentials.name)
}

/// An external source, with what the managers have found out about it.
#[derive(Debug)]
pub struct Source<'a> {
    pub credentials: &'a Secret,
    /// The results of all managers' attempts to reach this source since its current credentials were stored, oldest
    /// first.
    pub checks: Vec<&'a SourceCheck>,
    /// The leader's status of the source. Only the leader renews credentials, so only it knows when they expire.
    leader_status: Option<&'a SourceStatus>,
}

impl<'a> Source<'a> {
    /// Collects what the managers report about the source that `credentials` belong to. Checks from before the current
    /// credentials were stored are left out.
    pub fn new(view: &'a ClusterView, credentials: &'a Secret) -> Self {
        let source_name = name(credentials);
        let stored_at_ms = match credentials.current_version() {
            Some(version) => version.created_at_ms,
            None => 0,
        };

        let mut checks: Vec<&SourceCheck> = view
            .managers
            .values()
            .flat_map(|manager| &manager.sources)
            .filter(|status| status.name.eq_ignore_ascii_case(source_name))
            .flat_map(|status| &status.checks)
            .filter(|check| check.at_ms >= stored_at_ms)
            .collect();
        checks.sort_by_key(|check| check.at_ms);

        let leader_status = match view.leader() {
            Some(leader) => leader.sources.iter().find(|status| status.name.eq_ignore_ascii_case(source_name)),
            None => None,
        };
        Self { credentials, checks, leader_status }
    }

    /// All sources, sorted by name.
    pub fn all(view: &'a ClusterView) -> Vec<Self> {
        let mut sources: Vec<Self> = view.sources.values().map(|credentials| Self::new(view, credentials)).collect();
        sources.sort_by(|a, b| natural_order(a.name(), b.name()));
        sources
    }

    pub fn replace_credentials_command(&self) -> String {
        // Without the address, the caller's environment could select another store.
        let endpoint = format!(" --endpoint {}", shlex::try_quote(self.address()).unwrap_or_default());
        let endpoint = if self.needs_credentials() && !self.address().is_empty() { endpoint.as_str() } else { "" };
        format!("wardroom source add --replace {} {}", self.name(), self.kind()) + endpoint
    }

    pub fn name(&self) -> &'a str {
        name(self.credentials)
    }

    pub fn kind(&self) -> &'a str {
        self.label(KIND_LABEL)
    }

    /// Whether the managers have to log in to this source. Sources that issue certificates or run a program need no
    /// login.
    pub fn needs_credentials(&self) -> bool {
        !matches!(self.kind(), "certificate" | "exec")
    }

    pub fn address(&self) -> &'a str {
        self.label(ADDRESS_LABEL)
    }

    /// The value of a label on the credentials, or an empty string if the label is missing.
    fn label(&self, key: &str) -> &'a str {
        match self.credentials.labels.get(key) {
            Some(value) => value,
            None => "",
        }
    }

    /// Why the source cannot be used: the leader cannot renew its credentials, or its last check failed. The text does
    /// not repeat the name of the source.
    pub fn error(&self) -> Option<&'a str> {
        let error: &str = match self.leader_status {
            Some(status) if !status.credentials_error.is_empty() => &status.credentials_error,
            _ => &self.checks.last()?.error,
        };
        (!error.is_empty()).then(|| wardroom_api::cause_at_source(error).unwrap_or(error))
    }

    /// When the current run of failed attempts to reach this source began, or `None` if the last attempt succeeded.
    pub fn failing_since_ms(&self) -> Option<i64> {
        let recent_failures = self.checks.iter().rev().take_while(|check| !check.error.is_empty());
        recent_failures.last().map(|check| check.at_ms)
    }

    pub fn credentials_expire_at_ms(&self) -> Option<i64> {
        let at_ms = self.leader_status?.credentials_expire_at_ms;
        (at_ms > 0).then_some(at_ms)
    }
}
