//! Holds the replicated state: the objects of each kind, their indexes and their hash. Only `apply` changes it.
//!
//! Methods that only return stored data belong here. Methods that derive an answer from that data belong in `query`.

pub(crate) mod indexes;
pub(crate) mod names;
pub(crate) mod objects;
mod paged_map;
mod set_hash;
pub(crate) mod subjects;

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::encoding::{Feature, OLDEST_FORMAT};
use crate::model::access::AccessHistory;
use crate::model::audit::{AuditArchive, AuditRecord};
use crate::model::cluster::{Cluster, JoinToken};
use crate::model::file_record::{FileRecord, FileRecordKey, Reading};
use crate::model::ids::{NodeId, OperatorId, RotationId, SecretId, ServiceId, TaskId};
use crate::model::keys::ClusterKeys;
use crate::model::monitoring::Monitoring;
use crate::model::network::Network;
use crate::model::node::{Certificate, Node, Role, Tombstone};
use crate::model::operator::Operator;
use crate::model::rotation::Rotation;
use crate::model::secret::{ExpiringVersion, RetireHook, Secret, ValueExpiry, Version};
use crate::model::service::Service;
use crate::model::task::Task;
use crate::model::team::{GROUP_ADMIN_PREFIX, Teams};
use crate::store::indexes::{Groups, Id, Indexes};
use crate::store::objects::Objects;
use crate::store::subjects::{AccessData, MonitoringData, NodeData, SecretData, ServiceData};

/// The whole replicated state. `Default` is the empty state before [`crate::command::Command::Bootstrap`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The Raft index of the last applied entry, even if it changed nothing. It is not part of the digest.
    pub(crate) index: u64,
    /// The state's format minus [`OLDEST_FORMAT`]. It is stored as an offset so that a default state has the oldest
    /// format.
    pub(crate) format_offset: u8,
    /// The time of the latest change. Only [`crate::command::Command::SetTimeBack`] decreases it.
    pub(crate) at_ms: i64,
    pub(crate) cluster: Option<Cluster>,
    pub(crate) keys: ClusterKeys,
    /// When the cluster was restored from a backup or from a single manager, as long as it therefore must not change
    /// other systems such as databases; see [`State::outside_held_since_ms`].
    pub(crate) outside_held_since_ms: Option<i64>,
    /// When an admin last confirmed, after a restore, that the original cluster is gone; see
    /// [`State::restore_confirmed_at_ms`].
    pub(crate) restore_confirmed_at_ms: i64,
    pub(crate) secrets: SecretData,
    pub(crate) services: ServiceData,
    pub(crate) nodes: NodeData,
    pub(crate) access: AccessData,
    pub(crate) monitoring: MonitoringData,
    pub(crate) indexes: Indexes,
}

impl State {
    /// Index of the last applied entry, even if it changed nothing.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The newest format of commands and states that every manager of the cluster supports.
    pub fn format(&self) -> u8 {
        OLDEST_FORMAT + self.format_offset
    }

    /// Whether the state's format has the feature, which means that every manager supports it.
    pub fn supports(&self, feature: Feature) -> bool {
        feature.is_in(self.format())
    }

    /// Whether the task's program has read a file; `None` if that is unknown.
    pub fn reading(&self, key: &FileRecordKey) -> Option<Reading> {
        self.secrets.reads.get(key).copied()
    }

    /// Whether the rotation destroys the secret's previous version as soon as the rotation is done.
    pub fn erases_old(&self, rotation: &RotationId) -> bool {
        self.secrets.erase_old.contains(rotation)
    }

    /// What the node has reported about itself: `platform.os`, `platform.arch`, `engine.id` and `engine.labels.NAME`.
    pub fn node_info(&self, node: &NodeId) -> &BTreeMap<String, String> {
        static NOTHING: BTreeMap<String, String> = BTreeMap::new();
        self.nodes.info.get(node).unwrap_or(&NOTHING)
    }

    /// Networks that users have created, by name.
    pub fn networks(&self) -> &BTreeMap<String, Network> {
        &self.services.networks
    }

    /// Whether operators who are not admins may run programs on manager nodes, if those programs would have access to
    /// the machine itself. In formats without this policy, they always may.
    pub fn operators_on_managers(&self) -> bool {
        !self.supports(Feature::OPERATORS_ON_MANAGERS_POLICY) || self.access.operators_on_managers
    }

