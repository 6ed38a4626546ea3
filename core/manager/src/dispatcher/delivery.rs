//! Decrypts values for a worker, and encrypts them again for that worker's stream only.
//!
//! Only this file decrypts values for delivery. They are encrypted again immediately, so that no plaintext remains in
//! the buffers of this manager's connections.

use wardroom_api::v1;
use wardroom_api::v1::assignment_change::Change;
use wardroom_keys::{DecryptError, Decrypted, MasterKey, SecretBytes, TransitEncryptor, ValueContext};

use crate::dispatcher::assignments::AssignmentUpdate;

/// Builds the message for an update, with its values encrypted for the worker. The message lists secrets before the
/// tasks that use them, and removals last.
///
/// The caller must either send the message or end the stream. `transit` uses a new key for each value, so after a
/// dropped message the worker could not decrypt any later value.
pub(crate) fn build_message(
    master_key: &MasterKey,
    cluster: &str,
    update: AssignmentUpdate,
    transit: &mut TransitEncryptor,
) -> Result<v1::AssignmentsMessage, DecryptError> {
    let mut changes = Vec::with_capacity(update.versions.len() + update.tasks.len());
    for (mut secret, stored) in update.versions {
        let context = ValueContext { cluster, secret: &secret.secret_id, version: &secret.version_id };
        let decrypted = master_key.decrypt(&context, stored.wrapped_key(), stored.ciphertext())?;
        secret.encrypted = transit.encrypt(&secret.version_id, &decrypted);
        changes.push(Change::Secret(secret));
    }

    for mut task in update.tasks {
        if let Some(run) = &mut task.run
            && let Some(options) = &mut run.options
            && !options.credentials.is_empty()
        {
            let stored_credentials = std::mem::take(&mut options.credentials);
            let decrypted = Decrypted {
                value: master_key.decrypt_forwarded(cluster, &stored_credentials)?,
                // A worker uses the digest key to prove which value it has received. It does not do that for registry
                // credentials, so this key is only a placeholder.
                digest_key: SecretBytes::new(vec![0; 32]),
            };
            task.registry_credentials = transit.encrypt(&task.id, &decrypted);
        }
        changes.push(Change::Task(task));
    }

    changes.extend(update.tasks_removed.into_iter().map(|id| Change::TaskRemoved(id.to_string())));
    changes.extend(update.versions_removed.into_iter().map(|id| Change::SecretRemoved(id.to_string())));
    changes.extend(update.tasks_forgotten.into_iter().map(|id| Change::TaskForgotten(id.to_string())));
    Ok(v1::AssignmentsMessage {
        complete: update.complete,
        applies_to: update.applies_to,
        results_in: update.results_in,
        changes: changes.into_iter().map(|change| v1::AssignmentChange { change: Some(change) }).collect(),
        transit_key: Vec::new(), // the caller sets it in the first message
        started: update.started.iter().map(ToString::to_string).collect(),
    })
}

#[cfg(test)]
mod tests {
    use wardroom_keys::{SecretBytes, SeededRandom, TransitDecryptor, TransitOffer};
    use wardroom_state::model::ids::{TaskId, VersionId};
    use wardroom_state::model::secret::EncryptedValue;

    use super::*;

    fn step(master_key: &MasterKey, cluster: &str) -> AssignmentUpdate {
        let context = ValueContext { cluster, secret: "s1", version: "v1" };
        let encrypted = master_key.encrypt(&SeededRandom::new(2), &context, &SecretBytes::new(b"hunter2".to_vec()));
        AssignmentUpdate {
            complete: false,
            applies_to: 1,
            results_in: 2,
            versions: vec![(
                v1::SecretAssignment { version_id: "v1".into(), secret_id: "s1".into(), ..Default::default() },
                EncryptedValue::new(&encrypted.wrapped_key, &encrypted.ciphertext, encrypted.key_check),
            )],
            tasks: vec![v1::TaskAssignment { id: "t1".into(), ..Default::default() }],
            tasks_removed: vec![TaskId::new("t0")],
            tasks_forgotten: vec![TaskId::new("t9")],
            versions_removed: vec![VersionId::new("v0")],
            started: [].into(),
        }
    }

    fn transit() -> (TransitEncryptor, TransitDecryptor) {
        let offers = [3, 4].map(|seed| TransitOffer::new(&SeededRandom::new(seed)));
        let [leader, worker] = offers.each_ref().map(|offer| *offer.public());
        let [to_send, to_receive] = offers;
        (to_send.encryptor(&worker).unwrap(), to_receive.decryptor(&leader).unwrap())
    }

    #[test]
    fn secrets_come_before_tasks_and_removals_last() {
        let master_key = MasterKey::generate(&SeededRandom::new(1));
        let (mut to, mut from) = transit();
        let message = build_message(&master_key, "c1", step(&master_key, "c1"), &mut to).unwrap();
        let kinds: Vec<_> = message
            .changes
            .iter()
            .map(|change| match change.change.as_ref().unwrap() {
                Change::Secret(secret) => {
                    let opened = from.decrypt(&secret.version_id, &secret.encrypted).unwrap();
                    format!("secret {} {}", secret.version_id, opened.value.equals(b"hunter2"))
                }
                Change::Task(task) => format!("task {}", task.id),
                Change::TaskRemoved(id) => format!("no task {id}"),
                Change::SecretRemoved(id) => format!("no secret {id}"),
                Change::TaskForgotten(id) => format!("forget {id}"),
            })
            .collect();
        assert_eq!(kinds, ["secret v1 true", "task t1", "no task t0", "no secret v0", "forget t9"]);
        assert_eq!((message.applies_to, message.results_in), (1, 2));
    }

    #[test]
    fn a_value_can_be_decrypted_in_its_own_cluster_only() {
        let master_key = MasterKey::generate(&SeededRandom::new(1));
        assert!(build_message(&master_key, "c2", step(&master_key, "c1"), &mut transit().0).is_err());
    }
}
