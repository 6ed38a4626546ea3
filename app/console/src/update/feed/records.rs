//! Fetches the older audit records, which the stream of cluster events does not include. This happens on demand: when a
//! screen lists them, or when they are needed to tell the result of a change.

use wardroom_api::v1::{AuditRecord, Kind, ListRequest};
use wardroom_api::{CallError, ClusterObject};

use super::error_with_hint;
use crate::effect::RequestId;
use crate::model::records::{OlderRecords, ReadRecords};
use crate::model::{Link, Model, Rebuild};
use crate::operations::{Call, Response};
use crate::rows::lists;

/// When the view has more than this many audit records, all but the newest `VIEW_RECORDS_KEPT` are dropped. This limits
/// the memory of a console that stays open for weeks.
const VIEW_RECORDS_MAX: usize = 10_000;
const VIEW_RECORDS_KEPT: usize = 1_000;

/// Limits the number of audit records in the view, and requests the older records if something needs them.
pub fn sync(model: &mut Model) {
    if model.cluster.audit.len() > VIEW_RECORDS_MAX {
        while model.cluster.audit.len() > VIEW_RECORDS_KEPT {
            model.cluster.audit.pop_first();
        }
        // The older records that were fetched would no longer connect to those that remain.
        model.older_records = OlderRecords::NotRead;
    }

    let is_needed = lists::on_current_screen(model).any(|list| list.needs_older_records)
        || model.followed_changes().any(|followed| followed.needs_records(&model.cluster));
    match model.older_records {
        // Forget the failure, so that the next screen or connection that needs the records tries again.
        OlderRecords::Failed(_) if !is_needed || model.link != Link::Live => {
            model.older_records = OlderRecords::NotRead;
        }
        OlderRecords::NotRead if is_needed && model.link == Link::Live && !model.has_all_records() => {
            // Ask also for operators' changes from before the newest records, and for an answer even without a leader.
            let request =
                ListRequest { kind: Kind::Audit.into(), earlier_changes: true, stale: true, ..Default::default() };
            model.older_records = OlderRecords::Reading(model.call(Call::List(request)));
        }
        _ => {}
    }
}

pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    matches!(model.older_records, OlderRecords::Reading(awaited) if awaited == request_id)
}

/// Stores the fetched older audit records, or the error, and updates the rows and the progress that depend on them.
pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    model.older_records = match response {
        Ok(Response::Listed(listing)) => {
            let records = listing.objects.into_iter().filter_map(AuditRecord::from_object).collect();
            let oldest_streamed_record = model.cluster.audit.values().next();
            OlderRecords::Read(ReadRecords::new(records, oldest_streamed_record))
        }
        Ok(_) => OlderRecords::NotRead,
        Err(error) => OlderRecords::Failed(error_with_hint(&error)),
    };
    model.refresh_progress();
    model.request_rebuild(Rebuild::Rows);
}
