//! Converts a Docker Engine's objects into wardroom's, and invents no missing field. The functions are pure.

use std::collections::BTreeMap;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use wardroom_api::v1::{
    Availability, Cluster, JoinTokenInfo, ManagerLost, ManagerStatus, Node, NodeState, Object, OnChange, RetiringRoot,
    Role, Rotation, RotationCause, RotationPhase, RotationProgress, Secret, SecretFile, Service, ServiceSpec, Task,
    UpdateState, UpdateStatus, Version, VersionState,
};
use wardroom_api::{RotationMessage, Word};
use wardroom_engine::json::{self, WithRaw};

use super::engine_objects::{EngineObjects, count};
use super::tasks::{file_records, number_slots, task};
use super::versions::{self, VersionedSecret};
use crate::names::is_own_label;
use crate::objects::{self, Reference, Templating};
use crate::rotation_journal::{Journal, Phase};
use crate::service_spec::{self, grant};

/// Stands for a new root certificate that Docker does not show yet.
pub(crate) const NEW_ROOT: &str = "new";

/// The secret and the number of each version, by Docker's id of it.
pub(super) type VersionIndex<'a> = BTreeMap<&'a str, (&'a VersionedSecret, u32)>;

/// `is_attended` says whether a program runs a rotation.
pub(crate) fn objects(docker: &EngineObjects, is_attended: &dyn Fn(&str) -> bool) -> Vec<Object> {
    let secrets = docker.versioned_secrets();
    let index = secrets.values().flat_map(|secret| {
        let versions = secret.versions.iter();
        versions.map(move |version| (version.docker.id.as_str(), (secret, version.number)))
    });
    let index: VersionIndex<'_> = index.collect();
    let services: BTreeMap<String, Service> =
        docker.services.iter().map(|own| (own.id.clone(), service(own, &index))).collect();
    let templates: BTreeMap<&String, _> =
        docker.services.iter().map(|own| (&own.id, &own.spec.task_template)).collect();
    let tasks = docker.tasks.iter().map(|own| {
        let is_current = templates.get(&own.service_id).is_some_and(|template| template.runs_same_container(&own.spec));
        Task { generation: is_current.into(), ..task(own, &services, &index) }
    });
    let mut tasks: Vec<Task> = tasks.collect();
    number_slots(&mut tasks, &services);
    let mut objects: Vec<Object> = vec![cluster(docker).into()];
    objects.extend(docker.audit_records.iter().cloned().map(Object::from));
    objects.extend(docker.nodes.iter().map(|own| node(own, &docker.swarm).into()));
    objects.extend(secrets.values().map(|own| secret(own).into()));
    objects.extend(tasks.iter().flat_map(file_records).map(Object::from));
    for secret in secrets.values() {
        objects.extend(secret.versions.iter().filter_map(|version| {
            let journal = version.journal.as_ref()?;
            // A sync sends no heartbeats, because its rotations may wait for days.
            let paused = !journal.is_over() && secret.owner().is_none() && !is_attended(&journal.id);
            Some(Object::from(Rotation { paused, ..rotation(docker, secret, version, journal) }))
        }));
    }
    objects.extend(services.into_values().map(Object::from));
    objects.extend(tasks.into_iter().map(Object::from));
    objects
}

fn rotation(docker: &EngineObjects, secret: &VersionedSecret, to: &versions::Version, journal: &Journal) -> Rotation {
    // Later changes of a service say nothing about a rotation that is done.
    let is_done = journal.phase == Phase::Done;
    let progress = journal.services.iter().map(|service| {
        let counts = docker.task_counts(&service.id, Some(journal.target_version_id(service, &to.docker.id)));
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
        Phase::Back => RotationPhase::RollingBack,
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
        actor: journal.by.clone(),
        message: message(journal),
        started_at_ms: journal.began_ms,
        finished_at_ms: journal.ended_ms,
        erases_old: journal.erases,
        cause: RotationCause::Operator.into(),
        ..Rotation::default()
    }
}

/// What the rotation waits for, or else why it has failed.
fn message(journal: &Journal) -> String {
    match journal.waiting.as_ref().filter(|_| !journal.is_over() && !journal.is_stuck()) {
        Some(progress) if progress.needs_operator => {
            RotationMessage::SwarmBlocked { cause: &progress.text }.to_string()
        }
        Some(progress) if !journal.is_rollback() => RotationMessage::SwarmBusy { cause: &progress.text }.to_string(),
        _ => journal.why.clone(),
    }
}

fn service(docker: &objects::Service, index: &VersionIndex<'_>) -> Service {
    let status = &docker.update_status;
    let spec = |docker: &WithRaw<objects::ServiceSpec>| {
        let mut spec = service_spec::read(docker, ServiceSpec::default(), &|reference| grant(file(reference, index)));
        spec.labels.retain(|label, _| !is_own_label(label));
        spec
    };
    Service {
        hidden: false,
        id: docker.id.clone(),
        spec: Some(spec(&docker.spec)),
        previous_spec: docker.previous_spec.as_ref().map(spec),
        created_at_ms: docker.created_at.unix_ms,
        updated_at_ms: docker.updated_at.unix_ms,
        version_index: docker.version.index,
        update_status: UpdateState::of_word(&status.state).map(|state| UpdateStatus {
            state: state.into(),
            started_at_ms: status.started_at.unix_ms,
            completed_at_ms: status.completed_at.unix_ms,
            message: status.message.clone(),
        }),
        generation: 1,
    }
}

/// Each of Docker's references has the id and name of one fixed version.
pub(super) fn file(reference: &Reference, index: &VersionIndex<'_>) -> SecretFile {
    let mut file = service_spec::file(reference);
    // A new version means a new reference, which replaces the tasks.
    file.set_on_change(OnChange::Restart);
    if let Some((secret, version)) = index.get(file.version_id.as_str()) {
        file.secret_id = secret.id.clone();
        file.secret_name = secret.name.clone();
        file.version = *version;
    }
    file
}

/// SHA-256 of a PEM certificate, in the format of `openssl x509 -fingerprint -sha256`. Empty without a certificate.
fn fingerprint(pem: &str) -> String {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_or_else(|_| String::new(), |der| sha256(&der))
}

fn sha256(bytes: &[u8]) -> String {
    wardroom_keys::hex(&Sha256::digest(bytes))
}

/// The root that issued a node's certificate. During a root rotation, Docker shows the old root and the key of the new
/// one.
fn issuer(node: &objects::Node, swarm: &objects::Swarm) -> String {
    let key = &node.description.tls_info.cert_issuer_public_key;
    if *key != swarm.tls_info.cert_issuer_public_key {
        sha256(key.as_bytes())
    } else if swarm.root_rotation_in_progress {
        NEW_ROOT.to_owned()
    } else {
        fingerprint(&swarm.tls_info.trust_root)
    }
}

fn cluster(docker: &EngineObjects) -> Cluster {
    let swarm = &docker.swarm;
    let trusted = fingerprint(&swarm.tls_info.trust_root);
    let is_rotating = swarm.root_rotation_in_progress;
    let remaining = count(docker.nodes.iter().filter(|node| issuer(node, swarm) != NEW_ROOT));
    let retiring = RetiringRoot { fingerprint: trusted.clone(), since_ms: swarm.updated_at.unix_ms, remaining };
    let newest_record = docker.audit_records.last().cloned().unwrap_or_default();
    Cluster {
        root_fingerprint: if is_rotating { NEW_ROOT.to_owned() } else { trusted },
        retiring: is_rotating.then_some(retiring).into_iter().collect(),
        // Docker does not return the tokens' age and number of uses.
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

fn node(docker: &objects::Node, swarm: &objects::Swarm) -> Node {
    let description = &docker.description;
    let role = Role::of_word(&docker.spec.role).unwrap_or(Role::Worker);
    let facts = [("platform.os", &description.platform.os), ("platform.arch", &description.platform.architecture)];
    Node {
        id: docker.id.clone(),
        hostname: description.hostname.clone(),
        role: role.into(),
        desired_role: role.into(),
        availability: Availability::of_word(&docker.spec.availability).unwrap_or(Availability::Active).into(),
        state: NodeState::of_word(&docker.status.state).unwrap_or(NodeState::Unknown).into(),
        message: docker.status.message.clone(),
        address: docker.manager_address().to_owned(),
        labels: docker.spec.labels.clone(),
        created_at_ms: docker.created_at.unix_ms,
        version_index: docker.version.index,
        runs_tasks: true,
        version: description.engine.engine_version.clone(),
        facts: facts.map(|(name, value)| (name.to_owned(), value.clone())).into(),
        certificate_issuer: issuer(docker, swarm),
        ..Node::default()
    }
}

/// The leader, and which managers are reachable. Docker's API shows nothing else about Raft.
pub(super) fn managers(nodes: &[objects::Node]) -> Vec<Result<ManagerStatus, ManagerLost>> {
    let managers = nodes.iter().filter_map(|node| Some((node, node.manager_status.as_ref()?)));
    let leader = managers.clone().find(|(_, status)| status.leader).map_or("", |(node, _)| &node.id);
    managers
        .map(|(node, status)| {
            let node_id = node.id.clone();
            if status.reachability == "unreachable" {
                return Err(ManagerLost { node_id, reason: "the other managers cannot reach it".to_owned() });
            }
            Ok(ManagerStatus {
                role: if node_id == leader { "leader" } else { "follower" }.to_owned(),
                leader: leader.to_owned(),
                hostname: node.description.hostname.clone(),
                version: node.description.engine.engine_version.clone(),
                node_id,
                ..ManagerStatus::default()
            })
        })
        .collect()
}

fn secret(secret: &VersionedSecret) -> Secret {
    let current = secret.current().map_or(0, |version| version.number);
    let templating: Templating =
        secret.current().map(|current| json::read(&current.docker.spec.templating)).unwrap_or_default();
    let mut labels = secret.versions.last().map(|newest| newest.labels().clone()).unwrap_or_default();
    labels.retain(|label, _| !is_own_label(label));
    let version = |version: &versions::Version| {
        let phase = version.journal.as_ref().map(|journal| journal.phase);
        let state = match phase {
            _ if version.is_unusable => VersionState::Revoked,
            _ if version.number == current => VersionState::Current,
            Some(Phase::Back | Phase::RolledBack) => VersionState::Failed,
            _ => VersionState::Superseded,
        };
        let created_at_ms = version.docker.created_at.unix_ms;
        Version {
            id: version.docker.id.clone(),
            number: version.number,
            name: version.docker.spec.name.clone(),
            state: state.into(),
            created_at_ms,
            state_since_ms: created_at_ms,
            created_by: version.journal.as_ref().map(|journal| journal.by.clone()).unwrap_or_default(),
            ..Version::default()
        }
    };
    let created = secret.versions.iter().map(|version| version.docker.created_at.unix_ms);
    let updated = secret.versions.iter().map(|version| version.docker.updated_at.unix_ms);
    Secret {
        id: secret.id.clone(),
        name: secret.name.clone(),
        labels,
        template_driver: templating.name,
        driver: secret.current().map(|current| current.docker.spec.driver.name.clone()).unwrap_or_default(),
        current,
        versions: secret.versions.iter().map(version).collect(),
        created_at_ms: created.min().unwrap_or(0),
        updated_at_ms: updated.max().unwrap_or(0),
        ..Secret::default()
    }
}
