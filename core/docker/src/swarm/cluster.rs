//! Changes the nodes, settings, join tokens, root certificate and unlock key of a Docker Swarm.

use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;
use wardroom_api::v1::{self, PlanAction};
use wardroom_api::{ClusterObject, Labeled};
use wardroom_engine::json::{self, NANOS_PER_MS};
use wardroom_engine::settings::field_mut;
use wardroom_engine::{Editable, Engine, EngineError, UNLOCK_KEY_PATH};
use wardroom_keys::SecretBytes;

use super::plan::{plan_node_drain, plan_node_removal};
use super::{CallResult, Swarm, relabel, unsupported_by_docker};
use crate::lost_copies::{self, LostCopy};
use crate::names::CONFIG_PREFIX;
use crate::objects::{Node, SwarmSpec};
use crate::snapshot::SwarmSnapshot;
use crate::snapshot::convert::NEW_ROOT;

/// The join tokens in the response to `GET /swarm`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SwarmTokens {
    join_tokens: JoinTokens,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct JoinTokens {
    #[serde(deserialize_with = "json::secret")]
    worker: SecretBytes,
    #[serde(deserialize_with = "json::secret")]
    manager: SecretBytes,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct UnlockKey {
    /// Empty while autolock is off.
    #[serde(deserialize_with = "json::secret")]
    unlock_key: SecretBytes,
}

/// Returns the address at which other nodes can reach the manager that `engine` belongs to.
///
/// Picking an address from Docker's list of managers would not do, because that list includes managers that are down.
async fn own_address(engine: &Engine) -> Result<String, EngineError> {
    let info = engine.info().await?;
    let node: Node = engine.read(&format!("/nodes/{}", info.swarm.node_id)).await?;
    Ok(node.manager_address().to_owned())
}

/// Fails if Docker would refuse to remove the node, with the status code that Docker would use. Checking this in
/// advance lets a dry run report the refusal too.
fn check_removal(node: &Node, force: bool) -> Result<(), Status> {
    let name = &node.description.hostname;
    if node.spec.role == "manager" && node.manager_status.is_some() {
        return Err(Status::invalid_argument(format!("{name} is a manager; demote it first")));
    }
    if node.status.state == "ready" && !force {
        return Err(Status::invalid_argument(format!("{name} is not down; make it leave the swarm, or use --force")));
    }
    Ok(())
}

/// Fails if the node is the last manager, which Docker would refuse to demote. Checking this in advance lets a dry run
/// report the refusal too.
fn check_demotion(node: &Node, nodes: &[Node]) -> Result<(), Status> {
    if nodes.iter().any(|other| other.id != node.id && other.spec.role == "manager") {
        return Ok(());
    }
    let name = &node.description.hostname;
    Err(Status::invalid_argument(format!("{name} is the last manager; promote another node first")))
}

fn role_name(role: v1::Role) -> &'static str {
    if role == v1::Role::Manager { "manager" } else { "worker" }
}

/// Returns the settings that the request changes, each as its path in Docker's spec and its new value.
fn requested_settings(request: &v1::UpdateClusterRequest) -> Vec<(&'static str, Value)> {
    let mut settings = Vec::new();
    if let Some(autolock) = request.autolock {
        settings.push(("/EncryptionConfig/AutoLockManagers", json!(autolock)));
    }
    if let Some(lifetime_ms) = request.certificate_lifetime_ms {
        settings.push(("/CAConfig/NodeCertExpiry", json!(lifetime_ms * NANOS_PER_MS)));
    }
    if let Some(heartbeat_ms) = request.heartbeat_ms {
        settings.push(("/Dispatcher/HeartbeatPeriod", json!(heartbeat_ms * NANOS_PER_MS)));
    }
    if let Some(task_history) = request.task_history {
        settings.push(("/Orchestration/TaskHistoryRetentionLimit", json!(task_history)));
    }
    if let Some(snapshot_interval) = request.snapshot_every {
        settings.push(("/Raft/SnapshotInterval", json!(snapshot_interval)));
    }
    settings
}

