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

use super::{check_text, propose_change};
use crate::control::call::{Call, CallResult};
use crate::monitoring::delivery;
use crate::wire::SameNames;
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;
const HEARTBEATS_MS: RangeInclusive<u64> = 1_000..=31 * DAY_MS;
/// The allowed heartbeat intervals for an Alertmanager receiver. Alertmanager considers an alert resolved unless it is
/// repeated regularly, and we repeat the open alerts with each heartbeat.
const ALERTMANAGER_HEARTBEATS_MS: RangeInclusive<u64> = 1_000..=15 * MINUTE_MS;
const ADDRESS_MAX: usize = 2_048;
const CA_MAX: usize = 16 * 1024;
const ALERTS_PATH: &str = "/api/v2/alerts";

/// Adds or replaces a receiver, but only if a test message reaches it. If the request gives an existing receiver a new
/// address, the old address is told so.
pub(crate) async fn add(call: Call, mut request: v1::AddReceiverRequest) -> CallResult<v1::AddReceiverResponse> {
    call.require(NeedsUpgrade::Monitoring)?;
    validate::secret_name(&request.name)?;
    let existing =
        call.replica.read(|state| Some(state.monitoring().receivers.get(&request.name)?.destination.clone()));
    if existing.is_some() && !request.replace {
        return Err(Refusal::NameTaken { noun: Noun::Receiver, name: request.name }.into());
    }
    let old_destination = if request.address.is_some() { active_destination(&call, &request.name) } else { None };
    let destination = requested_destination(&call, &mut request, existing)?;
    let v1::AddReceiverRequest { name, replace, .. } = request;

    call.stop_if_rehearsal().await;
    if let Err(error) = delivery::send_test(&call, &destination).await {
        let problem = describe_failed_test(&call, &name, &error);
        return Err(Failure::precondition(format!("{problem}; nothing was stored")));
    }

    let index =
        propose_change(&call, MonitoringChange::AddReceiver { name: name.clone(), destination, replace }).await?;
    send_final_notice(&call, old_destination, &format!("the receiver {name} has a new address")).await;
    Ok(v1::AddReceiverResponse { index })
}

/// Returns where a receiver's alerts go. Returns `None` if there is no such receiver, or if its alerts are held back
/// because it was restored from the backup of a cluster that may still be running.
fn active_destination(call: &Call, name: &str) -> Option<Destination> {
    call.replica.read(|state| {
        let receiver = state.monitoring().receivers.get(name)?;
        (!state.is_receiver_suspended(receiver)).then(|| receiver.destination.clone())
    })
}

/// Sends a last message to an alert receiver that was removed or redirected, saying what happened (`what`) and who did
/// it. This way nobody can silence alerts unnoticed. Without an `old_destination`, nothing is sent.
///
/// A failure to send is only logged, because it must be possible to remove a receiver that is down.
async fn send_final_notice(call: &Call, old_destination: Option<Destination>, what: &str) {
    let Some(old_destination) = old_destination else { return };
    let actor = call.caller.actor();
    let text = format!("{what} (by {} from {})", actor.name, actor.from);
    if let Err(error) = delivery::send_farewell(call, &old_destination, text).await {
        tracing::warn!(
            to = old_destination.target,
            %error,
            "could not send a final notification to a removed alert receiver"
        );
    }
}

fn describe_failed_test(call: &Call, name: &str, error: &std::io::Error) -> String {
    format!("the test message from {} did not reach {name}: {error}", call.config.hostname)
}

/// Builds a receiver's destination from the request, with its address and key encrypted. Settings that the request
/// omits are taken from the `existing` destination, unless the kind changes.
fn requested_destination(
    call: &Call,
    request: &mut v1::AddReceiverRequest,
    existing: Option<Destination>,
) -> Result<Destination, Failure> {
    let kind =
        ReceiverKind::from_proto(request.kind()).ok_or_else(|| Failure::invalid("specify the kind of receiver"))?;
    let address = request.address.take().map(|mut address| SecretBytes::new(address.take()));
    let key = request.key.take().map(|mut key| SecretBytes::new(key.take()));
    check_destination_input(address.as_ref(), key.as_ref(), &request.ca_pem)?;
    let existing = existing.filter(|existing| existing.kind == kind);

    // The target is what users see: the name of the hook, or the host of the URL. A hook has no URL to keep secret.
    let (target, encrypted_address) = match (address, &existing) {
        (Some(program), _) if kind == ReceiverKind::Hook => {
            (String::from_utf8_lossy(program.expose()).into_owned(), encrypt(call, &SecretBytes::default()))
        }
        (Some(address), _) => {
            let (host, url) = parse_url(kind, address)?;
            (host, encrypt(call, &url))
        }
        (None, Some(existing)) => (existing.target.clone(), existing.encrypted_address.clone()),
        (None, None) => {
            return Err(Failure::invalid(
                "a new receiver needs an address or a program, and so does a receiver whose kind changes",
            ));
        }
    };
    check_text("the hook name", &target)?;

    let mut encrypted_key = key.as_ref().map(|key| encrypt(call, key));
    let mut ca_pem = std::mem::take(&mut request.ca_pem);
    let mut requested_heartbeat_ms = request.heartbeat_ms;
    if let Some(existing) = existing {
        if encrypted_key.is_none() {
            encrypted_key = existing.encrypted_key;
        }
        if ca_pem.is_empty() {
            ca_pem = existing.ca_pem;
        }
        if requested_heartbeat_ms.is_none() {
            requested_heartbeat_ms = Some(existing.heartbeat_ms);
        }
    }
    let heartbeat_ms = heartbeat_ms(kind, requested_heartbeat_ms)?;
    Ok(Destination { kind, target, encrypted_address, encrypted_key, ca_pem, heartbeat_ms })
}

