//! Converts a Docker Engine's objects into wardroom's, without I/O. Fields for which Docker has no data stay empty.

use std::collections::BTreeMap;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use wardroom_api::v1::{
    Availability, Cluster, JoinTokenInfo, ManagerLost, ManagerStatus, Node, NodeState, Object, OnChange, RetiringRoot,
    Role, Rotation, RotationCause, RotationPhase, RotationProgress, Secret, SecretFile, Service, ServiceSpec,
    SuspectMachine, Task, UpdateState, UpdateStatus, Version, VersionState,
};
use wardroom_api::{Labeled, RotationMessage};
use wardroom_engine::json::{self, WithRaw};

use super::engine_objects::{EngineObjects, count};
use super::jobs;
use super::tasks::{convert_task, file_records, normalize_slots};
use super::versions::{self, VersionedSecret};
use crate::names::is_internal_label;
use crate::objects::{self, Reference, Templating};
use crate::rotation_journal::{Journal, Phase};
use crate::service_spec;

/// The placeholder for the fingerprint of a new root certificate, which Docker does not show until the rotation ends.
pub(crate) const NEW_ROOT: &str = "new";

/// Maps the id of each Docker secret or config to the secret in wardroom that it is a version of, and to its version
/// number.
pub(super) type VersionsByDockerId<'a> = BTreeMap<&'a str, (&'a VersionedSecret, u32)>;

/// Converts all of Docker's objects. `is_being_run` says whether some process is running the rotation with a given id.
pub(crate) fn objects(docker: &EngineObjects, is_being_run: &dyn Fn(&str) -> bool) -> Vec<Object> {
    let secrets = docker.versioned_secrets();
    let versions_by_id = versions_by_docker_id(&secrets);
    let services: BTreeMap<String, Service> = docker
        .services
        .iter()
        .map(|service| (service.id.clone(), convert_service(docker, service, &versions_by_id)))
        .collect();
    let tasks = convert_tasks(docker, &services, &versions_by_id);

    let mut objects: Vec<Object> = vec![convert_cluster(docker).into()];
    objects.extend(docker.audit_records.iter().cloned().map(Object::from));
    objects.extend(docker.nodes.iter().map(|node| convert_node(node, &docker.swarm).into()));
    objects.extend(secrets.values().map(|secret| convert_secret(docker, secret).into()));
    objects.extend(tasks.iter().flat_map(file_records).map(Object::from));
    for secret in secrets.values() {
        for version in &secret.versions {
            let Some(journal) = &version.journal else { continue };
            // An unfinished rotation counts as paused if no process is sending heartbeats for it. Secrets that a
            // wardroom cluster syncs into this Swarm are exempt: their rotations may wait for days, and send no
            // heartbeats.
            let paused = !journal.is_over() && secret.owner().is_none() && !is_being_run(&journal.id);
            let message = rotation_message(journal, paused);
            objects.push(Rotation { paused, message, ..convert_rotation(docker, secret, version, journal) }.into());
        }
    }
    objects.extend(services.into_values().map(Object::from));
    objects.extend(tasks.into_iter().map(Object::from));
    objects
}

fn versions_by_docker_id(secrets: &BTreeMap<String, VersionedSecret>) -> VersionsByDockerId<'_> {
    let mut versions_by_id = VersionsByDockerId::new();
    for secret in secrets.values() {
        for version in &secret.versions {
            versions_by_id.insert(&version.docker.id, (secret, version.number));
        }
    }
    versions_by_id
}

fn convert_tasks(
    docker: &EngineObjects,
    services: &BTreeMap<String, Service>,
    versions_by_id: &VersionsByDockerId<'_>,
) -> Vec<Task> {
    let templates: BTreeMap<&String, _> =
        docker.services.iter().map(|service| (&service.id, &service.spec.task_template)).collect();
    let mut tasks = Vec::new();
    for task in &docker.tasks {
        // In wardroom, a task is outdated if its generation is lower than its service's. Docker has no such counter, so
        // every service gets generation 1, and a task gets 1 if it matches the service's spec and 0 otherwise.
        let is_current =
            templates.get(&task.service_id).is_some_and(|template| template.runs_same_container(&task.spec));
        tasks.push(Task { generation: is_current.into(), ..convert_task(task, services, versions_by_id) });
    }
    normalize_slots(&mut tasks, services);
    tasks
}

