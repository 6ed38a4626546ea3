//! Converts the leader's assignment messages into this worker's types, and decrypts the secret values in them. No other
//! file decrypts those values, so they stay encrypted in messages and network buffers.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use wardroom_api::v1;
use wardroom_api::v1::assignment_change::Change as WireChange;
use wardroom_keys::{Random, TransitDecryptor, TransitError, TransitOffer};

use crate::assignments::{AssignedFile, AssignedTask, Desired, FileKey, ServiceInfo, Update};
use crate::ids::{SecretId, TaskId, VersionId};
use crate::values::{Driver, Value};

/// Reads one stream of assignments, whose values are encrypted for this stream only.
pub(crate) struct AssignmentsReader {
    /// This worker's side of the key exchange that sets up the encryption of secret values. It is `None` once the
    /// leader's first message has brought the leader's public key.
    offer: Option<TransitOffer>,
    decryptor: Option<TransitDecryptor>,
}

impl AssignmentsReader {
    /// Creates a reader, and the public key with which the leader encrypts for it.
    pub(crate) fn new(random: &dyn Random) -> (Self, Vec<u8>) {
        let offer = TransitOffer::new(random);
        let transit_key = offer.public().to_vec();
        (Self { offer: Some(offer), decryptor: None }, transit_key)
    }

    pub(crate) fn has_read_first_message(&self) -> bool {
        self.decryptor.is_some()
    }

    /// Decrypts and converts a message. Changes of an unknown kind, which only a newer manager could send, are ignored.
    /// After an error the stream must be closed, because its keys are out of sync.
    pub(crate) fn read(&mut self, message: v1::AssignmentsMessage) -> Result<Update, TransitError> {
        if let Some(offer) = self.offer.take() {
            self.decryptor = Some(offer.decryptor(&message.transit_key)?);
        }
        let decryptor = self.decryptor.as_mut().ok_or(TransitError::Key)?;

        let v1::AssignmentsMessage { complete, applies_to, results_in, started, changes, .. } = message;
        let started = started.into_iter().map(TaskId::new).collect();
        let mut update = Update { complete, applies_to, results_in, started, ..Update::default() };
        for change in changes.into_iter().filter_map(|change| change.change) {
            add_change(&mut update, change, decryptor)?;
        }
        Ok(update)
    }
}

/// Adds one change to `update`, where it replaces an earlier change of the same value or task.
fn add_change(update: &mut Update, change: WireChange, decryptor: &mut TransitDecryptor) -> Result<(), TransitError> {
    match change {
        WireChange::Secret(secret) => {
            let decrypted = decryptor.decrypt(&secret.version_id, &secret.encrypted)?;
            let value = Value {
                bytes: decrypted.value,
                digest_key: decrypted.digest_key,
                driver: Driver::from_name(&secret.template_driver),
                lease: (secret.lease_ms > 0).then(|| Duration::from_millis(secret.lease_ms)),
            };
            update.values.insert(VersionId::new(secret.version_id), Some(value));
        }
        WireChange::Task(task) => {
            if !task.registry_credentials.is_empty() {
                let decrypted = decryptor.decrypt(&task.id, &task.registry_credentials)?;
                let credentials = Value { bytes: decrypted.value, ..Value::default() };
                update.values.insert(credentials_id(&task.id), Some(credentials));
            }
            let task = to_assigned_task(task);
            update.tasks.insert(task.id.clone(), Some(task));
        }
        WireChange::SecretRemoved(version) => {
            update.values.insert(VersionId::new(version), None);
        }
        WireChange::TaskRemoved(task) => {
            update.tasks.insert(TaskId::new(task), None);
        }
        WireChange::TaskForgotten(task) => update.forgotten_logs.push(TaskId::new(task)),
    }
    Ok(())
}

/// Makes up a version id for a task's registry credentials, so that they can be stored like any other secret value.
fn credentials_id(task: &str) -> VersionId {
    VersionId::new(format!("login-{task}"))
}

fn to_assigned_task(task: v1::TaskAssignment) -> AssignedTask {
    // Task states are ordered: below RUNNING a task is prepared and waits, and above RUNNING it ends.
    let desired = match task.desired.cmp(&(v1::TaskState::Running as i32)) {
        Ordering::Less => Desired::Ready,
        Ordering::Equal => Desired::Running,
        Ordering::Greater => Desired::Stopped,
    };
    let credentials = (!task.registry_credentials.is_empty()).then(|| credentials_id(&task.id));
    AssignedTask {
        id: TaskId::new(task.id),
        name: task.name,
        service: Arc::new(ServiceInfo {
            id: task.service_id,
            name: task.service_name,
            labels: task.service_labels.into_iter().collect(),
        }),
        slot: task.slot,
        run: Arc::new(task.run.unwrap_or_default()),
        desired,
        files: task.files.into_iter().map(to_assigned_file).collect(),
        // The worker fills this in, because only it knows which leases have expired.
        expired: Vec::new(),
        withdrawn: task.withdrawn.into_iter().map(to_file_key).collect(),
        credentials,
        swarm_values: task.swarm_values,
        monitor_ms: task.monitor_ms,
        loses_revoked_file: task.loses_revoked_file,
        revoked_targets: task.revoked_targets,
    }
}

