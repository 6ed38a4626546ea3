//! Stops users with the operator role from running their programs on managers.
//!
//! A task's process runs as the daemon's user, which is usually root. On a manager, it could use the local socket and
//! read the manager's keys, so anyone who can create a service would in effect be an admin. The same is true for
//! containers with access to their host. We therefore restrict such services to workers, unless an admin has allowed
//! them on managers. A config can be a script, so operators also may not change the configs of services that may run
//! such a program on a manager.
//!
//! The members of a team have narrower limits, which `teams::service_limits` checks first.

use wardroom_state::State;
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::operator::OperatorRole;
use wardroom_state::model::service::{Grant, ServiceSpec};
use wardroom_state::validate::CONFIG_PREFIX;

use crate::auth::authorize;
use crate::auth::caller::{Caller, Identity};
use crate::auth::denial::Denial;
use crate::auth::member::Member;
use crate::control::call::Call;
use crate::control::teams::service_limits;
use crate::placement::is_node_eligible;
use crate::wire;
use crate::wire::error::Failure;

/// Returns the spec with the placement constraints that the caller's role or team requires, or denies the call.
/// `before` is the service's current spec.
pub(super) fn restrict_for_caller(
    call: &Call,
    spec: ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<ServiceSpec, Failure> {
    let result = call.replica.read(|state| restrict_spec(state, &call.caller, spec, before));
    result.map_err(|reason| call.deny(reason))
}

/// Refuses to roll a service back to a spec that the caller would not be allowed to set directly. For example, a team
/// member must not get back a secret that an admin has taken away from the service.
pub(super) fn check_rollback(call: &Call, previous: &ServiceSpec, current: &ServiceSpec) -> Result<(), Failure> {
    let result = call.replica.read(|state| {
        check_swarm_executor(&call.caller, previous, Some(current))?;
        let Some(member) = Member::for_caller(state, &call.caller) else { return Ok(()) };
        // A rollback restores the previous spec exactly, so it cannot add a constraint that the team's limits require.
        let restricted = service_limits::restrict_spec(member, previous.clone(), Some(current))?;
        if restricted != *previous {
            let reason = "its previous spec could reach the workers of other teams; update it instead";
            return Err(member.denial(format!("roll back service {}", current.name), reason));
        }
        service_limits::check_rollback_keeps_shared_secrets(member, previous, current)
    });
    result.map_err(|reason| call.deny(reason))
}

/// Refuses to let an operator change a config that a program on a manager reads.
pub(super) fn check_config(call: &Call, secret: &SecretId) -> Result<(), Failure> {
    let result = call.replica.read(|state| check_config_change(state, &call.caller, secret));
    result.map_err(|reason| call.deny(reason))
}

/// Refuses to let the caller change a config that is used outside the caller's team, or by a service that could take
/// over a manager although the caller is limited to workers. A config can be a script, so changing it runs code there.
/// Passes if `secret` is not a config.
fn check_config_change(state: &State, caller: &Caller, secret: &SecretId) -> Result<(), Denial> {
    if let Some(member) = Member::for_caller(state, caller) {
        service_limits::check_config(member, secret)?;
    }
    let Some(config) = state.secret_name(secret).strip_prefix(CONFIG_PREFIX) else { return Ok(()) };
    if !is_limited_to_workers(state, caller) {
        return Ok(());
    }

    for spec in service_limits::specs_with_grant(state, secret) {
        let controls_manager = wire::controls_machine(&spec.run)
            && state.managers().any(|node| node.runs_tasks && is_node_eligible(state, node, spec));
        if controls_manager {
            let action = format!("change config {config}, because service {} may run it on a manager", spec.name);
            return Err(manager_denial(caller, &action));
        }
    }
    Ok(())
}

/// Lets only admins create or change a service of the swarm executor, because such a service can replace or remove any
/// secret of a Docker Swarm, whoever owns it.
fn check_swarm_executor(caller: &Caller, spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), Denial> {
    let uses_swarm = spec.run.executor.is_swarm() || before.is_some_and(|before| before.run.executor.is_swarm());
    if authorize::is_admin(caller) || !uses_swarm {
        return Ok(());
    }
    Err(authorize::not_an_admin(caller, "create or change a service of the swarm executor"))
}

fn is_limited_to_workers(state: &State, caller: &Caller) -> bool {
    matches!(caller.identity, Identity::Operator(OperatorRole::Operator, _)) && !state.operators_on_managers()
}

fn manager_denial(caller: &Caller, action: &str) -> Denial {
    Denial::OperatorOnManager(Box::new(authorize::not_an_admin(caller, action)))
}

fn config_grants<'a>(state: &'a State, spec: &'a ServiceSpec) -> impl Iterator<Item = &'a Grant> {
    spec.grants.iter().filter(|grant| state.secret_name(&grant.secret).starts_with(CONFIG_PREFIX))
}

/// Keeps a service off machines that the caller must not take over, by adding a placement constraint if needed.
///
/// For example, an operator's service that runs a host process is restricted to workers. Fails if the constraint
/// excludes all nodes that would have suited the service. `before` is the service's current spec, if it exists.
pub(super) fn restrict_spec(
    state: &State,
    caller: &Caller,
    mut spec: ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<ServiceSpec, Denial> {
    check_swarm_executor(caller, &spec, before)?;
    if let Some(member) = Member::for_caller(state, caller) {
        // Team members are confined to their team's nodes, which are never managers. So the check for managers below is
        // not needed for them.
        return service_limits::restrict_spec(member, spec, before);
    }
    let needs_constraint =
        is_limited_to_workers(state, caller) && wire::controls_machine(&spec.run) && !is_for_workers_only(&spec);
    if !needs_constraint || before.is_some_and(|before| was_allowed_on_managers(state, before, &spec)) {
        return Ok(spec);
    }

    let had_suitable_node = has_suitable_node(state, &spec);
    spec.constraints.push(Constraint::for_workers());
    if had_suitable_node && !has_suitable_node(state, &spec) {
        let action = format!(
            "run a process, or a container with access to its machine, on a manager, and no worker fits service {}",
            spec.name
        );
        return Err(manager_denial(caller, &action));
    }
    Ok(spec)
}

fn is_for_workers_only(spec: &ServiceSpec) -> bool {
    spec.constraints.iter().any(Constraint::is_for_workers)
}

/// Whether the service was already allowed to run on managers, and the update changes neither its program nor its
/// configs. An admin or an earlier release allowed that, so the updated service need not be restricted to workers.
fn was_allowed_on_managers(state: &State, before: &ServiceSpec, after: &ServiceSpec) -> bool {
    service_limits::is_same_apart_from_forced_restart(&before.run, &after.run)
        && config_grants(state, before).eq(config_grants(state, after))
        && !is_for_workers_only(before)
}

fn has_suitable_node(state: &State, spec: &ServiceSpec) -> bool {
    state.nodes().values().any(|node| node.runs_tasks && is_node_eligible(state, node, spec))
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1;
    use wardroom_state::command::Command;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn caller(role: OperatorRole) -> Caller {
        Caller::new(Identity::Operator(role, "ada".into()), "10.0.0.9:4000")
    }

    fn spec(run: v1::RunSpec) -> ServiceSpec {
        let spec = v1::ServiceSpec { name: "web".into(), run: Some(run), replicas: 1, ..Default::default() };
        wire::requested_service_spec(&State::default(), spec, &[]).unwrap()
    }

    fn process(program: &str) -> ServiceSpec {
        spec(v1::RunSpec { command: vec![program.into()], ..Default::default() })
    }

    fn container(change: impl FnOnce(&mut v1::RunSpec)) -> ServiceSpec {
        let mut run =
            v1::RunSpec { executor: v1::Executor::Container.into(), image: "x".into(), ..v1::RunSpec::default() };
        change(&mut run);
        spec(run)
    }

    fn is_limited(cluster: &TestCluster, spec: &ServiceSpec, before: Option<&ServiceSpec>) -> bool {
        let limited = restrict_spec(&cluster.state, &caller(OperatorRole::Operator), spec.clone(), before).unwrap();
        limited != *spec
    }

    #[test]
    fn programs_of_operators_that_control_their_machine_run_on_workers_only() {
        let mut cluster = TestCluster::with_workers(1);
        let limited_spec = restrict_spec(&cluster.state, &caller(OperatorRole::Operator), process("a"), None).unwrap();
        assert_eq!(limited_spec.constraints, [Constraint::for_workers()]);
        assert_eq!(restrict_spec(&cluster.state, &caller(OperatorRole::Admin), process("a"), None), Ok(process("a")));

        let mount = |kind: v1::MountKind, options: &[&str]| v1::Mount {
            kind: kind.into(),
            source: if kind == v1::MountKind::Bind { "/run".into() } else { "data".into() },
            target: "/x".into(),
            driver_options: options.iter().map(|option| ((*option).to_owned(), "/".to_owned())).collect(),
            ..Default::default()
        };
        let options =
            |change: fn(&mut v1::ContainerOptions)| container(|run| change(run.options.get_or_insert_default()));
        for (spec, expected) in [
            (container(|_| {}), false),
            (container(|run| run.mounts = vec![mount(v1::MountKind::Volume, &[])]), false),
            (container(|run| run.mounts = vec![mount(v1::MountKind::Volume, &["device"])]), true),
            (container(|run| run.mounts = vec![mount(v1::MountKind::Bind, &[])]), true),
            (options(|options| options.security = vec!["no-new-privileges:true".into()]), false),
            (options(|options| options.security = vec!["systempaths=unconfined".into()]), true),
            (options(|options| options.privileged = true), true),
            (options(|options| options.cap_add = vec!["SYS_ADMIN".into()]), true),
            (options(|options| options.pid_mode = "host".into()), true),
        ] {
            assert_eq!(is_limited(&cluster, &spec, None), expected, "{spec:?}");
        }
        cluster.apply(Command::AllowOperatorsOnManagers { allowed: true });
        assert!(!is_limited(&cluster, &process("a"), None));
    }

    #[test]
    fn an_operator_can_scale_an_administrators_service_but_not_change_its_program() {
        let cluster = TestCluster::with_workers(1);
        let before = process("a");
        let mut scaled = before.clone();
        scaled.run.force += 1;
        scaled.labels.insert("a".into(), "b".into());
        assert!(!is_limited(&cluster, &scaled, Some(&before)));
        assert!(is_limited(&cluster, &process("b"), Some(&before)));
        // The constraint of a limited service cannot be removed.
        let limited = ServiceSpec { constraints: vec![Constraint::for_workers()], ..before.clone() };
        assert!(is_limited(&cluster, &before, Some(&limited)));
    }

    #[test]
    fn without_a_suitable_worker_the_call_is_denied() {
        let cluster = TestCluster::with_workers_that(0, |node| node.runs_tasks = true);
        let denied =
            restrict_spec(&cluster.state, &caller(OperatorRole::Operator), process("a"), None).unwrap_err().to_string();
        assert!(denied.starts_with("Permission denied: operator ada may not run a process,"), "{denied}");
        assert!(denied.ends_with("`wardroom swarm update --operators-on-managers`"), "{denied}");
    }

    #[test]
    fn an_operator_cannot_change_the_configs_of_a_program_on_a_manager() {
        use wardroom_state::model::service::{Mode, OnChange};

        let mut cluster = TestCluster::with_workers_that(1, |node| node.runs_tasks = true);
        let grant =
            |secret: &str, target: &str| Grant { target: target.into(), ..TestCluster::grant(secret, OnChange::Swap) };
        for secret in ["config/job", "config/other", "db"] {
            cluster.secret(secret);
        }
        cluster.service("web", Mode::Replicated(1), vec![grant("config/job", "job"), grant("db", "db")]);
        let may = |cluster: &TestCluster, role, secret: &str| {
            check_config_change(&cluster.state, &caller(role), &SecretId::new(secret))
        };
        let denied = may(&cluster, OperatorRole::Operator, "config/job").unwrap_err().to_string();
        assert!(denied.contains("may not change config job, because service web"), "{denied}");
        for (role, secret) in [
            (OperatorRole::Admin, "config/job"),
            (OperatorRole::Operator, "config/other"),
            (OperatorRole::Operator, "db"),
        ] {
            assert_eq!(may(&cluster, role, secret), Ok(()), "{secret}");
        }

        let before = cluster.state.find_service("web").unwrap().spec.clone();
        let with = |grants| ServiceSpec { grants, ..before.clone() };
        assert!(is_limited(&cluster, &with(vec![grant("config/other", "job")]), Some(&before)));
        assert!(is_limited(&cluster, &with(vec![grant("db", "job")]), Some(&before)));
        assert!(!is_limited(&cluster, &with(vec![grant("config/job", "job")]), Some(&before)));
    }
}
