//! Lists every command with its help text, alias and console key. The command line takes its help texts and
//! aliases from this table, the console its palette and help screen. A test compares the table with the parser.

/// One command: a noun and a verb, as in Docker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command {
    /// Empty for commands without a noun (`demo`, `status`).
    pub noun: &'static str,
    pub verb: &'static str,
    /// The alias, or empty.
    pub alias: &'static str,
    /// One sentence that begins with a verb, without a full stop, in at most 72 characters.
    pub help: &'static str,
    /// The keys that open it in the console; empty if it has none, and is typed after `:`.
    pub key: &'static str,
    pub changes: Changes,
    pub review: Review,
    /// Whether it destroys something for good, so that the console asks for the object's name.
    pub destroys: bool,
}

/// How a command lets its change be checked first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Review {
    None,
    /// It has `--plan`.
    Plan,
    /// It has `--plan`, and may ask unless `--yes` is given.
    PlanAndPrompt,
}

/// Whether a command changes the cluster. With `--plan` no command does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    Never,
    Always,
    /// Only with this option.
    With(&'static str),
}

impl Command {
    /// `secret create`, or `status`.
    pub fn path(&self) -> String {
        format!("{} {}", self.noun, self.verb).trim().to_owned()
    }

    const fn alias(mut self, alias: &'static str) -> Self {
        self.alias = alias;
        self
    }

    const fn key(mut self, key: &'static str) -> Self {
        self.key = key;
        self
    }

    const fn changing(mut self) -> Self {
        self.changes = Changes::Always;
        self.review(Review::Plan)
    }

    const fn review(mut self, review: Review) -> Self {
        self.review = review;
        self
    }

    const fn asking(self) -> Self {
        self.review(Review::PlanAndPrompt)
    }

    const fn destroying(mut self) -> Self {
        self.destroys = true;
        self
    }

    const fn changing_with(mut self, option: &'static str) -> Self {
        self.changes = Changes::With(option);
        self.review(Review::Plan)
    }
}

/// The help of a noun, such as `secret`.
#[derive(Clone, Copy, Debug)]
pub struct NounHelp {
    pub noun: &'static str,
    pub about: &'static str,
    /// The page of the manual that explains it.
    pub page: &'static str,
}

pub const NOUNS: &[NounHelp] = &[
    NounHelp {
        noun: "swarm",
        about: "Manage the cluster: create, join, leave, lock and certificates",
        page: "cluster",
    },
    NounHelp { noun: "secret", about: "Manage secrets", page: "secrets" },
    NounHelp { noun: "rotation", about: "Manage rotations", page: "rotations" },
    NounHelp { noun: "config", about: "Manage configs", page: "services" },
    NounHelp { noun: "env", about: "Manage environments of secrets from .env files", page: "programs" },
    NounHelp {
        noun: "source",
        about: "Manage secret sources: Vault, AWS, Azure, databases, CAs, programs",
        page: "sources",
    },
    NounHelp { noun: "service", about: "Manage services", page: "services" },
    NounHelp { noun: "stack", about: "Manage stacks from compose files", page: "stacks" },
    NounHelp { noun: "node", about: "Manage nodes", page: "cluster" },
    NounHelp { noun: "operator", about: "Manage the people and programs that have access", page: "cluster" },
    NounHelp { noun: "team", about: "Manage teams, which keep secrets and services apart", page: "teams" },
    NounHelp { noun: "context", about: "Manage contexts", page: "cluster" },
    NounHelp { noun: "backup", about: "Create, schedule, verify and restore backups", page: "backups" },
    NounHelp { noun: "raft", about: "Show the Raft status of the managers", page: "cluster" },
    NounHelp { noun: "audit", about: "List, verify and forward audit records", page: "security" },
    NounHelp { noun: "alert", about: "Manage alerts: their receivers, settings and mutes", page: "monitoring" },
];

const fn command(noun: &'static str, verb: &'static str, help: &'static str) -> Command {
    Command { noun, verb, alias: "", help, key: "", changes: Changes::Never, review: Review::None, destroys: false }
}

