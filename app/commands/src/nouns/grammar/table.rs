//! Collects the descriptions of all commands into one table. The table supplies the help texts and aliases for the
//! command line parser, and also fills the console's command palette and help.

use std::sync::LazyLock;

use crate::command::{Command, NounHelp, Review, command};
use crate::nouns::{
    alert, audit, backup, config, context, env, node, operator, rotation, secret, service, source, stack, status, swarm,
};

/// Every command, in the order of the help.
pub static COMMANDS: LazyLock<Vec<Command>> = LazyLock::new(|| {
    [
        WITHOUT_NOUN,
        swarm::COMMANDS,
        secret::COMMANDS,
        rotation::COMMANDS,
        config::COMMANDS,
        env::COMMANDS,
        source::COMMANDS,
        service::COMMANDS,
        stack::COMMANDS,
        node::COMMANDS,
        operator::COMMANDS,
        operator::teams::COMMANDS,
        context::COMMANDS,
        backup::COMMANDS,
        status::RAFT_COMMANDS,
        audit::COMMANDS,
        alert::COMMANDS,
    ]
    .concat()
});

#[rustfmt::skip] // one row per line is easier to read
const WITHOUT_NOUN: &[Command] = &[
    command("", "demo", "Start a temporary cluster with sample secrets and services"),
    command("", "learn", "Take interactive lessons on a temporary cluster"),
    command("demo", "fault", "Inject or clear a node fault in a running demo").changing(),
    command("demo", "slow", "Turn slow motion on or off in a running demo").key("Z").changing(),
    command("", "daemon", "Run the wardroom server on this machine, as a manager or a worker"),
    command("", "status", "Show the state of the cluster and what needs attention").key("1"),
    command("", "doctor", "Check this machine's secret files, managers, clock, ports and disk"),
    command("", "metrics", "Print or serve metrics for Prometheus"),
    command("", "version", "Show the client and manager versions"),
    command("", "info", "Show which manager you are connected to, and the cluster size"),
    command("", "why", "Explain why a service can or cannot read a secret").key("5 w"),
    command("", "settings", "Show the console settings and where they come from"),
    command("", "help", "Show help for a command, or a manual page").key("?"),
    command("", "run", "Run a program or container with secrets").changing().review(Review::None),
    command("", "build", "Build an image with secrets and check its layers for leaks").changing().review(Review::None),
    command("", "render", "Render templates with secret values to in-memory files").changing().review(Review::None),
    command("", "scan", "Scan files, git history and images for leaked secret values"),
];

pub const NOUNS: &[NounHelp] = &[
    NounHelp {
        noun: "swarm",
        about: "Create, join or lock wardroom's own cluster (not a Docker Swarm)",
        page: "cluster",
    },
    NounHelp { noun: "secret", about: "Store, rotate and revoke secrets, and see who has them", page: "secrets" },
    NounHelp { noun: "rotation", about: "Follow and control the rollout of a secret's new value", page: "rotations" },
    NounHelp {
        noun: "config",
        about: "Manage configuration files that services receive like secrets",
        page: "services",
    },
    NounHelp { noun: "env", about: "Import and check .env files, and list environments", page: "programs" },
    NounHelp {
        noun: "source",
        about: "Get values from Vault, AWS, Azure, databases, CAs or programs",
        page: "sources",
    },
    NounHelp {
        noun: "service",
        about: "Keep containers, processes or secret files on the cluster's nodes",
        page: "services",
    },
    NounHelp { noun: "stack", about: "Deploy and manage groups of services from compose files", page: "stacks" },
    NounHelp { noun: "node", about: "Manage the machines in the cluster", page: "cluster" },
    NounHelp { noun: "operator", about: "Manage the people and programs that can access the cluster", page: "teams" },
    NounHelp { noun: "team", about: "Manage teams, which isolate secrets and services", page: "teams" },
    NounHelp { noun: "context", about: "Save connections to clusters, and switch between them", page: "scripting" },
    NounHelp { noun: "backup", about: "Create, schedule, verify and restore backups", page: "backups" },
    NounHelp { noun: "raft", about: "Show the Raft status of the managers", page: "cluster" },
    NounHelp { noun: "audit", about: "List, verify and forward the records of who did what", page: "monitoring" },
    NounHelp {
        noun: "alert",
        about: "Send alerts about problems to Slack, Alertmanager or a webhook",
        page: "monitoring",
    },
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The paths of all commands that the parser knows.
    fn parsed_paths() -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        for noun in crate::nouns::grammar::parser().get_subcommands() {
            let leaves: Vec<String> =
                noun.get_subcommands().map(|verb| format!("{} {}", noun.get_name(), verb.get_name())).collect();
            // `demo` runs with or without a further word.
            if !noun.is_subcommand_required_set() {
                paths.insert(noun.get_name().to_owned());
            }
            paths.extend(leaves);
        }
        paths
    }

    #[test]
    fn the_table_lists_exactly_the_parsed_commands() {
        let table: BTreeSet<String> = COMMANDS.iter().map(Command::path).collect();
        assert_eq!(table.len(), COMMANDS.len(), "the table lists a path twice");
        assert_eq!(table, parsed_paths());
    }

    #[test]
    fn the_parser_uses_the_help_texts_and_aliases_of_the_table() {
        let parser = crate::nouns::grammar::parser();
        for command in COMMANDS.iter().filter(|command| !command.noun.is_empty()) {
            let verb = parser.find_subcommand(command.noun).unwrap().find_subcommand(command.verb).unwrap();
            assert_eq!(verb.get_about().unwrap().to_string(), command.help);
            let aliases: Vec<&str> = verb.get_visible_aliases().collect();
            assert_eq!(aliases.first().copied().unwrap_or(""), command.alias);
        }
    }
}
