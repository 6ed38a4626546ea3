//! Plans a change of the cluster: its settings, its root certificate, and the keys of its managers.

use wardroom_api::v1;
use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_state::State;
use wardroom_state::model::cluster::Cluster;
use wardroom_state::model::keys::{FIRST_UNLOCK_KEY, ManagerKeys};
use wardroom_state::model::node::{Node, NodeState};
use wardroom_state::refusal::Refusal;

use crate::control::plan::{Health, Plan, check, counted, parts_of_keys, step};
use crate::sources::database_of;
use crate::wire::error::Failure;

pub(crate) fn cluster_update(
    state: &State,
    request: &v1::UpdateClusterRequest,
    health: &Health,
) -> Result<Plan, Failure> {
    let cluster = state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let mut plan = Plan::new(state, health);
    plan.0.steps = numbers(cluster, request);
    if let Some(on) = request.autolock.filter(|on| *on != cluster.autolock) {
        let managers = Managers::of(state, health);
        if on { turn_on(&mut plan, &managers) } else { turn_off(&mut plan, state, &managers) }
    }
    if let Some(refuse) = request.refuse_env.filter(|refuse| *refuse != cluster.refuse_env) {
        let policy = if refuse { "refused" } else { "allowed" };
        let detail = format!("{policy} from now on; running tasks keep their variables");
        plan.step(PlanAction::Swap, "secrets in environment variables", detail);
    }
    if let Some(allowed) = request.operators_on_managers.filter(|allowed| *allowed != state.operators_on_managers()) {
        let policy = if allowed { "allowed" } else { "refused" };
        let detail = format!("{policy} from now on; existing services stay where they are");
        plan.step(PlanAction::Swap, "operators' programs on managers", detail);
    }
    if let Some(refuse) = request.refuse_runners.filter(|refuse| *refuse != state.refuses_runners()) {
        let running = counted(state.runner_nodes().count(), "runner");
        let detail = if refuse {
            format!("refused from now on; {running} will lose access")
        } else {
            "allowed from now on".to_owned()
        };
        plan.step(PlanAction::Swap, "runners", detail);
    }
    if let Some(allowed) = request.group_admins.filter(|allowed| *allowed == state.teams().refuses_group_admins) {
        let role = if allowed { "are admins" } else { "are refused" };
        let detail = format!("{role} from now on, unless they have a role; root stays an admin");
        plan.step(PlanAction::Swap, "users of the socket's group", detail);
    }
    if request.old_cluster_gone && state.outside_held_since_ms().is_some() {
        let detail = "resume changing credentials; programs in the old cluster would lose access";
        plan.step(PlanAction::Swap, "sources and hooks", detail);
        if state.scheduled_secrets().any(|secret| database_of(state, secret).is_some()) {
            let detail = "each is tested, and rotated first if its database refuses it";
            plan.step(PlanAction::Swap, "database secrets", detail);
        }
        if state.services().values().any(|service| service.spec.run.executor.is_swarm()) {
            plan.step(
                PlanAction::Swap,
                "synced Docker Swarms",
                "get the restored values, and restart services for them",
            );
        }
        if !state.retire_hooks().is_empty() {
            plan.check(CheckLevel::Warn, "a key that was rotated after the backup is revoked by now; rotate it first");
        }
        if state.monitoring().receivers.values().any(|receiver| state.holds_alerts_of(receiver)) {
            plan.step(PlanAction::Swap, "alert receivers", "receive alerts and heartbeats from this cluster");
        }
    }
    for name in &request.network_rm {
        plan.step(PlanAction::Destroy, format!("network {name}"), "no service can use it any more");
    }
    for network in &request.network_add {
        let detail = "workers create it for the first task that uses it";
        plan.step(PlanAction::Create, format!("network {}", network.name), detail);
    }
    if plan.0.steps.is_empty() {
        plan.step(PlanAction::Keep, "the cluster", "nothing changes");
    }
    // All settings are part of the basis, so that each request has its own plan.
    let asked = v1::UpdateClusterRequest { plan_only: false, plan_basis: String::new(), ..request.clone() };
    let subject = format!("update {asked:?}");
    Ok(plan.on_basis(&subject, parts_of_keys(state)))
}

fn numbers(cluster: &Cluster, request: &v1::UpdateClusterRequest) -> Vec<v1::PlanStep> {
    let milliseconds = |given: Option<u64>, before: u64| given.map(|ms| (format!("{before} ms"), format!("{ms} ms")));
    let count = |given: Option<u64>, before: u64| given.map(|most| (before.to_string(), most.to_string()));
    let history = request.task_history.map(u64::from);
    let settings = [
        ("certificate life", milliseconds(request.certificate_lifetime_ms, cluster.certificate_lifetime_ms)),
        ("heartbeat", milliseconds(request.heartbeat_ms, cluster.heartbeat_ms)),
        ("task history", count(history, u64::from(cluster.task_history))),
        ("snapshot every", count(request.snapshot_every, cluster.snapshot_every)),
    ];
    let changed = settings.into_iter().filter_map(|(name, texts)| {
        let (before, after) = texts.filter(|(before, after)| before != after)?;
        Some(step(PlanAction::Swap, name, format!("{before} -> {after}")))
    });
    changed.collect()
}

