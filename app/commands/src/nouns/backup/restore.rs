//! `wardroom backup verify` and `restore`. To restore a backup, this machine's daemon creates a cluster from it.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use wardroom_api::channel::with_timeout;
use wardroom_api::v1;
use wardroom_keys::SecretBytes;
use wardroom_report::{Report, sanitize};
use wardroom_spec::enum_names;

use super::credential::{self, BackupContents, BackupCredential};
use crate::arguments::Addresses;
use crate::input::Input;
use crate::nouns::backup::credential::CredentialOptions;
use crate::nouns::swarm::init_join_leave::note_chosen_port;
use crate::output::Output;
use crate::session::Session;
use crate::{object, time};

#[derive(Debug, Args)]
pub struct BackupVerify {
    /// Mark the backup as verified in the cluster's backup list
    #[arg(long)]
    pub record: bool,
    #[command(flatten)]
    pub credential: CredentialOptions,
    /// Backup file
    pub file: PathBuf,
}

#[derive(Debug, Args)]
pub struct BackupRestore {
    #[command(flatten)]
    pub credential: CredentialOptions,
    #[command(flatten)]
    pub addresses: Addresses,
    /// Backup file
    pub file: PathBuf,
}

/// The deadline of a restore. It is long, because the daemon decrypts, encrypts and writes all data before it answers.
const DEADLINE: Duration = Duration::from_secs(600);
/// The size of the chunks in which the backup file is sent to the daemon.
const CHUNK_BYTES: usize = 256 * 1024;
/// How many chunks may be queued in memory while they wait to be sent to the daemon.
const QUEUED_CHUNKS: usize = 4;

/// `wardroom backup verify`: decrypts a backup on this machine, without a cluster, and prints what it contains. The
/// decrypted data is not stored.
pub fn verify(verify: &BackupVerify, input: &Input, output: &Output) -> Result<(), Report> {
    let contents = credential::decrypt(&verify.credential, &verify.file, input, None)?;
    print_contents(verify, &contents, output)
}

/// `wardroom backup verify --record`: verifies a backup, and marks it as verified in the cluster's list of backups.
pub async fn verify_and_record(verify: &BackupVerify, session: &mut Session) -> Result<(), Report> {
    let contents = credential::decrypt(&verify.credential, &verify.file, &session.input, None)?;
    print_contents(verify, &contents, &session.output)?;
    // The cluster id and the Raft index identify the backup.
    let backup = Some(v1::BackupRecord { index: contents.index, ..Default::default() });
    if let Err(error) = session.call(v1::RecordBackupRequest { backup, verified_cluster: contents.cluster_id }).await {
        session.output.warn(&format!("the backup is valid, but could not be marked as verified: {error}"));
    }
    session.output.done(format!("{}: complete, and all secrets can be decrypted", verify.file.display()));
    Ok(())
}

fn print_contents(verify: &BackupVerify, contents: &BackupContents, output: &Output) -> Result<(), Report> {
    let file = verify.file.display().to_string();
    if output.is_json() {
        return output.json(&object!(contents =>
            file: file,
            cluster_id,
            cluster: contents.cluster_name,
            index,
            created: time::rfc3339(contents.created_at_ms),
            secrets, services, nodes, operators, audit_records,
        ));
    }
    let counts = [
        enum_names::count(contents.secrets, "secret"),
        enum_names::count(contents.services, "service"),
        enum_names::count(contents.nodes, "node"),
        enum_names::count(contents.operators, "operator"),
    ];
    output.line(&format!("{file}: complete, and all secrets can be decrypted"))?;
    output.line(&format!("Cluster:  {} ({})", contents.cluster_name, contents.cluster_id))?;
    output.line(&format!("Created:  {}, as of index {}", time::rfc3339(contents.created_at_ms), contents.index))?;
    output.line(&format!("Contains: {}", counts.join(", ")))?;
    output.flush()
}

/// `wardroom backup restore`: sends the backup and its credential to this machine's daemon, which restores it.
pub async fn run(restore: &BackupRestore, session: &mut Session) -> Result<(), Report> {
    let credential = credential::read(&restore.credential, &restore.file, &session.input)?;
    let mut head = v1::RestoreHead {
        listen: restore.addresses.listen_addr.clone().unwrap_or_default(),
        advertise: restore.addresses.advertise_addr.clone().unwrap_or_default(),
        ..Default::default()
    };
    match &credential {
        BackupCredential::Passphrase(passphrase) => head.passphrase = Some(confidential(passphrase)),
        BackupCredential::Identity(identity) => head.identity = Some(confidential(identity)),
    }

    let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
    let reading = tokio::task::spawn_blocking({
        let path = restore.file.clone();
        move || send_in_chunks(&path, head, &sender)
    });
    let mut daemon = session.client.daemon();
    let answer = with_timeout(DEADLINE, daemon.restore(Request::new(ReceiverStream::new(chunks)))).await;
    let answer = answer.map_err(wardroom_api::CallError::for_change);

    // If we couldn't read the file, the daemon has failed too, because it got an incomplete backup. Report our error,
    // which is the real cause.
    if let Ok(Err(error)) = reading.await {
        return Err(Report::failure(format!("cannot read {}: {error}", sanitize(&restore.file.display().to_string())))
            .hint("nothing was restored; check the file, then try again"));
    }
    let answer = answer.map_err(|error| session.daemon_error(error))?;
    note_chosen_port(&restore.addresses, session).await;
    print_result(&answer, session)
}

