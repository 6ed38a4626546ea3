//! Handles the calls about findings, alerts and the record of backups.
//!
//! This file mutes findings, changes the settings, and records how far audit records are forwarded.

pub(super) mod backups;
pub(super) mod receivers;

use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;
use wardroom_api::v1;
use wardroom_state::command::{Command, MonitoringChange};
use wardroom_state::model::monitoring::MonitoringSettings;
use wardroom_view::attention::Check;

use crate::auth::authorize;
use crate::control::call::{Call, CallResult};
use crate::wire::error::Failure;
use crate::wire::hours::Hours;
use crate::wire::legacy::NeedsUpgrade;

const DELAYS_MS: RangeInclusive<u64> = 1_000..=3_600_000;
const MUTE_MAX_MS: i64 = 366 * 86_400_000;
const NETWORKS_MAX: usize = 100;
/// How many audit log forwarders (clients that copy the audit log to another system) one non-admin may register.
const FORWARDERS_PER_PERSON_MAX: usize = 8;
/// Once this many forwarders (clients that copy the audit log elsewhere) are registered, only admins may add more.
const FORWARDERS_MAX: usize = 24;
/// Maximum length of a name or a setting, in bytes.
const TEXT_MAX: usize = 300;

/// Proposes a change of the monitoring state if all managers support it. Returns the index of the change.
async fn propose_change(call: &Call, change: MonitoringChange) -> Result<u64, Failure> {
    call.require(NeedsUpgrade::Monitoring)?;
    Ok(call.propose(Command::Monitoring(change)).await?.index)
}

/// Checks that a text is a single short line. `what` names the text in the error.
pub(super) fn check_text(what: &str, text: &str) -> Result<(), Failure> {
    if text.len() > TEXT_MAX || text.contains(char::is_control) {
        return Err(Failure::invalid(format!("{what} must be one line of at most {TEXT_MAX} bytes")));
    }
    Ok(())
}

/// Mutes a finding or a check until `until_ms`. If that is 0, removes the mute.
pub(super) async fn mute(call: Call, request: v1::MuteFindingRequest) -> CallResult<v1::MuteFindingResponse> {
    let v1::MuteFindingRequest { name, reason, until_ms } = request;
    check_text("the finding name", &name)?;
    let is_unmute = until_ms == 0;
    if is_unmute {
        return Ok(v1::MuteFindingResponse { index: propose_change(&call, MonitoringChange::Unmute { name }).await? });
    }
    if Check::from_finding_name(&name).is_none() {
        return Err(Failure::not_found(format!(
            "there is no finding or check {name}; `wardroom status --all` lists them"
        )));
    }
    if reason.trim().is_empty() {
        return Err(Failure::invalid("a mute needs a reason, so that others know why they receive no alerts"));
    }
    if !(1..=MUTE_MAX_MS).contains(&until_ms.saturating_sub(call.now_ms())) {
        return Err(Failure::invalid("a mute must expire in the future, and within a year"));
    }
    Ok(v1::MuteFindingResponse {
        index: propose_change(&call, MonitoringChange::Mute { name, reason, until_ms }).await?,
    })
}

pub(super) async fn update(
    call: Call,
    request: v1::UpdateMonitoringRequest,
) -> CallResult<v1::UpdateMonitoringResponse> {
    call.require(NeedsUpgrade::Monitoring)?;
    if request.delay_ms.is_some_and(|delay_ms| !DELAYS_MS.contains(&delay_ms)) {
        return Err(Failure::invalid("the delay must be between a second and an hour"));
    }
    if let Some(hours) = &request.hours
        && !hours.is_empty()
    {
        check_text("the hours", hours)?;
        Hours::parse(hours).map_err(|error| Failure::invalid(error.to_string()))?;
    }
    let networks = request.networks.as_deref().map(parse_networks).transpose()?;

    let mut commands = Vec::new();
    let settings = MonitoringSettings { delay_ms: request.delay_ms, hours: request.hours, networks };
    if settings != MonitoringSettings::default() {
        commands.push(Command::Monitoring(MonitoringChange::Configure(settings)));
    }
    for name in request.forwarders_gone {
        commands.push(Command::Monitoring(MonitoringChange::RemoveForwarder { name }));
    }
    let index = call.propose_all(commands).await?;
    Ok(v1::UpdateMonitoringResponse { index })
}

/// Parses networks and single addresses, separated by commas or spaces. Returns them in CIDR notation.
fn parse_networks(text: &str) -> Result<Vec<String>, Failure> {
    let entries: Vec<&str> = text.split([',', ' ']).filter(|entry| !entry.is_empty()).collect();
    if entries.len() > NETWORKS_MAX {
        return Err(Failure::invalid(format!("specify at most {NETWORKS_MAX} networks")));
    }
    entries.into_iter().map(parse_network).collect()
}

fn parse_network(text: &str) -> Result<String, Failure> {
    let network = if let Ok(network) = text.parse::<IpNet>() {
        network
    } else if let Ok(address) = text.parse::<IpAddr>() {
        IpNet::from(address)
    } else {
        let excerpt: String = text.escape_default().take(64).collect();
        return Err(Failure::invalid(format!(
            "'{excerpt}' is not a network; use a value such as 10.0.0.0/8,2001:db8::/32"
        )));
    };
    Ok(network.trunc().to_string())
}

/// Records how far a forwarder has got in copying the audit log to another system, as a sequence number.
///
/// Even viewers may call this, so we limit the harm that it can do. The forwarder's name is prefixed with the caller's
/// name, so that nobody can report for someone else. And a report without progress is not written to the Raft log.
pub(super) async fn report_forwarding(
    call: Call,
    request: v1::ReportForwardingRequest,
) -> CallResult<v1::ReportForwardingResponse> {
    check_text("the forwarder name", &request.name)?;
    let prefix = format!("{}@", call.caller.identity.short_name());
    let name = format!("{prefix}{}", request.name);

    let (sequence, recorded_sequence) = call.replica.read(|state| {
        let forwarder = state.monitoring().forwarders.get(&name);
        (request.sequence.min(state.audit_length()), forwarder.map(|forwarder| forwarder.sequence))
    });
    if recorded_sequence.is_some_and(|recorded| recorded >= sequence) {
        return Ok(v1::ReportForwardingResponse { index: call.replica.index() });
    }
    if recorded_sequence.is_none() {
        check_may_add_forwarder(&call, &prefix)?;
    }
    let index = propose_change(&call, MonitoringChange::NoteForwarding { name, sequence }).await?;
    Ok(v1::ReportForwardingResponse { index })
}

/// Fails if the caller or the cluster has too many audit log forwarders for another one. Admins are exempt. The names
/// of the caller's existing forwarders start with `prefix`.
fn check_may_add_forwarder(call: &Call, prefix: &str) -> Result<(), Failure> {
    if authorize::is_admin(&call.caller) {
        return Ok(());
    }
    let is_at_limit = call.replica.read(|state| {
        let forwarders = &state.monitoring().forwarders;
        let caller_count = forwarders.keys().filter(|name| name.starts_with(prefix)).count();
        caller_count >= FORWARDERS_PER_PERSON_MAX || forwarders.len() >= FORWARDERS_MAX
    });
    if is_at_limit {
        return Err(Failure::precondition(format!(
            "the cluster monitors at most {FORWARDERS_PER_PERSON_MAX} forwarders per person, and the last slots are \
             reserved for admins; an admin can free a slot with `wardroom alert update --forwarder-gone NAME`"
        )));
    }
    Ok(())
}
