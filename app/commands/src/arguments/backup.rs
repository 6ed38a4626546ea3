//! Defines the arguments of `wardroom backup`. No option takes a passphrase or an identity: they come from a file,
//! standard input, or a prompt without echo.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use wardroom_spec::duration;

use super::Addresses;

/// The folder for backups that the package creates, and to which its unit may write.
pub const BACKUP_FOLDER: &str = "/var/backups/wardroom";

#[derive(Debug, Subcommand)]
pub enum Backup {
    Create(BackupCreate),
    Schedule(BackupSchedule),
    Ls,
    Verify(BackupVerify),
    Export(BackupExport),
    Restore(BackupRestore),
}

#[derive(Debug, Args)]
pub struct BackupCreate {
    /// Encrypt for this age recipient, age1... (repeatable)
    #[arg(long = "recipient", short = 'r', value_name = "RECIPIENT", conflicts_with = "passphrase_file")]
    pub recipients: Vec<String>,
    /// Read the passphrase from a file (- for stdin; default: prompt)
    #[arg(long, value_name = "FILE|-")]
    pub passphrase_file: Option<PathBuf>,
    /// Output file (- for stdout)
    #[arg(value_name = "FILE|-")]
    pub file: PathBuf,
}

/// What decrypts a backup. Without either option, the command prompts for the passphrase.
#[derive(Debug, Default, Args)]
pub struct Opening {
    /// Read the age identity (AGE-SECRET-KEY-1...) from this file
    #[arg(long, short = 'i', value_name = "FILE", conflicts_with = "passphrase_file")]
    pub identity_file: Option<PathBuf>,
    /// Read the passphrase from a file (- for stdin)
    #[arg(long, value_name = "FILE|-")]
    pub passphrase_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct BackupVerify {
    /// Mark the backup as verified in its cluster's list
    #[arg(long)]
    pub record: bool,
    #[command(flatten)]
    pub opening: Opening,
    /// Backup file
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct BackupRestore {
    #[command(flatten)]
    pub opening: Opening,
    #[command(flatten)]
    pub addresses: Addresses,
    /// Backup file
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct BackupSchedule {
    /// Encrypt for this age recipient, age1... (repeatable)
    #[arg(long = "recipient", short = 'r', value_name = "RECIPIENT")]
    pub recipients: Vec<String>,
    /// Set the time between two backups (default 24h)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub every: Option<Duration>,
    /// Set the folder on the managers (default /var/backups/wardroom)
    #[arg(long, value_name = "DIR")]
    pub folder: Option<String>,
    /// Set the number of backups to keep (default 7)
    #[arg(long, value_name = "N")]
    pub keep: Option<u32>,
    /// Write no more backups; the files stay
    #[arg(long, conflicts_with_all = ["recipients", "every", "folder", "keep"])]
    pub off: bool,
}

#[derive(Debug, Args)]
pub struct BackupExport {
    #[command(flatten)]
    pub opening: Opening,
    /// Backup file
    pub file: PathBuf,
    /// New folder for the values
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
}
