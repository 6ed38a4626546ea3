//! Implements the changes to services that the console makes from its spec editor and from its table of which service
//! gets which secret. These changes have no equivalent on the command line.

use wardroom_api::v1::{self, Kind};
use wardroom_report::Report;
use wardroom_view::format::count;

use super::retry_on_conflict::grant_edits;
use crate::output::{Ask, Change, Plan};
use crate::session::Session;

/// Replaces the spec of the service with this id. `expected_version` is the version of the service that the user
/// edited, and the managers refuse the update if the service has changed since then.
pub async fn replace_spec(
    id: String,
    spec: v1::ServiceSpec,
    expected_version: u64,
    session: &Session,
) -> Result<(), Report> {
    let mut plan = Plan::new(format!("Change {}", spec.name), "change it", &spec.name).with_kind(Kind::Service);
    let service = session.service(&id).await?;
    plan.grants = grant_edits(&service, &spec);
    let mut request = v1::UpdateServiceRequest {
        reference: id,
        spec: Some(spec),
        expected: Some(expected_version),
        ..Default::default()
    };
    if session.approve_request(Ask::Never, &mut request, plan).await? {
        let answer = session.call(request).await?;
        session.output.accepted(answer.index, Change::Service { id: answer.id, earlier_update: service.update_status });
    }
    Ok(())
}

/// Adds and removes grants (uses of a secret) for several services in one atomic request. Each change names its service
/// by id.
pub async fn update_grants(changes: Vec<v1::GrantChange>, session: &Session) -> Result<(), Report> {
    let edits: usize = changes.iter().map(|change| change.add.len() + change.remove.len()).sum();
    let title = format!("{} for {}", count(edits, "change"), count(changes.len(), "service"));
    let mut plan = Plan::new(title, "apply the changes", "").with_kind(Kind::Service);
    let mut followed = Vec::new();
    for change in &changes {
        let service = session.service(&change.service).await?;
        let mut spec = service.spec.clone().unwrap_or_default();
        spec.grants.retain(|grant| !change.remove.contains(&grant.secret_id));
        spec.grants.extend(change.add.iter().cloned());
        plan.grants.extend(grant_edits(&service, &spec));
        followed.push(Change::Service { id: change.service.clone(), earlier_update: service.update_status });
    }
    let mut request = v1::UpdateGrantsRequest { changes, ..Default::default() };
    if session.approve_request(Ask::Never, &mut request, plan).await? {
        let index = session.call(request).await?.index;
        for change in followed {
            session.output.accepted(index, change);
        }
    }
    Ok(())
}
