//! Plans a change of the cluster: its settings, its root certificate, and the keys of its managers.

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_api::{OUTAGE, v1};
use wardroom_state::State;
use wardroom_state::model::cluster::Cluster;
use wardroom_state::model::keys::{FIRST_UNLOCK_KEY_EPOCH, ManagerKeys};
use wardroom_state::model::node::{Node, NodeState};
use wardroom_state::model::unconfirmed_copy::Suspicion;
use wardroom_state::refusal::Refusal;

use crate::control::plan::{Health, Plan, abbreviate_list, counted, key_fingerprint_inputs};
use crate::sources::database_path;
use crate::wire::error::Failure;

/// Plans a change of the cluster's settings and networks.
pub(crate) fn cluster_update(
    state: &State,
    request: &v1::UpdateClusterRequest,
    health: &Health,
) -> Result<Plan, Failure> {
    let cluster = state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let mut plan = Plan::new(state, health);
    add_number_steps(&mut plan, cluster, request);
    if let Some(autolock) = request.autolock
        && autolock != cluster.autolock
    {
        let managers = Managers::by_reachability(state, health);
        if autolock {
            add_autolock_on(&mut plan, &managers);
        } else {
            add_autolock_off(&mut plan, state, &managers);
        }
    }
    add_policy_steps(&mut plan, state, cluster, request);
    let awaits_restore_confirmation = state.outside_held_since_ms().is_some();
    if request.old_cluster_gone && awaits_restore_confirmation {
        add_restore_confirmation(&mut plan, state);
    }
    for name in &request.network_rm {
        plan.add_step(PlanAction::Destroy, format!("network {name}"), "no service can use it any more");
    }
    for network in &request.network_add {
        let detail = "workers create it for the first task that uses it";
        plan.add_step(PlanAction::Create, format!("network {}", network.name), detail);
    }
    if plan.proto.steps.is_empty() {
        plan.add_step(PlanAction::Keep, "the cluster", "nothing changes");
    }

    // Include the requested settings in the plan's fingerprint (its basis), so that confirming one plan does not
    // authorize a different request.
    let settings = v1::UpdateClusterRequest { plan_only: false, plan_basis: String::new(), ..request.clone() };
    Ok(plan.finish_with_fingerprint(&format!("update {settings:?}"), key_fingerprint_inputs(state)))
}

/// Adds a step for each numeric setting that the request changes.
fn add_number_steps(plan: &mut Plan, cluster: &Cluster, request: &v1::UpdateClusterRequest) {
    add_number_step(plan, "certificate life", cluster.certificate_lifetime_ms, request.certificate_lifetime_ms, " ms");
    add_number_step(plan, "heartbeat", cluster.heartbeat_ms, request.heartbeat_ms, " ms");
    add_number_step(plan, "task history", cluster.task_history.into(), request.task_history.map(u64::from), "");
    add_number_step(plan, "snapshot every", cluster.snapshot_every, request.snapshot_every, "");
}

fn add_number_step(plan: &mut Plan, setting: &str, current: u64, requested: Option<u64>, unit: &str) {
    if let Some(requested) = requested
        && requested != current
    {
        plan.add_step(PlanAction::Swap, setting, format!("{current}{unit} -> {requested}{unit}"));
    }
}

/// Adds a step for each policy that the request turns on or off.
fn add_policy_steps(plan: &mut Plan, state: &State, cluster: &Cluster, request: &v1::UpdateClusterRequest) {
    if let Some(refuse) = request.refuse_env
        && refuse != cluster.refuse_env
    {
        let policy = if refuse { "refused" } else { "allowed" };
        let detail = format!("{policy} from now on; running tasks keep their variables");
        plan.add_step(PlanAction::Swap, "secrets in environment variables", detail);
    }
    if let Some(allowed) = request.operators_on_managers
        && allowed != state.operators_on_managers()
    {
        let policy = if allowed { "allowed" } else { "refused" };
        let detail = format!("{policy} from now on; existing services stay where they are");
        plan.add_step(PlanAction::Swap, "operators' programs on managers", detail);
    }
    if let Some(refuse) = request.refuse_runners
        && refuse != state.refuses_runners()
    {
        let running = counted(state.runner_nodes().count(), "runner");
        let detail = if refuse {
            format!("refused from now on; {running} will lose access")
        } else {
            "allowed from now on".to_owned()
        };
        plan.add_step(PlanAction::Swap, "runners", detail);
    }
    let allows_group_admins = !state.teams().refuses_group_admins;
    if let Some(allowed) = request.group_admins
        && allowed != allows_group_admins
    {
        let role = if allowed { "are admins" } else { "are refused" };
        let detail = format!("{role} from now on, unless they have a role; root stays an admin");
        plan.add_step(PlanAction::Swap, "users of the socket's group", detail);
    }
}