impl Swarm {
    /// Triggers the action that Docker ties to the query parameter `flag`, such as `rotateWorkerToken`. Docker offers
    /// these actions only as part of a Swarm update, so the current spec is sent back unchanged.
    async fn trigger_swarm_action(&self, flag: &str) -> Result<(), Status> {
        let swarm: Editable = json::read_and_wipe(self.engine.get("/swarm").await?);
        let path = format!("/swarm/update?version={}&{flag}=true", swarm.version.index);
        self.engine.post(&path, &swarm.spec).await?;
        Ok(())
    }

    /// Reads the join token for a role, and records the read in the audit log.
    async fn read_join_token(&self, role: v1::Role) -> CallResult<v1::JoinTokenResponse> {
        let SwarmTokens { join_tokens } = json::read_and_wipe(self.engine.get("/swarm").await?);
        let token = if role == v1::Role::Manager { join_tokens.manager } else { join_tokens.worker };
        self.audit("join-token.read", role_name(role)).await;
        let address = own_address(&self.engine).await?;
        Ok(v1::JoinTokenResponse {
            token: Some(v1::Confidential::new(token.expose().to_vec())),
            info: Some(v1::JoinTokenInfo { role: role.into(), ..Default::default() }),
            address,
            index: self.refresh_and_get_index().await,
        })
    }

    /// Changes a node's availability, role or labels. With `plan_only`, returns what would happen and changes nothing.
    pub(super) async fn update_node(&self, request: v1::UpdateNodeRequest) -> CallResult<v1::UpdateNodeResponse> {
        let snapshot = self.snapshot().await?;
        let node = snapshot.node(&request.reference)?;
        let id = node.id.clone();
        let hostname = node.description.hostname.clone();
        if request.role() == v1::Role::Worker {
            check_demotion(node, &snapshot.docker.nodes)?;
        }

        if request.plan_only {
            let plan = match request.availability() {
                v1::Availability::Drain => plan_node_drain(&snapshot, &id),
                _ => snapshot.single_step_plan(&hostname, PlanAction::Restart),
            };
            return Ok(v1::UpdateNodeResponse { id, hostname, index: snapshot.index, plan: Some(plan) });
        }
        self.write_node_spec(node, &request).await?;
        Ok(v1::UpdateNodeResponse { id, hostname, index: self.refresh_and_get_index().await, plan: None })
    }

    /// Applies the requested availability, role and labels to the node, and records the change in the audit log.
    async fn write_node_spec(&self, node: &Node, request: &v1::UpdateNodeRequest) -> Result<(), EngineError> {
        // 0 is the "unspecified" value of both enums, which leaves the setting as it is.
        let sets_availability = request.availability != 0;
        let sets_role = request.role != 0;
        let mut fields = Vec::new();
        if sets_availability {
            fields.push(("Availability", request.availability().label()));
        }
        if sets_role {
            fields.push(("Role", request.role().label()));
        }

        let path = format!("nodes/{}", node.id);
        let edit = self.engine.edit(&path, |spec| {
            let mut is_changed = relabel(spec, &request.label_add, &request.label_rm);
            for &(name, value) in &fields {
                if spec[name] != value {
                    spec[name] = json!(value);
                    is_changed = true;
                }
            }
            is_changed
        });
        edit.await?;

        let audit_action = if sets_availability {
            "node.availability"
        } else if sets_role {
            "node.role"
        } else {
            "node.labels"
        };
        let new_values: Vec<&str> = fields.iter().map(|(_, value)| *value).collect();
        self.audit_with_detail(audit_action, &node.description.hostname, &new_values.join(", ")).await;
        Ok(())
    }

    pub(super) async fn remove_node(&self, request: v1::RemoveNodeRequest) -> CallResult<v1::RemoveNodeResponse> {
        let snapshot = self.snapshot().await?;
        let node = snapshot.node(&request.reference)?;
        check_removal(node, request.force)?;

        let plan = if request.plan_only {
            Some(plan_node_removal(&snapshot, &node.id))
        } else {
            self.delete_node(&snapshot, node, request.force).await?;
            None
        };
        Ok(v1::RemoveNodeResponse { id: node.id.clone(), index: self.refresh_and_get_index().await, plan })
    }

