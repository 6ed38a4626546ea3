//! Detects wardroom's own options among the arguments that a command passes on to a program.
//!
//! Users of kubectl are used to putting `--plan` or `--dry-run` last. In that position, the option would go to the
//! program, and wardroom would really make the change.

use wardroom_report::{Report, sanitize};

/// Returns the last argument if it is `--plan` or `--dry-run`.
pub fn plan_option(args: &[String]) -> Option<&str> {
    let last = args.last()?;
    // The option may have a value, as in kubectl's `--dry-run=client`.
    let name = last.split('=').next()?;
    ["--plan", "--dry-run"].contains(&name).then_some(last)
}

/// Returns a warning if one of wardroom's options directly follows the image, as in `service create web --secret db`.
/// This is not an error, because the program may have an option of the same name.
pub fn misplaced_option_warning(args: &[String]) -> Option<String> {
    let [image, option, ..] = args else { return None };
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

/// Fails with `hint` if the program's arguments end in `--plan` or `--dry-run`, unless they also contain `--`.
///
/// A `--` shows that the user wants to pass the option to the program. clap removes a `--` that comes before all of the
/// program's arguments, so it isn't in `args`. The caller must skip this check in that case.
pub fn check(args: &[String], hint: &str) -> Result<(), Report> {
    let Some(option) = plan_option(args) else { return Ok(()) };
    if args.iter().any(|arg| arg == "--") {
        return Ok(());
    }
    Err(Report::usage(format!(
        "{} at the end would be passed to the program, and would not show a plan; nothing was changed",
        sanitize(option)
    ))
    .hint(hint))
}
