//! Adds, tests and removes the receivers of alerts. The leader handles the first two, because it sends the alerts.

use std::fmt::Display;
use std::ops::RangeInclusive;

use http::Uri;
use wardroom_api::{receiver, v1};
use wardroom_keys::SecretBytes;
use wardroom_state::command::MonitoringChange;
use wardroom_state::model::monitoring::{Delivery, Destination, ReceiverKind};
use wardroom_state::refusal::{Noun, Refusal};
use wardroom_state::validate;

use super::{change, check_format, check_text};
use crate::control::call::{Call, CallResult};
use crate::monitoring::delivery;
use crate::wire::SameNames;
use crate::wire::error::Failure;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;
const HEARTBEATS_MS: RangeInclusive<u64> = 1_000..=31 * DAY_MS;
/// Alertmanager gets the open findings again with each heartbeat, and resolves them without that.
const ALERTMANAGER_HEARTBEATS_MS: RangeInclusive<u64> = 1_000..=15 * MINUTE_MS;
const ADDRESS_MAX: usize = 2_048;
const CA_MAX: usize = 16 * 1024;
const ALERTS_PATH: &str = "/api/v2/alerts";

pub(crate) async fn add(call: Call, mut request: v1::AddReceiverRequest) -> CallResult<v1::AddReceiverResponse> {
    check_format(&call)?;
    validate::secret_name(&request.name)?;
    let before = call.replica.read(|state| Some(state.monitoring().receivers.get(&request.name)?.destination.clone()));
    if before.is_some() && !request.replace {
        return Err(Refusal::NameTaken { noun: Noun::Receiver, name: request.name }.into());
    }
    let former = own_destination(&call, &request.name).filter(|_| request.address.is_some());
    let destination = destination(&call, &mut request, before)?;
    let v1::AddReceiverRequest { name, replace, .. } = request;
    call.end_rehearsal().await;
    let tested = delivery::test(&call, &destination).await;
    tested
        .map_err(|error| Failure::precondition(format!("{}; nothing was stored", unreached(&call, &name, &error))))?;
    let index = change(&call, MonitoringChange::AddReceiver { name: name.clone(), destination, replace }).await?;
    say_farewell(&call, former, &format!("the receiver {name} has a new address")).await;
    Ok(v1::AddReceiverResponse { index })
}

/// `None` for a receiver that waits after a restore.
fn own_destination(call: &Call, name: &str) -> Option<Destination> {
    call.replica.read(|state| {
        let receiver = state.monitoring().receivers.get(name).filter(|receiver| !state.holds_alerts_of(receiver))?;
        Some(receiver.destination.clone())
    })
}

/// Whoever removes a receiver may want to hide what comes next. A receiver that is down must be removable too.
async fn say_farewell(call: &Call, former: Option<Destination>, what: &str) {
    let Some(former) = former else { return };
    let actor = call.caller.actor();
    if let Err(error) =
        delivery::farewell(call, &former, format!("{what} (by {} from {})", actor.name, actor.from)).await
    {
        tracing::warn!(to = former.target, %error, "could not send a final notification to a removed alert receiver");
    }
}

fn unreached(call: &Call, name: &str, error: &std::io::Error) -> String {
    format!("the test message from {} did not reach {name}: {error}", call.config.hostname)
}

/// Settings that the request leaves out stay as `before`.
fn destination(
    call: &Call,
    request: &mut v1::AddReceiverRequest,
    before: Option<Destination>,
) -> Result<Destination, Failure> {
    let kind =
        ReceiverKind::from_wire(request.kind()).ok_or_else(|| Failure::invalid("specify the kind of receiver"))?;
    let address = request.address.take().map(|mut address| SecretBytes::new(address.take()));
    let key = request.key.take().map(|mut key| SecretBytes::new(key.take()));
    if address.iter().chain(&key).any(|text| text.len() > ADDRESS_MAX) {
        return Err(Failure::invalid(format!("the address and the key are limited to {ADDRESS_MAX} bytes each")));
    }
    if key.as_ref().is_some_and(|key| receiver::is_empty_key(key.expose())) {
        return Err(Failure::invalid(receiver::EMPTY_KEY));
    }
    if request.ca_pem.len() > CA_MAX || request.ca_pem.contains("PRIVATE KEY") {
        return Err(Failure::invalid("the CA file must not contain a private key or exceed 16 KiB"));
    }
    let encrypt = |plain: &SecretBytes| {
        call.keyring.master_key().encrypt_forwarded(&*call.random, &call.config.cluster_id, plain)
    };
    let before = before.filter(|before| before.kind == kind);
    let (target, encrypted_address) = match (address, &before) {
        (Some(program), _) if kind == ReceiverKind::Hook => {
            (String::from_utf8_lossy(program.expose()).into_owned(), encrypt(&SecretBytes::default()))
        }
        (Some(address), _) => web_address(kind, address).map(|(host, address)| (host, encrypt(&address)))?,
        (None, Some(before)) => (before.target.clone(), before.encrypted_address.clone()),
        (None, None) => {
            return Err(Failure::invalid(
                "a new receiver needs an address or a program, and so does a receiver whose kind changes",
            ));
        }
    };
    check_text("the hook name", &target)?;
    let ca_pem = Some(std::mem::take(&mut request.ca_pem)).filter(|pem| !pem.is_empty());
    Ok(Destination {
        kind,
        target,
        encrypted_address,
        encrypted_key: key.as_ref().map(encrypt).or_else(|| before.as_ref()?.encrypted_key.clone()),
        ca_pem: ca_pem.or_else(|| Some(before.as_ref()?.ca_pem.clone())).unwrap_or_default(),
        heartbeat_ms: heartbeat_ms(kind, request.heartbeat_ms.or(before.map(|before| before.heartbeat_ms)))?,
    })
}

