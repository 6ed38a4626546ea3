//! Writes messages in the form that each kind of receiver takes. It only computes.

use jiff::Timestamp;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use wardroom_state::model::monitoring::{Message, MessageKind, ReceiverKind, Severity};

const MINUTE_MS: i64 = 60_000;
/// Alertmanager resolves an alert that is not repeated within this time. Findings outlast a short loss of the cluster.
const FINDING_LASTS_MS: i64 = 60 * MINUTE_MS;
const EVENT_LASTS_MS: i64 = 10 * MINUTE_MS;
/// So many heartbeats may fail before Alertmanager resolves that alert.
const HEARTBEATS_LASTED: i64 = 3;
/// Alertmanager ignores an end that is still ahead by its own clock, so ends are dated back.
const CLOCK_MARGIN_MS: i64 = MINUTE_MS;
/// Discord takes 2,000 characters at its address for Slack's messages. These leave room for the cluster's name.
const CHAT_CHARACTERS: usize = 1_400;
const CHAT_LINE_CHARACTERS: usize = 900;

/// What one request tells.
pub(super) enum Content<'a> {
    /// A webhook and a hook get one message at a time.
    Messages(&'a [Message]),
    /// With the open findings, which Alertmanager would otherwise resolve, or lose at its restart, and with those
    /// that have just ended, in case it has missed that.
    Heartbeat {
        every_ms: u64,
        open: &'a [Message],
        ended: &'a [Message],
    },
    Test,
}

pub(super) struct Sender<'a> {
    pub(super) cluster: &'a str,
    pub(super) cluster_id: &'a str,
    /// When this cluster was restored, while the original may still run.
    pub(super) restored_ms: Option<i64>,
    pub(super) now_ms: i64,
}

/// The first of the messages that fit into one request. There is at least one.
pub(super) fn batch(kind: ReceiverKind, messages: &[Message]) -> &[Message] {
    let most = match kind {
        ReceiverKind::Webhook | ReceiverKind::Hook => 1,
        ReceiverKind::Slack => {
            let size = |it: &Message| [&it.name, &it.text, &it.command].map(|text| text.chars().count());
            let fits = |count: &usize| messages.iter().take(*count).flat_map(size).sum::<usize>() <= CHAT_CHARACTERS;
            (1..=5).rfind(fits).unwrap_or(1)
        }
        ReceiverKind::Alertmanager => 50,
    };
    &messages[..most.min(messages.len())]
}

fn time(at_ms: i64) -> String {
    format!("{:.3}", Timestamp::from_millisecond(at_ms).unwrap_or_default())
}

fn check_of(message: &Message) -> &str {
    message.name.split('/').next().unwrap_or_default()
}

const HEARTBEAT: &str = "the cluster is running, and its alerts are being delivered";
const TEST: &str = "this is a test; the cluster's alerts will be sent here";

impl Sender<'_> {
    /// The same when the same messages are sent again.
    pub(super) fn id(&self, content: &Content<'_>) -> String {
        match content {
            Content::Messages([.., last]) if last.kind == MessageKind::Event => {
                format!("{}-{}-{}", self.cluster_id, last.at_ms, last.number)
            }
            // It may have no number yet. An id must have no dot.
            Content::Messages([.., last]) => {
                format!("{}-{}-{}", self.cluster_id, last.at_ms, wardroom_keys::hex(&Sha256::digest(&last.name)[..6]))
            }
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
                "severity": message.severity.word(),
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
                format!("{cluster}: {}: {}", message.severity.word(), message.text),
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
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => ' ',
            character if character.is_control() => ' ',
            character => character,
        };
        let lines: Vec<String> =
            lines.iter().map(|line| line.chars().take(CHAT_LINE_CHARACTERS).map(plain).collect()).collect();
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
                "labels": self.labels(name, "none"),
                "annotations": { "summary": text },
                "startsAt": time(self.now_ms.saturating_sub(CLOCK_MARGIN_MS)),
                "endsAt": time(self.now_ms.saturating_add(lasts_ms)),
            })
        };
        match content {
            Content::Messages(messages) => messages.iter().flat_map(|message| self.alerts_of(message)).collect(),
            Content::Heartbeat { every_ms, open, ended } => {
                let lasts_ms = i64::try_from(*every_ms).unwrap_or(0).saturating_mul(HEARTBEATS_LASTED);
                let repeated = ended.iter().chain(*open).flat_map(|message| self.alerts_of(message));
                repeated.chain([own("heartbeat", HEARTBEAT, lasts_ms)]).collect()
            }
            Content::Test => json!([own("test", TEST, MINUTE_MS)]),
        }
    }

    /// Names of clusters need not differ, and a restored copy has the id of the original too.
    fn labels(&self, alert: &str, severity: &str) -> Value {
        let mut labels = json!({
            "alertname": alert,
            "job": "wardroom",
            "cluster": self.cluster,
            "cluster_id": self.cluster_id,
            "severity": severity,
        });
        if let Some(restored_ms) = self.restored_ms {
            labels["restored"] = time(restored_ms).into();
        }
        labels
    }

    /// Alertmanager knows an alert by its labels, so a new severity resolves the alert with the old one.
    fn alerts_of(&self, message: &Message) -> Vec<Value> {
        let alert = |severity: Severity, until_ms: i64| {
            // Each event is an alert of its own.
            let is_event = message.kind == MessageKind::Event;
            let name = if is_event { format!("{}/{}", message.name, message.number) } else { message.name.clone() };
            let mut labels = self.labels(check_of(message), severity.word());
            labels["name"] = name.into();
            json!({
                "labels": labels,
                "annotations": { "summary": message.text, "command": message.command },
                "startsAt": time(message.since_ms.min(until_ms)),
                "endsAt": time(until_ms),
            })
        };
        let firing = |lasts_ms: i64| alert(message.severity, self.now_ms.saturating_add(lasts_ms));
        let resolved = |severity| alert(severity, message.at_ms.min(self.now_ms).saturating_sub(CLOCK_MARGIN_MS));
        match message.kind {
            MessageKind::Began => vec![firing(FINDING_LASTS_MS)],
            MessageKind::Worsened(before) => vec![firing(FINDING_LASTS_MS), resolved(before)],
            MessageKind::Ended => vec![resolved(message.severity)],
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
        let sender = Sender { cluster: "`prod`", cluster_id: "id", restored_ms: None, now_ms: 0 };
        assert_eq!(
            sender.chat(&Content::Messages(&[message]))["text"],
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
        let sender = Sender { cluster: &"c".repeat(63), cluster_id: "id", restored_ms: None, now_ms: 0 };
        for length in [100, 250, 600, 5_000] {
            let messages = vec![Message { text: "é".repeat(length), ..long(MessageKind::Began) }; 9];
            let body = sender.chat(&Content::Messages(batch(ReceiverKind::Slack, &messages)));
            assert!(body["text"].as_str().is_some_and(|text| text.chars().count() <= 2_000), "{length}");
        }
    }

    #[test]
    fn an_end_is_in_the_past_for_an_alertmanager_whose_clock_is_behind() {
        let sender = Sender { cluster: "prod", cluster_id: "id", restored_ms: None, now_ms: 3_600_000 };
        let alert = sender.alerts_of(&long(MessageKind::Ended)).remove(0);
        assert_eq!([&alert["startsAt"], &alert["endsAt"]], ["1970-01-01T00:00:00.000Z", "1970-01-01T00:59:00.000Z"]);
        assert_eq!(alert["labels"]["cluster_id"], "id");
    }
}