/// Adds the plan steps for confirming that the original cluster of a restored backup is shut down. They list what was
/// on hold until then, such as changing credentials and sending alerts.
fn add_restore_confirmation(plan: &mut Plan, state: &State) {
    let detail = "resume changing credentials; programs in the old cluster would lose access";
    plan.add_step(PlanAction::Swap, "sources and hooks", detail);
    if state.scheduled_secrets().any(|secret| database_path(state, secret).is_some()) {
        let detail = "each is tested, and rotated first if its database refuses it";
        plan.add_step(PlanAction::Swap, "database secrets", detail);
    }
    if state.services().values().any(|service| service.spec.run.executor.is_swarm()) {
        let detail = "get the restored values, and restart services for them";
        plan.add_step(PlanAction::Swap, "synced Docker Swarms", detail);
    }
    let mut hosts = Vec::new();
    for machine in state.suspect_machines().values() {
        let values = Vec::from_iter(state.newer_values_kept_by(machine));
        if !values.is_empty() {
            let detail = format!("its tasks get this cluster's current values, and lose {}", abbreviate_list(&values));
            plan.add_step(PlanAction::Destroy, format!("newer values on {}", machine.hostname), detail);
            hosts.push(machine.hostname.clone());
        }
    }
    if !hosts.is_empty() {
        let hosts = abbreviate_list(&hosts);
        let text = format!("a service that runs only on {hosts}{OUTAGE}its programs restart there, all at once");
        plan.add_check(CheckLevel::Warn, text);
    }
    let silent = state.suspect_machines().values().filter(|machine| machine.suspicion == Suspicion::NotReported);
    let silent: Vec<String> = silent.map(|machine| machine.hostname.clone()).collect();
    if !silent.is_empty() {
        let text = format!(
            "no report yet from {}, so any values there that are newer than the backup would be lost; to see them \
             first, wait until `wardroom node ls` shows each as Ready",
            abbreviate_list(&silent)
        );
        plan.add_check(CheckLevel::Warn, text);
    }
    if !state.retire_hooks().is_empty() {
        plan.add_check(CheckLevel::Warn, "a key that was rotated after the backup is revoked by now; rotate it first");
        plan.add_check(CheckLevel::Warn, "keys from after the backup are unknown here; revoke them at their provider");
    }
    if state.monitoring().receivers.values().any(|receiver| state.is_receiver_suspended(receiver)) {
        plan.add_step(PlanAction::Swap, "alert receivers", "receive alerts and heartbeats from this cluster");
    }
}

fn add_autolock_on(plan: &mut Plan, managers: &Managers<'_>) {
    managers.add_unlock_key_steps(plan);
    managers.add_reachability_check(plan);
    let text = "a manager that restarts stays locked until an operator unlocks it; store the unlock key away from \
                the managers' disks";
    plan.add_check(CheckLevel::Warn, text);
}

fn add_autolock_off(plan: &mut Plan, state: &State, managers: &Managers<'_>) {
    let (epoch, _) = state.keys().confirmed_unlock_key();
    let detail = format!("the key of generation {epoch} is kept, and every manager stores it unencrypted on its disk");
    plan.add_step(PlanAction::Keep, "unlock key", detail);
    managers.add_still_locked_steps(plan);
    managers.add_reachability_check(plan);
    plan.add_check(CheckLevel::Warn, "anyone with access to a manager's disk can read everything on it");
}