/// Converts a rotation's stored progress (its journal) into wardroom's `Rotation`. `to` is the new version. For each
/// service, this counts the tasks that already run with the version they should have.
fn convert_rotation(
    docker: &EngineObjects,
    secret: &VersionedSecret,
    to: &versions::Version,
    journal: &Journal,
) -> Rotation {
    // A finished rotation is shown as complete, whatever has happened to its services since.
    let is_done = journal.phase == Phase::Done;
    let progress = journal.services.iter().map(|service| {
        let counts =
            docker.task_counts_with_version(&service.id, Some(journal.target_version_id(service, &to.docker.id)));
        RotationProgress {
            service_id: service.id.clone(),
            service_name: service.name.clone(),
            tasks: counts.wanted,
            verified: if is_done { counts.wanted } else { counts.running },
            settled: if is_done { counts.wanted } else { counts.settled },
        }
    });
    let phase = match journal.phase {
        Phase::Rolling => RotationPhase::Rolling,
        Phase::Erasing => RotationPhase::Verifying,
        Phase::Done => RotationPhase::Done,
        Phase::RollingBack => RotationPhase::RollingBack,
        Phase::RolledBack => RotationPhase::RolledBack,
    };
    Rotation {
        id: journal.id.clone(),
        secret_id: secret.id.clone(),
        secret_name: secret.name.clone(),
        from: journal.from_number,
        to: to.number,
        phase: phase.into(),
        services: progress.collect(),
        actor: journal.started_by.clone(),
        started_at_ms: journal.began_ms,
        finished_at_ms: journal.ended_ms,
        erases_old: journal.erases_old,
        cause: RotationCause::Operator.into(),
        ..Rotation::default()
    }
}

/// Returns what the rotation is waiting for, or else why it has failed. During a rollback, the reason for the failure
/// takes precedence over a wait that ends by itself. The text is empty if there is nothing to report.
fn rotation_message(journal: &Journal, is_paused: bool) -> String {
    if let Some(progress) = &journal.waiting
        && journal.is_running()
    {
        let age = if is_paused { " (as of its last run; `wardroom rotation resume` checks again)" } else { "" };
        let cause = &format!("{}{age}", progress.text);
        if progress.needs_operator {
            return RotationMessage::SwarmBlocked { cause }.to_string();
        }
        if !journal.is_rollback() {
            return RotationMessage::SwarmBusy { cause }.to_string();
        }
    }
    journal.failure_reason.clone()
}

fn convert_service(
    docker: &EngineObjects,
    service: &objects::Service,
    versions_by_id: &VersionsByDockerId<'_>,
) -> Service {
    let status = &service.update_status;
    // Docker pauses the update of a job whose task ends, even with success. A failed task is reported by itself.
    let is_paused_job = status.state == "paused" && jobs::runs_once(docker, service);
    Service {
        hidden: false,
        id: service.id.clone(),
        spec: Some(convert_spec(&service.spec, versions_by_id)),
        previous_spec: service.previous_spec.as_ref().map(|spec| convert_spec(spec, versions_by_id)),
        revoked_grants: Vec::new(),
        awaited_target: String::new(),
        created_at_ms: service.created_at.unix_ms,
        updated_at_ms: service.updated_at.unix_ms,
        version_index: service.version.index,
        update_status: UpdateState::from_label(&status.state).filter(|_| !is_paused_job).map(|state| UpdateStatus {
            state: state.into(),
            started_at_ms: status.started_at.unix_ms,
            completed_at_ms: status.completed_at.unix_ms,
            message: status.message.clone(),
        }),
        generation: 1, // Docker has no generations. `convert_tasks` gives outdated tasks generation 0.
    }
}

/// Converts a service's spec, and hides wardroom's internal labels.
fn convert_spec(docker_spec: &WithRaw<objects::ServiceSpec>, versions_by_id: &VersionsByDockerId<'_>) -> ServiceSpec {
    let mut spec = service_spec::from_docker(docker_spec, ServiceSpec::default(), &|reference| {
        service_spec::grant_from_file(convert_file(reference, versions_by_id))
    });
    spec.labels.retain(|label, _| !is_internal_label(label));
    spec
}

