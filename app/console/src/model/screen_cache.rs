//! Caches what the current screen has computed from many objects. The cache is built together with the rows, so that a
//! frame or a key does not have to go through all secrets or all audit records.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_view::attention::CheckResult;
use wardroom_view::backups::RevokedValue;
use wardroom_view::due::Calendar;
use wardroom_view::exposure::Exposure;
use wardroom_view::history::index::AuditIndex;
use wardroom_view::why::Why;

use super::key_cache::KeyCache;
use crate::effect::RequestId;

/// Data that is expensive to compute, cached for the current screen. Fields that this screen does not use stay empty.
#[derive(Debug, Default)]
pub struct ScreenCache {
    pub map: super::map::MapCache,
    pub environments: Environments,
    /// The secrets that get their values from each external source, by the source's name in lower case.
    pub secrets_by_source: BTreeMap<String, SourcedSecrets>,
    pub stacks: BTreeMap<String, Stack>,
    pub grants: GrantIndex,
    pub calendar: Calendar,
    /// The secrets that each team owns, by the team's name.
    pub secrets_of_team: BTreeMap<String, OwnedSecrets>,
    /// How many secrets each operator can read, by the operator's id. There is one count for each team's secrets, and a
    /// last one for all other secrets.
    pub readable: BTreeMap<String, Vec<usize>>,
    /// When each node recently went down or came back, by hostname, newest first.
    pub outages: BTreeMap<String, Vec<NodeChange>>,
    /// When each node's availability (active, paused or drained) was recently changed, by hostname, newest first.
    pub availability_changes: BTreeMap<String, Vec<NodeChange>>,
    pub audit: AuditIndex,
    /// The number of audit records in each bar of the audit chart, by the start time of the bar.
    pub audit_counts: BTreeMap<i64, AuditCount>,
    pub audit_bar_interval: AuditBarInterval,
    /// For the leak screen: who had the leaked value, and the steps that make it useless.
    pub exposure: Option<Exposure>,
    /// The id of the secret that the leak screen reports on. `None` if that secret has been removed.
    pub leaked_secret_id: Option<String>,
    /// For the report on a leaked secret: the extra steps that its revocation has made necessary, such as setting a new
    /// value.
    pub disruptions: Vec<FollowUp>,
    pub checklist: Vec<CheckResult>,
    pub keys: KeyCache,
    /// For the Why screen: for each pair of a service and a secret, the explanation of why the service can or cannot
    /// read it.
    pub delivery_explanations: Vec<Why>,
    /// For the Backups screen: the revoked values that a backup may still contain.
    pub revoked_values: Vec<RevokedValue>,
    /// The index of the Raft log entry that is selected automatically, usually the newest change. `None` once the user
    /// has selected another entry.
    pub auto_selected_log_index: Option<u64>,
}

/// An index of which services are granted which secrets and configs, for the grant matrix.
#[derive(Debug, Default)]
pub struct GrantIndex {
    /// The ids of the services that are granted each secret, by the secret's id.
    pub services: BTreeMap<String, BTreeSet<String>>,
    /// The ids of the granted secrets, grouped by a name prefix such as `shop_`. Empty while there are few secrets.
    pub groups: BTreeMap<String, Vec<String>>,
    /// For each secret in `groups`, by its id: the name prefix that it is grouped under, such as `shop_`.
    pub prefixes: BTreeMap<String, String>,
    pub grant_count: usize,
    pub config_count: usize,
}

#[derive(Debug, Default)]
pub struct Environments {
    /// The names of the environments, such as `prod`. The first is the reference: a variable that it has is reported as
    /// missing in any environment that lacks it.
    pub names: Vec<String>,
    /// Maps a variable's name (`API_KEY`) and then an environment's name (`prod`) to the id of the secret that holds
    /// the value (`prod.API_KEY`).
    pub variables: BTreeMap<String, BTreeMap<String, String>>,
    /// The ids of the variables' secrets that have no value, because they were revoked.
    pub revoked: BTreeSet<String>,
    /// The ids of the secrets, such as `prod.API_KEY`, whose value is also used in another environment, such as `dev`.
    pub shared: BTreeSet<String>,
    /// How many combinations of a variable and an environment are [`Presence::Missing`].
    pub missing: usize,
}

/// Whether a variable, such as `API_KEY`, has a value in one environment, such as `prod`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Set,
    /// The variable is set, and has the same value in another environment.
    Shared,
    /// The variable's value is revoked, or it is unset here but set in the environment that all others are compared
    /// with.
    Missing,
    /// The variable is unset both here and in the environment that all others are compared with.
    Absent,
}

