//! Builds the requests that change nodes.

use wardroom_api::v1::{self, Role};
use wardroom_report::Report;
use wardroom_spec::labels;

use crate::nouns::node::update::NodeUpdate;

/// Builds the request for `node update`. Settings whose options are omitted keep their values.
pub fn update_request(update: &NodeUpdate) -> Result<v1::UpdateNodeRequest, Report> {
    let request = v1::UpdateNodeRequest {
        reference: update.reference.clone(),
        availability: update.availability.unwrap_or_default().into(),
        role: update.role.unwrap_or_default().into(),
        label_add: labels::parse(&update.label_add)?,
        label_rm: update.label_rm.clone(),
        ..Default::default()
    };
    let unchanged = v1::UpdateNodeRequest { reference: update.reference.clone(), ..Default::default() };
    if request == unchanged {
        return Err(
            Report::usage("nothing to change").hint("specify --availability, --label-add, --label-rm or --role")
        );
    }
    Ok(request)
}

pub fn role_request(reference: &str, role: Role) -> v1::UpdateNodeRequest {
    v1::UpdateNodeRequest { reference: reference.to_owned(), role: role.into(), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use wardroom_report::Exit;

    use super::*;

    #[test]
    fn only_given_options_change() {
        assert_eq!(update_request(&NodeUpdate::default()).unwrap_err().exit, Exit::Usage);
        let request = update_request(&NodeUpdate {
            availability: Some(v1::Availability::Drain),
            label_add: vec!["zone=eu".into()],
            ..NodeUpdate::default()
        })
        .unwrap();
        assert_eq!(request.availability(), v1::Availability::Drain);
        assert_eq!(request.role(), Role::Unspecified);
        assert_eq!(request.label_add["zone"], "eu");
        let role = update_request(&NodeUpdate { role: Some(Role::Worker), ..NodeUpdate::default() });
        assert_eq!(role.unwrap().role(), Role::Worker);
    }
}
