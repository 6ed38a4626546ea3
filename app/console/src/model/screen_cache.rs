//! Keeps what the current screen has gathered from many objects. It is built with the rows, so that a frame or a key
//! does not go through all secrets or all audit records.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_view::attention::Checked;
use wardroom_view::backups::RevokedValue;
use wardroom_view::due::Calendar;
use wardroom_view::exposure::Exposure;
use wardroom_view::history::index::AuditIndex;
use wardroom_view::why::Why;

use super::key_cache::KeyCache;
use crate::effect::RequestId;

/// Only the parts that the current screen needs are filled.
#[derive(Debug, Default)]
pub struct ScreenCache {
    pub map: super::map::MapCache,
    pub environments: Environments,
    /// The secrets that follow a source, by its name in lower case.
    pub followers: BTreeMap<String, Followers>,
    pub stacks: BTreeMap<String, Stack>,
    pub grants: GrantIndex,
    pub calendar: Calendar,
    /// The secrets that each team owns, by its name.
    pub secrets_of_team: BTreeMap<String, OwnedSecrets>,
    /// By the id of an operator: how many secrets of each team it can read, then how many of the others.
    pub readable: BTreeMap<String, Vec<usize>>,
    /// By hostname, newest first: the recent changes of a node's state, and those of its availability.
    pub outages: BTreeMap<String, Vec<NodeChange>>,
    pub drains: BTreeMap<String, Vec<NodeChange>>,
    pub audit: AuditIndex,
    /// The audit records of the current view, by the start of their bar in the chart.
    pub audit_counts: BTreeMap<i64, AuditCount>,
    pub audit_step: AuditStep,
    pub exposure: Option<Exposure>,
    /// The id of the secret that has leaked, unless it was removed.
    pub leaked_id: Option<String>,
    /// What a revocation has done to services.
    pub disruptions: Vec<Remainder>,
    pub checklist: Vec<Checked>,
    pub keys: KeyCache,
    /// For each pair of the Why screen.
    pub whys: Vec<Why>,
    pub revoked: Vec<RevokedValue>,
    /// The entry that the Raft screen has selected by itself. `None` once the user has chosen another one.
    pub followed_entry: Option<u64>,
}

/// The secrets and configs that are granted.
#[derive(Debug, Default)]
pub struct GrantIndex {
    /// By the id of a secret: the ids of its services.
    pub services: BTreeMap<String, BTreeSet<String>>,
    /// The ids of the secrets that share a prefix, by name. Empty while there are few.
    pub groups: BTreeMap<String, Vec<String>>,
    /// By the id of a secret in a group: its prefix.
    pub prefixes: BTreeMap<String, String>,
    pub grant_count: usize,
    pub config_count: usize,
}

#[derive(Debug, Default)]
pub struct Environments {
    /// The first one is that with which the others are compared.
    pub names: Vec<String>,
    /// For each variable, the id of its secret in each environment that has it.
    pub variables: BTreeMap<String, BTreeMap<String, String>>,
    /// The ids of the secrets without a value, and of those that have the value of another environment.
    pub revoked: BTreeSet<String>,
    pub shared: BTreeSet<String>,
    /// The number of cells that are [`Presence::Missing`].
    pub missing: usize,
}

/// What an environment has of a variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Set,
    /// Another environment has the same value.
    Shared,
    /// The value is revoked, or the reference has the variable and this environment does not.
    Missing,
    /// The reference does not have it either.
    Absent,
}

impl Environments {
    pub fn reference(&self) -> &str {
        self.names.first().map_or("", String::as_str)
    }

    pub fn presence(&self, variable: &str, environment: &str) -> Presence {
        let Some(in_each) = self.variables.get(variable) else { return Presence::Absent };
        match in_each.get(environment) {
            Some(id) if self.revoked.contains(id) => Presence::Missing,
            Some(id) if self.shared.contains(id) => Presence::Shared,
            Some(_) => Presence::Set,
            None if in_each.contains_key(self.reference()) => Presence::Missing,
            None => Presence::Absent,
        }
    }
}

#[derive(Debug, Default)]
pub struct Followers {
    /// In the order of their names.
    pub ids: Vec<String>,
    /// The shortest time between two checks, if one of them is copied from the source.
    pub every_ms: Option<i64>,
    /// When the source has to create the next value for one of them.
    pub next_value_ms: Option<i64>,
}

/// The ids of a stack's objects.
#[derive(Debug, Default)]
pub struct Stack {
    pub services: Vec<String>,
    /// The first ones. Configs too.
    pub secrets: Vec<String>,
    pub secret_count: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct NodeChange {
    pub at_ms: i64,
    /// Whether the node was down, or drained, until then.
    pub was_so: bool,
}

#[derive(Debug, Default)]
pub struct OwnedSecrets {
    pub count: usize,
    /// How many of them none of the owner's services reads.
    pub unread_count: usize,
    /// The names of a few of those.
    pub unread_names: Vec<String>,
}

/// The time that one bar of the audit chart stands for.
#[derive(Clone, Copy, Debug, Default)]
pub enum AuditStep {
    TenSeconds,
    Minute,
    FiveMinutes,
    #[default]
    Hour,
}

impl AuditStep {
    /// A narrow chart has room for so many bars.
    const BARS: i64 = 24;

    /// The shortest step with which a history of this length fits.
    pub fn for_history(length_ms: i64) -> Self {
        let short = [Self::TenSeconds, Self::Minute, Self::FiveMinutes];
        short.into_iter().find(|step| length_ms < Self::BARS * step.ms()).unwrap_or(Self::Hour)
    }

    pub fn ms(self) -> i64 {
        match self {
            Self::TenSeconds => 10_000,
            Self::Minute => 60_000,
            Self::FiveMinutes => 300_000,
            Self::Hour => 3_600_000,
        }
    }

    pub fn words(self) -> &'static str {
        match self {
            Self::TenSeconds => "10 seconds",
            Self::Minute => "minute",
            Self::FiveMinutes => "5 minutes",
            Self::Hour => "hour",
        }
    }

    pub fn start_of(self, at_ms: i64) -> i64 {
        at_ms - at_ms.rem_euclid(self.ms())
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct AuditCount {
    pub records: usize,
    /// Whether a call was refused or has failed.
    pub has_problem: bool,
}

/// The text of one version of a config. It is not secret.
#[derive(Debug)]
pub struct ConfigText {
    pub id: String,
    pub version: u32,
    pub request_id: RequestId,
    /// `None` until the answer has arrived. The error is a sentence.
    pub data: Option<Result<Vec<u8>, String>>,
    /// `None` until the previous version is read too, or if there is none.
    pub difference: Option<Difference>,
}

/// What has changed in a config since an earlier version.
#[derive(Debug)]
pub struct Difference {
    pub since_version: u32,
    /// Every line of both texts.
    pub lines: Vec<(similar::ChangeTag, String)>,
}

/// Something that is left to the operator after a leak or a revocation, beside the steps that close the leak.
#[derive(Clone, Debug)]
pub struct Remainder {
    pub key: &'static str,
    pub title: String,
    pub summary: String,
    pub reason: String,
    pub command: String,
}
