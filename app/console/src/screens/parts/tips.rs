//! Says what a newcomer can try: on each screen of a demo, and on a first cluster that is still empty.

use ratatui::layout::Rect;

use crate::keymap::{self, Context};
use crate::model::{Model, ScreenId};
use crate::screens::Canvas;
use crate::theme::Tone;
use crate::widgets::{Text, below, key, plain};

/// One line for the current screen of a demo.
pub fn of_demo(model: &Model) -> Option<&'static str> {
    let is_exploring = model.is_demo && model.lesson_state.is_none() && !model.read_only();
    // The tips name the default keys.
    let is_exploring = is_exploring && model.options.keys.is_empty();
    if !is_exploring || !matches!(keymap::context(model), Context::List(_)) || model.cluster.secret_count() == 0 {
        return None;
    }
    Some(match model.screen() {
        ScreenId::Cluster => "Try: press r, then y, to rotate. Z is slow motion; :learn starts lessons",
        ScreenId::Raft => "Try: press D, then y, to stop the leader. Z shows the election in slow motion",
        ScreenId::Keys => "Try: press tab, then move down to see what each theft would expose",
        ScreenId::People => "Try: n adds a person or a runner. F4 resets the demo",
        ScreenId::Backups => "Try: n creates a backup, and v verifies it",
        ScreenId::Secrets => "Try: press r, then y, to rotate the selected secret. ] shows more tabs",
        ScreenId::Secret(_) => "Try: b rolls back to an earlier value, and X shows who had this value",
        ScreenId::Configs => "Try: e edits the text, and the plan shows the difference",
        ScreenId::Environments => "Try: ! shows only the variables that are missing somewhere",
        ScreenId::Sources => "Try: t tests the source now",
        ScreenId::Services | ScreenId::Service(_) => "Try: press l on web; its tasks log each new secret version",
        ScreenId::Nodes => "Try: D disconnects a worker; then revoke one of its secrets",
        ScreenId::Checks => "Try: z mutes a finding, with a reason and an expiry date",
        ScreenId::Audit(_) => "Try: press / and type who=ben",
        _ => return None,
    })
}

pub const WHAT_IT_IS: &str = "wardroom stores secrets encrypted, delivers them to services and rotates them.";
pub const WELCOME_HEIGHT: u16 = 12;

pub fn welcome(canvas: &mut Canvas<'_>, area: Rect) {
    let inner = canvas.section(area, "Start here", Text::default(), false);
    let offers = [("T", "try the demo"), ("L", "take a lesson"), ("n", "create a secret")];
    canvas.lines(inner, offers.map(|(letter, offer)| key(letter) + plain(format!("  {offer}"))));
    let text = "This cluster runs inside the console. Quitting stops it; its secrets stay on disk, encrypted.";
    canvas.paragraph(below(inner, 4), text, Tone::Dim);
}