    /// Removes the node from the Swarm. Its containers may keep running, so the secret files in them are recorded as
    /// "lost copies", which wardroom goes on reporting to the operator.
    async fn delete_node(&self, snapshot: &SwarmSnapshot, node: &Node, force: bool) -> Result<(), EngineError> {
        let hostname = &node.description.hostname;
        let copies: Vec<LostCopy> = snapshot
            .of_kind(v1::Kind::FileRecord)
            .cloned()
            .filter_map(v1::FileRecord::from_object)
            .filter(|file| file.node_id == node.id && !file.secret_name.starts_with(CONFIG_PREFIX))
            .map(|file| LostCopy::new(file, hostname))
            .collect();
        // The copies are recorded first, because Docker forgets a node's tasks when the node is removed.
        lost_copies::add(&self.engine, &copies).await?;

        if let Err(error) = self.engine.delete(&format!("/nodes/{}?force={force}", node.id)).await {
            // Delete the records again only if Docker has refused the removal. If it has not responded, it may have
            // removed the node anyway.
            let was_refused = error.status().is_some();
            if was_refused {
                lost_copies::remove(&self.engine, &copies).await?;
            }
            return Err(error);
        }
        self.audit("node.rm", hostname).await;
        Ok(())
    }

    pub(super) async fn get_join_token(&self, request: v1::GetJoinTokenRequest) -> CallResult<v1::JoinTokenResponse> {
        self.read_join_token(request.role()).await
    }

    pub(super) async fn rotate_join_token(
        &self,
        request: v1::RotateJoinTokenRequest,
    ) -> CallResult<v1::JoinTokenResponse> {
        if request.ttl_ms > 0 || request.max_uses > 0 {
            return Err(unsupported_by_docker("join tokens that expire"));
        }
        let role = request.role();
        let flag = if role == v1::Role::Manager { "rotateManagerToken" } else { "rotateWorkerToken" };
        self.trigger_swarm_action(flag).await?;
        self.audit("token.rotate", role_name(role)).await;
        self.read_join_token(role).await
    }

    /// Changes the Swarm's settings, and refuses those that only a wardroom cluster has.
    pub(super) async fn update_cluster(
        &self,
        request: v1::UpdateClusterRequest,
    ) -> CallResult<v1::UpdateClusterResponse> {
        if request.group_admins.is_some() {
            return Err(unsupported_by_docker("roles for Unix users"));
        }
        if request.refuse_env.is_some() {
            return Err(unsupported_by_docker("policy for secrets in environment variables"));
        }
        if request.refuse_runners.is_some() || request.operators_on_managers.is_some() {
            return Err(unsupported_by_docker("runners or operators"));
        }
        if request.old_cluster_gone {
            return Err(unsupported_by_docker("backups"));
        }

        let snapshot = self.snapshot().await?;
        if request.plan_only {
            let step = v1::PlanStep {
                action: PlanAction::Swap.into(),
                subject: "the swarm's settings".to_owned(),
                detail: "change immediately; no task restarts".to_owned(),
            };
            return Ok(v1::UpdateClusterResponse { index: snapshot.index, plan: Some(snapshot.plan(vec![step])) });
        }

        let settings = requested_settings(&request);
        let edit = self.engine.edit("swarm", |spec| {
            let old_spec = spec.clone();
            for (path, value) in &settings {
                field_mut(spec, path).clone_from(value);
            }
            *spec != old_spec
        });
        let has_changed = edit.await?;
        if has_changed {
            let names: Vec<&str> = settings.iter().filter_map(|(path, _)| path.split('/').next_back()).collect();
            self.audit_with_detail("cluster.update", "the swarm", &names.join(", ")).await;
        }
        Ok(v1::UpdateClusterResponse { index: self.refresh_and_get_index().await, plan: None })
    }

