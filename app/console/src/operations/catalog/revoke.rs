//! Revokes secrets and versions, and destroys old versions.

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_view::{Capabilities, secrets};

use crate::operations::Page;
use crate::operations::form::{FieldRef, Form, NewField, Switch, choice, number, switch};
use crate::operations::page::args;
use crate::operations::selected::Targets;

/// Which versions of a secret are revoked.
#[derive(PartialEq, Eq)]
enum Scope {
    /// Every version but the current one.
    OldVersions,
    Version(u32),
    WholeSecret,
}

/// Returns the form's switch for `--shred`, which also replaces the keys that encrypt the managers' disks. Returns
/// `None` on a Docker Swarm, where that is not possible.
fn shred_field(view: &ClusterView) -> Option<NewField<Switch>> {
    let shred = switch("Disks", false, "also make old logs and snapshots unreadable");
    Capabilities::of(view).has_master_key.then_some(shred)
}

fn revoke_line(form: &Form, shred: Option<FieldRef<Switch>>, reference: &str) -> Vec<String> {
    let shred = if shred.is_some_and(|shred| shred.is_on(form)) { "--shred" } else { "" };
    args(["secret", "revoke", shred, reference])
}

/// The page to revoke secrets with all their versions.
pub fn all_versions_page(view: &ClusterView, names: &Targets<'_, str>) -> Page {
    let mut form = Form::default();
    let shred = shred_field(view).map(|field| form.add(field));
    Page::for_each(form, names.to_vec(), move |form, name| revoke_line(form, shred, name))
}

/// Whether the managers no longer have, or never had, the value of `version`.
///
/// Callers skip the form for such a version and send the command as it is, so that the user sees the leader's
/// explanation of why it cannot be revoked.
pub fn is_version_gone(view: &ClusterView, secret: &Secret, version: u32) -> bool {
    !secrets::is_value_stored(view, &secret.id, version)
}

/// Builds the page that revokes the selected `version`, or the whole secret if no version is selected.
pub fn version_page(view: &ClusterView, secret: &Secret, version: Option<u32>) -> Page {
    // Version numbers start at 1.
    let Some(version @ 1..) = version else { return scope_page(view, secret, &Scope::WholeSecret) };
    // Send the command without a form, so that the user sees the leader's explanation of why it cannot be revoked.
    if is_version_gone(view, secret, version) {
        return Page::from_line(args(["secret", "revoke", &format!("{}@{version}", secret.name)]));
    }
    scope_page(view, secret, &Scope::Version(version))
}

/// Builds the page that revokes a secret, with "only old versions" preselected if there are any.
pub fn old_versions_page(view: &ClusterView, secret: &Secret) -> Page {
    scope_page(view, secret, &Scope::OldVersions)
}

/// Returns the options for what to revoke, each with its label: all old versions, a single one, or the whole secret.
fn scope_options(view: &ClusterView, secret: &Secret) -> Vec<(Scope, String)> {
    let numbers = secret.versions.iter().map(|version| version.number);
    let old_versions: Vec<u32> = numbers
        .filter(|number| secrets::is_value_stored(view, &secret.id, *number) && *number != secret.current)
        .collect();

    let has_current_version = secret.current > 0;
    let mut options = Vec::new();
    if has_current_version && !old_versions.is_empty() {
        options.push((Scope::OldVersions, "only old versions".to_owned()));
    }
    for number in old_versions {
        options.push((Scope::Version(number), format!("v{number}")));
    }
    if has_current_version {
        options.push((Scope::Version(secret.current), format!("v{}, current", secret.current)));
    }
    options.push((Scope::WholeSecret, format!("all of {}", secret.name)));
    options
}

/// Builds the page on which the user chooses what to revoke. It starts with `preselected` if that is one of the
/// options, and otherwise with the whole secret.
fn scope_page(view: &ClusterView, secret: &Secret, preselected: &Scope) -> Page {
    let mut form = Form::default();
    // `choose` ignores a value that is not offered, so the first call sets the fallback for the second.
    let scope = choice("Versions", scope_options(view, secret)).choose(&Scope::WholeSecret).choose(preselected);
    let scope = form.add(scope);
    let shred = shred_field(view).map(|field| form.add(field.only_without(&scope, &Scope::OldVersions)));

    let name = secret.name.clone();
    let page = Page::new(form, move |form| match scope.chosen(form) {
        Scope::OldVersions => args(["secret", "prune", "--keep", "0", &name]),
        Scope::Version(number) => revoke_line(form, shred, &format!("{name}@{number}")),
        Scope::WholeSecret => revoke_line(form, shred, &name),
    });
    page.titled("Revoke")
}

/// The page to destroy old versions that no task needs.
pub fn prune_page(names: &Targets<'_, str>) -> Page {
    let mut form = Form::default();
    let keep = form.add(number("Keep", 1).hint("how many old versions to keep for a rollback"));
    Page::for_each(form, names.to_vec(), move |form, name| args(["secret", "prune", "--keep", keep.text(form), name]))
}
