//! Builds the plans for `swarm step-down`, `join-token --rotate`, `lock` and `leave`. The leader doesn't compute plans
//! for these commands, so the client does.

use wardroom_api::v1::{self, Kind, PlanAction, Role};
use wardroom_api::{CallError, ClusterView, Labeled};
use wardroom_report::{Exit, Report};
use wardroom_view::format::{count, is_active};
use wardroom_view::managers::with_managers;
use wardroom_view::managers::{Quorum, managers};
use wardroom_view::{keys, members, time};

use crate::nouns::status::may_be_stale;
use crate::output::Plan;
use crate::session::{Calls, Session};

/// Reads a view with the objects of these kinds and the status of every manager. This also works without a quorum.
/// Returns the view and the id of the connected manager.
pub async fn managers_view(kinds: &[Kind], session: &Session) -> Result<(ClusterView, String), Report> {
    let status = session.status().await?;
    let mut snapshot = v1::Snapshot::default();
    for &kind in kinds {
        let request = v1::ListRequest { kind: kind.into(), stale: may_be_stale(&status), ..Default::default() };
        snapshot.objects.extend(session.objects(request).await?.objects);
    }
    Ok((with_managers(ClusterView::from_snapshot(snapshot), &status), status.answered_by))
}

/// Plans the transfer of leadership to the manager `to`, or to any other manager. The plan is refused if no suitable
/// manager is reachable.
pub async fn step_down(to: Option<&str>, session: &Session) -> Result<Plan, Report> {
    let (view, _) = managers_view(&[Kind::Node], session).await?;
    let mut plan = Plan::new("Transfer leadership to another manager", "transfer leadership", "");
    let Some(leader) = view.leader() else {
        plan.refuse("the cluster has no leader");
        return Ok(plan);
    };
    let name = view.hostname(&leader.node_id);
    let next = match to {
        Some(reference) => Some(session.node(reference).await?),
        None => None,
    };
    let mut candidates = managers(&view);
    candidates.retain(|manager| manager.is_reachable() && !manager.is_learner && !manager.is_leader());
    if candidates.is_empty() {
        plan.refuse("no other manager is responding");
    } else if let Some(next) = &next {
        if next.id == leader.node_id {
            plan.refuse(format!("{name} is already the leader"));
        } else if candidates.iter().all(|manager| manager.node.id != next.id) {
            plan.refuse(format!("{} is not responding: choose another manager", next.hostname));
        }
    }

    let last_duration = match leader.elections.last() {
        Some(last) if last.gap_ms > 0 => {
            format!("; the last leader change took {}", time::precise_duration(last.gap_ms))
        }
        _ => String::new(),
    };
    let successor = match next {
        Some(node) => node.hostname,
        None => "another manager".to_owned(),
    };
    plan.step(PlanAction::Move, successor, format!("replaces {name} as the leader"));
    plan.step(PlanAction::Keep, "changes", format!("wait until the new leader is elected{last_duration}"));
    Ok(plan)
}

pub async fn join_token(request: &v1::RotateJoinTokenRequest, session: &Session) -> Result<Plan, Report> {
    let role = request.role();
    let role_name = role.label();
    let view = session.view(&[Kind::Cluster]).await?;
    let uses = members::join_token(&view, role).map_or(0, |token| token.uses);
    let mut plan = Plan::new(format!("New join token for {role_name}s"), "create it", role_name);
    plan.step(PlanAction::Cut, "old token", format!("used {}; becomes invalid immediately", count(uses, "time")));
    plan.step(PlanAction::Create, format!("new {role_name} token"), "lets machines join from now on");
    // A Docker Swarm gets no warning, because its tokens cannot expire.
    let never_expires = request.ttl_ms == 0;
    if role == Role::Manager && never_expires && session.target.capabilities().tracks_join_tokens {
        plan.warn("a manager receives every key, so set an expiry time for this token");
    }
    Ok(plan)
}

/// Plans `swarm lock`. In an embedded cluster, all nodes share one process, so all managers lock and all tasks stop.
pub async fn lock(session: &Session) -> Result<Plan, Report> {
    let (view, connected_id) = managers_view(&[Kind::Cluster, Kind::Node, Kind::Task], session).await?;
    // An embedded cluster has no daemon, so it doesn't know the daemon's `Info` call.
    let is_embedded = matches!(session.call(v1::InfoRequest {}).await, Err(CallError::UnknownCall(_)));
    Ok(lock_plan(&view, &connected_id, is_embedded))
}

