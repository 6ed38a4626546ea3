//! Writes messages in the form that each kind of receiver takes. It only computes.

use jiff::Timestamp;
use serde_json::{Value, json};
use wardroom_state::model::monitoring::{Message, MessageKind, ReceiverKind, Severity};

const MINUTE_MS: i64 = 60_000;
/// Alertmanager resolves an alert that is not repeated within this time. Findings outlast a short loss of the cluster.
const FINDING_LASTS_MS: i64 = 60 * MINUTE_MS;
const EVENT_LASTS_MS: i64 = 10 * MINUTE_MS;
/// So many heartbeats may fail before Alertmanager resolves that alert.
const HEARTBEATS_LASTED: i64 = 3;

/// What one request tells.
pub(super) enum Content<'a> {
    /// A webhook and a hook get one message at a time.
    Messages(&'a [Message]),
    /// With the open findings, which Alertmanager would otherwise resolve, or lose at its restart.
    Heartbeat {
        every_ms: u64,
        open: &'a [Message],
    },
    Test,
}

pub(super) struct Sender<'a> {
    pub(super) cluster: &'a str,
    pub(super) cluster_id: &'a str,
    pub(super) now_ms: i64,
}

/// The most messages in one request.
pub(super) fn batch_size(kind: ReceiverKind) -> usize {
    match kind {
        ReceiverKind::Webhook | ReceiverKind::Hook => 1,
        ReceiverKind::Slack => 5,
        ReceiverKind::Alertmanager => 50,
    }
}

fn word(severity: Severity) -> &'static str {
    match severity {
        Severity::Failure => "failure",
        Severity::Warning => "warning",
        Severity::Notice => "notice",
        Severity::Advice => "advice",
    }
}

fn time(at_ms: i64) -> String {
    format!("{:.3}", Timestamp::from_millisecond(at_ms).unwrap_or_default())
}

fn check_of(message: &Message) -> &str {
    message.name.split('/').next().unwrap_or_default()
}

const HEARTBEAT: &str = "the cluster is alive, and its alerts arrive";
const TEST: &str = "this is a test; alerts of the cluster arrive here";

