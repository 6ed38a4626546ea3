//! Gathers what the current screen needs of many objects.

use wardroom_api::v1::AuditRecord;
use wardroom_spec::compose::NAMESPACE;
use wardroom_view::attention::{checklist, findings};
use wardroom_view::environments::{self, Variable};
use wardroom_view::exposure::{Exposure, Leaked};
use wardroom_view::history::index::AuditIndex;
use wardroom_view::{access, due, keys, sources};

use crate::model::gathered::Gathered;
use crate::model::{Model, ScreenId};

pub fn gather(model: &Model) -> Gathered {
    let view = &model.cluster;
    let mut gathered = Gathered::default();
    if matches!(model.screen(), ScreenId::Checks | ScreenId::People | ScreenId::Due) {
        gathered.checklist = checklist(view, findings(view, &model.states, model.now_ms));
    }
    match model.screen() {
        ScreenId::Environments => variables(model, &mut gathered),
        ScreenId::Sources => {
            for secret in view.secrets.values() {
                let Some(source) = sources::source_of(secret) else { continue };
                gathered.followers.entry(source.to_lowercase()).or_default().push(secret.id.clone());
            }
        }
        ScreenId::Keys => {
            gathered.data_keys = keys::data_keys(view);
            gathered.current_secrets = view.current_secret_count();
        }
        ScreenId::Teams => {
            for team in view.secrets.values().filter_map(|secret| access::owner(view, &secret.name)) {
                *gathered.secrets_of_team.entry(team.name.clone()).or_default() += 1;
            }
        }
        ScreenId::Stacks => stacks(model, &mut gathered),
        ScreenId::Due => gathered.calendar = due::calendar(view),
        ScreenId::Audit(_) | ScreenId::People => gathered.audit = AuditIndex::of(model.records()),
        // With only some of the records, holders would be missing.
        ScreenId::Leak { secret, version } if model.has_all_records() && has_secret(model, secret) => {
            let records: Vec<&AuditRecord> = model.records().collect();
            let leaked = Leaked::find(view, secret, *version, &records);
            gathered.exposure = leaked.map(|leaked| Exposure::of(view, &leaked, &records, model.now_ms));
        }
        _ => {}
    }
    gathered
}

/// Whether the secret is read already, if it exists.
pub fn has_secret(model: &Model, name: &str) -> bool {
    model.cluster.left_out.all == 0 || model.cluster.secret_named(name).is_some()
}

fn variables(model: &Model, gathered: &mut Gathered) {
    for secret in model.cluster.secrets.values() {
        let Some(Variable { environment, name }) = environments::variable(secret) else { continue };
        gathered.environments.insert(environment.to_owned());
        gathered.variables.entry(name.to_owned()).or_default().insert(environment.to_owned(), secret.id.clone());
    }
}

fn stacks(model: &Model, gathered: &mut Gathered) {
    for service in model.cluster.services.values() {
        let Some(stack) = service.spec.as_ref().and_then(|spec| spec.labels.get(NAMESPACE)) else { continue };
        gathered.stacks.entry(stack.clone()).or_default().services.push(service.id.clone());
    }
    for secret in model.cluster.secrets.values() {
        let Some(stack) = secret.labels.get(NAMESPACE) else { continue };
        gathered.stacks.entry(stack.clone()).or_default().secrets.push(secret.id.clone());
    }
}
