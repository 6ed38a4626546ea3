//! Finds wardroom's options among the words that a command passes on to a program. Users of kubectl put `--plan` or
//! `--dry-run` last, and the change would be made.

use wardroom_report::{Report, sanitize};

/// The last word, if it asks for a plan.
pub fn plan_option(words: &[String]) -> Option<&str> {
    let last = words.last()?;
    // kubectl has `--dry-run=client`.
    let name = last.split_once('=').map_or(last.as_str(), |(name, _)| name);
    ["--plan", "--dry-run"].contains(&name).then_some(last)
}

/// For `service create web --secret db`. It is no error, because a program may have the same option.
pub fn misplaced_option(words: &[String]) -> Option<String> {
    let [image, option, ..] = words else { return None };
    let option = option.split('=').next()?;
    if !["--name", "--secret", "--replicas"].contains(&option) {
        return None;
    }
    Some(format!(
        "{option} comes after the image {}, so the program gets it; put wardroom's options before the image, and name \
         the service with --name",
        sanitize(image)
    ))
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
