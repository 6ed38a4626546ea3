//! Reports problems that only a Docker Swarm can have: services that another tool has put back on an old or revoked
//! version, and values that should be gone but that Docker still stores.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{RotationPhase, Secret, Service, TaskState, Version, VersionState};

use super::{About, Check, Findings, Severity};
use crate::{Backend, Capabilities, format, rotations, secrets};

/// If the cluster is a Docker Swarm, reports old and revoked versions that services use or that Docker still stores.
pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    if Capabilities::of(view).backend == Backend::Wardroom {
        return;
    }
    for service in view.services.values() {
        for (secret_id, used_versions) in versions_in_use(view, service) {
            if let Some(secret) = view.secrets.get(secret_id) {
                report_outdated_versions(view, service, secret, &used_versions, findings);
            }
        }
    }
    for secret in view.secrets.values() {
        report_unwanted_stored_versions(view, secret, findings);
        report_base_name(view, secret, findings);
    }
}

/// The version numbers that the service's tasks have, by secret id. Tasks that are being stopped or replaced are
/// ignored.
fn versions_in_use<'a>(view: &'a ClusterView, service: &'a Service) -> BTreeMap<&'a str, Vec<u32>> {
    let current_tasks = view
        .tasks_of_service(&service.id)
        .filter(|task| task.generation == service.generation && task.desired() <= TaskState::Running);
    let mut versions: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for file in current_tasks.flat_map(|task| &task.files) {
        versions.entry(&file.secret_id).or_default().push(file.version);
    }
    versions
}

/// Reports each of the `used_versions` of a secret that the service should not have, because it is revoked or old.
fn report_outdated_versions(
    view: &ClusterView,
    service: &Service,
    secret: &Secret,
    used_versions: &[u32],
    findings: &mut Findings,
) {
    let service_name = format::service_name(service);
    let name = &secret.name;
    // A service may have an earlier version next to the current one on purpose, for example to check older signatures.
    let may_use_earlier = used_versions.contains(&secret.current) || rotations::is_secret_rotating(view, &secret.id);

    // Docker may store a version under two names.
    for version in secret.versions.chunk_by(|one, next| one.number == next.number).filter_map(<[_]>::last) {
        let number = version.number;
        if !used_versions.contains(&number) || !secrets::is_stored_by_docker(version) {
            continue;
        }
        let usage = format!("service {service_name} uses {name} v{number}");
        let finding_name = Check::EarlierValue.finding_name(format!("{service_name}/{name}/v{number}"));
        let about =
            if secret.is_synced { About::Secret(secret.id.clone()) } else { About::Service(service.id.clone()) };
        if version.state() == VersionState::Revoked {
            findings
                .add(Severity::Failure, finding_name, format!("{usage}, which is revoked"), about)
                .command(format!("wardroom secret revoke {name}@{number}"));
        } else if version.state() != VersionState::Current && !may_use_earlier {
            findings
                .add(Severity::Warning, finding_name, format!("{usage}, which is not current"), about)
                .why("deploy the stack with wardroom, or rotate the secret again")
                .command(format!("wardroom secret rotate --erase-old {name}"));
        }
    }
}

/// Reports that the name which stack files use is missing, or may have an old or revoked value again.
fn report_base_name(view: &ClusterView, secret: &Secret, findings: &mut Findings) {
    let name = &secret.name;
    let rotation = view.rotation_of_secret(&secret.id).filter(|last| last.phase() == RotationPhase::Done);
    let base = secret.versions.iter().find(|version| version.name == *name && secrets::is_stored_by_docker(version));
    let has_lost_base = rotation
        .is_some_and(|rotation| rotation.erases_old || secret.versions.iter().any(|version| version.name == *name));
    let (severity, what, why) = match (base, rotation) {
        (Some(base), _) if base.may_be_revoked && base.number == secret.current => (
            Severity::Failure,
            format!("a deployment has created {name} again after its revocation"),
            "an outdated stack file restores the revoked value",
        ),
        (None, _) if secret.current > 0 && has_lost_base => {
            (Severity::Warning, format!("Docker has no secret named {name}"), "deployments that use this name fail")
        }
        (Some(base), Some(rotation)) if base.number > rotation.to && base.number == secret.current => (
            if rotation.erases_old { Severity::Failure } else { Severity::Warning },
            format!("{name} was created again after its rotation"),
            "if the stack's file is outdated, this is the old value",
        ),
        _ => return,
    };
    findings
        .add(severity, Check::EarlierValue.finding_name(name), what, About::Secret(secret.id.clone()))
        .why(why)
        .command(format!("wardroom secret rotate --erase-old {name}"));
}

