//! Finds the row of an object that a change has created.

use wardroom_api::{CONFIG, ClusterView, SOURCE};
use wardroom_commands::output::{Created, CreatedKind};

/// The key of its row, once the console knows the object.
pub fn row_key(created: &Created, view: &ClusterView) -> Option<String> {
    let name = &created.name;
    let key = match created.kind {
        CreatedKind::Secret => &view.secret_named(name)?.id,
        CreatedKind::Config => &view.secret_named(&format!("{CONFIG}{name}"))?.id,
        CreatedKind::Source => &view.sources.values().find(|it| it.name.strip_prefix(SOURCE) == Some(name))?.id,
        CreatedKind::Operator => &view.operators.values().find(|it| it.name == *name)?.id,
        CreatedKind::Team => &wardroom_view::access::teams(view).iter().find(|it| it.name == *name)?.name,
        CreatedKind::Stack => name,
        CreatedKind::Receiver => &view.monitoring.as_ref()?.receivers.iter().find(|it| it.name == *name)?.name,
    };
    Some(key.clone())
}
