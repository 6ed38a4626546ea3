//! Handles the calls about services.
//!
//! This file creates, changes and removes services, and resolves their grants. The reconcile loops manage the tasks.

pub(crate) mod deployments;
pub(crate) mod logs;

use std::collections::BTreeMap;

use wardroom_api::{spec, v1};
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::command::{Command, ServiceUpdate};
use wardroom_state::model::ids::{ServiceId, TaskId};
use wardroom_state::model::service::{Executor, Mode, OnChange, Service, ServiceSpec};
use wardroom_state::refusal::Refusal;

use crate::context::Context;
use crate::control::admin_settings;
use crate::control::call::{Call, CallResult, retry_if_overtaken};
use crate::control::{operator_limits, plan};
use crate::wire;
use crate::wire::error::Failure;

pub(crate) async fn create(call: Call, request: v1::CreateServiceRequest) -> CallResult<v1::CreateServiceResponse> {
    let mut requested_spec =
        request.spec.ok_or_else(|| Failure::invalid("invalid argument: the service has no spec"))?;
    let credentials = encrypt_registry_credentials(&call, request.registry_credentials).unwrap_or_default();
    set_registry_credentials(&mut requested_spec, credentials);
    if request.exposes_env {
        check_env_allowed(&call)?;
    }
    let spec = call.replica.read(|state| {
        if let Some(run) = &mut requested_spec.run {
            wire::add_shared_network_settings(state, run);
        }
        wire::requested_service_spec(state, requested_spec, &[])
    })?;
    let spec = operator_limits::restrict_for_caller(&call, spec, None)?;
    check_no_new_mistakes(&spec, None)?;
    let id = ServiceId::new(call.new_id());
    let committed = call.propose(Command::CreateService { id: id.clone(), spec }).await?;
    Ok(v1::CreateServiceResponse { id: id.to_string(), index: committed.index })
}

/// Refuses service settings that cannot work, unless the service already had the same mistake in its spec `before`.
///
/// Earlier releases accepted such settings, and it must remain possible to update the services that have them. For the
/// same reason, the state machine does not check this.
fn check_no_new_mistakes(spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), Failure> {
    let old_mistakes = before.map_or_default(find_mistakes);
    if let Some(mistake) = find_mistakes(spec).iter().find(|mistake| !old_mistakes.contains(mistake)) {
        return Err(Failure::invalid(mistake.to_string()));
    }
    check_on_change_settings(spec, before)
}

fn find_mistakes(spec: &ServiceSpec) -> Vec<spec::mistakes::Mistake> {
    let targets: Vec<&str> = spec.grants.iter().map(|grant| grant.target.as_str()).collect();
    spec::mistakes::find_in_service(&wire::run_spec_to_proto(&spec.run), &targets)
}

/// Refuses `on-change` settings that the service's executor cannot carry out.
fn check_on_change_settings(spec: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), Failure> {
    for grant in &spec.grants {
        if spec.run.executor.is_swarm() && matches!(grant.on_change, OnChange::Signal(_) | OnChange::Restart) {
            return Err(Failure::invalid(format!(
                "Docker replaces the tasks of a Swarm's services when {} changes; omit on-change",
                grant.target
            )));
        }
        if spec.run.executor == Executor::Files && matches!(grant.on_change, OnChange::Signal(_)) {
            // Earlier releases accepted this setting. If the service already has it, let it pass, so that the service
            // can still be updated.
            let is_old_mistake =
                before.is_some_and(|before| before.run.executor == Executor::Files && before.grants.contains(grant));
            if !is_old_mistake {
                return Err(Failure::invalid(format!(
                    "the files executor has no process to signal when {} changes; omit on-change, and give the service \
                     a reload hook",
                    grant.target
                )));
            }
        }
    }
    Ok(())
}

/// Records in the audit log that the caller is about to run a program in a task's container. That is worth recording
/// because the program can read the task's secrets.
pub(crate) async fn enter(call: Call, request: v1::EnterTaskRequest) -> CallResult<v1::EnterTaskResponse> {
    let id = TaskId::new(request.task_id);
    let name = call.replica.read(|state| state.tasks().get(&id).map(|task| task.name.clone()));
    let name = name.ok_or_else(|| Failure::not_found(format!("task not found: {id}")))?;
    let index = call.record_access("task.enter", name, request.program).await?;
    Ok(v1::EnterTaskResponse { index })
}

