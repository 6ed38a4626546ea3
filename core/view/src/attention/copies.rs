//! Reports copies of values whose erasure nobody will confirm.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::FileRecord;

use super::{About, Check, Findings, Severity};
use crate::copies::{self, Copies};
use crate::{format, secrets, time};

/// More secrets than this are reported together.
const NAMED: usize = 3;

pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    // A suspect machine that is still a node is reported as down.
    for machine in copies::suspect_machines(view).filter(|machine| copies::is_removed(view, machine)) {
        let hostname = &machine.hostname;
        let what = format!(
            "the removed node {hostname} may still hold every secret that existed before {}",
            time::day_and_minute(machine.since_ms)
        );
        findings
            .add(Severity::Warning, Check::UnconfirmedCopies.about(format!("node/{hostname}")), what, About::Nodes(""))
            .why(format!("no erasure was confirmed for {}; erase that data, or rotate the secrets", machine.place))
            .command(format!("wardroom secret write-off --node {hostname}"));
    }
    about_old_templates(view, findings);
    let mut by_secret: BTreeMap<(&str, &str), Vec<&FileRecord>> = BTreeMap::new();
    for copy in view.unconfirmed_copies.values().filter(|copy| needs_attention(view, copy)) {
        by_secret.entry((&copy.secret_name, &copy.secret_id)).or_default().push(copy);
    }
    let mut secrets = by_secret.into_iter();
    for ((name, id), copies) in secrets.by_ref().take(NAMED) {
        let secret = view.secrets.get(id);
        let is_current = secret.is_some_and(|secret| copies.iter().any(|copy| copy.version == secret.current));
        let command = if is_current {
            format!("wardroom secret rotate --erase-old {name}")
        } else if secret.is_some_and(|secret| secret.current > 0) {
            // Without a version, the command would also write off the files that have the current value.
            let oldest = copies.iter().map(|copy| copy.version).min().unwrap_or_default();
            format!("wardroom secret write-off {name}@{oldest}")
        } else {
            format!("wardroom secret write-off {name}")
        };
        let about = if secret.is_some() { About::Secret(id.to_owned()) } else { About::Secrets("") };
        let what = format!("the erasure of {name} was never confirmed");
        let why = copies::list(&copies::places(view, copies));
        findings.add(Severity::Warning, Check::UnconfirmedCopies.about(name), what, about).why(why).command(command);
    }
    let others: Vec<String> = secrets.map(|((name, _), _)| name.to_owned()).collect();
    if let Some(first) = others.first() {
        let what = format!("the erasure of {} was never confirmed", format::count(others.len(), "more secret"));
        let command = format!("wardroom secret holders {first}");
        findings
            .add(Severity::Warning, Check::UnconfirmedCopies, what, About::Secrets(""))
            .why(copies::list(&others))
            .command(command);
    }
}

/// Reports revoked secrets that workers of earlier releases may keep in templates.
fn about_old_templates(view: &ClusterView, findings: &mut Findings) {
    if !view.nodes.values().any(copies::keeps_templates) {
        return;
    }
    let revoked = view.secrets.values().filter(|secret| secret.current == 0);
    let templates = revoked.flat_map(|secret| Copies::of(view, &secret.id, 0).old_templates);
    let places = copies::places(view, templates);
    if !places.is_empty() {
        let what = "templates on workers that run an older release may contain revoked secrets".to_owned();
        findings
            .add(Severity::Warning, Check::UnconfirmedCopies.about("upgrade/templates"), what, About::Nodes(""))
            .why(copies::list(&places))
            .command("wardroom help upgrade");
    }
}

/// A rendered file or a copy in a Docker Swarm is meant to stay, so it is a problem only once its value is destroyed.
fn needs_attention(view: &ClusterView, copy: &FileRecord) -> bool {
    let is_wanted = copies::is_intended(copy) && secrets::is_encrypted(view, &copy.secret_id, copy.version);
    !is_wanted && !copies::is_watched(view, copy)
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Secret, VersionState};

    use super::*;
    use crate::attention::attention;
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
            let finding = attention(&view, 0).into_iter().find(|finding| finding.check == Check::UnconfirmedCopies);
            assert_eq!(finding.as_ref().map(|finding| finding.command.as_str()), command, "{view:?}");
        }
    }
}
