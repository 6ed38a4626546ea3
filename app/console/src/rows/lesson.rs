//! Gives a lesson the facts that it checks and shows, which include the screen and the selected row.

use wardroom_view::format;

use super::{selection, tabs};
use crate::lesson::facts::FactSource;
use crate::lesson::file::{Part, Prose};
use crate::model::{Model, ScreenId, TABS};

pub fn facts(model: &Model) -> FactSource<'_> {
    let selected = selection::name(model).unwrap_or_default();
    let service = selection::service(model).map_or("", format::service_name);
    let secret = selection::secret(model).map_or("", |secret| secret.name.as_str());
    FactSource {
        view: &model.cluster,
        states: &model.states,
        now_ms: model.now_ms,
        screen: screen(model),
        selected,
        service,
        secret,
    }
}

/// The name of the screen, as conditions write it: `raft`, `secret db_password`.
fn screen(model: &Model) -> String {
    let view = &model.cluster;
    let service = |id: &String| view.services.get(id).map_or("", format::service_name);
    let secret = |id: &String| view.secrets.get(id).map_or("", |secret| secret.name.as_str());
    match model.screen() {
        ScreenId::Secret(id) => format!("secret {}", secret(id)),
        ScreenId::Rotation(id) => {
            format!("rotation {}", view.rotations.get(id).map_or("", |rotation| rotation.secret_name.as_str()))
        }
        ScreenId::Service(id) => format!("service {}", service(id)),
        ScreenId::Logs { service: id, .. } => format!("logs {}", service(id)),
        ScreenId::Node(id) => format!("node {}", view.hostname(id)),
        // Lessons rely on these names, whatever their tabs are called.
        ScreenId::Cluster => "cluster".to_owned(),
        ScreenId::Checks => "health".to_owned(),
        ScreenId::Join => "join".to_owned(),
        ScreenId::Grants => "matrix".to_owned(),
        ScreenId::Why { .. } => "why".to_owned(),
        ScreenId::Leak { secret: name, .. } => format!("leak {name}"),
        ScreenId::Audit(_) => "audit".to_owned(),
        other => tabs::of_lists().find(|tab| tab.screen == *other).unwrap_or(&TABS[other.tab()]).name.to_lowercase(),
    }
}

/// The text with the current values of its facts.
pub fn prose_text(model: &Model, prose: &Prose) -> String {
    let source = facts(model);
    let part = |part: &Part| match part {
        Part::Text(text) => text.clone(),
        Part::Fact(fact) => fact.value(&source).to_string(),
    };
    prose.0.iter().map(part).collect()
}