/// Converts a reference to a Docker secret or config into a file, with the secret and version that the object belongs
/// to.
pub(super) fn convert_file(reference: &Reference, versions_by_id: &VersionsByDockerId<'_>) -> SecretFile {
    let mut file = service_spec::file_from_reference(reference);
    // Docker can deliver a new version only by replacing the tasks.
    file.set_on_change(OnChange::Restart);
    if let Some((secret, version)) = versions_by_id.get(file.version_id.as_str()) {
        file.secret_id = secret.id.clone();
        file.secret_name = secret.name.clone();
        file.version = *version;
    }
    file
}

/// Returns the SHA-256 fingerprint of a PEM certificate in hex, or an empty string if `pem` contains no certificate.
fn fingerprint(pem: &str) -> String {
    match CertificateDer::from_pem_slice(pem.as_bytes()) {
        Ok(der) => sha256(&der),
        Err(_) => String::new(),
    }
}

fn sha256(bytes: &[u8]) -> String {
    wardroom_keys::hex(&Sha256::digest(bytes))
}

/// Returns a fingerprint that identifies the root CA which has issued the node's certificate.
///
/// While the root CA is being rotated, Docker reports the old root's certificate but the new root's public key. So the
/// issuer is recognized by its public key, and the new root gets the placeholder `NEW_ROOT`.
fn issuer(node: &objects::Node, swarm: &objects::Swarm) -> String {
    if !is_issued_by_newest_root(node, swarm) {
        sha256(node.description.tls_info.cert_issuer_public_key.as_bytes())
    } else if swarm.root_rotation_in_progress {
        NEW_ROOT.to_owned()
    } else {
        fingerprint(&swarm.tls_info.trust_root)
    }
}

fn is_issued_by_newest_root(node: &objects::Node, swarm: &objects::Swarm) -> bool {
    node.description.tls_info.cert_issuer_public_key == swarm.tls_info.cert_issuer_public_key
}

fn convert_cluster(docker: &EngineObjects) -> Cluster {
    let swarm = &docker.swarm;
    let trusted_root = fingerprint(&swarm.tls_info.trust_root);
    let (root_fingerprint, retiring) = if swarm.root_rotation_in_progress {
        // Until the rotation of the root CA has ended, `trusted_root` is still the old root. Count the nodes whose
        // certificates do not come from the new root yet.
        let remaining = count(docker.nodes.iter().filter(|node| !is_issued_by_newest_root(node, swarm)));
        let old_root = RetiringRoot { fingerprint: trusted_root, since_ms: swarm.updated_at.unix_ms, remaining };
        (NEW_ROOT.to_owned(), vec![old_root])
    } else {
        (trusted_root, Vec::new())
    };

    // Docker deletes the tasks of replicas that are no longer needed, even if their node has not stopped them.
    let suspect_machines = docker.nodes.iter().filter(|node| !node.is_ready()).map(|node| SuspectMachine {
        node_id: node.id.clone(),
        hostname: node.description.hostname.clone(),
        since_ms: node.updated_at.unix_ms,
        location: format!("any container on {} until that node is back", node.description.hostname),
        ..SuspectMachine::default()
    });
    let newest_record = docker.audit_records.last().cloned().unwrap_or_default();
    Cluster {
        root_fingerprint,
        retiring,
        suspect_machines: suspect_machines.collect(),
        // Docker does not return the age of a token, or how often it was used.
        join_tokens: [Role::Worker, Role::Manager]
            .map(|role| JoinTokenInfo { role: role.into(), ..Default::default() })
            .into(),
        id: swarm.id.clone(),
        name: "Docker Swarm".to_owned(),
        created_at_ms: swarm.created_at.unix_ms,
        autolock: swarm.spec.has_autolock(),
        heartbeat_ms: swarm.spec.dispatcher.heartbeat_period.as_ms(),
        version_index: swarm.version.index,
        root_certificate: swarm.tls_info.trust_root.clone(),
        certificate_lifetime_ms: swarm.spec.ca_config.node_cert_expiry.as_ms(),
        task_history: swarm.spec.orchestration.task_history(),
        snapshot_every: swarm.spec.raft.snapshot_interval,
        audit_length: newest_record.sequence,
        audit_head: newest_record.hash,
        ..Cluster::default()
    }
}

