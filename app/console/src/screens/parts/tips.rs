//! Suggests what a newcomer can try, on each screen of a demo.

use crate::keymap::{self, Context};
use crate::model::{ListId, Model, ScreenId};

/// A one-line tip for the current screen of a demo. `None` if the user could not follow the tip at the moment.
pub fn demo_tip(model: &Model) -> Option<&'static str> {
    const HOUR_MS: i64 = 3_600_000;

    // A new demo sets its clock back while it creates its history.
    let is_in_the_past = model.cluster.leader().is_some_and(|leader| leader.at_ms < model.started_ms - HOUR_MS);
    if model.is_demo && model.options.hosts_cluster && is_in_the_past {
        return Some("The demo is replaying a month of sample history. Wait a moment");
    }
    let is_exploring_demo = model.is_demo && model.lesson_state.is_none() && !model.is_read_only();
    // The tips name the default keys, so they may be wrong if the user has configured others.
    let has_default_keys = model.options.keys.is_empty();
    let is_in_list = matches!(keymap::current_context(model), Context::List(_));
    if !is_exploring_demo || !has_default_keys || !is_in_list || model.cluster.secret_count() == 0 {
        return None;
    }
    Some(match model.screen() {
        ScreenId::Cluster => "Try: r rotates the secret. Z is slow motion; :learn starts lessons",
        ScreenId::Raft => "Try: press D, then y, to stop the leader. Z slows down the election",
        ScreenId::Keys => "Try: press tab, then move down to see what each theft would expose",
        ScreenId::People => "Try: n adds a person or a runner. F4 resets the demo",
        ScreenId::Backups => "Try: n creates a backup, and v verifies it",
        ScreenId::Secrets => "Try: select a secret, and press r to rotate it. ] shows more tabs",
        ScreenId::Secret(_) => "Try: X shows who had this value, and h shows its history",
        ScreenId::Configs if model.secrets.has_configs() => "Try: e edits the text, and the plan shows the difference",
        ScreenId::Environments => "Try: ! shows only the variables that are missing somewhere",
        ScreenId::Sources if model.selected(ListId::Sources).is_some() => "Try: t tests the source now",
        ScreenId::Services | ScreenId::Service(_) => "Try: l shows the logs of a service, and a its secrets",
        ScreenId::Nodes => "Try: D disconnects a worker; then revoke one of its secrets",
        ScreenId::Checks => "Try: z mutes a finding, with a reason and an expiry date",
        ScreenId::Audit(_) => "Try: press / and type who=ben",
        _ => return None,
    })
}