fn turn_on(plan: &mut Plan, managers: &Managers<'_>) {
    managers.new_unlock_key(plan);
    plan.0.checks.push(managers.check());
    let restart = "a manager that restarts stays locked until an operator unlocks it; store the unlock key away from \
                   the managers' disks";
    plan.check(CheckLevel::Warn, restart);
}

fn turn_off(plan: &mut Plan, state: &State, managers: &Managers<'_>) {
    let kept = state.keys().kept_unlock_key().0;
    let detail = format!("key number {kept} is kept, and every manager stores it unencrypted on its disk");
    plan.step(PlanAction::Keep, "unlock key", detail);
    plan.0.steps.extend(managers.still_locked());
    plan.0.checks.push(managers.check());
    plan.check(CheckLevel::Warn, "anyone with access to a manager's disk can read everything on it");
}

/// Maximum number of nodes that a step names.
const NAMED: usize = 8;

/// Plans a new root certificate. The old one stays trusted until every node has renewed its certificate.
pub(crate) fn root_rotation(state: &State, now_ms: i64, health: &Health) -> Result<Plan, Failure> {
    let cluster = state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let (reached, unreachable): (Vec<&Node>, Vec<&Node>) =
        state.nodes().values().partition(|node| node.state == NodeState::Ready);
    let mut plan = Plan::new(state, health);
    let detail = "a new root issues all certificates from now on; the old root cross-signs it";
    plan.step(PlanAction::Create, "root", detail);
    plan.step(PlanAction::Swap, "join tokens", "both tokens are replaced; the old tokens are refused");
    if !reached.is_empty() {
        let subject = counted(reached.len(), "node");
        let detail = format!("renew their certificates immediately, without losing a connection: {}", named(&reached));
        plan.step(PlanAction::Swap, subject, detail);
    }
    for node in &unreachable {
        let detail = "renews its certificate when it reconnects; the old root stays trusted until then, or until the \
                      node is removed";
        plan.step(PlanAction::Keep, format!("node {}", node.hostname), detail);
    }
    for operator in state.operators().values() {
        if operator.certificate.not_after_ms > now_ms {
            let detail = "keeps its certificate from the old root; to get a new certificate, remove the operator and \
                          add it again";
            plan.step(PlanAction::Keep, format!("operator {}", operator.name), detail);
        } else if state.runner(&operator.id).is_some_and(|runner| runner.ends_at_ms > now_ms) {
            let detail = "its token is refused once no node needs the old root; to get a new token, remove the runner \
                          and add it again";
            plan.step(PlanAction::Cut, format!("runner {}", operator.name), detail);
        }
    }
    if unreachable.is_empty() {
        plan.check(CheckLevel::Ok, "all nodes are reachable");
    } else {
        let unreachable = are(unreachable.len(), "node");
        let text = format!(
            "{unreachable} unreachable; the old root stays trusted for unreachable nodes, and the other nodes do not wait"
        );
        plan.check(CheckLevel::Warn, text);
    }
    if !cluster.retiring.is_empty() {
        let text =
            format!("{} still in use; this rotation replaces them too", are(cluster.retiring.len(), "older root"));
        plan.check(CheckLevel::Warn, text);
    }
    plan.0.stays = hostnames(&unreachable);
    plan.0.arrives = hostnames(&reached);
    Ok(plan.on_basis("rotate root", [cluster.id.to_string(), cluster.version_index.to_string()]))
}

fn are(count: usize, noun: &str) -> String {
    let verb = if count == 1 { "is" } else { "are" };
    format!("{} {verb}", counted(count, noun))
}

fn named(nodes: &[&Node]) -> String {
    let mut names = hostnames(nodes);
    let more = names.len().saturating_sub(NAMED);
    names.truncate(NAMED);
    let rest = if more == 0 { String::new() } else { format!(" and {more} more") };
    names.join(", ") + &rest
}

pub(crate) fn unlock_key_rotation(state: &State, health: &Health) -> Result<Plan, Failure> {
    let cluster = state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let mut plan = Plan::new(state, health);
    if !cluster.autolock {
        plan.check(CheckLevel::Blocked, Refusal::AutolockOff.to_string());
    }
    let managers = Managers::of(state, health);
    managers.new_unlock_key(&mut plan);
    Ok(managers.complete(plan, "rotate unlock key"))
}