fn to_file_key(file: v1::ReplacedFile) -> FileKey {
    FileKey { secret: SecretId::new(file.secret_id), version: file.version, target: file.target }
}

/// The prefix that distinguishes the name of a config from that of a secret.
const CONFIG_PREFIX: &str = "config/";

fn to_assigned_file(file: v1::SecretFile) -> AssignedFile {
    let signal = (file.on_change() == v1::OnChange::Signal).then_some(file.signal);
    AssignedFile {
        target: file.target,
        secret: SecretId::new(file.secret_id),
        version_id: VersionId::new(file.version_id),
        version: file.version,
        uid: file.uid,
        gid: file.gid,
        mode: file.mode,
        signal,
        is_config: file.secret_name.starts_with(CONFIG_PREFIX),
    }
}

#[cfg(test)]
mod tests {
    use wardroom_keys::{Decrypted, SecretBytes, SeededRandom, TransitEncryptor, TransitOffer};

    use super::*;

    /// The leader's side of the encryption, and a reader that has read its first message.
    fn transit() -> (TransitEncryptor, AssignmentsReader) {
        let leader = TransitOffer::new(&SeededRandom::new(1));
        let (mut reader, transit_key) = AssignmentsReader::new(&SeededRandom::new(2));
        let first = v1::AssignmentsMessage { transit_key: leader.public().to_vec(), ..Default::default() };
        assert!(!reader.has_read_first_message());
        reader.read(first).expect("a fresh key");
        assert!(reader.has_read_first_message());
        (leader.encryptor(&transit_key).expect("a fresh key"), reader)
    }

    fn encrypted(encryptor: &mut TransitEncryptor) -> v1::SecretAssignment {
        let opened =
            Decrypted { value: SecretBytes::new(b"plaintext".to_vec()), digest_key: SecretBytes::new(vec![7; 32]) };
        v1::SecretAssignment {
            version_id: "v1".into(),
            secret_id: "s".into(),
            number: 1,
            encrypted: encryptor.encrypt("v1", &opened),
            lease_ms: 3_600_000,
            template_driver: String::new(),
        }
    }

    #[test]
    fn a_value_of_another_stream_is_an_error() {
        let (mut encryptor, mut reader) = transit();
        let _missed = encrypted(&mut encryptor);
        let change = Some(WireChange::Secret(encrypted(&mut encryptor)));
        let message = v1::AssignmentsMessage { changes: vec![v1::AssignmentChange { change }], ..Default::default() };
        assert!(reader.read(message).is_err());
    }

    #[test]
    fn no_message_is_read_without_the_leaders_key() {
        let (mut reader, _) = AssignmentsReader::new(&SeededRandom::new(2));
        assert!(reader.read(v1::AssignmentsMessage::default()).is_err());
        assert!(reader.read(v1::AssignmentsMessage::default()).is_err(), "also not later");
    }

    #[test]
    fn a_value_is_decrypted_and_an_empty_change_is_ignored() {
        let (mut encryptor, mut reader) = transit();
        let secret = encrypted(&mut encryptor);
        let message = v1::AssignmentsMessage {
            complete: true,
            results_in: 4,
            changes: vec![
                v1::AssignmentChange { change: Some(WireChange::Secret(secret)) },
                v1::AssignmentChange { change: None },
            ],
            ..Default::default()
        };
        let taken = reader.read(message).expect("it is of this stream");
        assert!(taken.complete && taken.tasks.is_empty());
        let value = taken.values[&VersionId::new("v1")].as_ref().expect("it was sent");
        assert!(value.bytes.equals(b"plaintext"));
        assert_eq!(value.lease, Some(Duration::from_secs(3600)));
    }

    #[test]
    fn swarm_states_are_converted_to_desired_states() {
        let desired = |state: v1::TaskState| {
            let task = v1::TaskAssignment { desired: state as i32, ..Default::default() };
            to_assigned_task(task).desired
        };
        assert_eq!(desired(v1::TaskState::Ready), Desired::Ready);
        assert_eq!(desired(v1::TaskState::Running), Desired::Running);
        assert_eq!(desired(v1::TaskState::Shutdown), Desired::Stopped);
        assert_eq!(desired(v1::TaskState::Remove), Desired::Stopped);
    }

    #[test]
    fn an_empty_signal_means_that_none_is_sent() {
        let file = |on_change: v1::OnChange| {
            let file = v1::SecretFile { on_change: on_change as i32, signal: "SIGHUP".into(), ..Default::default() };
            to_assigned_file(file).signal
        };
        assert_eq!(file(v1::OnChange::Signal).as_deref(), Some("SIGHUP"));
        assert_eq!(file(v1::OnChange::Swap), None);
    }
}
