//! `wardroom why`: prints why a service can or cannot read a secret, and fails if it cannot.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::did_you_mean;
use wardroom_view::copies::swarm;
use wardroom_view::format::service_name;
use wardroom_view::why::{Why, explain, explain_swarm_service};

use crate::follow::wait;
use crate::inspect::why::{document, page};
use crate::session::{ServiceOrTask, Session};
use crate::time;

const NEEDED_KINDS: &[Kind] =
    &[Kind::Cluster, Kind::Secret, Kind::Service, Kind::Task, Kind::Node, Kind::Rotation, Kind::FileRecord];

/// `why`: traces the delivery of a secret to a service or a task. Both are given by name or id.
pub async fn run(service_ref: &str, secret_ref: &str, session: &mut Session) -> Result<(), Report> {
    let secret = match session.look_up::<v1::Secret>(secret_ref).await {
        Ok(secret) => secret,
        Err(error) if error.exit == Exit::NotFound && are_swapped(service_ref, secret_ref, session).await => {
            let message = format!("{service_ref} is a secret, and {secret_ref} is a service");
            return Err(Report::new(Exit::NotFound, message)
                .hint(format!("the service comes first: `wardroom why {secret_ref} {service_ref}`")));
        }
        Err(error) => return Err(error),
    };
    // A failed lookup is handled below, because that needs the view.
    let subject = ServiceOrTask::of(service_ref, session).await;
    // Take the first complete view of the cluster. Raft index 0 means that any view is recent enough.
    let view = wait::until(&session.client, NEEDED_KINDS, 0, |view| Some(view.clone())).await;
    let view = view.map_err(|_| Report::new(Exit::Timeout, "the manager did not send its state").hint("try again"))?;

    let why = match subject {
        Ok(subject) => explain(&view, &subject.service_id, &secret.id, subject.task_id.as_deref()),
        // The cluster has no such service. The name may instead belong to a service in a Docker Swarm that we sync
        // secrets to.
        Err(error) => explain_swarm_service(&view, service_ref, &secret.id)
            .ok_or_else(|| unknown_service_error(error, service_ref, &view))?,
    };
    print_result(&why, session)
}

/// Whether the first argument names a secret and the second one a service or a task, which is the wrong order.
async fn are_swapped(first: &str, second: &str, session: &Session) -> bool {
    session.find::<v1::Secret>(first).await.is_ok() && ServiceOrTask::of(second, session).await.is_ok()
}

/// Rewords the "not found" error for a service if the cluster syncs secrets to a Docker Swarm. We only learn of the
/// Swarm's services that use a synced secret, so the service may well exist there.
fn unknown_service_error(error: Report, name: &str, view: &ClusterView) -> Report {
    if error.exit != Exit::NotFound || !view.services.values().any(swarm::is_sync_service) {
        return error;
    }
    let cluster_services = view.services.values().map(service_name);
    let swarm_services = swarm::users(view.unconfirmed_copies.values()).map(|user| user.service.name.as_str());
    let hint = match did_you_mean::suggest(name, cluster_services.chain(swarm_services)) {
        Some(similar_name) => format!("did you mean {similar_name}? "),
        None => String::new(),
    };
    let name = sanitize(name);
    Report::new(Exit::NotFound, format!("{name} is no service of this cluster, and has no synced secret in a Swarm"))
        .hint(format!(
            "{hint}`wardroom service ls` and `docker service ls` list the services; to give a Swarm's service a \
             secret, see `wardroom help sync`"
        ))
}

/// Prints the steps of the delivery, and fails if one of them has a problem.
fn print_result(why: &Why, session: &mut Session) -> Result<(), Report> {
    if session.output.is_json() {
        session.output.json(&document(why, &session.output.advice))?;
    } else {
        session.output.text(&page(why, time::now_ms(), &session.output.advice))?;
    }
    match why.first_problem() {
        None => Ok(()),
        // The error is quiet, because the output has already shown the reason.
        Some(_) => Err(Report { quiet: true, ..Report::failure("the service cannot read the secret") }),
    }
}
