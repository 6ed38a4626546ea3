//! Defines findings (problems that the leader has detected), the receivers to which alerts about them are sent, and
//! each receiver's queue of messages.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
pub use wardroom_records::finding::Severity;

use crate::model::ids::SecretId;

/// One problem that the leader has detected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// A name that stays the same as long as the problem lasts. It is the name of the check that found the problem,
    /// followed by `/` and the name of the affected object if there is one.
    pub name: String,
    /// The highest severity that the finding has had.
    pub severity: Severity,
    pub since_ms: i64,
    /// A description of the problem.
    pub what: String,
    /// The cause of the problem. May be empty.
    pub why: String,
    /// The command that an operator should run next.
    pub command: String,
    pub secrets: Vec<SecretId>,
    /// The severity with which the receivers were notified; `None` if they have not been notified.
    pub notified_severity: Option<Severity>,
}

impl Finding {
    /// Builds an alert message about this finding. The message's `number` is left at 0, and is assigned when the
    /// message is queued. It has the severity that the receivers were last told, if they were told any.
    pub fn message(&self, kind: MessageKind, at_ms: i64) -> Message {
        Message {
            number: 0,
            kind,
            at_ms,
            since_ms: self.since_ms,
            name: self.name.clone(),
            severity: self.notified_severity.unwrap_or(self.severity),
            text: if self.why.is_empty() { self.what.clone() } else { format!("{}: {}", self.what, self.why) },
            command: self.command.clone(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mute {
    pub reason: String,
    pub by: String,
    pub until_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageKind {
    Began,
    /// The finding has become more severe. The value is the severity of the previous notification.
    Worsened(Severity),
    Ended,
    /// A single event, such as the addition of an admin. No `Ended` message follows it.
    Event,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// All messages of the cluster are numbered in one sequence from 1. The number is assigned when the message is
    /// queued.
    pub number: u64,
    pub kind: MessageKind,
    pub at_ms: i64,
    pub since_ms: i64,
    pub name: String,
    pub severity: Severity,
    pub text: String,
    pub command: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReceiverKind {
    Webhook,
    Slack,
    Alertmanager,
    Hook,
}

/// Where and how alerts are sent to one receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub kind: ReceiverKind,
    /// The host name in the receiver's URL, or the name of the hook program if the receiver is a hook.
    pub target: String,
    /// The URL to which alerts are sent, encrypted with the cluster's master key. For a hook, the URL is empty.
    pub encrypted_address: Vec<u8>,
    /// The key that signs the messages, encrypted with the cluster's master key.
    pub encrypted_key: Option<Vec<u8>>,
    pub ca_pem: String,
    /// The time between two heartbeat messages, which tell the receiver that the cluster is alive. 0 turns them off.
    pub heartbeat_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    pub destination: Destination,
    /// The messages that the receiver has not accepted yet, oldest first. They are part of the replicated state, so
    /// that a new leader can send them if the old one fails.
    pub waiting: VecDeque<Message>,
    /// The number of messages that were dropped, because the queue was full or the receiver refused them.
    pub dropped: u64,
    /// The time and the text of the last message that the receiver accepted.
    pub delivered: Option<(i64, String)>,
    /// If deliveries are failing: the time of the first failure, and the latest error.
    pub failure: Option<(i64, String)>,
}

/// The result of an attempt to send alerts, a heartbeat or a test message to a receiver, such as a webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    /// The receiver has accepted all messages up to this number.
    Messages(u64),
    Heartbeat,
    Test,
    Failed(String),
    /// The receiver will never accept the message with this number, so it is dropped.
    Refused {
        number: u64,
        error: String,
    },
}