pub(crate) fn dek_rotation(state: &State, health: &Health) -> Result<Plan, Failure> {
    state.cluster().ok_or(Refusal::NotBootstrapped)?;
    let mut plan = Plan::new(state, health);
    let managers = Managers::of(state, health);
    managers.fresh_deks(&mut plan);
    let detail = "each is destroyed with the last log segment and snapshot that it encrypts";
    plan.step(PlanAction::Destroy, "old disk keys", detail);
    Ok(managers.complete(plan, "rotate DEK"))
}

/// The managers, grouped by whether they answer. Those that do change their keys at once, and the others when they are
/// back.
pub(super) struct Managers<'a> {
    state: &'a State,
    answering: Vec<&'a Node>,
    down: Vec<&'a Node>,
}

impl<'a> Managers<'a> {
    pub(super) fn of(state: &'a State, health: &Health) -> Self {
        let is_down = |node: &&Node| health.unreachable.iter().any(|id| id == node.id.as_str());
        let (down, answering) = state.managers().partition(is_down);
        Self { state, answering, down }
    }

    fn complete(&self, mut plan: Plan, subject: &str) -> Plan {
        plan.0.checks.push(self.check());
        plan.check(CheckLevel::Warn, "earlier backups can still be decrypted by their recipients");
        plan.0.stays = hostnames(&self.down);
        plan.0.arrives = hostnames(&self.answering);
        plan.on_basis(subject, parts_of_keys(self.state))
    }

    /// Steps for a new unlock key, when autolock is turned on or the key is rotated.
    pub(super) fn new_unlock_key(&self, plan: &mut Plan) {
        let epoch = self.state.keys().unlock_epoch().saturating_add(1);
        let detail =
            format!("key number {epoch}; nothing changes on disk until an operator has read and confirmed the key");
        plan.step(PlanAction::Create, "unlock key", detail);
        if !self.answering.is_empty() {
            let detail =
                format!("then encrypt their keys with the new unlock key: {}", hostnames(&self.answering).join(", "));
            plan.step(PlanAction::Swap, counted(self.answering.len(), "manager"), detail);
        }
        self.fresh_deks(plan);
    }

    pub(super) fn fresh_deks(&self, plan: &mut Plan) {
        if !self.answering.is_empty() {
            let names = hostnames(&self.answering).join(", ");
            let detail = format!("each switch to a new disk key and destroy the old one: {names}");
            plan.step(PlanAction::Swap, counted(self.answering.len(), "manager"), detail);
        }
        for node in &self.down {
            let detail = "is down: it keeps its keys until it is back or removed";
            plan.step(PlanAction::Keep, format!("manager {}", node.hostname), detail);
        }
    }

    /// Warns about managers that are down, with the unlock key that each of them needs.
    pub(super) fn check(&self) -> v1::PlanCheck {
        if self.down.is_empty() {
            return check(CheckLevel::Ok, "all managers are reachable");
        }
        let texts: Vec<String> = self.down.iter().map(|node| self.describe_down(node)).collect();
        check(CheckLevel::Warn, texts.join("; "))
    }

    fn describe_down(&self, node: &Node) -> String {
        let hostname = &node.hostname;
        match self.reported_keys(node) {
            Some(keys) if !keys.locks => {
                format!("{hostname} is down: it starts without an unlock key, and then receives the new keys")
            }
            Some(keys) => {
                format!("{hostname} is down: it needs unlock key number {} to start", keys.kek_epoch)
            }
            None => format!("{hostname} is down: if it was locked, it needs its last unlock key to start"),
        }
    }

    /// Steps for the managers that are down and stay locked after this change.
    pub(super) fn still_locked(&self) -> Vec<v1::PlanStep> {
        let (kept, _) = self.state.keys().kept_unlock_key();
        let needs = |node: &Node| match self.reported_keys(node) {
            Some(keys) => keys.locks.then_some(keys.kek_epoch),
            None => (kept > FIRST_UNLOCK_KEY).then_some(kept),
        };
        let stays = self.down.iter().filter_map(|node| {
            let epoch = needs(node)?;
            let detail = format!("is down and stays locked: unlock it with key number {epoch} when it starts");
            Some(step(PlanAction::Keep, format!("manager {}", node.hostname), detail))
        });
        stays.collect()
    }

    fn reported_keys(&self, node: &Node) -> Option<&ManagerKeys> {
        self.state.keys().managers.get(&node.id)
    }
}

pub(super) fn hostnames(nodes: &[&Node]) -> Vec<String> {
    let mut names: Vec<String> = nodes.iter().map(|node| node.hostname.clone()).collect();
    names.sort();
    names
}
