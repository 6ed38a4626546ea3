//! Defines the arguments of `wardroom audit`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum Audit {
    Ls(AuditLs),
    Verify,
    Forward(AuditForward),
}

#[derive(Debug, Args)]
pub struct AuditLs {
    /// Follow new records (with --format json: one object per line)
    #[arg(short, long, conflicts_with = "stale")]
    pub follow: bool,
    /// Filter by who=NAME, object=NAME, since=2d, day=2026-12-24 or refused (repeatable)
    #[arg(long = "filter", value_name = "K=V")]
    pub filters: Vec<String>,
}

#[derive(Debug, Args)]
pub struct AuditForward {
    #[arg(
        value_name = "FILE|syslog|URL",
        help = "File, syslog://HOST:PORT, URL of a webhook, or syslog for the local one"
    )]
    pub to: String,
    /// Store the position of the last sent record in this file
    #[arg(long, value_name = "FILE")]
    pub position: Option<PathBuf>,
    /// Webhook: sign messages with the key in this file
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Webhook: trust only the CA certificates in this file
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Report the position to the cluster under this name (default: host and kind)
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
}
