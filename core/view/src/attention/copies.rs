//! Reports copies of secret values that may still exist on machines which can no longer confirm that they erased them.

use std::collections::BTreeMap;

use wardroom_api::v1::{FileRecord, Secret};
use wardroom_api::{CONFIG, ClusterView, VersionScope};

use super::{About, Check, Findings, Severity};
use crate::copies::{self, Copies};
use crate::{format, secrets, time};

/// At most this many secrets get a finding of their own because nothing can confirm that they were erased from some
/// machine. All further such secrets share one finding.
const MAX_SEPARATE_FINDINGS: usize = 3;

pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    report_removed_machines(view, findings);
    report_old_templates(view, findings);
    report_unconfirmed_copies(view, findings);
}

/// Reports machines that were removed from the cluster but may still have secrets on them, such as a former manager
/// that never deleted its state. A machine that is still a node is reported as down instead.
fn report_removed_machines(view: &ClusterView, findings: &mut Findings) {
    for machine in copies::suspect_machines(view).filter(|machine| copies::is_machine_removed(view, machine)) {
        let hostname = &machine.hostname;
        let what = format!(
            "the former node {hostname} may still hold every secret that existed before {}",
            time::day_and_minute(machine.since_ms)
        );
        findings
            .add(
                Severity::Warning,
                Check::UnconfirmedCopies.finding_name(format!("node/{hostname}")),
                what,
                About::ALL_NODES,
            )
            .why(format!(
                "no erasure was confirmed for {}; write it off once you have erased that data, or rotated the secrets",
                machine.location
            ))
            .command(format!("wardroom secret write-off --node {hostname}"));
    }
}

/// Reports revoked secrets that workers of earlier releases may still have inside expanded templates.
fn report_old_templates(view: &ClusterView, findings: &mut Findings) {
    if !view.nodes.values().any(crate::legacy::is_too_old_to_erase_templates) {
        return;
    }
    let revoked_secrets = view.secrets.values().filter(|secret| secret.current == 0);
    let templates = revoked_secrets.flat_map(|secret| Copies::find(view, &secret.id, VersionScope::All).old_templates);
    let locations = copies::locations(view, templates);
    if !locations.is_empty() {
        let what = "templates on workers that run an older release may contain revoked secrets";
        findings
            .add(Severity::Warning, Check::UnconfirmedCopies.finding_name("upgrade/templates"), what, About::ALL_NODES)
            .why(copies::abbreviated_list(&locations))
            .command("wardroom help upgrade");
    }
}

/// Reports the secrets with a value that should be gone from a machine, if nothing can confirm its erasure there. The
/// first few secrets get one finding each, and the others share one.
fn report_unconfirmed_copies(view: &ClusterView, findings: &mut Findings) {
    let mut copies_by_secret: BTreeMap<(&str, &str), Vec<&FileRecord>> = BTreeMap::new();
    for copy in view.unconfirmed_copies.values().filter(|copy| is_unwanted_and_unconfirmable(view, copy)) {
        copies_by_secret.entry((&copy.secret_name, &copy.secret_id)).or_default().push(copy);
    }

    let mut secrets = copies_by_secret.into_iter();
    for ((name, id), copies) in secrets.by_ref().take(MAX_SEPARATE_FINDINGS) {
        let about = if view.secrets.contains_key(id) { About::Secret(id.to_owned()) } else { About::ALL_SECRETS };
        let what = format!("the erasure of {name} was never confirmed");
        let command = fix_command(view, id, name, &copies);
        let why = copies::abbreviated_list(&copies::locations(view, copies));
        findings
            .add(Severity::Warning, Check::UnconfirmedCopies.finding_name(name), what, about)
            .why(why)
            .command(command);
    }

    let other_names: Vec<String> = secrets.map(|((name, _), _)| name.to_owned()).collect();
    if let Some(first_name) = other_names.first() {
        let what = format!("the erasure of {} was never confirmed", format::count(other_names.len(), "more secret"));
        findings
            .add(Severity::Warning, Check::UnconfirmedCopies, what, About::ALL_SECRETS)
            .why(copies::abbreviated_list(&other_names))
            .command(format!("wardroom secret holders {first_name}"));
    }
}

/// The command to suggest for copies of a secret whose erasure was never confirmed.
///
/// If a copy has the current value, the secret should be rotated. Otherwise an admin can write the copies off, that is,
/// stop waiting for a confirmation.
fn fix_command(view: &ClusterView, secret_id: &str, name: &str, copies: &[&FileRecord]) -> String {
    match view.secrets.get(secret_id) {
        // The text of a config or a template is not what has leaked.
        Some(secret) if copies.iter().any(|copy| copy.version == secret.current) && is_plain_secret(secret) => {
            format!("wardroom secret rotate --erase-old {name}")
        }
        Some(secret) if secret.current > 0 => {
            // The secret has a current version. Name an old one, or the command would also write off the files that
            // have the current value.
            let oldest_version = copies.iter().map(|copy| copy.version).min().unwrap_or_default();
            format!("wardroom secret write-off {name}@{oldest_version}")
        }
        _ => format!("wardroom secret write-off {name}"),
    }
}

fn is_plain_secret(secret: &Secret) -> bool {
    secret.template_driver.is_empty() && !secret.name.starts_with(CONFIG)
}

/// Whether an operator must deal with this copy of a value, because no machine can confirm that it was erased.
///
/// Rendered files and copies in a Docker Swarm were made on purpose, so they are not a problem while the managers still
/// store the version that they contain.
fn is_unwanted_and_unconfirmable(view: &ClusterView, copy: &FileRecord) -> bool {
    let should_exist =
        copies::is_rendered_or_synced(copy) && secrets::is_value_stored(view, &copy.secret_id, copy.version);
    !should_exist && !copies::can_confirm_erasure(view, copy)
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::VersionState;

    use super::*;
    use crate::attention::visible_findings;
    use crate::copies::tests::unconfirmed_copy;
    use crate::testing;

    #[test]
    fn a_lost_copy_is_always_reported_and_a_rendered_one_once_its_value_is_destroyed() {
        let version = |number, state: VersionState| testing::version(number, state);
        let versions = vec![version(1, VersionState::Destroyed), version(2, VersionState::Current)];
        let secret = Secret { current: 2, versions, ..testing::secret("s", "db") };
        for (copy, is_removed, command) in [
            (unconfirmed_copy(2, ""), false, Some("wardroom secret rotate --erase-old db")),
            (unconfirmed_copy(1, ""), false, Some("wardroom secret write-off db@1")),
            (unconfirmed_copy(2, "/dev/shm/a"), false, None),
            (unconfirmed_copy(1, "/dev/shm/a"), false, Some("wardroom secret write-off db@1")),
            (unconfirmed_copy(2, "/dev/shm/a"), true, Some("wardroom secret write-off db")),
        ] {
            let mut view =
                ClusterView { unconfirmed_copies: [("c".to_owned(), copy)].into(), ..ClusterView::default() };
            if !is_removed {
                view.secrets.insert("s".to_owned(), secret.clone());
            }
            let finding =
                visible_findings(&view, 0).into_iter().find(|finding| finding.check == Check::UnconfirmedCopies);
            assert_eq!(finding.as_ref().map(|finding| finding.command.as_str()), command, "{view:?}");
        }
    }
}
