//! Defines the arguments of `wardroom secret`, `config` and `rotation`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use wardroom_spec::duration;

use super::{Inspect, List, References};
use crate::time::End;

#[derive(Debug, Subcommand)]
pub enum Secret {
    Create(SecretCreate),
    Ls(List),
    Inspect(Inspect),
    Update(SecretUpdate),
    Rm(References),
    Rotate(SecretRotate),
    Rollback(SecretRollback),
    Revoke(SecretRevoke),
    Versions(OneSecret),
    Holders(OneSecret),
    Access(OneSecret),
    Exposure(SecretExposure),
    Prune(SecretPrune),
    WriteOff(SecretWriteOff),
}

#[derive(Debug, Default, Args)]
pub struct Source {
    /// File with the value (- for stdin)
    #[arg(value_name = "FILE|-", conflicts_with = "generate")]
    pub file: Option<PathBuf>,
    /// Generate a random value of N characters
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=511_999))]
    pub generate: Option<u32>,
    /// Strip one trailing newline and a leading byte order mark
    #[arg(long, conflicts_with = "generate")]
    pub trim: bool,
}

#[derive(Debug, Args)]
pub struct SecretCreate {
    /// Name of the new secret
    pub name: String,
    #[command(flatten)]
    pub source: Source,
    /// Set a label (repeatable)
    #[arg(short = 'l', long = "label", value_name = "k=v")]
    pub labels: Vec<String>,
    /// Expand the value as a template for each task: golang
    #[arg(long, value_name = "DRIVER")]
    pub template_driver: Option<String>,
    /// Warn about or rotate a version that is older, e.g. 90d
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub max_age: Option<Duration>,
    /// Set when the value ends (default: as its certificate says)
    #[arg(long, value_name = "DATE|DURATION", value_parser = End::parse)]
    pub expires: Option<End>,
    #[command(flatten)]
    pub next: RotationSchedule,
}

/// The source of the next value: a generated one or a hook when the current version reaches its maximum age, or an
/// external source whenever its value changes.
#[derive(Clone, Debug, Default, Args)]
pub struct RotationSchedule {
    /// Take the value from a source and follow its changes
    #[arg(long, value_name = "SOURCE:PATH[#FIELD]", conflicts_with_all = ["rotate_generate", "rotate_hook"])]
    pub from: Option<String>,
    /// Set how often the source is checked (default 5m)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive, requires = "from")]
    pub check_every: Option<Duration>,
    /// Generate the next value with N characters at --max-age
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=511_999))]
    pub rotate_generate: Option<u32>,
    /// Generate the next value with this hook at --max-age
    #[arg(long, value_name = "NAME", conflicts_with = "rotate_generate")]
    pub rotate_hook: Option<String>,
}

#[derive(Debug, Args)]
pub struct SecretRotate {
    /// Id, name or unique id prefix
    pub name: String,
    #[command(flatten)]
    pub source: Source,
    /// Destroy the old version once all tasks have the new one
    #[arg(long)]
    pub erase_old: bool,
    /// Set when the value ends (default: as its certificate says)
    #[arg(long, value_name = "DATE|DURATION", value_parser = End::parse)]
    pub expires: Option<End>,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
}

#[derive(Debug, Args)]
pub struct SecretRollback {
    /// Id, name or unique id prefix
    pub name: String,
    /// Return to this version (default: the one before the current)
    #[arg(long, value_name = "N", value_parser = version_number)]
    pub to: Option<u32>,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
}

/// Accepts `3`, and `v3` as lists print it.
fn version_number(text: &str) -> Result<u32, std::num::ParseIntError> {
    text.trim_start_matches('v').parse().map(std::num::NonZeroU32::get)
}

