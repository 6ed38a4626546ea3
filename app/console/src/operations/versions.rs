//! Finds out what a rotation does to the versions of a secret, and to their files on the workers.

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_commands::output::Plan;
use wardroom_view::secrets;

/// Describes how a rotation replaces the current version of one secret.
#[derive(Debug, PartialEq, Eq)]
pub struct VersionChange {
    pub old: u32,
    pub new: u32,
    pub destroys_old: bool,
    /// The number of files in the workers' memory that contain the old version.
    pub files: usize,
    /// How many of the old version's files cannot be erased for now, because their worker is unreachable.
    pub unreachable_files: usize,
}

impl VersionChange {
    /// Works out what a rotation's plan does to the secret's versions. Returns `None` unless the plan can run, rotates
    /// exactly one secret, and replaces every file of its current version.
    pub fn from_plan(plan: &Plan, view: &ClusterView) -> Option<Self> {
        if !plan.effects.runnable {
            return None;
        }
        let rotated = plan.rotated.as_ref()?;
        let [id] = rotated.secret_ids.as_slice() else { return None };
        let secret = view.secrets.get(id)?;
        let has_current_version = secret.current > 0;
        if !has_current_version || has_pinned_grant(view, secret) {
            return None;
        }

        // An old value that is withdrawn at another system after the rotation is gone, too.
        let is_credential = secret.credentials.iter().any(|credential| credential.version == secret.current);
        let is_withdrawn = secret.retire_hook.is_some() || is_credential;
        // The hostname of each file with the old value. A host appears once for each of its files.
        let hosts: Vec<&str> = view
            .file_records_of_secret(&secret.id)
            .filter(|file| secrets::may_be_in_memory(file) && file.version == secret.current)
            .map(|file| view.hostname(&file.node_id))
            .collect();
        let unreachable_hosts = &plan.effects.stays;
        Some(Self {
            old: secret.current,
            new: secrets::next_version(view, secret),
            destroys_old: rotated.erases_old || is_withdrawn,
            files: hosts.len(),
            unreachable_files: hosts.iter().filter(|host| unreachable_hosts.iter().any(|other| other == *host)).count(),
        })
    }
}

/// Whether any service is granted a fixed version of the secret. A rotation does not replace that service's files.
fn has_pinned_grant(view: &ClusterView, secret: &Secret) -> bool {
    let specs = view.services_granted(&secret.id).filter_map(|service| service.spec.as_ref());
    specs.flat_map(|spec| &spec.grants).any(|grant| grant.secret_id == secret.id && grant.pinned > 0)
}
