//! Searches the newest audit records for repeatedly denied calls, for people who act at unexpected times or from
//! unexpected networks, and for records that are overdue to be copied to an external system. This file does no I/O.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ipnet::IpNet;
use wardroom_api::audit::{DeniedCall, Outcome};
use wardroom_state::State;
use wardroom_state::model::audit::AuditRecord;
use wardroom_state::model::monitoring::{Finding, Forwarder, MonitoringSettings, Severity};
use wardroom_view::attention::{Check, FindingName};
use wardroom_view::{format, time};

use crate::wire::hours::Hours;

/// How far back the audit log is examined, as a multiple of the cluster's alert delay. An audit forwarder may also fall
/// behind by this much before it is reported.
const WINDOW_IN_DELAYS: u64 = 10;
/// A caller is reported once this many of its calls were denied in the examined period. A smaller number is usually an
/// honest mistake.
const REFUSALS_MIN: u64 = 10;
/// The kinds of actors that are people. Others, such as CI jobs, are expected at any time and from any network.
const HUMAN_ACTOR_KINDS: [&str; 5] = ["admin", "remote-admin", "operator", "viewer", "user"];

/// Creates a finding (a problem to report) that is not recorded yet, and for which no alert has been sent. `command` is
/// the command line that is suggested to the operator.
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

/// Searches the recent audit records for problems, and returns a finding for each. It looks for repeatedly denied
/// callers, access at unexpected hours or from unexpected networks, and stalled audit forwarders.
pub(super) fn findings(state: &State, now_ms: i64) -> Vec<Finding> {
    let monitoring = state.monitoring();
    let window_start_ms = now_ms.saturating_sub_unsigned(monitoring.delay_ms().saturating_mul(WINDOW_IN_DELAYS));
    let expected = ExpectedAccess::new(&monitoring.settings);

    let mut refusals_by_caller: BTreeMap<String, Refusals> = BTreeMap::new();
    let mut unexpected_access: BTreeMap<String, Finding> = BTreeMap::new();
    for record in state.audit().rev().take_while(|record| record.at_ms >= window_start_ms) {
        // An actor is stored as `KIND:NAME`. For one without a name, such as an unknown caller, both parts are empty.
        let (actor_kind, actor_name) = record.actor.split_once(':').unwrap_or_default();
        if HUMAN_ACTOR_KINDS.contains(&actor_kind) {
            // Records are visited newest first, and each overwrites the finding of the one before. So the finding
            // describes the oldest record, and its text does not change with each new call.
            for finding in expected.check(&record, actor_name) {
                unexpected_access.insert(finding.name.clone(), finding);
            }
        }
        if record.outcome == Outcome::Denied.as_str() {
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
    /// The hours in which people are expected to use the cluster. `None` allows any time.
    hours: Option<Hours>,
    /// The networks from which people are expected to connect. An empty list allows any network.
    networks: Vec<IpNet>,
}

impl ExpectedAccess {
    /// Parses the settings, and ignores those that cannot be parsed.
    fn new(settings: &MonitoringSettings) -> Self {
        let hours = settings.hours.as_deref().and_then(|text| Hours::parse(text).ok());
        let networks = settings.networks.as_deref().unwrap_or_default();
        Self { hours, networks: networks.iter().filter_map(|network| network.parse().ok()).collect() }
    }

    /// Checks the audit record of an action by `person`. Returns one finding if the action was outside the expected
    /// hours, and another if it came from outside the expected networks.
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
    // For a name such as `root (ada)`, the suggested filter uses only the first word, `root`.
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

/// Checks an audit forwarder, which copies the audit log to an external system. Returns a finding if its next record is
/// older than `window_start_ms`, or is no longer in the cluster.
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
