//! `wardroom why`: prints why a service can or cannot read a secret, and fails if it cannot.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::did_you_mean;
use wardroom_view::copies::swarm;
use wardroom_view::format::service_name;
use wardroom_view::why::{Why, why, why_in_swarm};

use crate::follow::wait;
use crate::inspect::why::{document, page};
use crate::session::{ServiceOrTask, Session};
use crate::time;

const READ: &[Kind] = &[Kind::Secret, Kind::Service, Kind::Task, Kind::Node, Kind::Rotation, Kind::FileRecord];

pub async fn run(of: &str, reference: &str, session: &mut Session) -> Result<(), Report> {
    let secret = match session.look_up::<v1::Secret>(reference).await {
        Ok(secret) => secret,
        Err(missing) if missing.exit == Exit::NotFound && are_swapped(of, reference, session).await => {
            return Err(Report::new(Exit::NotFound, format!("{of} is a secret, and {reference} is a service"))
                .hint(format!("the service comes first: `wardroom why {reference} {of}`")));
        }
        Err(report) => return Err(report),
    };
    let subject = ServiceOrTask::of(of, session).await;
    let view = wait::until(&session.client, READ, 0, |view| Some(view.clone())).await;
    let view = view.map_err(|_| Report::new(Exit::Timeout, "the manager did not send its state").hint("try again"))?;
    let why = match subject {
        Ok(subject) => why(&view, &subject.service_id, &secret.id, subject.task_id.as_deref()),
        Err(missing) => why_in_swarm(&view, of, &secret.id).ok_or_else(|| unknown_service(missing, of, &view))?,
    };
    answer(&why, session)
}

async fn are_swapped(first: &str, second: &str, session: &Session) -> bool {
    session.find::<v1::Secret>(first).await.is_ok() && ServiceOrTask::of(second, session).await.is_ok()
}

/// A synced Docker Swarm reports only its services that have a synced secret, so the service may exist there.
fn unknown_service(missing: Report, name: &str, view: &ClusterView) -> Report {
    if missing.exit != Exit::NotFound || !view.services.values().any(swarm::syncs) {
        return missing;
    }
    let own = view.services.values().map(service_name);
    let in_swarms = swarm::users(view.unconfirmed_copies.values()).map(|user| user.service.name.as_str());
    let hint = match did_you_mean::suggest(name, own.chain(in_swarms)) {
        Some(near) => format!("did you mean {near}? "),
        None => String::new(),
    };
    let name = sanitize(name);
    Report::new(Exit::NotFound, format!("{name} is no service of this cluster, and has no synced secret in a Swarm"))
        .hint(format!(
            "{hint}`wardroom service ls` and `docker service ls` list the services; to give a Swarm's service a \
             secret, see `wardroom help docker`"
        ))
}

fn answer(why: &Why, session: &mut Session) -> Result<(), Report> {
    if session.output.is_json() {
        session.output.json(&document(why, &session.output.advice))?;
    } else {
        session.output.text(&page(why, time::now_ms(), &session.output.advice))?;
    }
    match why.first_problem() {
        None => Ok(()),
        // The page contains the reason already.
        Some(_) => Err(Report { quiet: true, ..Report::failure("the service cannot read the secret") }),
    }
}