/// Fails if the cluster forbids passing secrets in environment variables, and records the refusal in the audit log.
///
/// Clusters can forbid this because the environment leaks into child processes, `inspect` output and crash reports.
pub(super) fn check_env_allowed(call: &Call) -> Result<(), Failure> {
    const REFUSED: &str = "this cluster does not allow secrets in environment variables; use a file, or ask an admin \
                           to allow them with `wardroom swarm update --refuse-env=false`";
    if call.replica.read(|state| state.cluster().is_some_and(|cluster| cluster.refuse_env)) {
        call.record_refusal(REFUSED);
        return Err(Failure::precondition(REFUSED));
    }
    Ok(())
}

/// Encrypts the credentials for an image registry, so that they are never proposed as plaintext.
fn encrypt_registry_credentials(context: &Context, credentials: Option<v1::Confidential>) -> Option<Vec<u8>> {
    let credentials = SecretBytes::new(credentials?.take());
    let master_key = context.keyring.master_key();
    let cluster = &context.config.cluster_id;
    Some(master_key.encrypt_forwarded(&*context.random, cluster, &credentials))
}

/// Puts the encrypted registry credentials into the spec, and overwrites whatever the client sent in that field. A spec
/// without container options gets them only if `credentials` is not empty.
fn set_registry_credentials(spec: &mut v1::ServiceSpec, credentials: Vec<u8>) {
    let options = spec.run.as_mut().and_then(|run| run.options.as_mut());
    match options {
        Some(options) => options.credentials = credentials,
        None if credentials.is_empty() => {}
        None => spec.run.get_or_insert_default().options.get_or_insert_default().credentials = credentials,
    }
}

/// The current spec of a service (`before`) and its next one, read from the same state.
struct SpecChange {
    id: ServiceId,
    spec: ServiceSpec,
    /// The version of the service when we read it. The change must fail if the service has another version by the time
    /// it is applied.
    expected: u64,
    before: ServiceSpec,
}

pub(crate) async fn update(call: Call, mut request: v1::UpdateServiceRequest) -> CallResult<v1::UpdateServiceResponse> {
    let credentials = encrypt_registry_credentials(&call, request.registry_credentials.take());
    retry_if_overtaken(|| try_update(&call, request.clone(), credentials.clone())).await
}

/// Makes one attempt to update a service. Without new registry `credentials`, the service keeps its current ones.
async fn try_update(
    call: &Call,
    mut request: v1::UpdateServiceRequest,
    credentials: Option<Vec<u8>>,
) -> CallResult<v1::UpdateServiceResponse> {
    let SpecChange { id, spec, expected, before } = call.replica.read(|state| {
        let service = state.find_service(&request.reference)?;
        if request.expected.is_some_and(|expected| expected != service.version_index) {
            return Err(Refusal::OutOfSequence.into());
        }
        if let Some(spec) = &mut request.spec {
            let credentials = credentials.unwrap_or_else(|| wire::registry_credentials(&service.spec.run));
            set_registry_credentials(spec, credentials);
        }
        let before = service.spec.clone();
        Ok::<_, Failure>(SpecChange {
            id: service.id.clone(),
            spec: updated_spec(state, service, &request)?,
            expected: service.version_index,
            before,
        })
    })?;
    let mut spec = operator_limits::restrict_for_caller(call, spec, Some(&before))?;
    if before.one_off && spec.run.force != before.run.force {
        return Err(Failure::precondition(
            "this service belongs to a `run` or `render` command, which wardroom cannot restart; restart that command",
        ));
    }
    end_earlier_take_over(&mut spec, &before);
    check_no_new_mistakes(&spec, Some(&before))?;

    let plan = call.make_plan(&request.plan_basis, |state, health| {
        plan::update(state, state.find_service(id.as_str())?, &spec, health)
    })?;
    // The new spec is derived from the one that we read. Fail if the service has changed since, so that we do not
    // overwrite somebody else's update.
    let command = Command::UpdateService { id: id.clone(), spec, expected: Some(expected) };
    let index = call.carry_out(&plan, request.plan_only, vec![command]).await?;
    Ok(v1::UpdateServiceResponse { id: id.to_string(), index, plan: Some(plan.proto) })
}