/// Reports the versions of a secret that Docker still stores, although they were revoked or should have been removed.
fn report_unwanted_stored_versions(view: &ClusterView, secret: &Secret, findings: &mut Findings) {
    let stored_versions: Vec<&Version> =
        secret.versions.iter().filter(|version| secrets::is_stored_by_docker(version)).collect();
    let mut unwanted_versions: Vec<String> = stored_versions
        .iter()
        .filter(|version| version.state() == VersionState::Revoked || removal_failed(view, secret, version.number))
        .map(|version| format!("v{}", version.number))
        .collect();
    if unwanted_versions.is_empty() {
        return;
    }

    let name = &secret.name;
    let are_all_unwanted = unwanted_versions.len() == stored_versions.len();
    unwanted_versions.dedup();
    let what = format!("Docker still stores {name} {}", unwanted_versions.join(", "));
    let command =
        if are_all_unwanted { format!("wardroom secret rm {name}") } else { format!("wardroom secret prune {name}") };
    findings
        .add(Severity::Warning, Check::StoredByDocker.finding_name(name), what, About::Secret(secret.id.clone()))
        .why("other tools can still grant it to a service")
        .command(command);
}

/// Whether a rotation replaced this version but could not remove it from Docker. The API has no field for that, so this
/// function derives it from the rotation's message, which is otherwise empty once the rotation is done.
fn removal_failed(view: &ClusterView, secret: &Secret, version: u32) -> bool {
    view.rotations.owned_by(&secret.id).any(|rotation| {
        rotation.from == version && rotation.phase() == RotationPhase::Done && !rotation.message.is_empty()
    })
}

#[cfg(test)]
mod tests {
    use VersionState::{Current, Revoked, Superseded};
    use wardroom_api::v1::{Cluster, SecretFile, ServiceSpec, Task};

    use super::*;
    use crate::attention::visible_findings;
    use crate::secrets;
    use crate::testing;

    /// `db` has two versions, and the task of `web` has these.
    fn view(first: VersionState, used: &[u32]) -> ClusterView {
        let version = |number, state: VersionState| Version { created_at_ms: 1, ..testing::version(number, state) };
        let versions = vec![version(1, first), version(2, Current)];
        let secret = Secret { current: 2, versions, ..testing::secret("x", "db") };
        let files = used.iter().map(|&version| SecretFile { secret_id: "x".into(), version, ..SecretFile::default() });
        let task = Task { id: "t".into(), service_id: "s".into(), files: files.collect(), ..Task::default() };
        let spec = ServiceSpec { name: "web".into(), ..ServiceSpec::default() };
        testing::view().with(Cluster::default()).with(secret).with(testing::service("s", spec)).with(task).build()
    }

    #[test]
    fn old_and_revoked_versions_are_reported_where_they_are() {
        let stored = "Docker still stores db v1";
        for (first, used, expected) in [
            (Superseded, &[2][..], &[][..]),
            (Superseded, &[1, 2], &[]),
            (Superseded, &[1], &["service web uses db v1, which is not current"]),
            (Revoked, &[2], &[stored]),
            (Revoked, &[1, 2], &["service web uses db v1, which is revoked", stored]),
        ] {
            let findings = visible_findings(&view(first, used), 0).into_iter().map(|entry| entry.what);
            assert_eq!(findings.filter(|what| what.contains("db v1")).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_revoked_value_is_stored_and_nothing_is_verified() {
        let view = view(Revoked, &[]);
        assert!(secrets::is_value_stored(&view, "x", 1));
        assert_eq!(secrets::verified_label(&view), "present");
    }
}
