//! Finds out what a rotation or a revocation does to the versions of a secret, and to their files on the workers.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Kind, PlanAction, PlanStep, Secret};
use wardroom_commands::output::Plan;
use wardroom_view::secrets;

/// The versions of one secret that a change replaces or destroys.
#[derive(Debug, PartialEq, Eq)]
pub struct VersionChange {
    pub old: Vec<u32>,
    pub destroys_old: bool,
    /// The files with an old version in the memory of workers.
    pub files: usize,
    /// Those of them that stay, because their worker is unreachable.
    pub unreachable_files: usize,
    /// The version that takes their place in a rotation.
    pub new: Option<u32>,
}

impl VersionChange {
    /// `None` for any other change, and for one whose result is not known.
    pub fn of(plan: &Plan, view: &ClusterView) -> Option<Self> {
        if !plan.effects.runnable {
            return None;
        }
        let Some(rotated) = &plan.rotated else { return Self::of_revocation(plan, view) };
        let [id] = rotated.secrets.as_slice() else { return None };
        let secret = view.secrets.get(id)?;
        if secret.current == 0 || has_pinned_grant(view, secret) {
            return None;
        }
        let old = Self::of_versions(secret, vec![secret.current], plan, view);
        let has_account = secret.credentials.iter().any(|credential| credential.version == secret.current);
        let destroys_old = rotated.erases_old || secret.retire_hook.is_some() || has_account;
        Some(Self { destroys_old, new: Some(secrets::next_version(view, secret)), ..old })
    }

    fn of_revocation(plan: &Plan, view: &ClusterView) -> Option<Self> {
        let mut destroyed: Vec<u32> = plan.effects.steps.iter().filter_map(destroyed_version).collect();
        if plan.kind != Kind::Secret || destroyed.is_empty() {
            return None;
        }
        destroyed.sort_unstable();
        let secret = view.secret_named(plan.name.split('@').next()?)?;
        Some(Self::of_versions(secret, destroyed, plan, view))
    }

    fn of_versions(secret: &Secret, old: Vec<u32>, plan: &Plan, view: &ClusterView) -> Self {
        let in_memory = view.holdings_of_secret(&secret.id).filter(|file| secrets::is_in_memory(file));
        let files = in_memory.filter(|file| old.contains(&file.version));
        let hosts: Vec<&str> = files.map(|file| view.hostname(&file.node_id)).collect();
        let unreachable_files = hosts.iter().filter(|host| plan.effects.stays.iter().any(|it| it == *host)).count();
        Self { old, destroys_old: true, files: hosts.len(), unreachable_files, new: None }
    }
}

/// Such a grant keeps its version, so a rotation does not replace all files.
fn has_pinned_grant(view: &ClusterView, secret: &Secret) -> bool {
    let specs = view.services_granted(&secret.id).filter_map(|service| service.spec.as_ref());
    specs.flat_map(|spec| &spec.grants).any(|grant| grant.secret_id == secret.id && grant.pinned > 0)
}

fn destroyed_version(step: &PlanStep) -> Option<u32> {
    if step.action() != PlanAction::Destroy {
        return None;
    }
    step.subject.strip_prefix("version ")?.parse().ok()
}