/// A take-over deletes Docker's values, so it must not extend to names that are added later. A client asks for another
/// one by also raising `force`.
fn end_earlier_take_over(spec: &mut ServiceSpec, before: &ServiceSpec) {
    if takes_over_new_name(spec, before)
        && spec.run.executor == before.run.executor
        && spec.run.force <= before.run.force
    {
        spec.run.executor = Executor::Swarm { take_over: false };
    }
}

fn takes_over_new_name(spec: &ServiceSpec, before: &ServiceSpec) -> bool {
    spec.run.executor == Executor::Swarm { take_over: true }
        && spec.grants.iter().any(|new| before.grants.iter().all(|old| old.target != new.target))
}

/// Returns the service to its previous spec. A second rollback undoes the first.
pub(crate) async fn roll_back(
    call: Call,
    request: v1::RollbackServiceRequest,
) -> CallResult<v1::RollbackServiceResponse> {
    retry_if_overtaken(|| try_roll_back(&call, &request)).await
}

async fn try_roll_back(call: &Call, request: &v1::RollbackServiceRequest) -> CallResult<v1::RollbackServiceResponse> {
    let SpecChange { id, spec, expected, before } = call.replica.read(|state| {
        let service = state.find_service(&request.reference)?;
        let Some(previous) = service.previous.clone() else {
            return Err(Refusal::NoPreviousSpec { service: service.spec.name.clone() }.into());
        };
        if let Some(target) = state.revoked_target_of_rollback(service) {
            return Err(Failure::precondition(format!(
                "the previous settings of {} lack the revoked {target}, so its programs could not start; change it, \
                 or resume a paused update, with `wardroom service update`",
                service.spec.name
            )));
        }
        Ok::<_, Failure>(SpecChange {
            id: service.id.clone(),
            spec: previous,
            expected: service.version_index,
            before: service.spec.clone(),
        })
    })?;
    operator_limits::check_rollback(call, &spec, &before)?;
    if takes_over_new_name(&spec, &before) {
        return Err(Failure::precondition(
            "a rollback would take over a secret again, and delete Docker's value; add it with `service update`",
        ));
    }

    let plan = call.make_plan(&request.plan_basis, |state, health| {
        plan::update(state, state.find_service(id.as_str())?, &spec, health)
    })?;
    let command = Command::RollbackService { id: id.clone(), expected: Some(expected) };
    let index = call.carry_out(&plan, request.plan_only, vec![command]).await?;
    Ok(v1::RollbackServiceResponse { id: id.to_string(), index, plan: Some(plan.proto) })
}

pub(crate) async fn remove(call: Call, request: v1::RemoveServiceRequest) -> CallResult<v1::RemoveServiceResponse> {
    let (id, spec) = call.replica.read(|state| {
        let service = state.find_service(&request.reference)?;
        Ok::<_, Refusal>((service.id.clone(), service.spec.clone()))
    })?;
    admin_settings::check_service_removal(&call.caller, &spec).map_err(|reason| call.deny(reason))?;
    let committed = call.propose(Command::RemoveService { id: id.clone() }).await?;
    Ok(v1::RemoveServiceResponse { id: id.to_string(), index: committed.index })
}

/// Returns the service's spec after the update. The request either contains a complete new spec, or changes the grants
/// and replicas of the current one.
fn updated_spec(state: &State, service: &Service, request: &v1::UpdateServiceRequest) -> Result<ServiceSpec, Failure> {
    if let Some(mut spec) = request.spec.clone() {
        if !request.add.is_empty() || !request.remove.is_empty() || request.replicas.is_some() {
            return Err(Failure::invalid(
                "specify either a complete new spec or the grants and replicas to change, not both",
            ));
        }
        if spec.name.is_empty() {
            spec.name.clone_from(&service.spec.name);
        }
        if let Some(run) = &mut spec.run {
            wire::add_shared_network_settings(state, run);
        }
        return wire::requested_service_spec(state, spec, &service.spec.grants);
    }

    let mut spec = with_changed_grants(state, &service.spec, &request.add, &request.remove)?;
    if let Some(replicas) = request.replicas {
        spec.mode = match spec.mode {
            Mode::Replicated(_) => Mode::Replicated(replicas),
            Mode::Global => {
                return Err(Failure::invalid(
                    "replicas can only be used with replicated mode; a global service has one task on every node",
                ));
            }
        };
    }
    wire::validate_spec(state, spec)
}

