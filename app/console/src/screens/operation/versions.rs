//! Lays out the versions of a secret before and after a rotation, with a key symbol for each stored value and a dot for
//! each file.

use wardroom_view::format::count;

use super::plan::HEADING_WIDTH;
use crate::operations::VersionChange;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, heading, plain, strong, styled};

/// The plan shows one dot for each file of a version. With more files than this, it shows a single dot and their
/// number.
const MAX_DOTS: usize = 8;

/// Returns two lines that show a secret's versions and files, one for before the rotation and one for after it. The
/// result is empty if they do not fit into `width`.
pub fn lines(change: &VersionChange, width: usize) -> Vec<Text> {
    let old_name = format!("v{}", change.old);
    let before =
        plain(format!("{} ", symbol::KEY)) + strong(&old_name) + files(change.files, symbol::GOOD, Tone::Plain);

    let new_version = accent(format!("    {} ", symbol::KEY)) + strong(format!("v{}", change.new));
    let new_files = files(change.files - change.unreachable_files, symbol::GOOD, Tone::Accent);
    let after = old_version_afterwards(change, &old_name) + new_version + new_files;

    let lines =
        vec![heading("NOW").padded(HEADING_WIDTH) + before, heading("AFTERWARDS").padded(HEADING_WIDTH) + after];
    if lines.iter().all(|line| line.width() <= width) { lines } else { Vec::new() }
}

/// Says whether the old version is destroyed or kept, and how many of its files remain on unreachable workers.
fn old_version_afterwards(change: &VersionChange, name: &str) -> Text {
    // A rotation destroys the old version only once every task has the new one. That cannot happen while some of those
    // tasks are on unreachable workers.
    let state = if change.destroys_old && change.unreachable_files == 0 {
        bad(format!("{} {name} destroyed", symbol::DESTROYED_KEY))
    } else {
        plain(format!("{} ", symbol::KEY)) + strong(name) + dim(" kept")
    };
    match change.unreachable_files {
        0 => state,
        file_count => state + files(file_count, symbol::BAD, Tone::Bad) + dim(" left"),
    }
}

/// A symbol for each file, followed by their number.
fn files(file_count: usize, symbol: &str, tone: Tone) -> Text {
    match file_count {
        0 => dim("  no file"),
        1..=MAX_DOTS => styled(format!("  {} ", symbol.repeat(file_count)), tone) + dim(count(file_count, "file")),
        _ => styled(format!("  {symbol} "), tone) + dim(count(file_count, "file")),
    }
}