    /// Starts a rotation of the root certificate. The response has a placeholder for the fingerprint, because Docker
    /// shows the new root only after every node has a certificate from it.
    pub(super) async fn rotate_root(&self, request: v1::RotateRootRequest) -> CallResult<v1::RotateRootResponse> {
        let snapshot = self.snapshot().await?;
        if request.plan_only {
            return Ok(v1::RotateRootResponse {
                index: snapshot.index,
                plan: Some(snapshot.single_step_plan("every node's certificate", PlanAction::Restart)),
                ..Default::default()
            });
        }

        let edit = self.engine.edit("swarm", |spec| {
            // Docker creates a new root whenever this counter increases.
            let rotation_count = json::read::<SwarmSpec>(spec).ca_config.force_rotate;
            let ca_config = &mut spec["CAConfig"];
            ca_config["ForceRotate"] = json!(rotation_count + 1);
            if let Some(lifetime_ms) = request.certificate_lifetime_ms {
                ca_config["NodeCertExpiry"] = json!(lifetime_ms * NANOS_PER_MS);
            }
            true // The spec has changed.
        });
        edit.await?;
        self.audit("root.rotate", "the swarm").await;
        Ok(v1::RotateRootResponse {
            fingerprint: NEW_ROOT.to_owned(),
            index: self.refresh_and_get_index().await,
            ..Default::default()
        })
    }

    /// Replaces the unlock key. Docker's managers need the new key immediately; there is no step that confirms it.
    pub(super) async fn rotate_unlock_key(
        &self,
        request: v1::RotateUnlockKeyRequest,
    ) -> CallResult<v1::RotateUnlockKeyResponse> {
        let snapshot = self.snapshot().await?;
        if !snapshot.docker.swarm.spec.has_autolock() {
            let text = "autolock is off, so there is no unlock key; turn it on with `wardroom swarm update --autolock`";
            return Err(Status::failed_precondition(text));
        }
        if request.plan_only {
            return Ok(v1::RotateUnlockKeyResponse {
                index: snapshot.index,
                plan: Some(snapshot.single_step_plan("the unlock key", PlanAction::Restart)),
                epoch: 0,
            });
        }
        self.trigger_swarm_action("rotateManagerUnlockKey").await?;
        self.audit("unlock-key.rotate", "the swarm").await;
        Ok(v1::RotateUnlockKeyResponse { index: self.refresh_and_get_index().await, ..Default::default() })
    }

    /// Accepts the operator's confirmation that a new unlock key has been saved. There is nothing to do, because Docker
    /// activates a new key at once.
    pub(super) async fn keep_unlock_key(&self, _: v1::KeepUnlockKeyRequest) -> CallResult<v1::KeepUnlockKeyResponse> {
        Ok(v1::KeepUnlockKeyResponse { index: self.refresh_and_get_index().await, order: 0 })
    }

    pub(super) async fn get_unlock_key(
        &self,
        request: v1::GetUnlockKeyRequest,
    ) -> CallResult<v1::GetUnlockKeyResponse> {
        if request.shares > 0 {
            return Err(unsupported_by_docker("unlock key in shares"));
        }
        let UnlockKey { unlock_key } = json::read_and_wipe(self.engine.get(UNLOCK_KEY_PATH).await?);
        let key = if unlock_key.is_empty() {
            None
        } else {
            // The key is read as a whole, as opposed to in shares.
            self.audit("unlock-key.read", "whole").await;
            Some(v1::Confidential::new(unlock_key.expose().to_vec()))
        };
        Ok(v1::GetUnlockKeyResponse { key, index: self.refresh_and_get_index().await, ..Default::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::mock_engine::MockEngine;

    #[tokio::test]
    async fn nodes_join_at_the_address_of_the_manager_that_was_asked() {
        let mock = MockEngine::start(|path| match path {
            "/info" => {
                let managers = json!([
                    { "NodeID": "dead", "Addr": "10.0.0.9:2377" },
                    { "NodeID": "own", "Addr": "10.0.0.1:2377" },
                ]);
                Some(json!({ "Swarm": { "NodeID": "own", "RemoteManagers": managers } }))
            }
            "/nodes/own" => Some(json!({ "ManagerStatus": { "Addr": "10.0.0.1:2377" } })),
            _ => None,
        });
        let engine = mock.client();
        assert_eq!(own_address(&engine).await.ok().as_deref(), Some("10.0.0.1:2377"));
    }
}