/// The maximum number of services whose grants one request can change.
const SERVICES_MAX: usize = 1_000;

/// Adds and removes grants in several services at once. The change is atomic: either all services are updated or none
/// is.
pub(crate) async fn update_grants(
    call: Call,
    request: v1::UpdateGrantsRequest,
) -> CallResult<v1::UpdateGrantsResponse> {
    if request.changes.is_empty() {
        return Err(Failure::invalid("specify at least one service to change"));
    }
    if request.changes.len() > SERVICES_MAX {
        return Err(Failure::invalid(format!("at most {SERVICES_MAX} services can be changed at once; send fewer")));
    }
    retry_if_overtaken(|| try_update_grants(&call, &request)).await
}

async fn try_update_grants(call: &Call, request: &v1::UpdateGrantsRequest) -> CallResult<v1::UpdateGrantsResponse> {
    let mut updates = call.replica.read(|state| grant_updates(state, &request.changes))?;
    for update in &mut updates {
        let before = call.replica.read(|state| state.services().get(&update.id).map(|service| service.spec.clone()));
        update.spec = operator_limits::restrict_for_caller(call, update.spec.clone(), before.as_ref())?;
        check_no_new_mistakes(&update.spec, before.as_ref())?;
        if let Some(before) = &before {
            end_earlier_take_over(&mut update.spec, before);
        }
    }
    let plan = call.make_plan(&request.plan_basis, |state, health| plan::grants(state, &updates, health))?;
    let index = call.carry_out(&plan, request.plan_only, vec![Command::UpdateServices { updates }]).await?;
    Ok(v1::UpdateGrantsResponse { plan: Some(plan.proto), index })
}

/// Applies the grant changes to the services' current specs. Returns one update per service, even if several changes
/// name the same service.
fn grant_updates(state: &State, changes: &[v1::GrantChange]) -> Result<Vec<ServiceUpdate>, Failure> {
    let mut specs: BTreeMap<ServiceId, ServiceUpdate> = BTreeMap::new();
    for change in changes {
        let service = state.find_service(&change.service)?;
        let update = specs.entry(service.id.clone()).or_insert_with(|| ServiceUpdate {
            id: service.id.clone(),
            spec: service.spec.clone(),
            expected: Some(service.version_index),
        });
        update.spec = with_changed_grants(state, &update.spec, &change.add, &change.remove)?;
    }

    let mut updates = Vec::new();
    for update in specs.into_values() {
        let spec = wire::validate_spec(state, update.spec)?;
        updates.push(ServiceUpdate { spec, ..update });
    }
    Ok(updates)
}

/// Returns a copy of `spec` with grants added and removed. The removals are applied first, so that one request can put
/// a different secret under an existing file name.
fn with_changed_grants(
    state: &State,
    spec: &ServiceSpec,
    add: &[v1::Grant],
    remove: &[String],
) -> Result<ServiceSpec, Failure> {
    let before = &spec.grants;
    let mut spec = spec.clone();
    for reference in remove {
        remove_grants(state, &mut spec, reference)?;
    }
    wire::limits::check_grant_count(spec.grants.len() + add.len())?;
    for grant in add {
        spec.grants.push(wire::requested_grant(state, grant, before)?);
    }
    Ok(spec)
}