/// Builds the plan of `swarm lock`. It lists the managers and tasks that stop, and warns if the cluster will lose its
/// quorum. Only the connected manager, `connected_id`, is locked, except in an embedded cluster, whose nodes all run in
/// one process and lock together.
fn lock_plan(view: &ClusterView, connected_id: &str, is_embedded: bool) -> Plan {
    let cluster = members::cluster_name(view);
    let subject =
        if is_embedded { format!("the whole cluster {cluster}") } else { view.hostname(connected_id).to_owned() };
    let epoch = keys::unlock_epoch(view);
    let mut plan = Plan::new(format!("Lock {subject}"), "lock it", &cluster)
        .caution(format!("make sure that you have unlock key {epoch}: without it, {subject} stays locked"));

    let mut locked = managers(view);
    locked.retain(|manager| is_embedded || manager.node.id == connected_id);
    for manager in &locked {
        plan.step(PlanAction::Cut, &manager.node.hostname, "erases its keys from memory and stops serving requests");
    }
    let tasks =
        view.tasks.values().filter(|task| is_active(task) && (is_embedded || task.node_id == connected_id)).count();
    if tasks > 0 {
        plan.step(PlanAction::Cut, "tasks", format!("{tasks} will stop, because they belong to the same process"));
    }
    plan.step(PlanAction::Keep, "disks", "unchanged; the unlock key decrypts them");

    if !keys::is_autolock_on(view) {
        plan.refuse("autolock is off, so the keys on disk are not protected; turn autolock on first");
    }
    let quorum = Quorum::of(view);
    let still_running = quorum.reachable.saturating_sub(locked.len());
    let keeps_majority = still_running * 2 > quorum.voters;
    if !keeps_majority {
        let running = if still_running == 0 {
            "no manager".to_owned()
        } else {
            format!("only {still_running} of {}", count(quorum.voters, "manager"))
        };
        plan.warn(format!("{running} will keep running: the cluster will lose its quorum"));
    }
    plan
}

pub const TASKS_STOP: &str = "all tasks on this machine stop, with the units that are bound to their files";

/// Plans `swarm leave`. The plan is based on what this machine's daemon knows, because the machine may be a worker,
/// which can't read the cluster's state.
pub async fn leave(force: bool, session: &Session) -> Result<Plan, Report> {
    let info = session.call_daemon(v1::InfoRequest {}).await?;
    // Use a dry run to check that the user may do this. It only works if this machine runs a manager, so we ignore all
    // errors except a denial: any machine must be able to leave.
    if let Err(refusal) = session.rehearse(Calls::of(&v1::LeaveRequest { force })).await
        && refusal.exit == Exit::Permission
    {
        return Err(refusal);
    }

    let mut plan = Plan::new("Leave the cluster", "leave it", "");
    if info.node_id.is_empty() {
        plan.refuse("this node is not part of a swarm");
        return Ok(plan);
    }
    plan.step(PlanAction::Cut, "tasks", TASKS_STOP);
    plan.step(PlanAction::Erase, "secret files", "all on this machine");
    plan.step(PlanAction::Destroy, "identity", "the key and certificate of this node");
    if info.role() == Role::Manager {
        plan.step(PlanAction::Destroy, "state", "this manager's copy of all secrets, and its keys");
        if force {
            plan.warn("if this is the last manager, only a backup can restore the secrets");
            plan.step(PlanAction::Keep, "state", "if this manager is damaged or locked, and finds no other one");
        } else {
            plan.refuse("this node is a manager: demote it first, or add --force");
        }
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;

    fn subjects(is_embedded: bool) -> (String, Vec<String>) {
        let manager = |number: u32| {
            let name = format!("manager-{number}");
            v1::Node { role: Role::Manager.into(), ..testing::node(&name, &name) }
        };
        let cluster = v1::Cluster { name: "demo".into(), autolock: true, ..v1::Cluster::default() };
        let view = testing::view()
            .with(cluster)
            .with_all((1..=3).map(manager))
            .with(testing::running_task("t", "", ""))
            .build();
        let plan = lock_plan(&view, "manager-1", is_embedded);
        assert_eq!(plan.name, "demo");
        (plan.title, plan.effects.steps.into_iter().map(|step| step.subject).collect())
    }

    #[test]
    fn locking_an_embedded_cluster_names_everything() {
        assert_eq!(subjects(true).1, ["manager-1", "manager-2", "manager-3", "tasks", "disks"]);
    }

    #[test]
    fn a_manager_with_its_own_machine_is_locked_alone() {
        let (title, subjects) = subjects(false);
        assert_eq!(title, "Lock manager-1");
        assert_eq!(subjects, ["manager-1", "disks"]);
    }
}
