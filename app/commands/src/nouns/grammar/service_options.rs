//! Sorts the many options of `service create` and `service update` under headings in the help.

/// The headings and their options, in the order of the help. A name also stands for its `-add` and `-rm` forms.
#[rustfmt::skip] // related options share a line
const GROUPS: [(&str, &[&str]); 10] = [
    ("Secrets and configs", &["secret", "config", "take-over"]),
    ("What runs", &[
        "name", "executor", "image", "with-registry-auth", "no-resolve-image", "entrypoint", "args",
        "env", "env-file", "workdir", "init", "tty", "label", "container-label",
    ]),
    ("Reload (files services)", &["reload-pidfile", "reload-signal", "reload-unit", "restart-unit", "reload-cmd"]),
    ("Placement", &["mode", "replicas", "replicas-max-per-node", "constraint"]),
    ("Updates and rollbacks", &[
        "force", "update-parallelism", "update-delay", "update-failure-action", "update-monitor",
        "update-max-failure-ratio", "update-order",
        "rollback", "rollback-parallelism", "rollback-delay", "rollback-failure-action", "rollback-monitor",
        "rollback-max-failure-ratio", "rollback-order",
    ]),
    ("Restarts and health", &[
        "restart-condition", "restart-delay", "restart-max-attempts", "restart-window",
        "stop-signal", "stop-grace-period",
        "health-cmd", "health-interval", "health-timeout", "health-start-period", "health-start-interval",
        "health-retries", "no-healthcheck",
    ]),
    ("Network", &["publish", "network", "hostname", "host-add", "dns", "dns-option", "dns-search"]),
    ("Storage and logs", &["mount", "read-only", "log-driver", "log-opt"]),
    ("Resources and security", &[
        "limit-cpu", "limit-memory", "limit-pids", "reserve-memory", "cpu-shares", "oom-score-adj", "ulimit",
        "user", "group", "cap-add", "cap-drop", "sysctl",
    ]),
    ("Output", &["plan", "detach", "quiet"]),
];

/// Puts the options of the command under the headings of [`GROUPS`].
///
/// clap orders headings by their first argument. `mut_arg` moves an argument to the end, so visiting the options in the
/// order of the table also orders the headings. Positional arguments are not visited, and keep their order.
pub(super) fn with_headings(mut definition: clap::Command) -> clap::Command {
    for (heading, names) in GROUPS {
        for (position, name) in names.iter().enumerate() {
            for id in option_ids(&definition, name) {
                definition = definition.mut_arg(id, |option| option.help_heading(heading).display_order(position));
            }
        }
    }
    definition
}

/// Returns the ids of the command's options that a name in [`GROUPS`] stands for.
fn option_ids(definition: &clap::Command, name: &str) -> Vec<clap::Id> {
    let stem = without_edit_suffix(name);
    let options = definition.get_arguments().filter(|option| option.get_long().map(without_edit_suffix) == Some(stem));
    options.map(|option| option.get_id().clone()).collect()
}

fn without_edit_suffix(name: &str) -> &str {
    name.strip_suffix("-add").or(name.strip_suffix("-rm")).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nouns::grammar::parser;

    fn service_command(verb: &str) -> clap::Command {
        parser().find_subcommand("service").unwrap().find_subcommand(verb).unwrap().clone()
    }

    #[test]
    fn every_option_has_a_heading() {
        for verb in ["create", "update"] {
            let command = service_command(verb);
            for option in command.get_arguments().filter(|option| !option.is_positional() && !option.is_hide_set()) {
                assert!(option.get_help_heading().is_some(), "service {verb}: add {} to GROUPS", option.get_id());
            }
        }
    }

    #[test]
    fn every_name_in_the_table_is_an_option() {
        let commands = ["create", "update"].map(service_command);
        for name in GROUPS.into_iter().flat_map(|(_, names)| names) {
            assert!(commands.iter().any(|command| !option_ids(command, name).is_empty()), "{name}");
        }
    }

    #[test]
    fn the_headings_follow_the_table_and_begin_with_secrets() {
        for (verb, first_option) in [("create", "--secret "), ("update", "--secret-add ")] {
            let help = service_command(verb).render_help().to_string();
            let starts = GROUPS.map(|(heading, _)| help.find(&format!("\n{heading}:\n")).unwrap());
            assert!(starts.is_sorted(), "{help}");
            assert!(help[starts[0]..].starts_with(&format!("\nSecrets and configs:\n      {first_option}")), "{help}");
        }
    }

    #[test]
    fn positional_arguments_keep_their_order() {
        let command = service_command("create");
        let ids: Vec<&str> = command.get_positionals().map(|argument| argument.get_id().as_str()).collect();
        assert_eq!(ids, ["words", "command"]);
    }
}
