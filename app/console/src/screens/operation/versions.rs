//! Draws the versions of a secret before and after a rotation: a key for a stored value, and a dot for each file.

use wardroom_view::format::count;

use super::plan::HEADING;
use crate::operations::VersionChange;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, heading, plain, strong, styled};

/// Of more files, only the number is shown.
const DOTS_MAX: usize = 8;

/// One line for now and one for afterwards. Nothing if they do not fit.
pub fn lines(change: &VersionChange, width: usize) -> Vec<Text> {
    let old = format!("v{}", change.old);
    let now = plain(format!("{} ", symbol::KEY)) + strong(&old) + files(change.files, symbol::GOOD, Tone::Plain);
    let new = accent(format!("    {} ", symbol::KEY)) + strong(format!("v{}", change.new));
    let delivered = files(change.files - change.unreachable_files, symbol::GOOD, Tone::Accent);
    let afterwards = old_afterwards(change, &old) + new + delivered;
    let lines = vec![heading("NOW").padded(HEADING) + now, heading("AFTERWARDS").padded(HEADING) + afterwards];
    if lines.iter().all(|line| line.width() <= width) { lines } else { Vec::new() }
}

fn old_afterwards(change: &VersionChange, names: &str) -> Text {
    // A rotation destroys the old version only once every task has the new one.
    let stored = if change.destroys_old && change.unreachable_files == 0 {
        bad(format!("{} {names} destroyed", symbol::DESTROYED_KEY))
    } else {
        plain(format!("{} ", symbol::KEY)) + strong(names) + dim(" kept")
    };
    match change.unreachable_files {
        0 => stored,
        left => stored + files(left, symbol::BAD, Tone::Bad) + dim(" left"),
    }
}

fn files(number: usize, symbol: &str, tone: Tone) -> Text {
    match number {
        0 => dim("  no file"),
        1..=DOTS_MAX => styled(format!("  {} ", symbol.repeat(number)), tone) + dim(count(number, "file")),
        _ => styled(format!("  {symbol} "), tone) + dim(count(number, "file")),
    }
}
