//! Defines the arguments of `wardroom status` and `wardroom alert`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use wardroom_api::v1::ReceiverKind;
use wardroom_spec::duration;
use wardroom_view::attention::Severity;

use super::{Choice, choice};
use crate::time::End;

const SEVERITIES: &[Choice<Severity>] = &[
    Choice { word: "warning", help: "Something will fail or is unsafe, or worse", value: Severity::Warning },
    Choice { word: "failure", help: "Something does not work now", value: Severity::Failure },
];

#[derive(Debug, Args)]
pub struct Status {
    /// Show the whole checklist, also what is met or muted
    #[arg(short, long)]
    pub all: bool,
    /// Exit with 1 if a finding that is not muted has this severity
    #[arg(long, value_name = "SEVERITY", value_parser = choice(SEVERITIES))]
    pub fail_on: Option<Severity>,
}

#[derive(Debug, Subcommand)]
pub enum Alert {
    Add(AlertAdd),
    Ls,
    Test {
        /// Names of receivers (default: all)
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    Rm {
        /// Names of receivers
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    Mute(AlertMute),
    Unmute {
        /// Name of the muted finding or check
        #[arg(value_name = "FINDING")]
        name: String,
    },
    Update(AlertUpdate),
}

const RECEIVER_KINDS: &[Choice<ReceiverKind>] = &[
    Choice { word: "webhook", help: "Post plain JSON", value: ReceiverKind::Webhook },
    Choice { word: "slack", help: "Post to a channel of Slack or Mattermost", value: ReceiverKind::Slack },
    Choice { word: "alertmanager", help: "Post to Prometheus Alertmanager", value: ReceiverKind::Alertmanager },
    Choice { word: "hook", help: "Run a program in the managers' hooks folder", value: ReceiverKind::Hook },
];

#[derive(Debug, Args)]
pub struct AlertAdd {
    /// Name of the receiver
    pub name: String,
    /// Kind of the receiver
    #[arg(value_parser = choice(RECEIVER_KINDS))]
    pub kind: ReceiverKind,
    /// Post to this address; other users can see it, so prefer --url-file
    #[arg(long, value_name = "URL", conflicts_with = "url_file")]
    pub url: Option<String>,
    /// Read the address from a file (- for stdin; default: prompt)
    #[arg(long, value_name = "FILE|-")]
    pub url_file: Option<PathBuf>,
    /// Hook: run the program with this name
    #[arg(long, value_name = "NAME", conflicts_with_all = ["url", "url_file", "key_file", "ca_file"])]
    pub program: Option<String>,
    /// Webhook: sign messages with the key in this file
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Trust only the CA certificates in this file
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Set the time between heartbeats; 0 for none (default: by kind)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub heartbeat: Option<Duration>,
    /// Change this receiver; with the same kind, omitted settings stay
    #[arg(long)]
    pub replace: bool,
}

#[derive(Debug, Args)]
pub struct AlertMute {
    /// Name of a finding, or of a check for all its findings
    #[arg(value_name = "FINDING")]
    pub name: String,
    /// End the mute at this date or after this time, e.g. 7d
    #[arg(long, alias = "for", value_name = "DATE|DURATION", value_parser = End::parse)]
    pub until: End,
    /// Say why, for others and for the audit chain
    #[arg(long, value_name = "TEXT")]
    pub reason: String,
}

#[derive(Debug, Args)]
pub struct AlertUpdate {
    /// Set how long a finding lasts before it is sent (default 30s)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub delay: Option<Duration>,
    /// Expect people only then: 'mon-fri 07:00-19:00 Europe/Berlin', or any
    #[arg(long, value_name = "HOURS")]
    pub hours: Option<String>,
    /// Expect people only from there: 10.0.0.0/8,192.168.1.0/24, or any
    #[arg(long, value_name = "NETWORKS")]
    pub networks: Option<String>,
    /// Stop expecting this forwarder of audit records (repeatable)
    #[arg(long = "forwarder-gone", value_name = "NAME")]
    pub forwarders_gone: Vec<String>,
}
