//! Changes the nodes of a Docker Swarm, its settings, join tokens, root certificate and unlock key.

use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;
use wardroom_api::{ClusterObject, Word, v1};
use wardroom_engine::json::{self, NS};
use wardroom_engine::settings::field;
use wardroom_engine::{Editable, Engine, EngineError, UNLOCK_KEY};
use wardroom_keys::SecretBytes;

use super::plan::plan_node_removal;
use super::{CallResult, Swarm, relabel, unsupported_by_docker};
use crate::lost_copies::{self, LostCopy};
use crate::names::CONFIG;
use crate::objects::{Node, SwarmSpec};
use crate::snapshot::convert::NEW_ROOT;

/// The part of the answer to `GET /swarm` that admits machines.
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

/// The address at which other nodes reach the engine's manager. The engine's list of managers would not do, because it
/// also contains those that are down.
async fn own_address(engine: &Engine) -> Result<String, EngineError> {
    let info = engine.info().await?;
    let node: Node = engine.read(&format!("/nodes/{}", info.swarm.node_id)).await?;
    Ok(node.manager_address().to_owned())
}

/// Refuses what Docker would refuse, with Docker's code, so that a plan refuses it too.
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

/// The same for a demotion.
fn check_demotion(node: &Node, nodes: &[Node]) -> Result<(), Status> {
    if nodes.iter().any(|other| other.id != node.id && other.spec.role == "manager") {
        return Ok(());
    }
    let name = &node.description.hostname;
    Err(Status::invalid_argument(format!("{name} is the last manager; promote another node first")))
}

impl Swarm {
    /// Sends an unchanged spec with one of Docker's switches, which are not part of the spec.
    pub(super) async fn update_with_switch(&self, switch: &str) -> Result<(), Status> {
        let swarm: Editable = json::read_and_wipe(self.engine.get("/swarm").await?);
        let path = format!("/swarm/update?version={}&{switch}=true", swarm.version.index);
        self.engine.post(&path, &swarm.spec).await?;
        Ok(())
    }

    async fn token(&self, role: v1::Role) -> CallResult<v1::JoinTokenResponse> {
        let SwarmTokens { join_tokens } = json::read_and_wipe(self.engine.get("/swarm").await?);
        let is_manager = role == v1::Role::Manager;
        let token = if is_manager { join_tokens.manager } else { join_tokens.worker };
        self.audit("join-token.read", if is_manager { "manager" } else { "worker" }, "").await;
        let address = own_address(&self.engine).await?;
        Ok(v1::JoinTokenResponse {
            token: Some(v1::Confidential::new(token.expose().to_vec())),
            facts: Some(v1::JoinTokenInfo { role: role.into(), ..Default::default() }),
            address,
            index: self.read_index().await,
        })
    }

    pub(super) async fn update_node(&self, request: v1::UpdateNodeRequest) -> CallResult<v1::UpdateNodeResponse> {
        let snapshot = self.snapshot().await?;
        let node = snapshot.node(&request.reference)?;
        let id = node.id.clone();
        let hostname = node.description.hostname.clone();
        if request.role() == v1::Role::Worker {
            check_demotion(node, &snapshot.docker.nodes)?;
        }
        let availability = (request.availability != 0).then(|| request.availability().word());
        let role = (request.role != 0).then(|| request.role().word());
        let change = |spec: &mut Value| {
            let mut is_changed = relabel(spec, &request.label_add, &request.label_rm);
            for (field, wanted) in [("Availability", availability), ("Role", role)] {
                if let Some(wanted) = wanted.filter(|wanted| spec[field] != *wanted) {
                    spec[field] = json!(wanted);
                    is_changed = true;
                }
            }
            is_changed
        };
        let index = if request.plan_only {
            snapshot.index
        } else {
            self.engine.edit(&format!("nodes/{id}"), change).await?;
            let changes = [availability, role].into_iter().flatten().collect::<Vec<_>>();
            let action = if availability.is_some() { "node.availability" } else { "node.role" };
            let action = if changes.is_empty() { "node.labels" } else { action };
            self.audit(action, &hostname, &changes.join(", ")).await;
            self.read_index().await
        };
        let plan = request.plan_only.then(|| match request.availability() {
            v1::Availability::Drain => plan_node_removal(&snapshot, &id, false),
            _ => snapshot.single_step_plan(&hostname, true),
        });
        Ok(v1::UpdateNodeResponse { id, hostname, index, plan })
    }

    pub(super) async fn remove_node(&self, request: v1::RemoveNodeRequest) -> CallResult<v1::RemoveNodeResponse> {
        let snapshot = self.snapshot().await?;
        let node = snapshot.node(&request.reference)?;
        let id = node.id.clone();
        check_removal(node, request.force)?;
        if !request.plan_only {
            let files = snapshot.of_kind(v1::Kind::FileRecord).cloned().filter_map(v1::FileRecord::of);
            let files = files.filter(|file| file.node_id == id && !file.secret_name.starts_with(CONFIG));
            let lost: Vec<LostCopy> = files.map(|file| LostCopy::new(file, &node.description.hostname)).collect();
            // First, because Docker forgets the tasks with their node.
            lost_copies::add(&self.engine, &lost).await?;
            if let Err(error) = self.engine.delete(&format!("/nodes/{id}?force={}", request.force)).await {
                // Without an answer, the node may be removed.
                if error.status().is_some() {
                    lost_copies::remove(&self.engine, &lost).await?;
                }
                return Err(error.into());
            }
            self.audit("node.rm", &node.description.hostname, "").await;
        }
        let plan = request.plan_only.then(|| plan_node_removal(&snapshot, &id, true));
        let index = self.read_index().await;
        Ok(v1::RemoveNodeResponse { id, index, plan })
    }