fn convert_node(node: &objects::Node, swarm: &objects::Swarm) -> Node {
    let description = &node.description;
    let role = Role::from_label(&node.spec.role).unwrap_or(Role::Worker);
    let platform = [("platform.os", &description.platform.os), ("platform.arch", &description.platform.architecture)];
    Node {
        id: node.id.clone(),
        hostname: description.hostname.clone(),
        role: role.into(),
        desired_role: role.into(),
        availability: Availability::from_label(&node.spec.availability).unwrap_or(Availability::Active).into(),
        state: NodeState::from_label(&node.status.state).unwrap_or(NodeState::Unknown).into(),
        // Docker's last write to a node that is down is normally the one that has marked it so.
        state_since_ms: if node.is_ready() { 0 } else { node.updated_at.unix_ms },
        message: node.status.message.clone(),
        address: node.manager_address().to_owned(),
        labels: node.spec.labels.clone(),
        created_at_ms: node.created_at.unix_ms,
        version_index: node.version.index,
        runs_tasks: true,
        version: description.engine.engine_version.clone(),
        attributes: platform.map(|(name, value)| (name.to_owned(), value.clone())).into(),
        certificate_issuer: issuer(node, swarm),
        ..Node::default()
    }
}

/// Returns the status of each manager. Docker's API shows only which one is the leader, and which ones are reachable.
pub(super) fn managers(nodes: &[objects::Node]) -> Vec<Result<ManagerStatus, ManagerLost>> {
    let leader = nodes.iter().find(|node| node.manager_status.as_ref().is_some_and(|status| status.leader));
    let leader_id = leader.map_or_default(|node| node.id.as_str());

    let mut managers = Vec::new();
    for node in nodes {
        let Some(status) = &node.manager_status else { continue };
        let node_id = node.id.clone();
        if status.reachability == "unreachable" {
            managers.push(Err(ManagerLost { node_id, reason: "the other managers cannot reach it".to_owned() }));
            continue;
        }
        managers.push(Ok(ManagerStatus {
            role: if node_id == leader_id { "leader" } else { "follower" }.to_owned(),
            leader: leader_id.to_owned(),
            hostname: node.description.hostname.clone(),
            version: node.description.engine.engine_version.clone(),
            node_id,
            ..ManagerStatus::default()
        }));
    }
    managers
}

fn convert_secret(docker: &EngineObjects, secret: &VersionedSecret) -> Secret {
    let current_number = secret.current_number();
    let current_spec = secret.current().map(|current| &current.docker.spec);
    let templating: Templating = current_spec.map_or_default(|spec| json::read(&spec.templating));
    let mut labels = secret.versions.last().map_or_default(|newest| newest.labels().clone());
    labels.retain(|label, _| !is_internal_label(label));

    let versions = secret.versions.iter().map(|version| Version {
        may_be_revoked: version.may_be_revoked(&secret.name, &docker.audit_records),
        ..convert_version(version, current_number)
    });
    let creation_times = secret.versions.iter().map(|version| version.docker.created_at.unix_ms);
    let update_times = secret.versions.iter().map(|version| version.docker.updated_at.unix_ms);
    Secret {
        id: secret.id.clone(),
        name: secret.name.clone(),
        labels,
        template_driver: templating.name,
        driver: current_spec.map_or_default(|spec| spec.driver.name.clone()),
        current: current_number,
        is_synced: secret.owner().is_some(),
        versions: versions.collect(),
        created_at_ms: creation_times.min().unwrap_or(0),
        updated_at_ms: update_times.max().unwrap_or(0),
        ..Secret::default()
    }
}

fn convert_version(version: &versions::Version, current_number: u32) -> Version {
    // A version whose rotation journal cannot be read is unusable too, and is also shown as revoked.
    let state = if version.is_revoked_or_unreadable {
        VersionState::Revoked
    } else if version.number == current_number {
        VersionState::Current
    } else if version.journal.as_ref().is_some_and(Journal::is_rollback) {
        VersionState::Failed
    } else {
        VersionState::Superseded
    };
    // Clients take a version without this time as deleted from Docker.
    let created_at_ms = if version.is_tombstone() { 0 } else { version.docker.created_at.unix_ms };
    Version {
        id: version.docker.id.clone(),
        number: version.number,
        name: version.docker.spec.name.clone(),
        state: state.into(),
        created_at_ms,
        state_since_ms: created_at_ms,
        created_by: version.journal.as_ref().map_or_default(|journal| journal.started_by.clone()),
        ..Version::default()
    }
}
