//! Formats the status of alert receivers, audit log forwarders and muted findings for display.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Forwarder, Mute, Receiver};

use crate::{format, history, time};

/// Describes whether alerts reach the receiver, such as `delivered 3 minutes ago` or `failing since 12:04:11`.
pub fn delivery_status(receiver: &Receiver, now_ms: i64) -> String {
    let waiting = if receiver.waiting == 0 { String::new() } else { format!(", {} waiting", receiver.waiting) };
    if receiver.is_held {
        format!("waiting for --old-cluster-gone{waiting}")
    } else if receiver.error.is_empty() {
        format!("delivered {}{waiting}", time::relative(now_ms, receiver.delivered_at_ms.min(now_ms)))
    } else {
        format!("failing since {}{waiting}", time::clock_or_day(now_ms, receiver.failing_since_ms))
    }
}

/// Describes how often the receiver gets a heartbeat, such as `every 5 minutes` or `none`.
pub fn describe_heartbeat(receiver: &Receiver) -> String {
    match receiver.heartbeat_ms {
        0 => "none".to_owned(),
        every_ms => time::every(i64::try_from(every_ms).unwrap_or(i64::MAX)),
    }
}

/// Describes how many audit records the forwarder has yet to send, as of its last report.
pub fn forwarder_status(view: &ClusterView, forwarder: &Forwarder) -> String {
    let audit_length = match &view.cluster {
        Some(cluster) => cluster.audit_length,
        None => 0,
    };
    match audit_length.saturating_sub(forwarder.sequence) {
        0 => "has sent every record".to_owned(),
        unsent => format!("is {} behind", format::count(unsent, "record")),
    }
}

/// Describes a mute, such as `until 2026-12-28 09:00 by ada: the reason`.
pub fn describe_mute(view: &ClusterView, mute: &Mute) -> String {
    format!("until {} by {}: {}", time::date_and_time(mute.until_ms), history::actor_name(view, &mute.by), mute.reason)
}

/// Returns the setting for the allowed hours or networks, or `any` if it is empty.
pub fn setting_or_any(setting: &str) -> &str {
    if setting.is_empty() { ANY } else { setting }
}

/// The value that a user enters to allow all hours or all networks.
pub const ANY: &str = "any";
