//! Formats alert messages as the request body that each kind of receiver expects. This file does no I/O.

use jiff::Timestamp;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use wardroom_state::model::monitoring::{Message, MessageKind, ReceiverKind, Severity};

const MINUTE_MS: i64 = 60_000;
/// Alertmanager resolves the alert for a finding if it is not repeated within this time. The time is long, so that an
/// alert survives a short outage of the cluster.
const FINDING_LIFETIME_MS: i64 = 60 * MINUTE_MS;
/// How long an alert about a one-time event, as opposed to a lasting problem, keeps firing in Alertmanager.
const EVENT_LIFETIME_MS: i64 = 10 * MINUTE_MS;
/// Alertmanager resolves the heartbeat alert after this many heartbeat intervals without a new one.
const HEARTBEAT_LIFETIME_INTERVALS: i64 = 3;
/// The end time of a resolved alert is set this far into the past. Alertmanager's clock may be behind ours, and it does
/// not treat an alert as resolved while the end time is in the future.
const CLOCK_MARGIN_MS: i64 = MINUTE_MS;
/// How many characters of alert text go into one chat request. Discord's Slack-compatible endpoint accepts 2,000
/// characters, and the rest is left for the cluster's name.
const CHAT_CHARACTERS: usize = 1_400;
/// Each line of a chat request is truncated to this many characters.
const CHAT_LINE_CHARACTERS: usize = 900;
const CHAT_MESSAGES_MAX: usize = 5;
const ALERTMANAGER_MESSAGES_MAX: usize = 50;

const HEARTBEAT: &str = "the cluster is running, and its alerts are being delivered";
const TEST: &str = "this is a test; the cluster's alerts will be sent here";

/// The content of one request to a receiver.
pub(super) enum Content<'a> {
    /// Alert messages. A webhook or a hook gets only one in each request.
    Messages(&'a [Message]),
    Heartbeat {
        every_ms: u64,
        /// The alerts that are still firing. Each heartbeat repeats them, because Alertmanager resolves an alert that
        /// is not repeated, and loses all alerts when it restarts.
        open: &'a [Message],
        /// The recently resolved alerts, in case Alertmanager has missed a resolution.
        resolved: &'a [Message],
    },
    Test,
}

/// Builds request bodies. Its fields are the information that every request contains.
pub(super) struct BodyBuilder<'a> {
    pub(super) cluster: &'a str,
    pub(super) cluster_id: &'a str,
    /// When this cluster was restored from a backup. It is set only as long as the original cluster may still be
    /// running.
    pub(super) restored_at_ms: Option<i64>,
    pub(super) now_ms: i64,
}

/// Returns the leading part of `messages` that fits into one request to this kind of receiver. That is at least one
/// message, unless `messages` is empty.
pub(super) fn first_batch(kind: ReceiverKind, messages: &[Message]) -> &[Message] {
    let count = match kind {
        ReceiverKind::Webhook | ReceiverKind::Hook => 1,
        ReceiverKind::Slack => count_fitting_chat_messages(messages).max(1),
        ReceiverKind::Alertmanager => ALERTMANAGER_MESSAGES_MAX,
    };
    &messages[..count.min(messages.len())]
}

/// Counts how many of the first messages fit into one chat request.
fn count_fitting_chat_messages(messages: &[Message]) -> usize {
    let mut characters = 0;
    let mut count = 0;
    for message in messages.iter().take(CHAT_MESSAGES_MAX) {
        characters += message.name.chars().count() + message.text.chars().count() + message.command.chars().count();
        if characters > CHAT_CHARACTERS {
            break;
        }
        count += 1;
    }
    count
}

/// Formats Unix milliseconds as an RFC 3339 timestamp.
fn format_time(at_ms: i64) -> String {
    format!("{:.3}", Timestamp::from_millisecond(at_ms).unwrap_or_default())
}

/// Returns the name of the check that caused the message. For example, for the message `node-down/worker-1` it is
/// `node-down`.
fn check_name(message: &Message) -> &str {
    message.name.split('/').next().unwrap_or_default()
}

/// Makes a character safe for a chat message. Characters that could end the code block, form Slack markup, start a new
/// line or reverse the text direction are replaced with harmless ones.
fn sanitize_for_chat(character: char) -> char {
    match character {
        '`' => '\'',
        '<' => '‹',
        '>' => '›',
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => ' ',
        character if character.is_control() => ' ',
        character => character,
    }
}

