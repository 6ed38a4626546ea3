//! Updates a service's spec, and retries if another client has changed the service at the same time.
//!
//! The managers only accept an update if the service hasn't changed since we read it. After such a conflict, we apply
//! our change to the new spec and try again, unless both clients changed the same part of the spec.

use std::collections::BTreeSet;

use serde_json::Value;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{CallKind, Cause};
use wardroom_api::{NO_READY_NODE, WITHOUT_FILE};
use wardroom_report::{Exit, Report};
use wardroom_view::format::service_name;
use wardroom_view::plan_text::GrantEdit;

use crate::follow::service::ServiceChange;
use crate::inspect;
use crate::output::Ask;
use crate::output::Plan;
use crate::session::Session;

/// How many times we try to update a service that another client is changing at the same time. After that, the other
/// client is probably changing it continuously, and we give up.
const ATTEMPTS: usize = 10;

/// Updates a service to the spec that `edit_spec` derives from its current one and its revoked grants, and starts over
/// if another client changed the service meanwhile. `make_plan` gets the service and the secrets that it gains or
/// loses. Returns `None` if the update was only planned.
pub async fn update_with_retry(
    session: &Session,
    reference: &str,
    make_plan: impl Fn(&v1::Service, &[GrantEdit]) -> Plan,
    credentials: Option<v1::Confidential>,
    edit_spec: impl Fn(&v1::ServiceSpec, &[v1::Grant]) -> Result<v1::ServiceSpec, Report>,
) -> Result<Option<ServiceChange>, Report> {
    let mut service = session.service(reference).await?;
    for _ in 0..ATTEMPTS {
        let spec = edit_spec(service.spec.as_ref().unwrap_or(&v1::ServiceSpec::default()), &service.revoked_grants)?;
        session.note_id_prefixes_in_grants(&spec.grants).await;
        let mut message = v1::UpdateServiceRequest {
            reference: service.id.clone(),
            spec: Some(spec.clone()),
            expected: Some(service.version_index),
            registry_credentials: credentials
                .as_ref()
                .map(|credentials| v1::Confidential::new(credentials.bytes.clone())),
            ..Default::default()
        };
        let grants = grant_edits(&service, &spec);
        let plan = make_plan(&service, &grants).with_kind(Kind::Service);
        let takes_over =
            spec.take_over_warning().is_some() && service.spec.as_ref().is_some_and(|old| old.run != spec.run);
        let mut warnings = service.spec.as_ref().map_or_default(|old| spec.update_warnings(old));
        let moves = service.spec.as_ref().is_some_and(|old| old.constraints != spec.constraints);
        let may_replace = service.spec.as_ref().is_some_and(|old| old.run != spec.run || old.grants != spec.grants);
        if (moves || may_replace) && session.target.capabilities().checks_plans {
            let effects = session.leader_plan(&message, Kind::Service, reference).await.unwrap_or_default();
            let is_unexpected = |text: &String| moves || text.contains(NO_READY_NODE) || text.contains(WITHOUT_FILE);
            warnings.extend(effects.outages().filter(is_unexpected));
        }
        let ask = Ask::on_terminal_if(takes_over || !warnings.is_empty());
        // That an update replaces tasks is expected, but not that it restarts a program of the host.
        let may_stop_services = spec.reload_hook().is_some_and(v1::Reload::restarts);
        let plan = Plan { grants, may_stop_services, warnings: BTreeSet::from_iter(warnings), ..plan };
        if !session.approve_request(ask, &mut message, plan).await? {
            return Ok(None);
        }

        let answer = session.call(message).await;
        match answer {
            Ok(answer) => {
                let change =
                    ServiceChange { service_id: answer.id, index: answer.index, before: service.update_status };
                return Ok(Some(change));
            }
            Err(error) if error.kind() == CallKind::Conflict => {
                let latest = session.service(&service.id).await?;
                check_conflict(&service, &spec, &latest)?;
                service = latest;
            }
            Err(error) if error.cause() == Some(Cause::ServiceNotFound) => {
                return Err(session.explain(error, Kind::Service, reference).await);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(Report::new(Exit::Conflict, "update out of sequence: another program keeps changing this service")
        .hint("identify the program with `wardroom audit ls`, then run the command again"))
}

/// Lists the secrets and configs that the service gains and loses if it gets this spec.
pub(super) fn grant_edits(service: &v1::Service, spec: &v1::ServiceSpec) -> Vec<GrantEdit> {
    let current_grants = match &service.spec {
        Some(current) => current.grants.as_slice(),
        None => &[],
    };
    GrantEdit::between(service_name(service), current_grants, &spec.grants)
}

/// Fails if our change (from `base` to `our_spec`) and another client's change (from `base` to `latest`) touch the same
/// part of the spec.
fn check_conflict(base: &v1::Service, our_spec: &v1::ServiceSpec, latest: &v1::Service) -> Result<(), Report> {
    let base_spec = base.spec.clone().unwrap_or_default();
    let latest_spec = latest.spec.clone().unwrap_or_default();
    let our_changes = diff(&base_spec, our_spec);
    let their_changes = diff(&base_spec, &latest_spec);
    let conflicts: Vec<&str> = our_changes.intersection(&their_changes).map(String::as_str).collect();
    if conflicts.is_empty() {
        return Ok(());
    }
    Err(Report::new(
        Exit::Conflict,
        format!("update out of sequence: another client has just changed {}", conflicts.join(", ")),
    )
    .hint("check the service with `wardroom service inspect --pretty`, then run the command again if necessary"))
}

/// Returns the paths of the parts in which two specs differ, such as `Labels.team` or `Env A`.
fn diff(one: &v1::ServiceSpec, other: &v1::ServiceSpec) -> BTreeSet<String> {
    let one = leaves(one);
    let other = leaves(other);
    one.symmetric_difference(&other).map(|leaf| leaf.path.clone()).collect()
}

/// One part of a spec that we compare as a whole when looking for conflicts, such as a single label or environment
/// variable.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Leaf {
    path: String,
    json: String,
}

fn leaves(spec: &v1::ServiceSpec) -> BTreeSet<Leaf> {
    let mut leaves = BTreeSet::new();
    collect_leaves(&inspect::service::spec(spec), String::new(), &mut leaves);
    leaves
}

/// Breaks the JSON `value` down into individual settings, and adds them to `leaves`. `path` is the value's own location
/// within the spec.
fn collect_leaves(value: &Value, path: String, leaves: &mut BTreeSet<Leaf>) {
    match value {
        Value::Object(fields) => {
            for (key, field) in fields {
                let field_path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                collect_leaves(field, field_path, leaves);
            }
        }
        // The order of arguments matters, so a command counts as one part. `Test` is the command of a health check.
        Value::Array(_) if path.ends_with("Command") || path.ends_with("Test") => {
            leaves.insert(Leaf { path, json: value.to_string() });
        }
        Value::Array(elements) => {
            for element in elements {
                leaves.insert(Leaf { path: format!("{path} {}", element_name(element)), json: element.to_string() });
            }
        }
        leaf => {
            leaves.insert(Leaf { path, json: leaf.to_string() });
        }
    }
}

/// Returns a name that identifies an element within a list of the spec. That is the target of a mount, port or secret,
/// the name of an environment variable, or otherwise the whole element.
fn element_name(element: &Value) -> String {
    let target = match element.get("Target") {
        Some(target) => Some(target),
        None => element.pointer("/File/Name"),
    };
    match (target, element.as_str()) {
        (Some(Value::String(target)), _) => target.clone(),
        (Some(target), _) => target.to_string(),
        (None, Some(text)) => match text.split_once('=') {
            // `A=1` is a variable, but `a==b` and `a!=b` are constraints.
            Some((name, value)) if !value.starts_with('=') && !name.ends_with('!') => name.to_owned(),
            _ => text.to_owned(),
        },
        (None, None) => element.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;

    fn service(replicas: u32, constraint: &str) -> v1::Service {
        v1::Service {
            spec: Some(v1::ServiceSpec {
                replicas,
                constraints: vec![constraint.into()],
                ..v1::ServiceSpec::default()
            }),
            ..v1::Service::default()
        }
    }

    #[test]
    fn only_changes_of_the_same_part_conflict() {
        let wanted = service(5, "node.id==a").spec.unwrap();
        let before = service(2, "node.id==a");
        assert!(check_conflict(&before, &wanted, &service(2, "node.id==b")).is_ok());
        let report = check_conflict(&before, &wanted, &service(3, "node.id==a")).unwrap_err();
        assert_eq!(report.message, "update out of sequence: another client has just changed Mode.Replicated.Replicas");
        assert_eq!(report.exit, Exit::Conflict);
    }

    fn spec(change: impl FnOnce(&mut v1::ServiceSpec, &mut v1::RunSpec)) -> v1::ServiceSpec {
        let mut spec = v1::ServiceSpec { constraints: vec!["node.role==worker".into()], ..testing::spec("web", 2) };
        let mut run = v1::RunSpec {
            command: vec!["sleep".into(), "1".into()],
            env: vec!["A=1".into(), "B=1".into()],
            ..v1::RunSpec::default()
        };
        change(&mut spec, &mut run);
        spec.run = Some(run);
        spec
    }

    fn touched(change: impl FnOnce(&mut v1::ServiceSpec, &mut v1::RunSpec)) -> Vec<String> {
        diff(&spec(|_, _| {}), &spec(change)).into_iter().collect()
    }

    #[test]
    fn each_part_has_its_own_name() {
        assert_eq!(touched(|_, _| {}), Vec::<String>::new());
        assert_eq!(touched(|spec, _| spec.replicas = 3), ["Mode.Replicated.Replicas"]);
        assert_eq!(touched(|_, run| run.env[0] = "A=2".into()), ["TaskTemplate.Env A"]);
        assert_eq!(touched(|_, run| run.env.push("C=1".into())), ["TaskTemplate.Env C"]);
        assert_eq!(touched(|_, run| run.command[1] = "2".into()), ["Command"]);
        assert_eq!(touched(|spec, _| spec.constraints.push("node.id!=x".into())), ["Placement.Constraints node.id!=x"]);
        let grant = v1::Grant { secret_name: "db".into(), target: "pw".into(), ..v1::Grant::default() };
        assert_eq!(touched(|spec, _| spec.grants.push(grant)), ["Secrets pw"]);
    }

    #[test]
    fn changes_of_different_parts_do_not_conflict() {
        let base = spec(|_, _| {});
        let scaled = diff(&base, &spec(|spec, _| spec.replicas = 5));
        let variable = diff(&base, &spec(|_, run| run.env[1] = "B=2".into()));
        let same = diff(&base, &spec(|_, run| run.env[1] = "B=3".into()));
        assert!(scaled.is_disjoint(&variable));
        assert!(!variable.is_disjoint(&same));
    }
}