    /// The expiry date of a version's value, if it is known.
    pub fn value_expiry(&self, secret: &SecretId, version: u32) -> Option<&ValueExpiry> {
        self.secrets.value_expiries.get(secret)?.get(&version)
    }

    pub fn monitoring(&self) -> &Monitoring {
        &self.monitoring.alerts
    }

    pub fn teams(&self) -> &Teams {
        &self.access.teams
    }

    pub fn access_history(&self) -> &AccessHistory {
        &self.access.history
    }

    pub fn retire_hooks(&self) -> &BTreeMap<SecretId, RetireHook> {
        &self.secrets.retire_hooks
    }

    /// A fingerprint that is the same for all versions of a secret whose values differ at most in what `--trim`
    /// removes.
    pub fn fingerprint_ignoring_trim(&self, secret: &SecretId, version: &Version) -> [u8; 32] {
        if let Some(fingerprints) = self.secrets.same_values.get(secret)
            && let Some(earlier_fingerprint) = fingerprints.get(&version.number)
        {
            return *earlier_fingerprint;
        }
        version.fingerprint
    }

    /// When an admin last confirmed, after a restore, that the original cluster no longer runs. 0 means never.
    pub fn restore_confirmed_at_ms(&self) -> i64 {
        self.restore_confirmed_at_ms
    }

    /// The hours in which the secret may be rotated because of its age; `None` means at any time.
    pub fn rotate_hours(&self, secret: &SecretId) -> Option<&str> {
        self.secrets.rotate_hours.get(secret).map(String::as_str)
    }

    /// How many API requests have been denied, since the cluster's format has had this count.
    pub fn refused_call_count(&self) -> u64 {
        self.monitoring.refusals
    }

    /// Advances the index without changing the state. Callers use this for entries without a command, such as a change
    /// of membership or a new leader's blank entry.
    pub fn advance_index(&mut self, index: u64) {
        self.index = self.index.max(index);
    }

    /// The newest time of any change, in Unix milliseconds.
    pub fn at_ms(&self) -> i64 {
        self.at_ms
    }

