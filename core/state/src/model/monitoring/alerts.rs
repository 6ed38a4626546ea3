//! Defines findings, and the messages about them that wait for each receiver.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
pub use wardroom_records::finding::Severity;

use crate::model::ids::SecretId;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// `CHECK` or `CHECK/OBJECT`.
    pub name: String,
    /// The worst that it has had.
    pub severity: Severity,
    pub since_ms: i64,
    pub what: String,
    pub why: String,
    pub command: String,
    pub secrets: Vec<SecretId>,
    /// The severity with which the receivers were told of it, if they were.
    pub told_as: Option<Severity>,
}

impl Finding {
    pub fn message(&self, kind: MessageKind, at_ms: i64) -> Message {
        Message {
            number: 0,
            kind,
            at_ms,
            since_ms: self.since_ms,
            name: self.name.clone(),
            severity: self.told_as.unwrap_or(self.severity),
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
    /// The receivers were told of the finding with this lower severity.
    Worsened(Severity),
    Ended,
    /// Something has happened once, and has no end.
    Event,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// From 1, in the order of all messages of the cluster. Set when the message is stored.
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

/// How a receiver is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub kind: ReceiverKind,
    /// The host of the address, or the name of the hook.
    pub target: String,
    /// Sealed under the cluster's sealing root, as the key is.
    pub encrypted_address: Vec<u8>,
    /// The key that signs the messages.
    pub encrypted_key: Option<Vec<u8>>,
    pub ca_pem: String,
    /// 0: no heartbeats.
    pub heartbeat_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    pub destination: Destination,
    /// Oldest first. A message stays until the receiver has accepted it, so that the next leader sends it again.
    pub waiting: VecDeque<Message>,
    /// The number of messages that were dropped, because too many waited or the receiver refused them.
    pub dropped: u64,
    /// When it last accepted a message, and the text.
    pub delivered: Option<(i64, String)>,
    /// Since when it accepts nothing, and the last error.
    pub failure: Option<(i64, String)>,
}

/// The result of an attempt to reach a receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    /// It has accepted the messages up to this number.
    Messages(u64),
    Heartbeat,
    Test,
    Failed(String),
    /// It will never accept the message with this number, which is dropped. Since format 7.
    Refused {
        number: u64,
        error: String,
    },
}
