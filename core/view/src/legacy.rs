//! Keeps the rules for nodes that still run an earlier release.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Credential, CredentialFailure, CredentialStage, FileRecord, Node, Secret};

use crate::{credentials, secrets};

/// Pairs each format version of the replicated state with the features that it introduced.
const FEATURES: [(u32, &str); 6] = [
    (4, "read receipts and on-change=auto"),
    (5, "runners and shared networks"),
    (6, "alerts, teams and the tracking of rendered and lost copies"),
    (7, "the swarm executor, retire hooks, on-change for templates and the tracking of lost managers"),
    (8, "--rotate-hours, and the withdrawal of old database accounts and keys"),
    (9, "--retire-after, proofs that a value is unused, and checks of databases"),
];

/// The features that the newest manager supports, but that the cluster cannot use until all managers do.
pub(crate) fn unavailable_features(view: &ClusterView) -> Vec<&'static str> {
    let cluster_format = match &view.cluster {
        Some(cluster) => cluster.format,
        None => 0,
    };
    let newest_format = view.managers.values().map(|status| status.format).max().unwrap_or(0);
    FEATURES
        .iter()
        .filter(|(format, _)| cluster_format < *format && *format <= newest_format)
        .map(|(_, feature)| *feature)
        .collect()
}

/// Whether the node runs release 0.4 or earlier. When such a worker erases a value, it keeps the expanded templates
/// that contain the value.
pub(crate) fn is_too_old_to_erase_templates(node: &Node) -> bool {
    ["0.1.", "0.2.", "0.3.", "0.4."].iter().any(|release| node.version.starts_with(release))
}

/// The expanded templates that may still contain the value of `erased_file`. If the worker runs release 0.4 or earlier,
/// these are all templates that the file's task still has. Otherwise there are none.
///
/// Such an old worker expands a template again for a new version, but keeps the replaced file while a program has it
/// open.
pub(crate) fn templates_left_behind<'a>(view: &'a ClusterView, erased_file: &FileRecord) -> Vec<&'a FileRecord> {
    let Some(task) = view.tasks.get(&erased_file.task_id) else { return Vec::new() };
    if !view.nodes.get(&erased_file.node_id).is_some_and(is_too_old_to_erase_templates) {
        return Vec::new();
    }
    secrets::file_records_of_task(view, task)
        .filter(|file| secrets::may_be_in_memory(file) && is_template(view, file))
        .collect()
}

fn is_template(view: &ClusterView, file: &FileRecord) -> bool {
    view.secrets.get(&file.secret_id).is_some_and(|secret| !secret.template_driver.is_empty())
}

/// The keys that the secret's retire hook has yet to revoke, but that are missing from its `credentials`. Managers of
/// earlier releases do not fill in that field.
pub(crate) fn unrecorded_keys(secret: &Secret) -> Vec<Credential> {
    let Some(hook) = &secret.retire_hook else { return Vec::new() };
    let recorded_keys = secret.credentials.iter().filter(|credential| credentials::is_key(credential));
    let unrecorded = hook.pending.iter().filter(|key| recorded_keys.clone().all(|other| other.version != key.number));
    let keys = unrecorded.map(|key| Credential {
        secret_id: secret.id.clone(),
        secret_name: secret.name.clone(),
        version: key.number,
        hook: hook.name.clone(),
        stage: CredentialStage::InUse.into(),
        failure: (!key.error.is_empty()).then(|| CredentialFailure { error: key.error.clone(), ..Default::default() }),
        ..Credential::default()
    });
    keys.collect()
}