    /// The cluster; `None` before it is created.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    pub fn nodes(&self) -> &Objects<NodeId, Node> {
        &self.nodes.all
    }

    pub fn operators(&self) -> &Objects<OperatorId, Operator> {
        &self.access.operators
    }

    /// The removed nodes and operators, by id. They are kept forever, except for runners (short-lived workers), whose
    /// records are deleted after a while.
    pub fn removed(&self) -> &BTreeMap<String, Tombstone> {
        &self.access.removed
    }

    pub fn secrets(&self) -> &Objects<SecretId, Secret> {
        &self.secrets.all
    }

    pub fn services(&self) -> &Objects<ServiceId, Service> {
        &self.services.all
    }

    pub fn tasks(&self) -> &Objects<TaskId, Task> {
        &self.services.tasks
    }

    pub fn rotations(&self) -> &Objects<RotationId, Rotation> {
        &self.secrets.rotations
    }

    pub fn file_records(&self) -> &Objects<FileRecordKey, FileRecord> {
        &self.secrets.file_records
    }

    /// The newest audit records, oldest first. There are at most [`crate::model::audit::AUDIT_KEPT`].
    pub fn audit(&self) -> impl DoubleEndedIterator<Item = AuditRecord> + ExactSizeIterator {
        self.monitoring.audit.iter()
    }

    /// The archived audit records of changes by operators, which are too old to be among [`Self::audit`].
    pub fn earlier_changes(&self) -> &AuditArchive {
        &self.monitoring.earlier_changes
    }

    /// The audit record with this sequence number, if it is still among the newest records.
    pub fn audit_record(&self, sequence: u64) -> Option<AuditRecord> {
        let newer_count = usize::try_from(self.monitoring.audit_length.checked_sub(sequence)?).ok()?;
        let newest_position = self.monitoring.audit.len().checked_sub(1)?;
        self.monitoring.audit.get(newest_position.checked_sub(newer_count)?)
    }

    /// The number of audit records ever written, which is also the sequence number of the newest one.
    pub fn audit_length(&self) -> u64 {
        self.monitoring.audit_length
    }

    /// The hash of the newest audit record, or zeros if there is none yet.
    pub fn audit_head(&self) -> [u8; 32] {
        self.monitoring.audit_head
    }

    pub fn tasks_of<'a>(&'a self, service: &ServiceId) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.objects_in_group(&self.indexes.tasks_by_service, service)
    }

    pub fn tasks_on<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.objects_in_group(&self.indexes.tasks_by_node, node)
    }

    /// The secrets that get new values automatically: from a generator, a hook program or an external source.
    pub fn scheduled_secrets(&self) -> impl Iterator<Item = &Secret> {
        self.indexes.secrets.scheduled.iter().filter_map(|id| self.secrets.all.get(id))
    }

    /// The old versions of those secrets that keep old versions for a limited time, starting with the version that is
    /// due to be destroyed first.
    pub fn expiring_versions(&self) -> impl Iterator<Item = &ExpiringVersion> {
        self.indexes.secrets.expiring.iter()
    }

    /// The rotations that destroy the previous version once they are done.
    pub fn rotations_destroying_previous_version(&self) -> impl Iterator<Item = &Rotation> {
        self.secrets.erase_old.iter().filter_map(|id| self.secrets.rotations.get(id))
    }

    /// Tasks with a file of the secret, including ended ones.
    pub fn tasks_with<'a>(&'a self, secret: &SecretId) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.objects_in_group(&self.indexes.tasks_by_secret, secret)
    }

    /// Services that grant the secret in their spec, or in the spec that a rollback would restore.
    pub fn services_with<'a>(&'a self, secret: &SecretId) -> impl Iterator<Item = &'a Service> + use<'a> {
        self.objects_in_group(&self.indexes.services_by_secret, secret)
    }

    /// The rotations of the secret, sorted by id.
    pub fn rotations_of<'a>(&'a self, secret: &SecretId) -> impl Iterator<Item = &'a Rotation> + use<'a> {
        self.objects_in_group(&self.indexes.rotations_by_secret, secret)
    }

    /// Looks up `key` in the index `groups`, and returns the objects whose ids are listed there.
    fn objects_in_group<'a, K: Ord, I: Id>(
        &'a self,
        groups: &'a Groups<K, I>,
        key: &K,
    ) -> impl Iterator<Item = &'a I::Object> + use<'a, K, I> {
        let ids = groups.get(key).into_iter().flatten();
        ids.filter_map(|id| I::objects(self).get(id))
    }

    /// The file records of the secret, oldest version first.
    pub fn file_records_of_secret<'a>(
        &'a self,
        secret: &'a SecretId,
    ) -> impl Iterator<Item = (&'a FileRecordKey, &'a FileRecord)> + use<'a> {
        self.file_records_from(secret, u32::MIN).take_while(move |(key, _)| key.secret == *secret)
    }

    pub fn file_records_of_version<'a>(
        &'a self,
        secret: &'a SecretId,
        version: u32,
    ) -> impl Iterator<Item = (&'a FileRecordKey, &'a FileRecord)> + use<'a> {
        self.file_records_from(secret, version)
            .take_while(move |(key, _)| key.secret == *secret && key.version == version)
    }

    pub fn file_records_of_task<'a>(
        &'a self,
        task: &TaskId,
    ) -> impl Iterator<Item = (&'a FileRecordKey, &'a FileRecord)> + use<'a> {
        let keys = self.indexes.file_records_by_task.get(task).into_iter().flatten();
        keys.filter_map(|key| self.secrets.file_records.get_key_value(key))
    }

    pub fn file_records_on<'a>(
        &'a self,
        node: &NodeId,
    ) -> impl Iterator<Item = (&'a FileRecordKey, &'a FileRecord)> + use<'a> {
        self.tasks_on(node).flat_map(|task| self.file_records_of_task(&task.id))
    }

    /// Returns the file records for the same task and file path as `key`, one for each version that was assigned there.
    /// The record of `key` itself is included.
    pub(crate) fn file_records_at_same_target<'a>(
        &'a self,
        key: &'a FileRecordKey,
    ) -> impl Iterator<Item = (&'a FileRecordKey, &'a FileRecord)> {
        self.file_records_of_task(&key.task).filter(|(other, _)| other.target == key.target)
    }

    /// All file records in key order, starting with the first one of this version. Those of later versions and of other
    /// secrets follow, so the caller must stop the iteration.
    fn file_records_from<'a>(
        &'a self,
        secret: &SecretId,
        version: u32,
    ) -> impl Iterator<Item = (&'a FileRecordKey, &'a FileRecord)> + use<'a> {
        // Empty ids sort first, so this key comes before all real keys of the version.
        let node = NodeId::new("");
        let task = TaskId::new("");
        let first = FileRecordKey { secret: secret.clone(), version, node, task, target: String::new() };
        self.secrets.file_records.starting_at(Bound::Included(&first))
    }

    pub fn running_rotations(&self) -> impl Iterator<Item = &Rotation> {
        self.indexes.running_rotations.iter().filter_map(|id| self.secrets.rotations.get(id))
    }

    /// Tasks that should run and have no node yet.
    pub fn tasks_without_node(&self) -> impl Iterator<Item = &Task> {
        self.indexes.tasks_without_node.iter().filter_map(|id| self.services.tasks.get(id))
    }

    /// The running rotation of the secret. There is never more than one.
    pub fn running_rotation(&self, secret: &SecretId) -> Option<&Rotation> {
        self.rotations_of(secret).find(|rotation| !rotation.phase.is_final())
    }

    /// Whether the caller with this id has lost its access to the cluster.
    ///
    /// That is true for a removed node or operator. It is also true for a Unix user who was an admin through the local
    /// socket's group, and no longer is.
    pub fn is_subject_removed(&self, id: &str) -> bool {
        match id.strip_prefix(GROUP_ADMIN_PREFIX) {
            Some(user) => !self.teams().is_group_admin(user),
            None => self.access.removed.contains_key(id),
        }
    }

    /// Nodes that are managers, are being promoted, or are still being demoted.
    pub fn managers(&self) -> impl Iterator<Item = &Node> {
        self.indexes.managers.iter().filter_map(|id| self.nodes.all.get(id))
    }

    /// Whether a node has this Raft id, or had it before.
    pub fn raft_id_used(&self, raft_id: u64) -> bool {
        self.nodes.retired_raft_ids.contains(&raft_id) || self.nodes.all.values().any(|node| node.raft_id == raft_id)
    }

    /// The join token with this digest, and the role that it gives to nodes, even if it is expired or used up.
    pub fn token_by_digest(&self, digest: &[u8; 32]) -> Option<(Role, &JoinToken)> {
        let cluster = self.cluster()?;
        let mut tokens = [Role::Manager, Role::Worker].into_iter().map(|role| (role, cluster.token(role)));
        tokens.find(|(_, token)| token.has_digest(digest))
    }

    /// Returns the node whose public key has this fingerprint, which is the SHA-256 hash of the key's DER form in hex.
    pub fn node_by_key(&self, fingerprint: &str) -> Option<&Node> {
        self.indexes.nodes_by_key.get(fingerprint)
    }

    /// The names of the nodes and operators that have a valid certificate from the root with this key id, nodes first.
    pub fn holders_of_certificates_from(&self, key_id: &str, now_ms: i64) -> Vec<String> {
        let nodes = self.nodes.all.values().map(|node| (&node.certificate, &node.hostname));
        let operators = self.access.operators.values().map(|operator| (&operator.certificate, &operator.name));
        nodes
            .chain(operators)
            .filter(|(certificate, _)| self.is_issued_by(certificate, key_id) && certificate.not_after_ms > now_ms)
            .map(|(_, name)| name.clone())
            .collect()
    }

    /// Whether the root CA with this key id has issued the certificate. Old certificate records do not name their
    /// issuer, and are assumed to come from the oldest root.
    fn is_issued_by(&self, certificate: &Certificate, key_id: &str) -> bool {
        certificate.issuer == key_id || (certificate.issuer.is_empty() && self.oldest_root_key_id() == Some(key_id))
    }

    /// The key id of the oldest root CA that is still trusted: a replaced (`retiring`) one, or else the current one.
    fn oldest_root_key_id(&self) -> Option<&str> {
        let cluster = self.cluster()?;
        match cluster.retiring.first() {
            Some(oldest) => Some(&oldest.key_id),
            None => Some(&cluster.root_key_id),
        }
    }
}
