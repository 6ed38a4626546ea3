//! Describes the receivers of alerts, the forwarders of audit records, and mutes.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Forwarder, Mute, Receiver};

use crate::{format, history, time};

/// `delivered 3 minutes ago`, or since when it fails.
pub fn delivery(receiver: &Receiver, now_ms: i64) -> String {
    let waiting = if receiver.waiting == 0 { String::new() } else { format!(", {} waiting", receiver.waiting) };
    if receiver.is_held {
        format!("waiting for --old-cluster-gone{waiting}")
    } else if receiver.error.is_empty() {
        format!("delivered {}{waiting}", time::relative(now_ms, receiver.delivered_at_ms.min(now_ms)))
    } else {
        format!("failing since {}{waiting}", time::clock_or_day(now_ms, receiver.failing_since_ms))
    }
}

pub fn heartbeat(receiver: &Receiver) -> String {
    match receiver.heartbeat_ms {
        0 => "none".to_owned(),
        every_ms => time::every(i64::try_from(every_ms).unwrap_or(i64::MAX)),
    }
}

/// How far a forwarder has come. It reports that every few seconds.
pub fn progress(view: &ClusterView, forwarder: &Forwarder) -> String {
    match view.cluster.as_ref().map_or(0, |cluster| cluster.audit_length).saturating_sub(forwarder.sequence) {
        0 => "has sent every record".to_owned(),
        behind => format!("is {} behind", format::count(behind, "record")),
    }
}

/// `until 2026-12-28 09:00 by ada: the reason`.
pub fn mute(view: &ClusterView, mute: &Mute) -> String {
    format!("until {} by {}: {}", time::date(mute.until_ms), history::who(view, &mute.by), mute.reason)
}

/// The text of the setting for hours or networks.
pub fn or_any(setting: &str) -> &str {
    if setting.is_empty() { ANY } else { setting }
}

/// What a user writes for no limit.
pub const ANY: &str = "any";