/// Every command, in the order of the help: noun, verb, help text, then key, alias and whether it changes
/// the cluster.
#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("", "demo", "Start a temporary cluster with sample secrets and services"),
    command("", "learn", "Learn with lessons on a temporary cluster"),
    command("demo", "fault", "Cause or end a fault in a node of a running demo").changing(),
    command("", "daemon", "Run the manager or worker of this machine"),
    command("", "status", "Show the state of the cluster and what needs attention").key("1"),
    command("", "doctor", "Check this machine: secret files, managers, clock, ports and disk"),
    command("", "metrics", "Print or serve metrics for Prometheus"),
    command("", "version", "Show the client and manager versions"),
    command("", "info", "Show the connected manager and the size of its cluster"),
    command("", "why", "Explain why a service can or cannot read a secret").key("5 w"),

    command("", "settings", "Show the console's settings and where each is set"),
    command("", "help", "Show help for a command, or a page of the manual").key("?"),
    command("", "run", "Run a program or container with secrets").changing().review(Review::None),
    command("", "build", "Build an image with secrets and check its layers for leaks").changing().review(Review::None),
    command("", "render", "Render templates with secrets into files in memory").changing().review(Review::None),
    command("", "scan", "Scan files, git history and images for leaked secret values"),

    command("swarm", "init", "Create a cluster with this machine as its first manager").changing().review(Review::None),
    command("swarm", "join", "Join this machine to a cluster").changing().review(Review::None),
    command("swarm", "join-token", "Show or rotate a join token").key("6 6 enter").changing_with("rotate"),
    command("swarm", "leave", "Leave the cluster and erase the state and secrets of this machine").changing(),
    command("swarm", "update", "Update the settings of the cluster").key("3 .").changing().asking(),
    command("swarm", "unlock", "Unlock the managers on this machine").changing().review(Review::None),
    command("swarm", "unlock-key", "Show or rotate the unlock key").key("3 r").changing_with("rotate").asking(),
    command("swarm", "lock", "Lock the managers on this machine").key("3 .").changing().asking().destroying(),
    command("swarm", "dek", "Show or rotate the keys that encrypt the managers' disks")
        .key("3 .").changing_with("rotate").asking(),
    command("swarm", "ca", "Show or rotate the root certificate").key("3 .").changing_with("rotate").asking(),
    command("swarm", "step-down", "Hand leadership over to another manager").key("2 .").changing(),
    command("swarm", "info", "Show the role and state of this machine in its cluster"),

    command("secret", "create", "Create a secret from a file, standard input or a source").key("4 n").changing(),
    command("secret", "ls", "List secrets").alias("list").key("4"),
    command("secret", "inspect", "Show details of secrets, without their values").key("4 enter"),
    command("secret", "update", "Update the labels and policy of a secret").key("4 e").changing(),
    command("secret", "rm", "Remove secrets that no service uses")
        .key("4 .").alias("remove").changing().asking().destroying(),
    command("secret", "rotate", "Give a secret a new value").key("4 r").changing().asking(),
    command("secret", "rollback", "Make a kept value of a secret current again").key("4 b").changing().asking(),
    command("secret", "revoke", "Revoke a secret and erase it from all workers")
        .key("4 x").changing().asking().destroying(),
    command("secret", "versions", "List the versions of a secret").key("4 enter"),
    command("secret", "holders", "List the tasks that hold a secret in memory").key("4 enter"),
    command("secret", "access", "List the people and runners who can read a secret").key("4 ."),
    command("secret", "exposure", "Show who had a leaked value, and the steps that close the leak").key("4 ."),
    command("secret", "prune", "Delete old versions that no task uses").key("4 .").changing().asking().destroying(),
    command("secret", "write-off", "Stop reporting copies that nobody can erase")
        .key("4 .").changing().asking().destroying(),

    command("rotation", "ls", "List rotations and their progress").key("8").alias("list"),
    command("rotation", "inspect", "Show details of rotations").key("8 enter"),
    command("rotation", "pause", "Pause rotations").key("8 p").changing(),
    command("rotation", "resume", "Resume rotations").key("8 p").changing(),
    command("rotation", "cancel", "Cancel a rotation and return to the previous version").key("8 x").changing(),

    command("config", "create", "Create a config from a file or standard input").key("4 4 n").changing(),
    command("config", "ls", "List configs").key("4 4").alias("list"),
    command("config", "inspect", "Show configs with their data").key("4 4 d"),
    command("config", "rotate", "Give a config new data").key("4 4 e").changing().asking(),
    command("config", "rollback", "Make kept data of a config current again").key("4 4 b").changing().asking(),
    command("config", "rm", "Remove configs that no service uses").key("4 4 x").alias("remove").changing().destroying(),

    command("env", "check", "Check .env files against a template"),
    command("env", "import", "Create secrets from a .env file").key(":environments i").changing().asking(),
    command("env", "ls", "List environments and their variables").key(":environments").alias("list"),

    command("source", "add", "Add a source, with the login found on this machine").key(":sources n").changing(),
    command("source", "ls", "List sources and the secrets that follow them").key(":sources").alias("list"),
    command("source", "test", "Test the login to a source, or read a value and show its size").key(":sources t"),
    command("source", "import", "Create a secret for each value below a path in a source")
        .key(":sources i").changing().asking(),
    command("source", "ca", "Print the CA certificate of a source"),
    command("source", "rm", "Remove sources that no secret follows")
        .key(":sources x").alias("remove").changing().destroying(),

    command("service", "create", "Create a service and grant it secrets").key("5 n").changing(),
    command("service", "ls", "List services").alias("list").key("5"),
    command("service", "ps", "List the tasks of services").key("5 enter"),
    command("service", "inspect", "Show details of services").key("5 enter"),
    command("service", "update", "Update a service").key("5 a").changing(),
    command("service", "rollback", "Roll a service back to its previous configuration").key("5 b").changing(),
    command("service", "scale", "Set the number of replicas of services").key("5 s").changing(),
    command("service", "logs", "Show the logs of a service or task").key("5 l"),
    command("service", "rm", "Remove services and erase their secret files")
        .alias("remove").key("5 x").changing().destroying(),

    command("stack", "deploy", "Deploy or update a stack from compose files").key("5 5 n").alias("up").changing(),
    command("stack", "config", "Print the merged compose files, without secret values"),
    command("stack", "ls", "List stacks").key("5 5").alias("list"),
    command("stack", "services", "List the services of a stack").key("5 5 enter"),
    command("stack", "ps", "List the tasks of a stack"),
    command("stack", "rm", "Remove stacks with their services and secrets")
        .key("5 5 x").alias("remove").changing().asking().destroying(),

    command("node", "ls", "List nodes").alias("list").key("6"),
    command("node", "inspect", "Show details of nodes").key("6 enter"),
    command("node", "ps", "List the tasks of nodes (default: the connected node)").key("6 enter"),
    command("node", "update", "Update the availability, labels or role of a node").key("6 .").changing().asking(),
    command("node", "promote", "Promote workers to managers").key("6 .").changing().asking(),
    command("node", "demote", "Demote managers to workers").key("6 .").changing().asking(),
    command("node", "rm", "Remove nodes that are down; they must join again to return")
        .alias("remove").key("6 x").changing().asking().destroying(),

    command("operator", "add", "Give a role to a person or program").key("3 3 n").changing(),
    command("operator", "ls", "List operators and their certificates").key("3 3").alias("list"),
    command("operator", "inspect", "Show an operator, and the secrets that it can read").key("3 3"),
    command("operator", "update", "Change the team of an operator, or the role of a Unix user").key("3 3 e").changing(),
    command("operator", "renew", "Replace a certificate or token, and reject the old one")
        .key("3 3 r").changing().asking(),
    command("operator", "rm", "Remove operators and reject their certificates")
        .key("3 3 x").alias("remove").changing().asking().destroying(),
    command("operator", "exposure", "List or rotate the values that a removed operator could read")
        .changing_with("rotate").asking(),

    command("team", "create", "Create a team from the patterns of its names").key("3 3 3 n").changing(),
    command("team", "ls", "List teams with their patterns, members and nodes").key("3 3 3").alias("list"),
    command("team", "update", "Add or remove patterns of a team").key("3 3 3 e").changing(),
    command("team", "rm", "Remove teams without members").key("3 3 3 x").alias("remove").changing().destroying(),

    command("context", "create", "Create a context for a cluster"),
    command("context", "import", "Import secrets and grants from a Docker Swarm").changing(),
    command("context", "use", "Set the current context"),
    command("context", "ls", "List contexts").alias("list"),
    command("context", "rm", "Remove contexts and their certificates")
        .alias("remove").review(Review::Plan).destroying(),

    command("backup", "create", "Back up the cluster to an encrypted file").key(":backups n").review(Review::Plan),
    command("backup", "schedule", "Let the leader write backups at an interval").key(":backups e").changing(),
    command("backup", "ls", "List the backups that are on record").key(":backups").alias("list"),
    command("backup", "verify", "Verify a backup and show what it contains")
        .key(":backups v").changing_with("record").review(Review::None),
    command("backup", "export", "Write the current values of a backup as plain files").key(":backups .").asking(),
    command("backup", "restore", "Restore a backup as a new cluster on this machine").changing().review(Review::None),

    command("raft", "status", "Show the Raft state of every manager").key("2"),

    command("audit", "ls", "List audit records and verify their hash chain").alias("list").key("7"),
    command("audit", "verify", "Verify the hash chain of the audit records").key("7"),
    command("audit", "forward", "Forward audit records to a file, syslog or webhook"),

    command("alert", "add", "Add a receiver: a webhook, Slack, Alertmanager or a hook").key(":alerts n").changing(),
    command("alert", "ls", "List receivers, settings and mutes").key(":alerts").alias("list"),
    command("alert", "test", "Send a test message, and show the result").key(":alerts t"),
    command("alert", "rm", "Remove receivers").key(":alerts x").alias("remove").changing().destroying(),
    command("alert", "mute", "Mute a finding, with a reason and an end").key(":checks z").changing(),
    command("alert", "unmute", "End the mute of a finding").key(":checks z").changing(),
    command("alert", "update", "Set the delay, and the hours and networks of people").key(":alerts .").changing(),
];

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::collections::BTreeSet;

    use super::*;
    use crate::arguments;

    /// The paths of all commands that the parser knows.
    fn parsed_paths() -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        for noun in arguments::parser().get_subcommands() {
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
        let parser = arguments::parser();
        for command in COMMANDS.iter().filter(|command| !command.noun.is_empty()) {
            let verb = parser.find_subcommand(command.noun).unwrap().find_subcommand(command.verb).unwrap();
            assert_eq!(verb.get_about().unwrap().to_string(), command.help);
            let aliases: Vec<&str> = verb.get_visible_aliases().collect();
            assert_eq!(aliases.first().copied().unwrap_or(""), command.alias);
        }
    }
}