impl Sender<'_> {
    /// The same when the same messages are sent again.
    pub(super) fn id(&self, content: &Content<'_>) -> String {
        match content {
            Content::Messages([.., last]) => format!("{}-{}-{}", self.cluster_id, last.at_ms, last.number),
            _ => format!("{}-{}", self.cluster_id, self.now_ms),
        }
    }

    pub(super) fn body(&self, kind: ReceiverKind, content: &Content<'_>) -> String {
        match kind {
            ReceiverKind::Webhook | ReceiverKind::Hook => self.plain(content),
            ReceiverKind::Slack => self.chat(content),
            ReceiverKind::Alertmanager => self.alerts(content),
        }
        .to_string()
    }

    fn plain(&self, content: &Content<'_>) -> Value {
        let mut body = match content {
            Content::Messages([message, ..]) => json!({
                "type": match message.kind {
                    MessageKind::Began => "began",
                    MessageKind::Worsened(_) => "worsened",
                    MessageKind::Ended => "ended",
                    MessageKind::Event => "event",
                },
                "check": check_of(message),
                "name": message.name,
                "severity": word(message.severity),
                "text": message.text,
                "command": message.command,
                "since": time(message.since_ms),
                "at": time(message.at_ms),
            }),
            Content::Heartbeat { .. } => json!({ "type": "heartbeat", "text": HEARTBEAT, "at": time(self.now_ms) }),
            Content::Test | Content::Messages([]) => json!({ "type": "test", "text": TEST, "at": time(self.now_ms) }),
        };
        body["id"] = self.id(content).into();
        body["cluster"] = self.cluster.into();
        body["cluster_id"] = self.cluster_id.into();
        body
    }

    /// All text stands in one code block, in which neither Slack nor Mattermost makes a mention or a link. Without its
    /// backticks and angle brackets, a name can neither end the block nor be Slack's markup.
    fn chat(&self, content: &Content<'_>) -> Value {
        let cluster = self.cluster;
        let lines = |message: &Message| match message.kind {
            MessageKind::Ended => {
                vec![format!("{cluster}: resolved: {}", message.name), format!("  it was: {}", message.text)]
            }
            _ => vec![
                format!("{cluster}: {}: {}", word(message.severity), message.text),
                format!("  $ {}   ({})", message.command, message.name),
            ],
        };
        let lines: Vec<String> = match content {
            Content::Messages(messages) => messages.iter().flat_map(lines).collect(),
            Content::Heartbeat { .. } => vec![format!("{cluster}: heartbeat: {HEARTBEAT}")],
            Content::Test => vec![format!("{cluster}: {TEST}")],
        };
        let plain = |character: char| match character {
            '`' => '\'',
            '<' => '‹',
            '>' => '›',
            character if character.is_control() => ' ',
            character => character,
        };
        let lines: Vec<String> = lines.iter().map(|line| line.chars().map(plain).collect()).collect();
        json!({
            "text": format!("```\n{}\n```", lines.join("\n")),
            "parse": "none",
            "link_names": false,
            "unfurl_links": false,
            "unfurl_media": false,
        })
    }

    fn alerts(&self, content: &Content<'_>) -> Value {
        let own = |name: &str, text: &str, lasts_ms: i64| {
            json!({
                "labels": { "alertname": name, "job": "wardroom", "cluster": self.cluster, "severity": "none" },
                "annotations": { "summary": text },
                "endsAt": time(self.now_ms.saturating_add(lasts_ms)),
            })
        };
        match content {
            Content::Messages(messages) => messages.iter().flat_map(|message| self.alerts_of(message)).collect(),
            Content::Heartbeat { every_ms, open } => {
                let lasts_ms = i64::try_from(*every_ms).unwrap_or(0).saturating_mul(HEARTBEATS_LASTED);
                let open = open.iter().flat_map(|message| self.alerts_of(message));
                open.chain([own("heartbeat", HEARTBEAT, lasts_ms)]).collect()
            }
            Content::Test => json!([own("test", TEST, MINUTE_MS)]),
        }
    }

    /// Alertmanager knows an alert by its labels, so a new severity resolves the alert with the old one.
    fn alerts_of(&self, message: &Message) -> Vec<Value> {
        let alert = |severity: Severity, until_ms: i64| {
            // Each event is an alert of its own.
            let is_event = message.kind == MessageKind::Event;
            let name = if is_event { format!("{}/{}", message.name, message.number) } else { message.name.clone() };
            json!({
                "labels": {
                    "alertname": check_of(message),
                    "job": "wardroom",
                    "cluster": self.cluster,
                    "name": name,
                    "severity": word(severity),
                },
                "annotations": { "summary": message.text, "command": message.command },
                "startsAt": time(message.since_ms.min(until_ms)),
                "endsAt": time(until_ms),
            })
        };
        let firing = |lasts_ms: i64| alert(message.severity, self.now_ms.saturating_add(lasts_ms));
        match message.kind {
            MessageKind::Began => vec![firing(FINDING_LASTS_MS)],
            MessageKind::Worsened(before) => vec![firing(FINDING_LASTS_MS), alert(before, self.now_ms)],
            MessageKind::Ended => vec![alert(message.severity, self.now_ms)],
            MessageKind::Event => vec![firing(EVENT_LASTS_MS)],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_leave_the_code_block_of_a_chat_message() {
        let message = Message {
            number: 1,
            kind: MessageKind::Began,
            at_ms: 0,
            since_ms: 0,
            name: "service/a".to_owned(),
            severity: Severity::Failure,
            text: "```\n@channel <!here> <https://example.org|click>".to_owned(),
            command: "wardroom status".to_owned(),
        };
        let sender = Sender { cluster: "`prod`", cluster_id: "id", now_ms: 0 };
        assert_eq!(
            sender.chat(&Content::Messages(&[message]))["text"],
            "```\n'prod': failure: ''' @channel ‹!here› ‹https://example.org|click›\n  \
             $ wardroom status   (service/a)\n```"
        );
    }
}
