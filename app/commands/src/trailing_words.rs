//! Refuses `--plan` or `--dry-run` at the end of the words that a command passes on to a program. Users of kubectl put
//! the option last, and the change would be made.

use wardroom_report::{Report, sanitize};

/// The last word, if it asks for a plan.
pub fn plan_option(words: &[String]) -> Option<&str> {
    let last = words.last()?;
    // kubectl has `--dry-run=client`.
    let name = last.split_once('=').map_or(last.as_str(), |(name, _)| name);
    ["--plan", "--dry-run"].contains(&name).then_some(last)
}

/// Checks words that no `--` precedes. The hint is `instead`.
pub fn check(words: &[String], instead: &str) -> Result<(), Report> {
    match plan_option(words) {
        Some(option) if words.iter().all(|word| word != "--") => Err(Report::usage(format!(
            "{} at the end would be passed to the program, and would not show a plan; nothing was changed",
            sanitize(option)
        ))
        .hint(instead)),
        _ => Ok(()),
    }
}
