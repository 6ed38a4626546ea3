//! Lays out the first page of the help, which lists the commands in groups. clap supports only a single list.

use std::fmt::Write;

/// The title and the commands of each group. A test checks that each command is in exactly one group.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Getting started", &["demo", "learn", "help"]),
    ("Secrets", &["secret", "rotation", "config", "env", "source", "scan"]),
    ("Programs and services", &["service", "stack", "run", "render", "build"]),
    ("Monitoring", &["status", "why", "audit", "alert", "metrics"]),
    ("Cluster", &["daemon", "swarm", "node", "raft", "backup", "doctor", "info"]),
    ("Access", &["operator", "team", "context"]),
    ("Other", &["settings", "version"]),
];

/// Gives the parser a help template that lists the commands under the titles of [`GROUPS`].
pub(super) fn with_grouped_commands(parser: clap::Command) -> clap::Command {
    // In a format string, `{heading}` turns the style on and `{heading:#}` turns it off.
    let heading = parser.get_styles().get_header();
    let literal = parser.get_styles().get_literal();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        let _ = writeln!(template, "\n{heading}{title}:{heading:#}");
        for name in names {
            let about = parser.find_subcommand(name).and_then(clap::Command::get_about);
            let _ = writeln!(template, "  {literal}{name:<10}{literal:#}{}", about.cloned().unwrap_or_default());
        }
    }
    let _ = write!(template, "\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    parser.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_has_each_command_once_and_fits_a_terminal() {
        let mut parser = crate::nouns::grammar::parser().term_width(80);
        let shown = parser.get_subcommands().filter(|command| !command.is_hide_set());
        let mut known: Vec<String> = shown.map(|command| command.get_name().to_owned()).collect();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        known.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, known);
        let help = parser.render_help().to_string();
        assert!(help.contains("\nSecrets:\n  secret    Manage secrets\n"), "{help}");
        let too_long: Vec<&str> = help.lines().filter(|line| line.len() > 80).collect();
        assert_eq!(too_long, Vec::<&str>::new());
    }
}
