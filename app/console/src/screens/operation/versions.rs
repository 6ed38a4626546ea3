//! Draws the versions of a secret before and after a change: a key for a stored value, and a dot for each file.

use wardroom_view::format::count;
use wardroom_view::secrets::version_names;

use super::plan::HEADING;
use crate::operations::VersionChange;
use crate::theme::{Tone, sign};
use crate::widgets::{Text, accent, bad, dim, heading, plain, strong, toned};

/// Of more files, only the number is shown.
const DOTS_MAX: usize = 8;

/// One line for now and one for afterwards, with the old versions below each other. Nothing if they do not fit.
pub fn lines(change: &VersionChange, width: usize) -> Vec<Text> {
    let old = version_names(change.old.iter().copied());
    let now = plain(format!("{} ", sign::KEY)) + strong(&old) + files(change.files, sign::GOOD, Tone::Plain);
    let mut afterwards = old_afterwards(change, &old);
    if let Some(new) = change.new {
        let delivered = files(change.files - change.unreachable_files, sign::GOOD, Tone::Accent);
        afterwards = afterwards + "    ".into() + accent(format!("{} ", sign::KEY)) + strong(format!("v{new}"));
        afterwards = afterwards + delivered;
    }
    let lines = vec![heading("NOW").padded(HEADING) + now, heading("AFTERWARDS").padded(HEADING) + afterwards];
    if lines.iter().all(|line| line.width() <= width) { lines } else { Vec::new() }
}

fn old_afterwards(change: &VersionChange, names: &str) -> Text {
    // A rotation destroys the old version only once every task has the new one.
    let waits = change.new.is_some() && change.unreachable_files > 0;
    let stored = if change.destroys_old && !waits {
        bad(format!("{} {names} destroyed", sign::DESTROYED_KEY))
    } else {
        plain(format!("{} ", sign::KEY)) + strong(names) + dim(" kept")
    };
    match change.unreachable_files {
        0 => stored,
        left => stored + files(left, sign::BAD, Tone::Bad) + dim(" left"),
    }
}

fn files(number: usize, symbol: &str, tone: Tone) -> Text {
    match number {
        0 => dim("  no file"),
        1..=DOTS_MAX => toned(format!("  {} ", symbol.repeat(number)), tone) + dim(count(number, "file")),
        _ => toned(format!("  {symbol} "), tone) + dim(count(number, "file")),
    }
}