/// Plans a new root certificate. The old one stays trusted until every node has renewed its certificate.
pub(crate) fn root_rotation(state: &State, now_ms: i64, health: &Health) -> Result<Plan, Failure> {
    let cluster = state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let (reachable, unreachable): (Vec<&Node>, Vec<&Node>) =
        state.nodes().values().partition(|node| node.state == NodeState::Ready);

    let mut plan = Plan::new(state, health);
    let detail = "a new root issues all certificates from now on; the old root cross-signs it";
    plan.add_step(PlanAction::Create, "root", detail);
    plan.add_step(PlanAction::Swap, "join tokens", "both tokens are replaced; the old tokens are refused");
    if !reachable.is_empty() {
        let subject = counted(reachable.len(), "node");
        let names = abbreviate_list(&hostnames(&reachable));
        let detail = format!("renew their certificates immediately, without losing a connection: {names}");
        plan.add_step(PlanAction::Swap, subject, detail);
    }
    for node in &unreachable {
        let detail = "renews its certificate when it reconnects; the old root stays trusted until then, or until the \
                      node is removed";
        plan.add_step(PlanAction::Keep, format!("node {}", node.hostname), detail);
    }
    add_operator_steps(&mut plan, state, now_ms);

    if unreachable.is_empty() {
        plan.add_check(CheckLevel::Ok, "all nodes are reachable");
    } else {
        let unreachable = count_with_verb(unreachable.len(), "node");
        let text = format!(
            "{unreachable} unreachable; the old root stays trusted for unreachable nodes, and the other nodes do not \
             wait"
        );
        plan.add_check(CheckLevel::Warn, text);
    }
    if !cluster.retiring.is_empty() {
        let text = format!(
            "{} still in use; this rotation replaces them too",
            count_with_verb(cluster.retiring.len(), "older root")
        );
        plan.add_check(CheckLevel::Warn, text);
    }

    // List the hosts on which the old root stays, and those at which the new one arrives.
    plan.proto.stays = hostnames(&unreachable);
    plan.proto.arrives = hostnames(&reachable);
    Ok(plan.finish_with_fingerprint("rotate root", [cluster.id.to_string(), cluster.version_index.to_string()]))
}

/// Adds a step for each operator with a valid certificate or token, which says how the new root CA affects that
/// operator.
fn add_operator_steps(plan: &mut Plan, state: &State, now_ms: i64) {
    for operator in state.operators().values() {
        if operator.certificate.not_after_ms > now_ms {
            let detail = "keeps its certificate from the old root; `wardroom operator renew` issues a new one";
            plan.add_step(PlanAction::Keep, format!("operator {}", operator.name), detail);
        } else if state.runner(&operator.id).is_some_and(|runner| runner.expires_at_ms > now_ms) {
            let detail = "its token is refused once no node needs the old root; `wardroom operator renew` issues a \
                          new one";
            plan.add_step(PlanAction::Cut, format!("runner {}", operator.name), detail);
        }
    }
}

/// Returns a text such as `1 node is` or `2 nodes are`.
fn count_with_verb(count: usize, noun: &str) -> String {
    let verb = if count == 1 { "is" } else { "are" };
    format!("{} {verb}", counted(count, noun))
}

pub(crate) fn unlock_key_rotation(state: &State, health: &Health) -> Result<Plan, Failure> {
    let cluster = state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let mut plan = Plan::new(state, health);
    if !cluster.autolock {
        plan.add_check(CheckLevel::Blocked, Refusal::AutolockOff.to_string());
    }
    let managers = Managers::by_reachability(state, health);
    managers.add_unlock_key_steps(&mut plan);
    Ok(managers.finish_key_rotation(plan, "rotate unlock key"))
}

pub(crate) fn dek_rotation(state: &State, health: &Health) -> Result<Plan, Failure> {
    state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let mut plan = Plan::new(state, health);
    let managers = Managers::by_reachability(state, health);
    managers.add_dek_steps(&mut plan);
    let detail = "each is destroyed with the last log segment and snapshot that it encrypts";
    plan.add_step(PlanAction::Destroy, "old disk keys", detail);
    Ok(managers.finish_key_rotation(plan, "rotate DEK"))
}

/// The managers, grouped by whether they are reachable. Reachable managers change their keys at once, and the others
/// when they come back.
pub(super) struct Managers<'a> {
    state: &'a State,
    reachable: Vec<&'a Node>,
    down: Vec<&'a Node>,
}

