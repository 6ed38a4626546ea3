//! `wardroom backup create`: writes an encrypted backup of the cluster to a file or standard output. The manager
//! encrypts the backup before sending it.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use wardroom_api::v1;
use wardroom_api::v1::PlanAction;
use wardroom_report::Report;
use wardroom_view::format::count;

use super::credential::PASSPHRASE_BYTES_MAX;
use crate::backup_file::{BackupFile, copy, record_backup, request_stream};
use crate::input::Input;
use crate::input::password_prompt;
use crate::output::Ask;
use crate::output::Plan;
use crate::session::{Calls, Session};

#[derive(Debug, Args)]
pub struct BackupCreate {
    /// Encrypt to this age public key, age1... (repeatable)
    #[arg(long = "recipient", short = 'r', value_name = "RECIPIENT", conflicts_with = "passphrase_file")]
    pub recipients: Vec<String>,
    /// Read the passphrase from a file (- for stdin; default: prompt)
    #[arg(long, value_name = "FILE|-")]
    pub passphrase_file: Option<PathBuf>,
    /// Output file (- for stdout)
    #[arg(value_name = "FILE|-")]
    pub file: PathBuf,
}

/// `backup create`: has a manager encrypt a backup, and writes it to a file or standard output.
pub async fn run(create: &BackupCreate, session: &mut Session) -> Result<(), Report> {
    if !session.target.capabilities().has_backups {
        return Err(Session::not_on_docker_swarm("backup"));
    }
    let path = create.file.as_path();
    let is_stdout = path.as_os_str() == "-";
    if is_stdout && io::stdout().is_terminal() {
        return Err(Report::usage("standard output is a terminal, but a backup is binary")
            .hint("specify a file, or use a pipe"));
    }
    crate::backup_file::refuse_private_keys(&create.recipients)?;
    if !is_stdout {
        BackupFile::check(path)?;
    }

    // A mere plan doesn't prompt for the passphrase. Without a file, it would be typed, as it would be with `-`.
    let is_typed_later = session.is_typed_later(create.passphrase_file.as_deref().unwrap_or("-".as_ref()));
    let passphrase = if is_typed_later { None } else { read_passphrase(create, &session.input)? };
    // The passphrase is added only after the approval, so that the managers' dry run doesn't receive it.
    let request = v1::BackupRequest { recipients: create.recipients.clone(), passphrase: None };
    if !session.approve(Ask::Never, Calls::of(&request), async { Ok(plan(create)) }).await? {
        return Ok(());
    }

    let request = v1::BackupRequest { passphrase, ..request };
    let written = if is_stdout {
        let parts = request_stream(&session.client, request).await?;
        let written = copy(parts, &mut tokio::io::stdout(), |_| {}, Report::from).await?;
        // The file name is empty because the backup went to standard output.
        record_backup(&session.client, &written, "").await;
        written
    } else {
        let file = BackupFile::create(path)?;
        let output = &session.output;
        let show_progress = |bytes| output.progress(&format!("{} written", wardroom_view::format::size(bytes)));
        let written = file.write(&session.client, request, show_progress).await;
        output.end_progress();
        written?
    };

    let size = count(written.bytes, "byte");
    let text = format!("backup as of index {}, {size}", written.index);
    if is_stdout {
        session.output.note(&text);
        return Ok(());
    }
    let path = path.display().to_string();
    session.output.done(format!("saved the backup to {path}"));
    if session.output.is_json() {
        return session.output.json(&json!({ "file": path, "index": written.index, "bytes": written.bytes }));
    }
    session.output.line(&format!("{path}: {text}"))?;
    session.output.note("store the key or passphrase separately; check the backup with `wardroom backup verify`");
    Ok(())
}

fn plan(create: &BackupCreate) -> Plan {
    let path = create.file.display().to_string();
    let encryption = if create.recipients.is_empty() {
        "encrypted with a passphrase; use a long one, because anyone with the file can make unlimited guesses"
            .to_owned()
    } else {
        format!("encrypted for {}", create.recipients.join(", "))
    };
    Plan::new("Back up the cluster", "write it", &path)
        .with_step(PlanAction::Create, &path, encryption)
        .caution("the file contains every secret: store the file and its key in separate places")
}

/// Reads the new backup's passphrase from a file or a prompt. Returns `None` if the backup needs no passphrase, because
/// it is encrypted with public keys (`--recipient`).
fn read_passphrase(create: &BackupCreate, input: &Input) -> Result<Option<v1::Confidential>, Report> {
    if !create.recipients.is_empty() {
        return Ok(None);
    }
    let passphrase = match &create.passphrase_file {
        Some(file) => password_prompt::from_file(file, PASSPHRASE_BYTES_MAX, input)?,
        None => password_prompt::ask_twice(
            "Passphrase for the backup: ",
            "choose the encryption with --recipient age1... or --passphrase-file FILE|-",
            input,
        )?,
    };
    if passphrase.is_empty() {
        return Err(Report::usage("the passphrase is empty").hint("put a long passphrase in the file"));
    }
    crate::backup_file::check_new_passphrase(passphrase.expose())?;
    Ok(Some(v1::Confidential::new(passphrase.expose().to_vec())))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use wardroom_report::Exit;

    use super::*;

    #[test]
    fn an_empty_passphrase_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "\n").unwrap();
        let create =
            BackupCreate { recipients: vec![], passphrase_file: Some(file.path().to_owned()), file: "-".into() };
        assert_eq!(read_passphrase(&create, &Input::Standard).unwrap_err().exit, Exit::Usage);
    }
}