#[derive(Debug, Args)]
pub struct SecretExposure {
    /// Secret, or one version of it as NAME@N (default: the current one)
    #[arg(value_name = "NAME[@N]")]
    pub name: String,
    /// Write the report as Markdown to this new file (- for stdout)
    #[arg(long, value_name = "FILE|-")]
    pub report: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct SecretRevoke {
    /// Secret, or one version of it as NAME@N
    #[arg(value_name = "NAME[@N]")]
    pub name: String,
    /// Also make old copies on the managers' disks unreadable
    #[arg(long)]
    pub shred: bool,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
}

/// The labels and policy to change. Omitted options change nothing.
#[derive(Debug, Args)]
pub struct SecretUpdate {
    /// Add or change a label (repeatable)
    #[arg(long, value_name = "k=v")]
    pub label_add: Vec<String>,
    /// Remove a label (repeatable)
    #[arg(long, value_name = "k")]
    pub label_rm: Vec<String>,
    /// Warn about or rotate a version that is older, e.g. 90d; 0 for never
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub max_age: Option<Duration>,
    /// Set when the current value ends, e.g. 2027-03-01, 90d or never
    #[arg(long, value_name = "DATE|DURATION", value_parser = End::parse)]
    pub expires: Option<End>,
    /// Set the number of old versions to keep for a rollback
    #[arg(long, value_name = "N")]
    pub keep: Option<u32>,
    /// Destroy old versions after this time, e.g. 30d; 0 for never
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub keep_for: Option<Duration>,
    #[command(flatten)]
    pub next: RotationSchedule,
    /// Turn automatic rotation off
    #[arg(long, conflicts_with_all = ["rotate_generate", "rotate_hook", "from"])]
    pub rotate_off: bool,
    /// Erase it on a worker that is disconnected for this long
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub lease: Option<Duration>,
    /// Id, name or unique id prefix
    #[arg(value_name = "NAME")]
    pub reference: String,
}

#[derive(Debug, Args)]
pub struct SecretPrune {
    /// Keep the N newest of the old versions
    #[arg(long, value_name = "N")]
    pub keep: Option<u32>,
    /// Delete only versions that were replaced longer ago, e.g. 30d
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub older_than: Option<Duration>,
    /// Ids or names of secrets (default: all)
    #[arg(value_name = "SECRET")]
    pub references: Vec<String>,
}

#[derive(Debug, Args)]
pub struct SecretWriteOff {
    /// Write off only the copies on the machine with this name
    #[arg(long, value_name = "HOSTNAME")]
    pub node: Option<String>,
    /// Record why in the audit chain
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Name of a secret, also of a removed one; NAME@N for one version. Without it, every secret on that machine
    #[arg(required_unless_present = "node")]
    pub name: Option<String>,
}

#[derive(Debug, Args)]
pub struct OneSecret {
    /// Id, name or unique id prefix
    pub name: String,
}

#[derive(Debug, Subcommand)]
pub enum Config {
    Create(ConfigCreate),
    Ls(List),
    Inspect(Inspect),
    Rotate(ConfigRotate),
    Rollback(SecretRollback),
    Rm(References),
}

#[derive(Debug, Args)]
pub struct ConfigCreate {
    /// Name of the new config
    pub name: String,
    /// File with the data (- for stdin)
    #[arg(value_name = "FILE|-")]
    pub file: PathBuf,
    /// Set a label (repeatable)
    #[arg(short = 'l', long = "label", value_name = "k=v")]
    pub labels: Vec<String>,
    /// Expand the data as a template for each task: golang
    #[arg(long, value_name = "DRIVER")]
    pub template_driver: Option<String>,
}

#[derive(Debug, Args)]
pub struct ConfigRotate {
    /// Id, name or unique id prefix
    pub name: String,
    /// File with the data (- for stdin)
    #[arg(value_name = "FILE|-")]
    pub file: PathBuf,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
}

#[derive(Debug, Subcommand)]
pub enum Rotation {
    Ls(RotationLs),
    Inspect(Inspect),
    Pause(References),
    Resume(References),
    Cancel {
        /// Return without waiting for the previous version to be restored
        #[arg(short, long)]
        detach: bool,
        /// Secret, or id of the rotation
        #[arg(value_name = "SECRET|ID")]
        reference: String,
    },
}

#[derive(Debug, Args)]
pub struct RotationLs {
    /// Print only ids
    #[arg(short, long)]
    pub quiet: bool,
    /// Show only unfinished rotations
    #[arg(short, long)]
    pub running: bool,
    /// Secret whose rotations are listed (default: all)
    pub secret: Option<String>,
}
