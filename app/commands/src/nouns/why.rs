//! `wardroom why`: prints why a service can or cannot read a secret, and fails if it cannot.

use wardroom_api::v1::Kind;
use wardroom_report::{Exit, Report};
use wardroom_view::why::{Why, why, why_in_swarm};

use crate::follow::wait;
use crate::inspect::why::{document, page};
use crate::session::{ServiceOrTask, Session};
use crate::time;

const READ: &[Kind] = &[Kind::Secret, Kind::Service, Kind::Task, Kind::Node, Kind::Rotation, Kind::Holding];

pub async fn run(of: &str, secret: &str, session: &mut Session) -> Result<(), Report> {
    let secret = session.look_up::<wardroom_api::v1::Secret>(secret).await?;
    let subject = ServiceOrTask::of(of, session).await;
    let view = wait::until(&session.client, READ, 0, |view| Some(view.clone())).await;
    let view = view.map_err(|_| Report::new(Exit::Timeout, "the manager did not send its state").hint("try again"))?;
    let why = match subject {
        Ok(subject) => why(&view, &subject.service_id, &secret.id, subject.task_id.as_deref()),
        Err(missing) => why_in_swarm(&view, of, &secret.id).ok_or(missing)?,
    };
    answer(&why, session)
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