    pub(super) async fn get_join_token(&self, request: v1::GetJoinTokenRequest) -> CallResult<v1::JoinTokenResponse> {
        self.token(request.role()).await
    }

    pub(super) async fn rotate_join_token(
        &self,
        request: v1::RotateJoinTokenRequest,
    ) -> CallResult<v1::JoinTokenResponse> {
        if request.ttl_ms > 0 || request.max_uses > 0 {
            return Err(unsupported_by_docker("join tokens that expire"));
        }
        let is_manager = request.role() == v1::Role::Manager;
        self.update_with_switch(if is_manager { "rotateManagerToken" } else { "rotateWorkerToken" }).await?;
        self.audit("token.rotate", if is_manager { "manager" } else { "worker" }, "").await;
        self.token(request.role()).await
    }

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
            return Ok(v1::UpdateClusterResponse {
                index: snapshot.index,
                plan: Some(snapshot.plan(vec![v1::PlanStep {
                    action: v1::PlanAction::Swap.into(),
                    subject: "the swarm's settings".to_owned(),
                    detail: "change immediately; no task restarts".to_owned(),
                }])),
            });
        }
        let span = |ms: Option<u64>| ms.map(|ms| json!(ms * NS));
        let wanted = [
            ("/EncryptionConfig/AutoLockManagers", request.autolock.map(Value::from)),
            ("/CAConfig/NodeCertExpiry", span(request.certificate_lifetime_ms)),
            ("/Dispatcher/HeartbeatPeriod", span(request.heartbeat_ms)),
            ("/Orchestration/TaskHistoryRetentionLimit", request.task_history.map(Value::from)),
            ("/Raft/SnapshotInterval", request.snapshot_every.map(Value::from)),
        ];
        let wanted = || wanted.iter().filter_map(|(path, value)| Some((*path, value.as_ref()?)));
        let change = |spec: &mut Value| {
            let before = spec.clone();
            wanted().for_each(|(path, value)| field(spec, path).clone_from(value));
            *spec != before
        };
        if self.engine.edit("swarm", change).await? {
            let names: Vec<&str> = wanted().filter_map(|(path, _)| path.split('/').next_back()).collect();
            self.audit("cluster.update", "the swarm", &names.join(", ")).await;
        }
        Ok(v1::UpdateClusterResponse { index: self.read_index().await, plan: None })
    }

    /// Docker shows the new root once every node has a certificate from it.
    pub(super) async fn rotate_root(&self, request: v1::RotateRootRequest) -> CallResult<v1::RotateRootResponse> {
        let snapshot = self.snapshot().await?;
        if request.plan_only {
            return Ok(v1::RotateRootResponse {
                index: snapshot.index,
                plan: Some(snapshot.single_step_plan("every node's certificate", true)),
                ..Default::default()
            });
        }
        let change = |spec: &mut Value| {
            let before = json::read::<SwarmSpec>(spec).ca_config.force_rotate;
            let authority = &mut spec["CAConfig"];
            authority["ForceRotate"] = json!(before + 1);
            if let Some(life) = request.certificate_lifetime_ms {
                authority["NodeCertExpiry"] = json!(life * NS);
            }
            true
        };
        self.engine.edit("swarm", change).await?;
        self.audit("root.rotate", "the swarm", "").await;
        Ok(v1::RotateRootResponse {
            fingerprint: NEW_ROOT.to_owned(),
            index: self.read_index().await,
            ..Default::default()
        })
    }

    /// Docker's managers need the new key at once, without a confirmation.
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
                plan: Some(snapshot.single_step_plan("the unlock key", true)),
                epoch: 0,
            });
        }
        self.update_with_switch("rotateManagerUnlockKey").await?;
        self.audit("unlock-key.rotate", "the swarm", "").await;
        Ok(v1::RotateUnlockKeyResponse { index: self.read_index().await, ..Default::default() })
    }

    pub(super) async fn keep_unlock_key(&self, _: v1::KeepUnlockKeyRequest) -> CallResult<v1::KeepUnlockKeyResponse> {
        Ok(v1::KeepUnlockKeyResponse { index: self.read_index().await, order: 0 })
    }

    pub(super) async fn get_unlock_key(
        &self,
        request: v1::GetUnlockKeyRequest,
    ) -> CallResult<v1::GetUnlockKeyResponse> {
        if request.shares > 0 {
            return Err(unsupported_by_docker("unlock key in shares"));
        }
        let UnlockKey { unlock_key: key } = json::read_and_wipe(self.engine.get(UNLOCK_KEY).await?);
        if !key.is_empty() {
            self.audit("unlock-key.read", "whole", "").await;
        }
        Ok(v1::GetUnlockKeyResponse {
            key: (!key.is_empty()).then(|| v1::Confidential::new(key.expose().to_vec())),
            index: self.read_index().await,
            ..Default::default()
        })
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
