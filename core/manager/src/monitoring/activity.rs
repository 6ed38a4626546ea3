//! Searches the newest audit records for repeated refusals, for people who act at unexpected times or from unexpected
//! networks, and for records that were not forwarded. This file does no I/O.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ipnet::IpNet;
use wardroom_api::audit::DeniedCall;
use wardroom_state::State;
use wardroom_state::model::audit::AuditRecord;
use wardroom_state::model::monitoring::{Finding, Forwarder, MonitoringSettings, Severity};
use wardroom_view::attention::{Check, FindingName};
use wardroom_view::{format, time};

use crate::wire::hours::Hours;

/// Only recent records are examined: those from this many alert delays. A forwarder may lag by the same time.
const WINDOW_IN_DELAYS: u64 = 10;
/// This many refused calls by one caller within the window are a finding. Fewer are usually honest mistakes.
const REFUSALS_MIN: u64 = 10;
/// The kinds of actors that are people. Others, such as CI jobs, are expected at any time and from any network.
const HUMAN_ACTOR_KINDS: [&str; 5] = ["admin", "remote-admin", "operator", "viewer", "user"];

/// Creates a finding that has not been opened or alerted yet.
pub(super) fn new_finding(
    severity: Severity,
    name: FindingName,
    what: String,
    why: String,
    command: String,
) -> Finding {
    Finding { name: name.text, severity, since_ms: 0, what, why, command, secrets: Vec::new(), notified_severity: None }
}

/// The refused calls of one caller.
struct Refusals {
    calls: u64,
    newest_record: AuditRecord,
}

/// Returns all findings about the recent audit records.
pub(super) fn findings(state: &State, now_ms: i64) -> Vec<Finding> {
    let monitoring = state.monitoring();
    let window_start_ms = now_ms.saturating_sub_unsigned(monitoring.delay_ms().saturating_mul(WINDOW_IN_DELAYS));
    let expected = ExpectedAccess::new(&monitoring.settings);

    let mut refusals_by_caller: BTreeMap<String, Refusals> = BTreeMap::new();
    let mut unexpected_access: BTreeMap<String, Finding> = BTreeMap::new();
    for record in state.audit().rev().take_while(|record| record.at_ms >= window_start_ms) {
        let (actor_kind, actor_name) = record.actor.split_once(':').unwrap_or_default();
        if HUMAN_ACTOR_KINDS.contains(&actor_kind) {
            // Records are visited newest first, so the oldest one wins. The text then does not change with each call.
            for finding in expected.check(&record, actor_name) {
                unexpected_access.insert(finding.name.clone(), finding);
            }
        }
        if record.outcome == "denied" {
            let caller = if actor_name.is_empty() { host(&record.from) } else { actor_name };
            let caller = caller.to_owned();
            let calls = u64::from(DeniedCall::parse(&record.detail).count);
            refusals_by_caller.entry(caller).or_insert(Refusals { calls: 0, newest_record: record }).calls += calls;
        }
    }

    let mut findings = Vec::new();
    for (caller, refusals) in refusals_by_caller {
        if refusals.calls >= REFUSALS_MIN {
            findings.push(refusals_finding(&caller, &refusals));
        }
    }
    findings.extend(unexpected_access.into_values());
    let forwarders = monitoring.forwarders.iter();
    findings
        .extend(forwarders.filter_map(|(name, forwarder)| check_forwarder(state, name, forwarder, window_start_ms)));
    findings
}

/// When and from where people are expected to use the cluster.
struct ExpectedAccess {
    /// `None` allows any time.
    hours: Option<Hours>,
    /// An empty list allows any network.
    networks: Vec<IpNet>,
}

impl ExpectedAccess {
    /// Parses the settings, and ignores those that cannot be parsed.
    fn new(settings: &MonitoringSettings) -> Self {
        let hours = settings.hours.as_deref().and_then(|text| Hours::parse(text).ok());
        let networks = settings.networks.as_deref().unwrap_or_default();
        Self { hours, networks: networks.iter().filter_map(|network| network.parse().ok()).collect() }
    }

    /// Returns a finding if the person has acted outside the expected hours, and one if outside the expected networks.
    fn check(&self, record: &AuditRecord, person: &str) -> Vec<Finding> {
        let mut findings = Vec::new();
        if self.hours.as_ref().is_some_and(|hours| !hours.contain(record.at_ms)) {
            findings.push(access_finding(Check::OutsideHours, record, person, "outside the expected hours"));
        }
        if !self.allows_address(&record.from) {
            let circumstance = format!("from {}, outside the expected networks", host(&record.from));
            findings.push(access_finding(Check::OutsideNetworks, record, person, &circumstance));
        }
        findings
    }

    fn allows_address(&self, from: &str) -> bool {
        // A caller at the local socket has no address, and is always expected.
        let Ok(address) = from.parse::<SocketAddr>() else { return true };
        self.networks.is_empty() || self.networks.iter().any(|network| network.contains(&address.ip().to_canonical()))
    }
}

/// Builds the finding that `person` has acted unexpectedly. `circumstance` says when or from where.
fn access_finding(check: Check, record: &AuditRecord, person: &str, circumstance: &str) -> Finding {
    let what = format!("{person} has acted {circumstance}");
    let why = format!("{} {} at {} UTC", record.action, record.object, time::clock(record.at_ms));
    // A name such as `root (ada)` is filtered by its first word.
    let command = format!("wardroom audit ls --filter who={}", person.split(' ').next().unwrap_or(person));
    new_finding(Severity::Warning, check.finding_name(person), what, why, command)
}

fn refusals_finding(caller: &str, refusals: &Refusals) -> Finding {
    let Refusals { calls, newest_record } = refusals;
    let what = format!("{caller} was refused {calls} times");
    let why = format!("last at {} from {}", newest_record.object, host(&newest_record.from));
    let command = "wardroom audit ls --filter refused".to_owned();
    new_finding(Severity::Warning, Check::Refusals.finding_name(caller), what, why, command)
}

/// Removes the port from an address.
fn host(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, _port)) => host,
        None => address,
    }
}

/// Returns a finding if the forwarder has not yet sent a record that is older than `window_start_ms`.
fn check_forwarder(state: &State, name: &str, forwarder: &Forwarder, window_start_ms: i64) -> Option<Finding> {
    let is_up_to_date = forwarder.sequence >= state.audit_length();
    if is_up_to_date {
        return None;
    }

    let first_unsent = forwarder.sequence + 1;
    let why = match state.audit_record(first_unsent) {
        Some(record) if record.at_ms >= window_start_ms => return None,
        Some(record) => format!("records have been waiting since {} UTC", time::date_and_time(record.at_ms)),
        None => format!("record {} is lost, because the cluster no longer has it", format::number(first_unsent)),
    };
    let what = format!("the audit forwarder {name} has stopped");
    Some(new_finding(
        Severity::Warning,
        Check::AuditForwarding.finding_name(name),
        what,
        why,
        "wardroom alert ls".to_owned(),
    ))
}
