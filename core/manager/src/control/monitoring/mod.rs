//! Handles the calls about findings, alerts and the record of backups.
//!
//! This file mutes findings, changes the settings, and records how far audit records are forwarded.

pub(super) mod backups;
pub(super) mod receivers;

use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;
use wardroom_api::{MONITORING_FORMAT, v1};
use wardroom_state::State;
use wardroom_state::command::{Command, MonitoringChange};
use wardroom_state::model::monitoring::MonitoringSettings;
use wardroom_view::attention::Check;

use crate::auth::authorize;
use crate::control::call::{Call, CallResult};
use crate::wire::error::Failure;
use crate::wire::hours::Hours;

const DELAYS_MS: RangeInclusive<u64> = 1_000..=3_600_000;
const MUTE_MAX_MS: i64 = 366 * 86_400_000;
const NETWORKS_MAX: usize = 100;
/// The places for forwarders that one person who is no admin may take, and all of them together.
const FORWARDERS_OF_ONE: usize = 8;
const FORWARDERS_OF_ALL: usize = 24;
/// The most bytes of a name or a setting.
const TEXT_MAX: usize = 300;

fn check_format(call: &Call) -> Result<(), Failure> {
    if u32::from(call.replica.read(State::format)) < MONITORING_FORMAT {
        return Err(Failure::precondition(
            "not all managers support alerts and scheduled backups yet; upgrade the older ones first",
        ));
    }
    Ok(())
}

/// Returns the index of the change.
async fn change(call: &Call, change: MonitoringChange) -> Result<u64, Failure> {
    check_format(call)?;
    Ok(call.propose(Command::Monitoring(change)).await?.index)
}

pub(super) fn check_text(what: &str, text: &str) -> Result<(), Failure> {
    if text.len() > TEXT_MAX || text.contains(char::is_control) {
        return Err(Failure::invalid(format!("{what} must be one line of at most {TEXT_MAX} bytes")));
    }
    Ok(())
}

pub(super) async fn mute(call: Call, request: v1::MuteFindingRequest) -> CallResult<v1::MuteFindingResponse> {
    let v1::MuteFindingRequest { name, reason, until_ms } = request;
    check_text("the finding name", &name)?;
    if until_ms == 0 {
        return Ok(v1::MuteFindingResponse { index: change(&call, MonitoringChange::Unmute { name }).await? });
    }
    if Check::of(&name).is_none() {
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
    Ok(v1::MuteFindingResponse { index: change(&call, MonitoringChange::Mute { name, reason, until_ms }).await? })
}

pub(super) async fn update(
    call: Call,
    request: v1::UpdateMonitoringRequest,
) -> CallResult<v1::UpdateMonitoringResponse> {
    check_format(&call)?;
    if request.delay_ms.is_some_and(|delay_ms| !DELAYS_MS.contains(&delay_ms)) {
        return Err(Failure::invalid("the delay must be between a second and an hour"));
    }
    if let Some(hours) = request.hours.as_deref().filter(|hours| !hours.is_empty()) {
        check_text("the hours", hours)?;
        Hours::parse(hours).map_err(|error| Failure::invalid(error.to_string()))?;
    }
    let networks = request.networks.as_deref().map(networks).transpose()?;
    let settings = MonitoringSettings { delay_ms: request.delay_ms, hours: request.hours, networks };
    let settings = (settings != MonitoringSettings::default()).then_some(MonitoringChange::Configure(settings));
    let gone = request.forwarders_gone.into_iter().map(|name| MonitoringChange::RemoveForwarder { name });
    let index = call.propose_all(settings.into_iter().chain(gone).map(Command::Monitoring).collect()).await?;
    Ok(v1::UpdateMonitoringResponse { index })
}

/// Reads networks and single addresses, separated by commas or blanks.
fn networks(text: &str) -> Result<Vec<String>, Failure> {
    let network = |word: &str| {
        let network = word.parse::<IpNet>().ok().or_else(|| word.parse::<IpAddr>().ok().map(IpNet::from));
        network.map(|network| network.trunc().to_string()).ok_or_else(|| {
            let word: String = word.escape_default().take(64).collect();
            Failure::invalid(format!("'{word}' is not a network; use a value such as 10.0.0.0/8,2001:db8::/32"))
        })
    };
    let words: Vec<&str> = text.split([',', ' ']).filter(|word| !word.is_empty()).collect();
    if words.len() > NETWORKS_MAX {
        return Err(Failure::invalid(format!("specify at most {NETWORKS_MAX} networks")));
    }
    words.into_iter().map(network).collect()
}

/// A viewer may forward records. So the name begins with the caller's own, and only progress costs a log entry.
pub(super) async fn report_forwarding(
    call: Call,
    request: v1::ReportForwardingRequest,
) -> CallResult<v1::ReportForwardingResponse> {
    check_text("the forwarder name", &request.name)?;
    let actor = call.caller.identity.actor_name();
    let person = format!("{}@", actor.split([':', ' ']).nth(1).unwrap_or_default());
    let name = format!("{person}{}", request.name);
    let (sequence, known) = call.replica.read(|state| {
        (request.sequence.min(state.audit_length()), state.monitoring().forwarders.get(&name).map(|it| it.sequence))
    });
    if known.is_some_and(|known| known >= sequence) {
        return Ok(v1::ReportForwardingResponse { index: call.replica.index() });
    }
    if known.is_none() && authorize::check_admin(&call.caller, "").is_err() {
        let (own, all) = call.replica.read(|state| {
            let forwarders = &state.monitoring().forwarders;
            (forwarders.keys().filter(|name| name.starts_with(&person)).count(), forwarders.len())
        });
        if own >= FORWARDERS_OF_ONE || all >= FORWARDERS_OF_ALL {
            return Err(Failure::precondition(format!(
                "the cluster monitors at most {FORWARDERS_OF_ONE} forwarders per person, and the last slots are \
                 reserved for admins; an admin can free a slot with `wardroom alert update --forwarder-gone NAME`"
            )));
        }
    }
    Ok(v1::ReportForwardingResponse {
        index: change(&call, MonitoringChange::NoteForwarding { name, sequence }).await?,
    })
}
