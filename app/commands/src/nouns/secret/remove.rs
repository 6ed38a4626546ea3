//! `wardroom secret rm`: removes secrets that no service uses. Describes what the removal of a secret destroys.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind, PlanAction, VersionState};
use wardroom_report::Report;
use wardroom_spec::config_name::CONFIG;
use wardroom_spec::config_name::shown;
use wardroom_view::copies::{self, Copies};
use wardroom_view::format::{count, service_name};
use wardroom_view::{backups, credentials, time};

use super::unconfirmed_copies::{self, RemovedSecret};
use super::whole_secret;
use crate::batch;
use crate::output::{Ask, Plan, PlanRefusal};
use crate::session::{Calls, Session};

/// The objects that [`add_to_plan`] needs.
pub const PLAN_KINDS: &[Kind] =
    &[Kind::Cluster, Kind::Monitoring, Kind::Service, Kind::Task, Kind::Node, Kind::FileRecord];

pub async fn run(references: &[String], session: &mut Session) -> Result<(), Report> {
    let mut removed = Vec::new();
    let outcome = batch::change(references, session, async |session, reference| {
        let secret = whole_secret(reference, session).await?;
        let calls = Calls::of(&v1::RemoveSecretRequest { reference: secret.id.clone() });
        if !session.approve(Ask::on_terminal_if(is_generated(&secret)), calls, plan(&secret, session)).await? {
            return Ok(None);
        }
        let before = services_without_rollback(&session.services().await?, &secret.id);
        let answer = RemovedSecret::remove(secret.clone(), &secret.id, session).await;
        removed.push(session.explained(answer, Kind::Secret, reference).await?);
        session.output.done(format!("removed {}", secret.name));
        // Older managers remove a secret whose key still works.
        if let Some(text) = working_key(&secret).filter(|_| secret.credentials.is_empty()) {
            session.output.warn(&format!("{text}: revoke it at the provider yourself"));
        }
        if !before.is_empty() {
            session.output.note(&format!(
                "these services can no longer be rolled back, because their previous configuration used \
                     {reference}: {before}"
            ));
        }
        Ok(Some(secret.id))
    })
    .await;
    let left = unconfirmed_copies::check_removed(removed, session).await;
    batch::combine_errors(outcome.err().into_iter().chain(left.err()).collect())
}

/// Whether the value may exist nowhere else.
pub fn is_generated(secret: &v1::Secret) -> bool {
    secret.current_version().is_some_and(|version| version.generated)
}

/// The plan of removing one secret or config.
pub async fn plan(secret: &v1::Secret, session: &Session) -> Result<Plan, Report> {
    let name = shown(&secret.name);
    let mut plan = Plan::new(format!("Remove {name}"), "remove it", name);
    let view = session.view_for_plan(PLAN_KINDS).await?;
    add_to_plan(secret, &view, &mut plan);
    let users = remaining_users(secret, &[], &view);
    if users.is_empty() {
        let left = Copies::of_secret(&view, secret).all_places(&view);
        if !left.is_empty() {
            plan.warn(format!("its erasure is not confirmed: {}", copies::list(&left)));
        }
        let mut in_swarm = copies::swarm::users(view.unconfirmed_copies.of(&secret.id));
        if let Some(user) = in_swarm.find(|user| user.service.tasks > 0 && !user.copy.revoked) {
            let service = &user.service.name;
            let command = format!("wardroom secret write-off {}", secret.name);
            plan.refuse(format!("service {service} on the Docker Swarm still uses {name}: run `{command}` first"));
        }
        if let Some(text) = working_key(secret) {
            plan.refuse(format!(
                "{text}: run `wardroom secret revoke {name}` first, or keep the key with `wardroom secret update \
                 --retire-off {name}`"
            ));
        }
    } else {
        let refusal = PlanRefusal::InUse { name, services: &users.join(", ") };
        plan.refuse(format!("{refusal}: remove it from those services first"));
    }
    Ok(plan)
}

fn is_config(secret: &v1::Secret) -> bool {
    secret.name.starts_with(CONFIG)
}

/// Adds the destruction of a secret or config.
pub fn add_to_plan(secret: &v1::Secret, view: &ClusterView, plan: &mut Plan) {
    let name = shown(&secret.name);
    let stored = secret.versions.iter().filter(|version| version.state() != VersionState::Destroyed);
    let versions = count(stored.count(), "version");
    let detail = if is_config(secret) {
        format!("a config, {versions}")
    } else {
        let origin = if is_generated(secret) { "; the value was generated, and may exist nowhere else" } else { "" };
        let containing = backups::containing(view, secret, &[secret.current], &[]);
        let backup = match containing.iter().rfind(|backup| !backup.is_removed) {
            Some(backup) => format!("the backup of {} contains it", time::day_and_minute(backup.at_ms)),
            None => "no recorded backup contains it".to_owned(),
        };
        format!("a secret, {versions}{origin}; {backup}")
    };
    plan.step(PlanAction::Destroy, name, detail);
    if secret.credentials.iter().any(|it| !credentials::is_key(it) && credentials::is_open(it)) {
        plan.step(PlanAction::Cut, format!("accounts of {name}"), "are disabled, and their sessions are ended");
    }
}

/// Names a key of the secret that its retire hook has not revoked.
pub fn working_key(secret: &v1::Secret) -> Option<String> {
    let hook = secret.retire_hook.as_ref()?;
    let mut keys = credentials::of(secret).into_iter().filter(|it| credentials::is_key(it) && credentials::is_open(it));
    let version = keys.next_back().map_or(secret.current, |key| key.version);
    (version > 0).then(|| format!("hook {} has not retired {} v{version}", hook.name, secret.name))
}

/// The services that use the secret and are not `removed_too`. They prevent its removal.
pub fn remaining_users<'a>(secret: &'a v1::Secret, removed_too: &[v1::Service], view: &'a ClusterView) -> Vec<&'a str> {
    let stays = |service: &&v1::Service| removed_too.iter().all(|removed| removed.id != service.id);
    view.services_granted(&secret.id).filter(stays).map(service_name).collect()
}

/// The services whose previous spec uses the secret. They cannot be rolled back once the secret is removed.
fn services_without_rollback(services: &[v1::Service], secret_id: &str) -> String {
    let names = services.iter().filter_map(|service| {
        let before = service.previous_spec.as_ref()?;
        before.grants_secret(secret_id).then_some(before.name.as_str())
    });
    names.collect::<Vec<_>>().join(", ")
}
