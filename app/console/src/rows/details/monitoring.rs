//! Lists the facts about a finding, a receiver of alerts, a forwarder and a backup.

use wardroom_api::Word;
use wardroom_api::v1::BackupRecord;
use wardroom_view::attention::{Attention, Checked};
use wardroom_view::{alerts, backups, format, time};

use super::{Details, remedy};
use crate::model::Model;
use crate::rows::lists::monitoring;
use crate::widgets::{Text, dim, plain, warning};

fn when(model: &Model, at_ms: i64) -> Text {
    if at_ms == 0 {
        return Text::default();
    }
    plain(format!("{} UTC, {}", time::date(at_ms), time::relative(model.now_ms, at_ms.min(model.now_ms))))
}

pub fn finding(model: &Model, finding: &Attention) -> Details {
    let facts = vec![
        ("what", plain(&finding.what)),
        ("why", plain(&finding.why)),
        ("remedy", remedy(&finding.command)),
        ("since", when(model, finding.since_ms)),
        ("muted", plain(finding.mute.as_ref().map(|mute| alerts::mute(&model.cluster, mute)).unwrap_or_default())),
        ("name", dim(format!("{}, {}", finding.name, finding.severity.word()))),
    ];
    Details::new("Why this needs attention", facts)
}

pub fn check(model: &Model, key: &str) -> Option<Details> {
    Some(match monitoring::checks::of_key(model, key)? {
        Checked::Found(found) => finding(model, found),
        Checked::Met(check) => Details::new(check.name(), vec![("passed", plain(check.goal()))]),
    })
}

pub fn receiver(model: &Model, key: &str) -> Option<Details> {
    if let Some(forwarder) = monitoring::alerts::forwarder(model, key) {
        let facts = vec![
            ("state", plain(alerts::progress(&model.cluster, forwarder))),
            ("last sent", plain(format!("record {}", format::number(forwarder.sequence)))),
            ("reported", when(model, forwarder.at_ms)),
            (
                "to do",
                plain("start `wardroom audit forward` again if it has stopped; remove it here if it is gone for good"),
            ),
        ];
        return Some(Details::new(&forwarder.name, facts));
    }
    let receiver = monitoring::alerts::receiver(model, key)?;
    let count = |messages: u64| if messages == 0 { String::new() } else { format::count(messages, "message") };
    let facts = vec![
        ("error", warning(&receiver.error)),
        ("fails since", when(model, receiver.failing_since_ms)),
        ("waiting", plain(count(receiver.waiting.into()))),
        ("dropped", warning(count(receiver.dropped))),
        ("last delivered", plain(&receiver.delivered)),
        ("delivered at", when(model, receiver.delivered_at_ms)),
        ("goes to", plain(format!("{} {}", receiver.kind().word(), receiver.target))),
        ("heartbeat", plain(alerts::heartbeat(receiver))),
        ("signed", plain(if receiver.signs { "yes, as Standard Webhooks defines it" } else { "" })),
    ];
    Some(Details::new(&receiver.name, facts))
}

pub fn backup(model: &Model, backup: &BackupRecord) -> Details {
    let unverified = if backup.verified_at_ms == 0 { "; v opens it with its key" } else { "" };
    let facts = vec![
        ("file", plain(backups::place(backup))),
        ("made", when(model, backup.at_ms) + plain(format!(", by {}", monitoring::backups::by(model, backup)))),
        ("size", plain(format::size(backup.bytes))),
        ("verified", monitoring::backups::verified(model, backup) + dim(unverified)),
        ("restore", dim("$ ") + plain("wardroom backup restore FILE") + dim(", on a machine without a cluster")),
    ];
    Details::new(format!("Backup of {}", time::day_and_minute(backup.at_ms)), facts)
}