/// The host, and the whole address to post to. No error repeats the address, because its path may be a secret.
fn web_address(kind: ReceiverKind, address: SecretBytes) -> Result<(String, SecretBytes), Failure> {
    let invalid = |cause: &dyn Display| Failure::invalid(format!("invalid address: {cause}"));
    let text = std::str::from_utf8(address.expose()).map_err(|_| invalid(&"it is not UTF-8 text"))?;
    let host = receiver::host(text).map_err(|cause| invalid(&cause))?;
    Uri::try_from(text).map_err(|cause| invalid(&cause))?;
    if kind != ReceiverKind::Alertmanager {
        return Ok((host, address));
    }
    Ok((host, SecretBytes::new(alerts_address(text).into_bytes())))
}

/// Alertmanager's API below an address, also if that is copied from a browser.
fn alerts_address(address: &str) -> String {
    let address = address.split('#').next().unwrap_or_default();
    let (base, query) = address.split_at(address.find('?').unwrap_or(address.len()));
    [base.trim_end_matches('/').trim_end_matches(ALERTS_PATH), ALERTS_PATH, query].concat()
}

fn heartbeat_ms(kind: ReceiverKind, given: Option<u64>) -> Result<u64, Failure> {
    match (kind, given) {
        (ReceiverKind::Alertmanager, None) => Ok(MINUTE_MS),
        (ReceiverKind::Slack, None) => Ok(DAY_MS),
        (ReceiverKind::Webhook | ReceiverKind::Hook, None) => Ok(5 * MINUTE_MS),
        (ReceiverKind::Alertmanager, Some(given)) if !ALERTMANAGER_HEARTBEATS_MS.contains(&given) => {
            Err(Failure::invalid(
                "Alertmanager needs a heartbeat at least every 15 minutes, because it resolves alerts that are not \
                 repeated",
            ))
        }
        (_, Some(given)) if given == 0 || HEARTBEATS_MS.contains(&given) => Ok(given),
        _ => Err(Failure::invalid("the heartbeat must be between a second and 31 days, or 0 for none")),
    }
}

pub(crate) async fn test(call: Call, request: v1::TestReceiverRequest) -> CallResult<v1::TestReceiverResponse> {
    let name = request.name;
    if !call.replica.read(|state| state.monitoring().receivers.contains_key(&name)) {
        return Err(Refusal::NotFound { noun: Noun::Receiver, reference: name }.into());
    }
    let destination = own_destination(&call, &name).ok_or_else(|| {
        Failure::precondition(format!(
            "{name} receives no alerts while the original cluster of this restored backup may still be running; after \
             you shut down the original cluster, run `wardroom swarm update --old-cluster-gone`"
        ))
    })?;
    let tested = delivery::test(&call, &destination).await;
    let delivery = tested.as_ref().map_or_else(|error| Delivery::Failed(error.to_string()), |()| Delivery::Test);
    // With full disks the result cannot be recorded, and is needed most.
    let noted = change(&call, MonitoringChange::NoteDelivery { receiver: name.clone(), delivery }).await;
    let index = noted.unwrap_or_else(|_| call.replica.index());
    tested.map_err(|error| Failure::precondition(unreached(&call, &name, &error)))?;
    Ok(v1::TestReceiverResponse { index })
}

pub(crate) async fn remove(call: Call, request: v1::RemoveReceiverRequest) -> CallResult<v1::RemoveReceiverResponse> {
    let name = request.name;
    let former = own_destination(&call, &name);
    let index = change(&call, MonitoringChange::RemoveReceiver { name: name.clone() }).await?;
    say_farewell(&call, former, &format!("the receiver {name} was removed")).await;
    Ok(v1::RemoveReceiverResponse { index })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_alertmanagers_api_is_added_once() {
        for (given, whole) in [
            ("http://am:9093", "http://am:9093/api/v2/alerts"),
            ("http://am/#/alerts?silenced=false", "http://am/api/v2/alerts"),
            ("http://am/api/v2/alerts/", "http://am/api/v2/alerts"),
            ("http://am/x/?tenant=1", "http://am/x/api/v2/alerts?tenant=1"),
        ] {
            assert_eq!(alerts_address(given), whole);
        }
    }
}
