//! Finds the row of an object that a change has created.

use wardroom_api::{CONFIG, ClusterView, SOURCE};
use wardroom_commands::output::{Created, CreatedKind};

/// Returns the key of the created object's row. `None` if the view does not contain the object yet.
pub fn row_key(created: &Created, view: &ClusterView) -> Option<String> {
    let name = &created.name;
    // Configs and sources are stored as secrets whose names have the prefix `CONFIG` or `SOURCE`.
    let key = match created.kind {
        CreatedKind::Secret => &view.secret_named(name)?.id,
        CreatedKind::Config => &view.secret_named(&format!("{CONFIG}{name}"))?.id,
        CreatedKind::Source => &view.sources.values().find(|source| source.name.strip_prefix(SOURCE) == Some(name))?.id,
        CreatedKind::Operator => &view.operators.values().find(|operator| operator.name == *name)?.id,
        CreatedKind::Team => &wardroom_view::access::teams(view).iter().find(|team| team.name == *name)?.name,
        CreatedKind::Stack => name,
        CreatedKind::Receiver => {
            let receivers = &view.monitoring.as_ref()?.receivers;
            &receivers.iter().find(|receiver| receiver.name == *name)?.name
        }
    };
    Some(key.clone())
}
