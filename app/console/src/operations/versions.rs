//! Finds out what a rotation does to the versions of a secret, and to their files on the workers.

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_commands::output::Plan;
use wardroom_view::secrets;

/// The version of one secret that a rotation replaces.
#[derive(Debug, PartialEq, Eq)]
pub struct VersionChange {
    pub old: u32,
    pub new: u32,
    pub destroys_old: bool,
    /// The files with the old version in the memory of workers.
    pub files: usize,
    /// Those of them that stay, because their worker is unreachable.
    pub unreachable_files: usize,
}

impl VersionChange {
    /// `None` for any other change, and for one whose result is not known.
    pub fn of(plan: &Plan, view: &ClusterView) -> Option<Self> {
        if !plan.effects.runnable {
            return None;
        }
        let rotated = plan.rotated.as_ref()?;
        let [id] = rotated.secrets.as_slice() else { return None };
        let secret = view.secrets.get(id)?;
        if secret.current == 0 || has_pinned_grant(view, secret) {
            return None;
        }
        let has_account = secret.credentials.iter().any(|credential| credential.version == secret.current);
        let in_memory = view.file_records_of_secret(&secret.id).filter(|file| secrets::is_in_memory(file));
        let files = in_memory.filter(|file| file.version == secret.current);
        let hosts: Vec<&str> = files.map(|file| view.hostname(&file.node_id)).collect();
        Some(Self {
            old: secret.current,
            new: secrets::next_version(view, secret),
            destroys_old: rotated.erases_old || secret.retire_hook.is_some() || has_account,
            files: hosts.len(),
            unreachable_files: hosts.iter().filter(|host| plan.effects.stays.iter().any(|it| it == *host)).count(),
        })
    }
}

/// Such a grant keeps its version, so a rotation does not replace all files.
fn has_pinned_grant(view: &ClusterView, secret: &Secret) -> bool {
    let specs = view.services_granted(&secret.id).filter_map(|service| service.spec.as_ref());
    specs.flat_map(|spec| &spec.grants).any(|grant| grant.secret_id == secret.id && grant.pinned > 0)
}