/// Removes all grants of a secret. If `reference` is the name of a version, removes only the grants pinned to it.
fn remove_grants(state: &State, spec: &mut ServiceSpec, reference: &str) -> Result<(), Failure> {
    let secret = state.find_secret(reference)?;
    let version = wire::version_named(secret, reference);
    let old_count = spec.grants.len();
    spec.grants.retain(|grant| {
        let is_removed = grant.secret == secret.id && (version.is_none() || grant.pinned == version);
        !is_removed
    });
    if spec.grants.len() == old_count {
        return Err(Failure::invalid(format!(
            "secret {reference} is not granted to service {}; `service inspect {}` shows its grants",
            spec.name, spec.name
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use wardroom_state::model::service::OnChange;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn cluster() -> TestCluster {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("alpha");
        cluster.secret("beta");
        cluster.service("web", Mode::Replicated(1), vec![TestCluster::grant("alpha", OnChange::Swap)]);
        cluster
    }

    fn update(cluster: &TestCluster, remove: &[&str], add: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let request = v1::UpdateServiceRequest {
            reference: "web".into(),
            remove: remove.iter().map(ToString::to_string).collect(),
            add: add
                .iter()
                .map(|(secret, target)| v1::Grant {
                    secret_name: (*secret).into(),
                    target: (*target).into(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let service = cluster.state.find_service("web").unwrap();
        let spec = updated_spec(&cluster.state, service, &request).map_err(|failure| failure.to_string())?;
        Ok(spec.grants.iter().map(|grant| format!("{}={}", grant.target, grant.secret)).collect())
    }

    #[test]
    fn grants_are_added_and_removed_by_name() {
        let cluster = cluster();
        assert_eq!(update(&cluster, &[], &[("BETA", "")]), Ok(vec!["alpha=alpha".into(), "beta=beta".into()]));
        assert_eq!(update(&cluster, &["Alpha"], &[]), Ok(vec![]));
    }

    #[test]
    fn one_request_can_replace_the_secret_at_a_target() {
        assert_eq!(update(&cluster(), &["alpha"], &[("beta", "alpha")]), Ok(vec!["alpha=beta".into()]));
    }

    #[test]
    fn two_secrets_cannot_share_a_target() {
        let text = update(&cluster(), &[], &[("beta", "alpha")]).unwrap_err();
        assert_eq!(text, "secret references 'alpha' and 'beta' have a conflicting target: 'alpha'");
    }

    #[test]
    fn removing_a_missing_grant_is_an_error() {
        let text = update(&cluster(), &["beta"], &[]).unwrap_err();
        assert!(text.starts_with("secret beta is not granted to service web;"), "{text}");
        assert_eq!(update(&cluster(), &["gamma"], &[]), Err("secret gamma not found".into()));
    }

    #[test]
    fn a_grant_without_on_change_keeps_its_setting_or_defaults_to_auto() {
        let cluster = cluster();
        let service = cluster.state.find_service("web").unwrap();
        let default_grant = |secret: &str| v1::Grant { secret_name: secret.into(), ..Default::default() };
        let on_changes = |request: v1::UpdateServiceRequest| {
            let spec = updated_spec(&cluster.state, service, &request).unwrap();
            spec.grants.into_iter().map(|grant| grant.on_change).collect::<Vec<_>>()
        };
        let whole = v1::UpdateServiceRequest {
            spec: Some(v1::ServiceSpec {
                run: Some(v1::RunSpec { command: vec!["sleep".into()], ..Default::default() }),
                replicas: 1,
                grants: vec![default_grant("alpha"), default_grant("beta")],
                ..Default::default()
            }),
            ..Default::default()
        };
        assert_eq!(on_changes(whole), [OnChange::Swap, OnChange::Auto]);
        let again = v1::UpdateServiceRequest {
            remove: vec!["alpha".into()],
            add: vec![default_grant("alpha"), default_grant("beta")],
            ..Default::default()
        };
        assert_eq!(on_changes(again), [OnChange::Swap, OnChange::Auto]);
    }

    #[test]
    fn a_grant_by_version_name_pins_that_version() {
        let mut cluster = cluster();
        cluster.rotate("beta");
        let grant = v1::Grant { secret_name: "beta_v2".into(), ..Default::default() };
        let grant = wire::requested_grant(&cluster.state, &grant, &[]).unwrap();
        assert_eq!((grant.pinned, grant.target.as_str()), (Some(2), "beta_v2"));
    }
}