impl<'a> Managers<'a> {
    pub(super) fn by_reachability(state: &'a State, health: &Health) -> Self {
        let (down, reachable) =
            state.managers().partition(|node| health.unreachable.iter().any(|id| id == node.id.as_str()));
        Self { state, reachable, down }
    }

    /// Adds the checks that all rotations of the managers' keys share, and finishes the plan.
    fn finish_key_rotation(&self, mut plan: Plan, subject: &str) -> Plan {
        self.add_reachability_check(&mut plan);
        plan.add_check(CheckLevel::Warn, "earlier backups can still be decrypted by their recipients");
        plan.proto.stays = hostnames(&self.down);
        plan.proto.arrives = hostnames(&self.reachable);
        plan.finish_with_fingerprint(subject, key_fingerprint_inputs(self.state))
    }

    /// Adds the steps for a new unlock key, which is created when autolock is turned on or the key is rotated.
    fn add_unlock_key_steps(&self, plan: &mut Plan) {
        let epoch = self.state.keys().unlock_epoch().saturating_add(1);
        let detail =
            format!("generation {epoch}; nothing changes on disk until an operator has read and confirmed the key");
        plan.add_step(PlanAction::Create, "unlock key", detail);
        if !self.reachable.is_empty() {
            let detail =
                format!("then encrypt their keys with the new unlock key: {}", hostnames(&self.reachable).join(", "));
            plan.add_step(PlanAction::Swap, counted(self.reachable.len(), "manager"), detail);
        }
        self.add_dek_steps(plan);
    }

    /// Adds the steps in which each manager switches to a new DEK, the key that encrypts its disk.
    pub(super) fn add_dek_steps(&self, plan: &mut Plan) {
        if !self.reachable.is_empty() {
            let names = hostnames(&self.reachable).join(", ");
            let detail = format!("each switch to a new disk key and destroy the old one: {names}");
            plan.add_step(PlanAction::Swap, counted(self.reachable.len(), "manager"), detail);
        }
        for node in &self.down {
            let detail = "is down: it keeps its keys until it is back or removed";
            plan.add_step(PlanAction::Keep, format!("manager {}", node.hostname), detail);
        }
    }

    /// Adds a plan check that warns about each manager that is down, and says which unlock key it needs to start.
    pub(super) fn add_reachability_check(&self, plan: &mut Plan) {
        if self.down.is_empty() {
            plan.add_check(CheckLevel::Ok, "all managers are reachable");
            return;
        }
        let texts: Vec<String> = self.down.iter().map(|node| self.describe_down(node)).collect();
        plan.add_check(CheckLevel::Warn, texts.join("; "));
    }

    fn describe_down(&self, node: &Node) -> String {
        let hostname = &node.hostname;
        match self.reported_keys(node) {
            Some(keys) if !keys.needs_unlock_key => {
                format!("{hostname} is down: it starts without an unlock key, and then receives the new keys")
            }
            Some(keys) => {
                format!("{hostname} is down: it needs the unlock key of generation {} to start", keys.kek_epoch)
            }
            None => format!("{hostname} is down: if it was locked, it needs its last unlock key to start"),
        }
    }

    /// For the preview of turning autolock off: adds a step for each manager that is down and will still need an unlock
    /// key to start.
    fn add_still_locked_steps(&self, plan: &mut Plan) {
        let (confirmed_epoch, _) = self.state.keys().confirmed_unlock_key();
        for node in &self.down {
            let epoch = match self.reported_keys(node) {
                Some(keys) if keys.needs_unlock_key => keys.kek_epoch,
                // A manager that has never reported its keys is assumed to use the newest confirmed unlock key.
                None if confirmed_epoch > FIRST_UNLOCK_KEY_EPOCH => confirmed_epoch,
                // This manager starts without an unlock key.
                Some(_) | None => continue,
            };
            let detail =
                format!("is down and stays locked: unlock it with the key of generation {epoch} when it starts");
            plan.add_step(PlanAction::Keep, format!("manager {}", node.hostname), detail);
        }
    }

    fn reported_keys(&self, node: &Node) -> Option<&ManagerKeys> {
        self.state.keys().managers.get(&node.id)
    }
}

fn hostnames(nodes: &[&Node]) -> Vec<String> {
    let mut names: Vec<String> = nodes.iter().map(|node| node.hostname.clone()).collect();
    names.sort();
    names
}
