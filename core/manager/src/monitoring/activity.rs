//! Finds in the newest audit records: repeated refusals, people at unexpected times or places, and records that were
//! not forwarded. It only computes.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ipnet::IpNet;
use wardroom_api::audit::DeniedCall;
use wardroom_state::State;
use wardroom_state::model::audit::AuditRecord;
use wardroom_state::model::monitoring::{Finding, Severity};
use wardroom_view::attention::{Check, FindingName};
use wardroom_view::{format, time};

use crate::wire::hours::Hours;

/// The records of so many delays are looked at. A forwarder may be behind for as long.
const WINDOW_DELAYS: u64 = 10;
/// So many refusals of one caller within the window are a finding. Fewer are usually slips.
const REFUSALS: u64 = 10;
/// The kinds of actors that are people. CI jobs run at any time and place.
const PEOPLE: [&str; 5] = ["admin", "remote-admin", "operator", "viewer", "user"];

pub(super) fn finding(severity: Severity, name: FindingName, what: String, why: String, command: String) -> Finding {
    Finding { name: name.text, severity, since_ms: 0, what, why, command, secrets: Vec::new(), told_as: None }
}

pub(super) fn findings(state: &State, now_ms: i64) -> Vec<Finding> {
    let monitoring = state.monitoring();
    let from_ms = now_ms.saturating_sub_unsigned(monitoring.delay_ms().saturating_mul(WINDOW_DELAYS));
    let hours = monitoring.settings.hours.as_deref().and_then(|text| Hours::parse(text).ok());
    let networks: Vec<IpNet> = monitoring.settings.networks.iter().flatten().filter_map(|it| it.parse().ok()).collect();
    let is_expected_place = |from: &str| {
        // A local caller has no address.
        let Ok(address) = from.parse::<SocketAddr>() else { return true };
        networks.is_empty() || networks.iter().any(|network| network.contains(&address.ip().to_canonical()))
    };
    // The calls of each caller, and its newest record.
    let mut refused: BTreeMap<String, (u64, AuditRecord)> = BTreeMap::new();
    let mut unexpected: BTreeMap<String, Finding> = BTreeMap::new();
    for record in state.audit().rev().take_while(|record| record.at_ms >= from_ms) {
        let (kind, name) = record.actor.split_once(':').unwrap_or_default();
        let mut note = |check: Check, what: &str| {
            let why = format!("{} {} at {} UTC", record.action, record.object, time::clock(record.at_ms));
            let command = format!("wardroom audit ls --filter who={}", name.split(' ').next().unwrap_or(name));
            let found = finding(Severity::Warning, check.about(name), format!("{name} has acted {what}"), why, command);
            // The oldest record stands for all, so that the text does not change with each further one.
            unexpected.insert(found.name.clone(), found);
        };
        if PEOPLE.contains(&kind) && hours.as_ref().is_some_and(|hours| !hours.contain(record.at_ms)) {
            note(Check::OutsideHours, "outside the expected hours");
        }
        if PEOPLE.contains(&kind) && !is_expected_place(&record.from) {
            note(Check::OutsideNetworks, &format!("from {}, outside the expected networks", host(&record.from)));
        }
        if record.outcome == "denied" {
            let caller = if name.is_empty() { host(&record.from) } else { name }.to_owned();
            let calls = u64::from(DeniedCall::parse(&record.detail).count);
            refused.entry(caller).or_insert((0, record)).0 += calls;
        }
    }
    let refusals = refused.into_iter().filter(|(_, (calls, _))| *calls >= REFUSALS).map(|(caller, (calls, last))| {
        let what = format!("{caller} was refused {calls} times");
        let why = format!("last at {} from {}", last.object, host(&last.from));
        let command = "wardroom audit ls --filter refused".to_owned();
        finding(Severity::Warning, Check::Refusals.about(caller), what, why, command)
    });
    refusals.chain(unexpected.into_values()).chain(behind(state, from_ms)).collect()
}

/// An address without its port.
fn host(from: &str) -> &str {
    from.rsplit_once(':').map_or(from, |(host, _)| host)
}

/// The forwarders that have not sent a record from before this time.
fn behind(state: &State, before_ms: i64) -> impl Iterator<Item = Finding> {
    state.monitoring().forwarders.iter().filter_map(move |(name, forwarder)| {
        let next = forwarder.sequence.checked_add(1).filter(|next| *next <= state.audit_length())?;
        let why = match state.audit_record(next) {
            Some(record) if record.at_ms >= before_ms => return None,
            Some(record) => format!("records have been waiting since {} UTC", time::date(record.at_ms)),
            None => format!("record {} is lost, because the cluster no longer has it", format::number(next)),
        };
        let what = format!("the audit forwarder {name} has stopped");
        let name = Check::AuditForwarding.about(name);
        Some(finding(Severity::Warning, name, what, why, "wardroom alert ls".to_owned()))
    })
}
