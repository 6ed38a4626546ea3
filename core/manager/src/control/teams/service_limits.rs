//! Checks what the service of a member refers to, and keeps it away from the workers of other teams.
//!
//! A member may keep what a service has already, because an admin has allowed that. Whoever changes a service can read
//! its secrets, so only an admin shares a secret: by granting it to the service of another team.

use wardroom_api::teams::{NODE_LABEL, STACK_LABEL};
use wardroom_state::State;
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::service::{Grant, MountKind, RunSpec, ServiceSpec};
use wardroom_state::validate::CONFIG;

use crate::auth::caller::Caller;
use crate::auth::denial::Denial;
use crate::auth::member::Member;
use crate::placement::satisfies;
use crate::wire;

/// Networks of every engine that lead to no machine's own network.
const COMMON_NETWORKS: [&str; 3] = ["bridge", "default", "none"];

/// The spec as the member may have it. `before` is the service's current one.
pub(crate) fn limited(
    member: Member<'_>,
    mut spec: ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<ServiceSpec, Denial> {
    member.check("change service", &spec.name)?;
    check_references(member, &spec, before)?;
    let runs_the_same = |before: &ServiceSpec| {
        // A forced restart does not change what runs.
        let run = RunSpec { force: spec.run.force, ..before.run.clone() };
        run == spec.run && before.grants == spec.grants && before.constraints == spec.constraints
    };
    let Some(setting) = way_to_others(member, &spec).filter(|_| !before.is_some_and(runs_the_same)) else {
        return Ok(spec);
    };
    spec.constraints.push(on_own_nodes(member));
    if member.state.nodes().values().any(|node| satisfies(member.state, node, &spec)) {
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

fn on_own_nodes(member: Member<'_>) -> Constraint {
    Constraint { key: format!("node.labels.{NODE_LABEL}"), equal: true, value: member.team.to_owned() }
}

/// The setting by which the service reaches a worker that is not the team's.
fn way_to_others(member: Member<'_>, spec: &ServiceSpec) -> Option<&'static str> {
    wire::way_out_of_container(member.state, &spec.run).filter(|_| !spec.constraints.contains(&on_own_nodes(member)))
}

/// Refuses a member's deployment that lacks a shared secret, because the member could not grant it again.
pub(crate) fn check_shares_stay(
    state: &State,
    caller: &Caller,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), Denial> {
    let (Some(member), Some(before)) = (Member::of(state, caller), before) else { return Ok(()) };
    let Some(secret) = state.shares_only_in(before, spec).next() else { return Ok(()) };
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

/// The same for a rollback.
pub(crate) fn check_rollback_keeps_shares(
    member: Member<'_>,
    previous: &ServiceSpec,
    current: &ServiceSpec,
) -> Result<(), Denial> {
    let Some(secret) = member.state.shares_only_in(current, previous).next() else { return Ok(()) };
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

fn noun_and_name(secret: &str) -> (&'static str, &str) {
    secret.strip_prefix(CONFIG).map_or(("secret", secret), |config| ("config", config))
}

fn check_references(member: Member<'_>, spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), Denial> {
    let had_grant = |grant: &Grant| {
        let mut grants = before.iter().flat_map(|before| &before.grants);
        grants.any(|had| had.secret == grant.secret && had.pinned == grant.pinned)
    };
    for grant in spec.grants.iter().filter(|grant| !had_grant(grant)) {
        let owned = member.check_secret(&format!("let {} read", spec.name), member.state.secret_name(&grant.secret));
        owned.map_err(|denial| denial.and("only an admin can share it, even if the service had it before"))?;
    }
    if before.is_none_or(|before| before.labels.get(STACK_LABEL) != spec.labels.get(STACK_LABEL)) {
        member.check_stack(&spec.name, &spec.labels)?;
    }
    for used in wire::run(&spec.run).options.iter().flat_map(|options| &options.networks).filter(|used| !used.external)
    {
        used.own.iter().try_for_each(|network| member.check_stack(&used.name, &network.labels))?;
    }
    // On its own nodes, a team reaches everything anyway.
    let is_of_machine = |name: &str| name == "host" || name.starts_with("container:");
    let had_network = |name: &String| before.is_some_and(|before| before.run.networks.contains(name));
    for name in spec.run.networks.iter().filter(|name| !had_network(name) && !is_of_machine(name)) {
        if !COMMON_NETWORKS.contains(&name.as_str()) {
            member.check("use network", name)?;
        }
    }
    let had_volume = |name: &str| before.is_some_and(|before| volumes(before).any(|had| had == name));
    for name in volumes(spec).filter(|name| !had_volume(name)) {
        // A template can expand to any text, which only a pattern that ends with `*` matches.
        let name = name.split_once("{{").map_or(name.to_owned(), |(start, _)| format!("{start}{{{{...}}}}"));
        member.check("use volume", &name)?;
    }
    Ok(())
}

fn volumes(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let named = spec.run.mounts.iter().filter(|mount| mount.kind == MountKind::Volume && !mount.source.is_empty());
    named.map(|mount| mount.source.as_str())
}

/// A config can be a program, so a member changes it only if the member could change what its services run.
pub(crate) fn check_config(member: Member<'_>, secret: &SecretId) -> Result<(), Denial> {
    let Some(config) = member.state.secret_name(secret).strip_prefix(CONFIG) else { return Ok(()) };
    let services = member.state.services_with(secret);
    // A rollback brings the previous spec back.
    let specs = services.flat_map(|service| std::iter::once(&service.spec).chain(&service.previous));
    let mut readers = specs.filter(|spec| spec.grants.iter().any(|grant| grant.secret == *secret));
    match readers.find(|spec| !member.owns(&spec.name) || way_to_others(member, spec).is_some()) {
        None => Ok(()),
        Some(spec) => Err(member
            .denial(format!("change config {config}"), format!("service {} could run it outside the team", spec.name))),
    }
}
