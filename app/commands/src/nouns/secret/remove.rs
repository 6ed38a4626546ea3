//! `wardroom secret rm`: removes secrets that no service uses. `config rm` and `stack rm` share the plan of a removal.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind, PlanAction, VersionState};
use wardroom_report::Report;
use wardroom_spec::config_name::CONFIG_PREFIX;
use wardroom_spec::config_name::display_name;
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

        let affected_services = services_without_rollback(&session.services().await?, &secret.id);
        let answer = RemovedSecret::remove(secret.clone(), &secret.id, session).await;
        removed.push(session.explain_result(answer, Kind::Secret, reference).await?);

        session.output.done(format!("removed {}", secret.name));
        // Older managers do not track credentials, so they remove a secret even if its key still works.
        if secret.credentials.is_empty()
            && let Some(text) = unretired_key_message(&secret)
        {
            session.output.warn(&format!("{text}: revoke it at the provider yourself"));
        }
        if !affected_services.is_empty() {
            session.output.note(&format!(
                "these services can no longer be rolled back, because their previous configuration used \
                 {reference}: {affected_services}"
            ));
        }
        Ok(Some(secret.id))
    })
    .await;

    let leftovers = unconfirmed_copies::check_removed(removed, session).await;
    let errors = [outcome, leftovers].into_iter().filter_map(Result::err).collect();
    batch::combine_errors(errors)
}

/// Whether wardroom has generated the current value, which may therefore exist nowhere else.
pub fn is_generated(secret: &v1::Secret) -> bool {
    secret.current_version().is_some_and(|version| version.generated)
}

/// Plans the removal of one secret or config, with the reasons why it would be refused.
pub async fn plan(secret: &v1::Secret, session: &Session) -> Result<Plan, Report> {
    let name = display_name(&secret.name);
    let mut plan = Plan::new(format!("Remove {name}"), "remove it", name);
    let view = session.view_for_plan(PLAN_KINDS).await?;
    add_to_plan(secret, &view, &mut plan);

    let users = remaining_users(secret, &[], &view);
    if !users.is_empty() {
        let refusal = PlanRefusal::InUse { name, services: &users.join(", ") };
        plan.refuse(format!("{refusal}: remove it from those services first"));
        return Ok(plan);
    }

    let remaining_copies = Copies::find_for_all_versions(&view, secret).all_locations(&view);
    if !remaining_copies.is_empty() {
        plan.warn(format!("its erasure is not confirmed: {}", copies::abbreviated_list(&remaining_copies)));
    }
    let mut swarm_users = copies::swarm::users(view.unconfirmed_copies.owned_by(&secret.id));
    if let Some(user) = swarm_users.find(|user| user.service.tasks > 0 && !user.copy.revoked) {
        let service = &user.service.name;
        let command = format!("wardroom secret write-off {}", secret.name);
        plan.refuse(format!("service {service} on the Docker Swarm still uses {name}: run `{command}` first"));
    }
    if let Some(text) = unretired_key_message(secret) {
        plan.refuse(format!(
            "{text}: run `wardroom secret revoke {name}` first, or keep the key with `wardroom secret update \
             --retire-off {name}`"
        ));
    }
    Ok(plan)
}

fn is_config(secret: &v1::Secret) -> bool {
    secret.name.starts_with(CONFIG_PREFIX)
}

/// Adds the steps that destroy a secret or config to the plan.
pub fn add_to_plan(secret: &v1::Secret, view: &ClusterView, plan: &mut Plan) {
    let name = display_name(&secret.name);
    let stored = secret.versions.iter().filter(|version| version.state() != VersionState::Destroyed);
    let versions = count(stored.count(), "version");
    let detail = if is_config(secret) {
        format!("a config, {versions}")
    } else {
        let origin = if is_generated(secret) { "; the value was generated, and may exist nowhere else" } else { "" };
        let containing = backups::containing_versions(view, secret, &[secret.current], &[]);
        let backup = match containing.iter().rfind(|backup| !backup.is_removed) {
            Some(backup) => format!("the backup of {} contains it", time::day_and_minute(backup.at_ms)),
            None => "no recorded backup contains it".to_owned(),
        };
        format!("a secret, {versions}{origin}; {backup}")
    };
    plan.step(PlanAction::Destroy, name, detail);

    let has_open_account = secret
        .credentials
        .iter()
        .any(|credential| !credentials::is_key(credential) && credentials::is_open(credential));
    if has_open_account {
        plan.step(PlanAction::Cut, format!("accounts of {name}"), "are disabled, and their sessions are ended");
    }
}

/// Returns a message if the secret has a key that its retire hook has not revoked yet.
pub fn unretired_key_message(secret: &v1::Secret) -> Option<String> {
    let hook = secret.retire_hook.as_ref()?;
    let last_open_key = credentials::of_secret(secret)
        .into_iter()
        .rfind(|credential| credentials::is_key(credential) && credentials::is_open(credential));
    let version = match last_open_key {
        Some(key) => key.version,
        None => secret.current,
    };
    if version == 0 {
        return None;
    }
    Some(format!("hook {} has not retired {} v{version}", hook.name, secret.name))
}

/// Returns the names of the services that prevent the secret's removal: all that use it, except those in `removed_too`.
pub fn remaining_users<'a>(secret: &'a v1::Secret, removed_too: &[v1::Service], view: &'a ClusterView) -> Vec<&'a str> {
    view.services_granted(&secret.id)
        .filter(|service| removed_too.iter().all(|removed| removed.id != service.id))
        .map(service_name)
        .collect()
}

/// Lists the services whose previous spec uses the secret. They cannot be rolled back once the secret is removed.
fn services_without_rollback(services: &[v1::Service], secret_id: &str) -> String {
    let names: Vec<&str> = services
        .iter()
        .filter_map(|service| service.previous_spec.as_ref())
        .filter(|previous_spec| previous_spec.grants_secret(secret_id))
        .map(|previous_spec| previous_spec.name.as_str())
        .collect();
    names.join(", ")
}
