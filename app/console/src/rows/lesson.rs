//! Provides the facts, such as the current screen and the selected row, that an interactive lesson uses to follow the
//! user's progress and to fill in its texts.

use wardroom_api::ClusterView;
use wardroom_view::format;

use super::{selection, tabs};
use crate::lesson::facts::FactSource;
use crate::lesson::file::{Part, Prose};
use crate::model::{Model, ScreenId, TABS};

/// Collects the state of the cluster and of the console that an interactive lesson can test or quote.
pub fn fact_source(model: &Model) -> FactSource<'_> {
    let selected = selection::name(model).unwrap_or_default();
    let service = selection::service(model).map_or_default(format::service_name);
    let secret = selection::secret(model).map_or_default(|secret| secret.name.as_str());
    FactSource {
        view: &model.cluster,
        states: &model.states,
        now_ms: model.now_ms,
        screen: screen_name(model),
        selected,
        service,
        secret,
    }
}

/// Returns the name by which the conditions of a lesson refer to the current screen, such as `raft` or
/// `secret db_password`.
fn screen_name(model: &Model) -> String {
    let view = &model.cluster;
    match model.screen() {
        ScreenId::Secret(id) => {
            let name = view.secrets.get(id).map(|secret| secret.name.as_str());
            format!("secret {}", name.unwrap_or_default())
        }
        ScreenId::Rotation(id) => {
            let name = view.rotations.get(id).map(|rotation| rotation.secret_name.as_str());
            format!("rotation {}", name.unwrap_or_default())
        }
        ScreenId::Service(id) => format!("service {}", service_name(view, id)),
        ScreenId::Logs { service: id, .. } => format!("logs {}", service_name(view, id)),
        ScreenId::Node(id) => format!("node {}", view.hostname(id)),
        // Lessons refer to these screens by fixed names, which do not depend on the titles of their tabs.
        ScreenId::Cluster => "cluster".to_owned(),
        ScreenId::Checks => "health".to_owned(),
        ScreenId::Join => "join".to_owned(),
        ScreenId::Grants => "matrix".to_owned(),
        ScreenId::Why { .. } => "why".to_owned(),
        ScreenId::Leak { secret: name, .. } => format!("leak {name}"),
        ScreenId::Audit(_) => "audit".to_owned(),
        screen => {
            let list_tab = tabs::all_list_tabs().find(|tab| tab.screen == *screen);
            list_tab.unwrap_or(&TABS[screen.tab()]).name.to_lowercase()
        }
    }
}

fn service_name<'a>(view: &'a ClusterView, id: &str) -> &'a str {
    view.services.get(id).map_or_default(format::service_name)
}

/// Returns a text of a lesson, with each placeholder replaced by the current value that it stands for.
pub fn prose_text(model: &Model, prose: &Prose) -> String {
    let source = fact_source(model);
    let mut text = String::new();
    for part in &prose.0 {
        match part {
            Part::Text(literal) => text.push_str(literal),
            Part::Fact(fact) => text.push_str(&fact.value(&source).to_string()),
        }
    }
    text
}