fn confidential(secret: &SecretBytes) -> v1::Confidential {
    v1::Confidential::new(secret.expose().to_vec())
}

/// Sends the backup file in chunks. The first one also carries `head`, the restore's settings and credential. Stops
/// early if the channel is closed, which means that the daemon has already answered.
fn send_in_chunks(path: &PathBuf, head: v1::RestoreHead, sender: &mpsc::Sender<v1::RestoreRequest>) -> io::Result<()> {
    let mut file = File::open(path)?;
    let mut head = Some(head);
    loop {
        let mut data = Vec::with_capacity(CHUNK_BYTES);
        let length = file.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut data)?;
        // Even an empty file needs one chunk, for the head.
        if length == 0 && head.is_none() {
            return Ok(());
        }
        let chunk = v1::RestoreRequest { head: head.take(), data };
        if sender.blocking_send(chunk).is_err() {
            return Ok(());
        }
    }
}

fn print_result(answer: &v1::RestoreResponse, session: &mut Session) -> Result<(), Report> {
    for warning in restore_warnings(answer, time::now_ms()) {
        session.output.warn(&warning);
    }
    session.output.note(
        "services that can run on this machine will start here, with their real secrets. Alerts, hooks, new database \
         credentials and syncing to a Docker Swarm are suspended until you confirm that the old cluster has stopped: \
         `wardroom swarm update --old-cluster-gone`. That also erases the newer values and stops the newer services \
         of the workers, so look for them in `wardroom status` first",
    );
    if session.output.is_json() {
        return session.output.json(&object!(answer =>
            node_id, address, secrets, index, operators, autolock,
            backup_created: time::rfc3339(answer.backup_at_ms),
        ));
    }
    let secrets = usize::try_from(answer.secrets).unwrap_or(usize::MAX);
    session.output.text(&format!(
        "Swarm restored: current node ({}) is now its only manager, with {} as of index {}.\n\n\
         To add other nodes to this swarm, run 'wardroom swarm join-token worker' or 'wardroom swarm join-token \
         manager' \
         and follow the instructions.\n",
        sanitize(&answer.node_id),
        enum_names::count(secrets, "secret"),
        answer.index
    ))
}

/// Returns warnings about changes that the restore may have undone. We can't know what happened after the backup was
/// made, so the warnings cover everything that might have.
fn restore_warnings(answer: &v1::RestoreResponse, now_ms: i64) -> Vec<String> {
    // A daemon of an earlier release does not report the time.
    let creation = match answer.backup_at_ms {
        0 => "was created".to_owned(),
        at_ms => format!("was created, {} ({})", time::ago(at_ms, now_ms).to_lowercase(), time::rfc3339(at_ms)),
    };
    let mut warnings = vec![format!(
        "the cluster is back in the state it had when the backup {creation}: values and join tokens that were rotated \
         or revoked since then are current again, so rotate or revoke them again. Machines that joined since then keep \
         their values until you run `wardroom swarm leave --force` there. This machine is a new node, without labels"
    )];
    if !answer.operators.is_empty() {
        warnings.push(format!(
            "these operators and runners have access, even if they were removed after the backup: {}; to remove one, \
             run `wardroom operator rm NAME`",
            answer.operators.join(", ")
        ));
    }
    if answer.autolock {
        warnings.push(
            "at its next start, this manager will need the unlock key that was in use when the backup was created, not \
             a newer key; before you restart it, get a new key with `wardroom swarm unlock-key --rotate`"
                .to_owned(),
        );
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_names_what_it_may_have_brought_back() {
        let plain = v1::RestoreResponse { backup_at_ms: 1_000, ..Default::default() };
        let warnings = restore_warnings(&plain, 1_000 + 3 * 86_400_000);
        assert!(warnings.len() == 1 && warnings[0].contains("was created, 3 days ago"), "{warnings:?}");
        let locked = v1::RestoreResponse { operators: vec!["ada".into(), "ci".into()], autolock: true, ..plain };
        let warnings = restore_warnings(&locked, 2_000);
        assert!(warnings[1].contains("ada, ci") && warnings[2].contains("unlock key"), "{warnings:?}");
    }

    #[test]
    fn the_head_is_sent_once_and_the_file_completely() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("b.age");
        for length in [0, 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 7] {
            let bytes: Vec<u8> = (0..=250).cycle().take(length).collect();
            std::fs::write(&path, &bytes).unwrap();
            let (sender, mut chunks) = mpsc::channel(8);
            send_in_chunks(&path, v1::RestoreHead::default(), &sender).unwrap();
            drop(sender);
            let mut sent = Vec::new();
            let mut heads = 0;
            while let Ok(chunk) = chunks.try_recv() {
                heads += usize::from(chunk.head.is_some());
                assert!(chunk.head.is_some() || !sent.is_empty(), "the head is sent first");
                sent.extend(chunk.data);
            }
            assert_eq!((heads, sent == bytes), (1, true), "{length}");
        }
        assert!(
            send_in_chunks(&directory.path().join("none"), v1::RestoreHead::default(), &mpsc::channel(1).0).is_err()
        );
    }
}