impl Environments {
    /// The name of the environment with which the others are compared.
    pub fn reference(&self) -> &str {
        self.names.first().map_or_default(String::as_str)
    }

    /// Returns the state of the variable in this environment. An unset variable counts as missing if the reference
    /// environment has it, and otherwise as merely absent.
    pub fn presence(&self, variable: &str, environment: &str) -> Presence {
        let Some(secret_ids) = self.variables.get(variable) else { return Presence::Absent };
        match secret_ids.get(environment) {
            Some(id) if self.revoked.contains(id) => Presence::Missing,
            Some(id) if self.shared.contains(id) => Presence::Shared,
            Some(_) => Presence::Set,
            None if secret_ids.contains_key(self.reference()) => Presence::Missing,
            None => Presence::Absent,
        }
    }
}

/// The secrets that get their values from one external source, such as a Vault server.
#[derive(Debug, Default)]
pub struct SourcedSecrets {
    /// The ids of the secrets, in the order of their names.
    pub ids: Vec<String>,
    /// The shortest interval at which any of these secrets is checked for a new value in the source. `None` if none of
    /// them is copied from the source.
    pub every_ms: Option<i64>,
    /// The earliest time at which the source has to create a new value for one of the secrets.
    pub next_value_ms: Option<i64>,
}

/// The services and secrets that belong to one stack, by id.
#[derive(Debug, Default)]
pub struct Stack {
    pub services: Vec<String>,
    /// The ids of the first few of the stack's secrets and configs. `secret_count` has the total.
    pub secrets: Vec<String>,
    pub secret_count: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct NodeChange {
    pub at_ms: i64,
    /// Whether the node was down just before this change. For a change of its availability: whether it was drained.
    pub was_in_state: bool,
}

#[derive(Debug, Default)]
pub struct OwnedSecrets {
    pub count: usize,
    /// How many of the team's secrets are granted to none of its services.
    pub unused_count: usize,
    /// The names of a few of the team's secrets that are granted to none of its services.
    pub unused_names: Vec<String>,
}

/// The time that one bar of the audit chart stands for.
#[derive(Clone, Copy, Debug, Default)]
pub enum AuditBarInterval {
    TenSeconds,
    Minute,
    FiveMinutes,
    #[default]
    Hour,
}

impl AuditBarInterval {
    /// The number of bars that fit into a narrow chart.
    const BARS: i64 = 24;

    /// Returns the shortest time per bar with which a history of `length_ms` fits into `BARS` bars, but at most an
    /// hour.
    pub fn for_history(length_ms: i64) -> Self {
        let short_steps = [Self::TenSeconds, Self::Minute, Self::FiveMinutes];
        short_steps.into_iter().find(|step| length_ms < Self::BARS * step.ms()).unwrap_or(Self::Hour)
    }

    pub fn ms(self) -> i64 {
        match self {
            Self::TenSeconds => 10_000,
            Self::Minute => 60_000,
            Self::FiveMinutes => 300_000,
            Self::Hour => 3_600_000,
        }
    }

    pub fn label(self) -> &'static str {
        match self {
            Self::TenSeconds => "10 seconds",
            Self::Minute => "minute",
            Self::FiveMinutes => "5 minutes",
            Self::Hour => "hour",
        }
    }

    /// Returns the start time of the bar that contains `at_ms`.
    pub fn start_of(self, at_ms: i64) -> i64 {
        at_ms - at_ms.rem_euclid(self.ms())
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct AuditCount {
    pub records: usize,
    /// Whether any of the counted audit records is about an API call that was refused or has failed.
    pub has_problem: bool,
}

/// The text of one version of a config. It is not secret.
#[derive(Debug)]
pub struct ConfigText {
    pub id: String,
    pub version: u32,
    pub request_id: RequestId,
    /// The text, or an error message for the user. `None` until the response has arrived.
    pub data: Option<Result<Vec<u8>, String>>,
    /// The changes since the previous version. `None` until that version has been read, or if there is none.
    pub difference: Option<Difference>,
}

/// What has changed in a config since an earlier version.
#[derive(Debug)]
pub struct Difference {
    pub since_version: u32,
    /// The diff: every line of the two versions, each tagged as inserted, deleted or equal.
    pub lines: Vec<(similar::ChangeTag, String)>,
}

/// An extra to-do item on the leak screen. It is something that the operator must take care of after a leak or a
/// revocation, in addition to the standard steps.
#[derive(Clone, Debug)]
pub struct FollowUp {
    pub key: &'static str,
    pub title: String,
    pub summary: String,
    pub reason: String,
    pub command: String,
}
