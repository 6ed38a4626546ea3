//! `wardroom backup`: `create` writes a backup, `schedule` configures automatic backups and lists backups, `restore`
//! verifies or restores a backup, and `export` writes its values to files. [`credential`] reads the passphrase or
//! identity that decrypts a backup.

pub(crate) mod create;
pub mod credential;
pub(crate) mod export;
pub(crate) mod restore;
pub mod schedule;

use clap::Subcommand;
use wardroom_report::Report;

use crate::command::Review;
use crate::command::{Command, command};
use crate::nouns::backup::create::BackupCreate;
use crate::nouns::backup::export::BackupExport;
use crate::nouns::backup::restore::BackupRestore;
use crate::nouns::backup::restore::BackupVerify;
use crate::nouns::backup::schedule::BackupSchedule;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Backup {
    Create(BackupCreate),
    Schedule(BackupSchedule),
    Ls,
    Verify(BackupVerify),
    Export(BackupExport),
    Restore(BackupRestore),
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("backup", "create", "Back up the cluster to an encrypted file").key(":backups n").review(Review::Plan),
    command("backup", "schedule", "Schedule automatic backups").key(":backups e").changing(),
    command("backup", "ls", "List the backups that the cluster has recorded").key(":backups").alias("list"),
    command("backup", "verify", "Verify a backup and show what it contains")
        .key(":backups v").changing_with("record").review(Review::None),
    command("backup", "export", "Export current secret values from a backup as plain text").key(":backups .").asking(),
    command("backup", "restore", "Restore a backup as a new cluster on this machine").changing().review(Review::None),
];

pub async fn dispatch(command: &Backup, session: &mut Session) -> Result<(), Report> {
    match command {
        Backup::Create(arguments) => create::run(arguments, session).await,
        Backup::Restore(arguments) => restore::run(arguments, session).await,
        Backup::Schedule(arguments) => schedule::set(arguments, session).await,
        Backup::Ls => schedule::list(session).await,
        Backup::Verify(arguments) => restore::verify_and_record(arguments, session).await,
        Backup::Export(arguments) => export::run(arguments, &session.input, &session.output),
    }
}