fn check_destination_input(
    address: Option<&SecretBytes>,
    key: Option<&SecretBytes>,
    ca_pem: &str,
) -> Result<(), Failure> {
    if address.is_some_and(|address| address.len() > ADDRESS_MAX) || key.is_some_and(|key| key.len() > ADDRESS_MAX) {
        return Err(Failure::invalid(format!("the address and the key are limited to {ADDRESS_MAX} bytes each")));
    }
    if key.is_some_and(|key| receiver::is_empty_key(key.expose())) {
        return Err(Failure::invalid(receiver::EMPTY_KEY));
    }
    if ca_pem.len() > CA_MAX || ca_pem.contains("PRIVATE KEY") {
        return Err(Failure::invalid("the CA file must not contain a private key or exceed 16 KiB"));
    }
    Ok(())
}

fn encrypt(call: &Call, plaintext: &SecretBytes) -> Vec<u8> {
    call.keyring.master_key().encrypt_forwarded(&*call.random, &call.config.cluster_id, plaintext)
}

/// Checks a receiver's address. Returns its host, and the full URL to post to. No error repeats the address, because
/// its path may be a secret.
fn parse_url(kind: ReceiverKind, address: SecretBytes) -> Result<(String, SecretBytes), Failure> {
    let text = std::str::from_utf8(address.expose()).map_err(|_| invalid_address("it is not UTF-8 text"))?;
    let host = receiver::host(text).map_err(invalid_address)?;
    Uri::try_from(text).map_err(invalid_address)?;
    if kind != ReceiverKind::Alertmanager {
        return Ok((host, address));
    }
    Ok((host, SecretBytes::new(alertmanager_api_url(text).into_bytes())))
}

fn invalid_address(cause: impl Display) -> Failure {
    Failure::invalid(format!("invalid address: {cause}"))
}

/// Returns the URL of the alerts API of the Alertmanager at `address`. The address may already have that path, or a
/// fragment if it was copied from a browser.
fn alertmanager_api_url(address: &str) -> String {
    let without_fragment = address.split('#').next().unwrap_or_default();
    let query_start = without_fragment.find('?').unwrap_or(without_fragment.len());
    let (base, query) = without_fragment.split_at(query_start);
    [base.trim_end_matches('/').trim_end_matches(ALERTS_PATH), ALERTS_PATH, query].concat()
}

/// Checks the requested heartbeat interval, where 0 means no heartbeats. Without a request, returns the default for
/// that kind of receiver.
fn heartbeat_ms(kind: ReceiverKind, requested_ms: Option<u64>) -> Result<u64, Failure> {
    let Some(interval_ms) = requested_ms else {
        return Ok(match kind {
            ReceiverKind::Alertmanager => MINUTE_MS,
            ReceiverKind::Slack => DAY_MS,
            ReceiverKind::Webhook | ReceiverKind::Hook => 5 * MINUTE_MS,
        });
    };
    if kind == ReceiverKind::Alertmanager && !ALERTMANAGER_HEARTBEATS_MS.contains(&interval_ms) {
        return Err(Failure::invalid(
            "Alertmanager needs a heartbeat at least every 15 minutes, because it resolves alerts that are not \
             repeated",
        ));
    }
    if interval_ms != 0 && !HEARTBEATS_MS.contains(&interval_ms) {
        return Err(Failure::invalid("the heartbeat must be between a second and 31 days, or 0 for none"));
    }
    Ok(interval_ms)
}

/// Sends a test message to a receiver, and records whether it arrived.
pub(crate) async fn test(call: Call, request: v1::TestReceiverRequest) -> CallResult<v1::TestReceiverResponse> {
    let name = request.name;
    if !call.replica.read(|state| state.monitoring().receivers.contains_key(&name)) {
        return Err(Refusal::NotFound { noun: Noun::Receiver, reference: name }.into());
    }
    let destination = active_destination(&call, &name).ok_or_else(|| {
        Failure::precondition(format!(
            "{name} receives no alerts while the original cluster of this restored backup may still be running; after \
             you shut down the original cluster, run `wardroom swarm update --old-cluster-gone`"
        ))
    })?;

    let test_result = delivery::send_test(&call, &destination).await;
    let delivery = match &test_result {
        Ok(()) => Delivery::Test,
        Err(error) => Delivery::Failed(error.to_string()),
    };
    // The test message has been sent either way, so ignore a failure to record the result. Recording fails when the
    // disks are full, which is when alerts matter most.
    let recorded = propose_change(&call, MonitoringChange::NoteDelivery { receiver: name.clone(), delivery }).await;
    let index = recorded.unwrap_or_else(|_| call.replica.index());
    test_result.map_err(|error| Failure::precondition(describe_failed_test(&call, &name, &error)))?;
    Ok(v1::TestReceiverResponse { index })
}

pub(crate) async fn remove(call: Call, request: v1::RemoveReceiverRequest) -> CallResult<v1::RemoveReceiverResponse> {
    let name = request.name;
    let old_destination = active_destination(&call, &name);
    let index = propose_change(&call, MonitoringChange::RemoveReceiver { name: name.clone() }).await?;
    send_final_notice(&call, old_destination, &format!("the receiver {name} was removed")).await;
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
            assert_eq!(alertmanager_api_url(given), whole);
        }
    }
}