impl BodyBuilder<'_> {
    /// An id that stays the same if the same messages are sent again, so that the receiver can drop duplicates.
    pub(super) fn request_id(&self, content: &Content<'_>) -> String {
        match content {
            Content::Messages([.., last]) if last.kind == MessageKind::Event => {
                format!("{}-{}-{}", self.cluster_id, last.at_ms, last.number)
            }
            // A message about a finding gets its number only when it is recorded, and may be sent before that. So
            // identify it by its name instead. The name is hashed, because an id must not contain a dot.
            Content::Messages([.., last]) => {
                format!("{}-{}-{}", self.cluster_id, last.at_ms, wardroom_keys::hex(&Sha256::digest(&last.name)[..6]))
            }
            Content::Heartbeat { .. } | Content::Test | Content::Messages([]) => {
                format!("{}-{}", self.cluster_id, self.now_ms)
            }
        }
    }

    /// Formats the content as JSON for this kind of receiver.
    pub(super) fn body(&self, kind: ReceiverKind, content: &Content<'_>) -> String {
        let body = match kind {
            ReceiverKind::Webhook | ReceiverKind::Hook => self.webhook_body(content),
            ReceiverKind::Slack => self.chat_body(content),
            ReceiverKind::Alertmanager => self.alertmanager_body(content),
        };
        body.to_string()
    }

    /// Builds the JSON body for a webhook or a hook program. This is wardroom's own format, with one message in each
    /// request.
    fn webhook_body(&self, content: &Content<'_>) -> Value {
        let mut body = match content {
            Content::Messages([message, ..]) => json!({
                "type": match message.kind {
                    MessageKind::Began => "began",
                    MessageKind::Worsened(_) => "worsened",
                    MessageKind::Ended => "ended",
                    MessageKind::Event => "event",
                },
                "check": check_name(message),
                "name": message.name,
                "severity": message.severity.label(),
                "text": message.text,
                "command": message.command,
                "since": format_time(message.since_ms),
                "at": format_time(message.at_ms),
            }),
            Content::Heartbeat { .. } => {
                json!({ "type": "heartbeat", "text": HEARTBEAT, "at": format_time(self.now_ms) })
            }
            Content::Test | Content::Messages([]) => {
                json!({ "type": "test", "text": TEST, "at": format_time(self.now_ms) })
            }
        };
        body["id"] = self.request_id(content).into();
        body["cluster"] = self.cluster.into();
        body["cluster_id"] = self.cluster_id.into();
        body
    }

    /// Builds a Slack message. All text goes into one code block, where neither Slack nor Mattermost turns a name into
    /// a mention or a link.
    fn chat_body(&self, content: &Content<'_>) -> Value {
        let cluster = self.cluster;
        let lines: Vec<String> = match content {
            Content::Messages(messages) => messages.iter().flat_map(|message| self.chat_lines(message)).collect(),
            Content::Heartbeat { .. } => vec![format!("{cluster}: heartbeat: {HEARTBEAT}")],
            Content::Test => vec![format!("{cluster}: {TEST}")],
        };
        let safe_lines: Vec<String> =
            lines.iter().map(|line| line.chars().take(CHAT_LINE_CHARACTERS).map(sanitize_for_chat).collect()).collect();
        json!({
            "text": format!("```\n{}\n```", safe_lines.join("\n")),
            "parse": "none",
            "link_names": false,
            "unfurl_links": false,
            "unfurl_media": false,
        })
    }

    /// Formats one alert as two lines of chat text. The second line has the suggested command or, for a resolved alert,
    /// what the problem was.
    fn chat_lines(&self, message: &Message) -> [String; 2] {
        let cluster = self.cluster;
        match message.kind {
            MessageKind::Ended => {
                [format!("{cluster}: resolved: {}", message.name), format!("  it was: {}", message.text)]
            }
            _ => [
                format!("{cluster}: {}: {}", message.severity.label(), message.text),
                format!("  $ {}   ({})", message.command, message.name),
            ],
        }
    }

    /// Builds a list of alerts for Alertmanager. A heartbeat also repeats the open and the recently resolved alerts.
    fn alertmanager_body(&self, content: &Content<'_>) -> Value {
        match content {
            Content::Messages(messages) => messages.iter().flat_map(|message| self.alerts_for(message)).collect(),
            Content::Heartbeat { every_ms, open, resolved } => {
                let lifetime_ms = i64::try_from(*every_ms).unwrap_or(0).saturating_mul(HEARTBEAT_LIFETIME_INTERVALS);
                let repeated_alerts = resolved.iter().chain(*open).flat_map(|message| self.alerts_for(message));
                repeated_alerts.chain([self.informational_alert("heartbeat", HEARTBEAT, lifetime_ms)]).collect()
            }
            Content::Test => json!([self.informational_alert("test", TEST, MINUTE_MS)]),
        }
    }

    /// Builds an alert without a severity, for a heartbeat or a test. Alertmanager resolves it after `lifetime_ms`.
    fn informational_alert(&self, name: &str, text: &str, lifetime_ms: i64) -> Value {
        json!({
            "labels": self.labels(name, "none"),
            "annotations": { "summary": text },
            "startsAt": format_time(self.now_ms.saturating_sub(CLOCK_MARGIN_MS)),
            "endsAt": format_time(self.now_ms.saturating_add(lifetime_ms)),
        })
    }

    /// Builds the labels by which Alertmanager tells alerts apart.
    ///
    /// Two clusters can have the same name, so the labels include the cluster's id. A cluster restored from a backup
    /// even has the same id as the original, so its labels also include the time of the restore.
    fn labels(&self, alert_name: &str, severity: &str) -> Value {
        let mut labels = json!({
            "alertname": alert_name,
            "job": "wardroom",
            "cluster": self.cluster,
            "cluster_id": self.cluster_id,
            "severity": severity,
        });
        if let Some(restored_at_ms) = self.restored_at_ms {
            labels["restored"] = format_time(restored_at_ms).into();
        }
        labels
    }

    /// Converts a message to alerts for Alertmanager. The severity is one of the labels that identify an alert, so a
    /// finding that gets worse fires a new alert and resolves the previous one.
    fn alerts_for(&self, message: &Message) -> Vec<Value> {
        match message.kind {
            MessageKind::Began => vec![self.firing_alert(message, FINDING_LIFETIME_MS)],
            MessageKind::Worsened(previous_severity) => {
                vec![self.firing_alert(message, FINDING_LIFETIME_MS), self.resolved_alert(message, previous_severity)]
            }
            MessageKind::Ended => vec![self.resolved_alert(message, message.severity)],
            MessageKind::Event => vec![self.firing_alert(message, EVENT_LIFETIME_MS)],
        }
    }

    fn firing_alert(&self, message: &Message, lifetime_ms: i64) -> Value {
        self.alert(message, message.severity, self.now_ms.saturating_add(lifetime_ms))
    }

    /// Builds an alert that ends in the past, which is how Alertmanager is told to resolve it.
    fn resolved_alert(&self, message: &Message, severity: Severity) -> Value {
        self.alert(message, severity, message.at_ms.min(self.now_ms).saturating_sub(CLOCK_MARGIN_MS))
    }

    /// Builds one alert in Alertmanager's JSON format. The alert fires until `ends_at_ms`, so a time in the past marks
    /// it as resolved.
    fn alert(&self, message: &Message, severity: Severity, ends_at_ms: i64) -> Value {
        let name = match message.kind {
            // Alertmanager merges alerts with the same labels. Adding the message number keeps repeated events apart.
            MessageKind::Event => format!("{}/{}", message.name, message.number),
            _ => message.name.clone(),
        };
        let mut labels = self.labels(check_name(message), severity.label());
        labels["name"] = name.into();
        json!({
            "labels": labels,
            "annotations": { "summary": message.text, "command": message.command },
            "startsAt": format_time(message.since_ms.min(ends_at_ms)),
            "endsAt": format_time(ends_at_ms),
        })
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
        let builder = BodyBuilder { cluster: "`prod`", cluster_id: "id", restored_at_ms: None, now_ms: 0 };
        assert_eq!(
            builder.chat_body(&Content::Messages(&[message]))["text"],
            "```\n'prod': failure: ''' @channel ‹!here› ‹https://example.org|click›\n  \
             $ wardroom status   (service/a)\n```"
        );
    }

    fn long(kind: MessageKind) -> Message {
        let (name, text, command) = ("service/a".to_owned(), "x".repeat(600), "wardroom status".to_owned());
        Message { number: 1, kind, at_ms: 3_600_000, since_ms: 0, name, severity: Severity::Failure, text, command }
    }

    #[test]
    fn a_chat_message_has_at_most_2000_characters() {
        let builder = BodyBuilder { cluster: &"c".repeat(63), cluster_id: "id", restored_at_ms: None, now_ms: 0 };
        for length in [100, 250, 600, 5_000] {
            let messages = vec![Message { text: "é".repeat(length), ..long(MessageKind::Began) }; 9];
            let body = builder.chat_body(&Content::Messages(first_batch(ReceiverKind::Slack, &messages)));
            assert!(body["text"].as_str().is_some_and(|text| text.chars().count() <= 2_000), "{length}");
        }
    }

    #[test]
    fn an_end_is_in_the_past_for_an_alertmanager_whose_clock_is_behind() {
        let builder = BodyBuilder { cluster: "prod", cluster_id: "id", restored_at_ms: None, now_ms: 3_600_000 };
        let alert = builder.alerts_for(&long(MessageKind::Ended)).remove(0);
        assert_eq!([&alert["startsAt"], &alert["endsAt"]], ["1970-01-01T00:00:00.000Z", "1970-01-01T00:59:00.000Z"]);
        assert_eq!(alert["labels"]["cluster_id"], "id");
    }
}
