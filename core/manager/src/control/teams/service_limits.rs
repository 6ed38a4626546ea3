//! Checks what a team member's service refers to, and keeps the service away from the workers of other teams.
//!
//! A member may keep any setting that a service already has, because an admin must have allowed it. Anyone who can
//! change a service can read its secrets. So granting a secret to another team's service shares it with that team, and
//! only an admin may do that.

use wardroom_api::teams::{NODE_LABEL, STACK_LABEL};
use wardroom_state::State;
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::service::{Grant, MountKind, RunSpec, ServiceSpec};
use wardroom_state::validate::CONFIG_PREFIX;

use crate::auth::caller::Caller;
use crate::auth::denial::Denial;
use crate::auth::member::Member;
use crate::placement::is_node_eligible;
use crate::wire;

/// The networks that every Docker Engine has, and that give no access to the host's network. Every team may use them.
const COMMON_NETWORKS: [&str; 3] = ["bridge", "default", "none"];

/// Checks a service spec that a team member has submitted, and returns it, possibly with an added placement constraint.
///
/// If the service could break out of its container, it is confined to the team's own nodes. This fails if none of those
/// nodes suits it. `before` is the service's current spec, if it exists.
pub(crate) fn restrict_spec(
    member: Member<'_>,
    mut spec: ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<ServiceSpec, Denial> {
    member.check_owns("change service", &spec.name)?;
    check_references(member, &spec, before)?;
    let Some(setting) = setting_that_reaches_others(member, &spec) else { return Ok(spec) };
    let is_unchanged = before.is_some_and(|before| {
        is_same_apart_from_forced_restart(&before.run, &spec.run)
            && before.grants == spec.grants
            && before.constraints == spec.constraints
    });
    if is_unchanged {
        // An admin has allowed the service to run like this.
        return Ok(spec);
    }

    spec.constraints.push(team_nodes_constraint(member));
    if member.state.nodes().values().any(|node| is_node_eligible(member.state, node, &spec)) {
        return Ok(spec);
    }
    Err(member.denial(
        format!("give service {} access to its machine by {setting}", spec.name),
        format!(
            "the team has no suitable node; omit that setting, or ask an admin to give the team a worker with \
             `wardroom node update --label-add {NODE_LABEL}={} NODE`",
            member.team
        ),
    ))
}

/// Whether two run specs are equal, apart from the counter that forces a restart.
pub(crate) fn is_same_apart_from_forced_restart(before: &RunSpec, after: &RunSpec) -> bool {
    RunSpec { force: after.force, ..before.clone() } == *after
}

fn team_nodes_constraint(member: Member<'_>) -> Constraint {
    Constraint { key: format!("node.labels.{NODE_LABEL}"), equal: true, value: member.team.to_owned() }
}

/// Names a setting with which the service could break out of its container on a worker that is not the team's. Returns
/// `None` if there is no such setting, or if the service runs only on the team's nodes.
fn setting_that_reaches_others(member: Member<'_>, spec: &ServiceSpec) -> Option<&'static str> {
    if spec.constraints.contains(&team_nodes_constraint(member)) {
        return None;
    }
    wire::setting_that_leaves_container(member.state, &spec.run)
}

/// Refuses a team member's deployment if it would drop a secret that an admin has shared with the service. That is easy
/// to do by accident, and only an admin could grant the secret again.
pub(crate) fn check_keeps_shared_secrets(
    state: &State,
    caller: &Caller,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), Denial> {
    let (Some(member), Some(before)) = (Member::for_caller(state, caller), before) else { return Ok(()) };
    let Some(secret) = state.shared_secrets_only_in(before, spec).next() else { return Ok(()) };
    let (noun, name) = noun_and_name(secret);
    Err(member.denial(
        format!("deploy without {name}, which an admin has shared"),
        format!(
            "list it for the service in the stack file, with `external: true` under `{noun}s`, or remove it with \
             `wardroom service update --{noun}-rm {name} {}`",
            spec.name
        ),
    ))
}

/// Refuses a team member's rollback if it would drop a secret that an admin has shared with the service, because only
/// an admin could grant that secret again.
pub(crate) fn check_rollback_keeps_shared_secrets(
    member: Member<'_>,
    previous: &ServiceSpec,
    current: &ServiceSpec,
) -> Result<(), Denial> {
    let Some(secret) = member.state.shared_secrets_only_in(current, previous).next() else { return Ok(()) };
    let (noun, name) = noun_and_name(secret);
    let service = &current.name;
    Err(member.denial(
        format!("roll back service {service}"),
        format!(
            "it would lose {noun} {name}, which only an admin can share again; undo other changes with `wardroom \
             service update`, or ask an admin to roll back"
        ),
    ))
}

/// Returns `("config", name without its prefix)` for a config, and `("secret", name)` for any other secret.
fn noun_and_name(secret: &str) -> (&'static str, &str) {
    match secret.strip_prefix(CONFIG_PREFIX) {
        Some(config) => ("config", config),
        None => ("secret", secret),
    }
}

/// Checks that the team owns the secrets, the stack, the networks and the volumes that the spec refers to. References
/// that the service already had in `before` are allowed.
fn check_references(member: Member<'_>, spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), Denial> {
    for grant in &spec.grants {
        if !before.is_some_and(|before| has_grant(before, grant)) {
            let verb = format!("let {} read", spec.name);
            let remark = "only an admin can share it, even if the service had it before";
            let secret_name = member.state.secret_name(&grant.secret);
            member.check_secret(&verb, secret_name).map_err(|denial| denial.with_remark(remark))?;
        }
    }
    if before.is_none_or(|before| before.labels.get(STACK_LABEL) != spec.labels.get(STACK_LABEL)) {
        member.check_stack(&spec.name, &spec.labels)?;
    }
    check_networks(member, spec, before)?;
    check_volumes(member, spec, before)
}

/// Whether the spec grants the same secret, with the same pinned version if any.
fn has_grant(spec: &ServiceSpec, grant: &Grant) -> bool {
    spec.grants.iter().any(|other| other.secret == grant.secret && other.pinned == grant.pinned)
}

/// Checks that the team owns the networks that the service starts to use, and that no network which the service
/// defines itself is labelled as part of another team's stack.
fn check_networks(member: Member<'_>, spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), Denial> {
    let options = wire::run_spec_to_proto(&spec.run).options.unwrap_or_default();
    for network in &options.networks {
        if !network.external
            && let Some(settings) = &network.own
        {
            member.check_stack(&network.name, &settings.labels)?;
        }
    }

    for name in &spec.run.networks {
        let was_used = before.is_some_and(|before| before.run.networks.contains(name));
        // No ownership check is needed for the network of the host or of another container. Using one confines the
        // service to the team's own nodes (see `restrict_spec`), where the team has full access anyway.
        let is_host_or_container = name == "host" || name.starts_with("container:");
        if !was_used && !is_host_or_container && !COMMON_NETWORKS.contains(&name.as_str()) {
            member.check_owns("use network", name)?;
        }
    }
    Ok(())
}

/// Checks that the team owns the named volumes that the service starts to use.
fn check_volumes(member: Member<'_>, spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), Denial> {
    for name in volume_names(spec) {
        let was_used = before.is_some_and(|before| volume_names(before).any(|old_name| old_name == name));
        if was_used {
            continue;
        }
        // A volume name such as `shop_{{.Task.Slot}}` can expand to anything after its prefix. We check it as
        // `shop_{{...}}`, which only a team pattern that ends with `*` can match.
        let name = match name.split_once("{{") {
            Some((prefix, _)) => format!("{prefix}{{{{...}}}}"),
            None => name.to_owned(),
        };
        member.check_owns("use volume", &name)?;
    }
    Ok(())
}

fn volume_names(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let named = spec.run.mounts.iter().filter(|mount| mount.kind == MountKind::Volume && !mount.source.is_empty());
    named.map(|mount| mount.source.as_str())
}

/// The service specs that grant `secret`. For each service that uses the secret, this also considers its previous spec,
/// which a rollback would bring back.
pub(crate) fn specs_with_grant<'a>(state: &'a State, secret: &'a SecretId) -> impl Iterator<Item = &'a ServiceSpec> {
    let specs = state.services_with(secret).flat_map(|service| std::iter::once(&service.spec).chain(&service.previous));
    specs.filter(|spec| spec.grants.iter().any(|grant| grant.secret == *secret))
}

/// Refuses to let a team member change a config that is used by another team's service, or by a service that can break
/// out of its container on other teams' workers. A config can be a script, so the member could otherwise run code
/// there.
pub(crate) fn check_config(member: Member<'_>, secret: &SecretId) -> Result<(), Denial> {
    let Some(config) = member.state.secret_name(secret).strip_prefix(CONFIG_PREFIX) else { return Ok(()) };
    for spec in specs_with_grant(member.state, secret) {
        if !member.owns(&spec.name) || setting_that_reaches_others(member, spec).is_some() {
            let reason = format!("service {} could run it outside the team", spec.name);
            return Err(member.denial(format!("change config {config}"), reason));
        }
    }
    Ok(())
}
