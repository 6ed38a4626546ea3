//! Reports what only a Docker Swarm can have: services that another tool has put back on an old or revoked version, and
//! values that should be gone and that Docker still stores.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{RotationPhase, Secret, Service, TaskState, Version, VersionState};

use super::{About, Check, Findings, Severity};
use crate::{Backend, Capabilities, format, rotations, secrets};

pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    if Capabilities::of(view).backend == Backend::Wardroom {
        return;
    }
    for service in view.services.values() {
        about_service(view, service, findings);
    }
    for secret in view.secrets.values() {
        about_store(view, secret, findings);
    }
}

fn about_service(view: &ClusterView, service: &Service, findings: &mut Findings) {
    let tasks = view.tasks_of_service(&service.id);
    // Tasks of an earlier spec are being replaced.
    let tasks = tasks.filter(|task| task.generation == service.generation && task.desired() <= TaskState::Running);
    let mut used: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for file in tasks.flat_map(|task| &task.files) {
        used.entry(&file.secret_id).or_default().push(file.version);
    }
    for (id, numbers) in used {
        let Some(secret) = view.secrets.get(id) else { continue };
        // An earlier version beside the current one is meant, for example to check older signatures.
        let is_meant =
            numbers.contains(&secret.current) || view.rotation_of_secret(id).is_some_and(rotations::is_running);
        for version in
            secret.versions.iter().filter(|it| numbers.contains(&it.number) && secrets::is_stored_by_docker(it))
        {
            let name = &secret.name;
            let number = version.number;
            let what = format!("service {} uses {name} v{number}", format::service_name(service));
            let key = Check::EarlierValue.about(format!("{}/{name}/v{number}", format::service_name(service)));
            let about = About::Service(service.id.clone());
            if version.state() == VersionState::Revoked {
                let what = format!("{what}, which is revoked");
                findings
                    .add(Severity::Failure, key, what, about)
                    .command(format!("wardroom secret revoke {name}@{number}"));
            } else if version.state() != VersionState::Current && !is_meant {
                let what = format!("{what}, which is not current");
                let why = "deploy the stack with wardroom, or rotate the secret again";
                findings
                    .add(Severity::Warning, key, what, about)
                    .why(why)
                    .command(format!("wardroom secret rotate {name}"));
            }
        }
    }
}

fn about_store(view: &ClusterView, secret: &Secret, findings: &mut Findings) {
    // A rotation that is done has a message only if it could not remove the old version.
    let was_not_removed = |number: u32| {
        let mut own = view.rotations.of(&secret.id);
        own.any(|it| it.from == number && it.phase() == RotationPhase::Done && !it.message.is_empty())
    };
    let stored: Vec<&Version> =
        secret.versions.iter().filter(|version| secrets::is_stored_by_docker(version)).collect();
    let unwanted = stored.iter().filter(|it| it.state() == VersionState::Revoked || was_not_removed(it.number));
    let unwanted: Vec<String> = unwanted.map(|version| format!("v{}", version.number)).collect();
    if unwanted.is_empty() {
        return;
    }
    let name = &secret.name;
    let what = format!("Docker still stores {name} {}", unwanted.join(", "));
    let why = "other tools can still grant it to a service";
    let command = if unwanted.len() == stored.len() {
        format!("wardroom secret rm {name}")
    } else {
        format!("wardroom secret prune {name}")
    };
    findings
        .add(Severity::Warning, Check::StoredByDocker.about(name), what, About::Secret(secret.id.clone()))
        .why(why)
        .command(command);
}

#[cfg(test)]
mod tests {
    use VersionState::{Current, Revoked, Superseded};
    use wardroom_api::v1::{Cluster, SecretFile, ServiceSpec, Task};

    use super::*;
    use crate::attention::attention;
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
            let found = attention(&view(first, used), 0).into_iter().map(|entry| entry.what);
            assert_eq!(found.filter(|what| what.contains("db v1")).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_revoked_value_is_stored_and_nothing_is_verified() {
        let view = view(Revoked, &[]);
        assert!(secrets::is_encrypted(&view, "x", 1));
        assert_eq!(secrets::verified(&view), "present");
    }
}
