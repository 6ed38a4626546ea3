//! Lists what people type out of habit from docker, kubectl and vault, and what it means in wardroom.
//!
//! A habit works only if it has exactly the same meaning here. Any other habit gets advice. wardroom's own commands and
//! options always take precedence, and the parser does not know this table, so help and completion do not show it.

use Meaning::{Advice, Because, Format, Json, Plan, Same, See, Yes};
use Place::{AnyNoun, Anywhere, In, Start, Verb};

pub(super) struct Habit {
    pub(super) place: Place,
    /// The spellings, separated by `|`. An option starts with a dash, and a command may have two words.
    pub(super) typed: &'static str,
    pub(super) meaning: Meaning,
}

/// The part of a command line that comes before the habit.
#[derive(Clone, Copy)]
pub(super) enum Place {
    /// Only `wardroom`.
    Start,
    AnyNoun,
    /// One of these nouns or commands. An empty text is the same as `Start`.
    In(&'static [&'static str]),
    /// A command of any noun that has one of these verbs.
    Verb(&'static [&'static str]),
    Anywhere,
}

#[derive(Clone, Copy)]
pub(super) enum Meaning {
    /// Works as this command or option. The row is skipped for a noun that does not have the command.
    Same(&'static str),
    /// Works as `--format json`.
    Json,
    /// Works as `--format`, if the value is the name of one of wardroom's formats.
    Format,
    /// Works as `--plan`, and is refused if the command has no plan.
    Plan,
    /// Works as `--yes`, and is ignored if the command never asks.
    Yes,
    /// Points to these verbs of the same noun, or to these commands. The row is skipped if none of them exists.
    See(&'static [&'static str]),
    /// Is refused with this next step.
    Advice(&'static str),
    /// Is refused with this reason and this next step.
    Because(&'static str, &'static str),
}

const READ_VALUE: Meaning = Because(
    "wardroom does not print secret values",
    "use `wardroom secret inspect NAME` to show the details of a secret, or `wardroom run --secret NAME -- PROGRAM` to \
     give its value to a program",
);
const WRITE_VALUE: Meaning = Advice(
    "use `wardroom secret create NAME -` for a new secret, or `wardroom secret rotate NAME -` for a new value; both \
     read the value from standard input, never from an argument",
);
pub(super) const VALUE_FROM_INPUT: &str =
    "pipe the value into `wardroom secret create NAME -` or `wardroom secret rotate NAME -`, or replace - with a file";
const LITERAL_VALUE: Meaning = Because("other users of this machine can read command line arguments", VALUE_FROM_INPUT);
const LOGIN: Meaning = Because(
    "operators authenticate with a certificate",
    "ask an admin to run `wardroom operator add NAME --role viewer`, then save the bundle that it prints with \
     `wardroom context create NAME --host HOST --bundle FILE`",
);
const COMPLETION: Meaning = Advice(
    "to enable completion, run `source <(WARDROOM_COMPLETE=bash wardroom)`; in zsh, replace bash with zsh; in \
     fish, run `WARDROOM_COMPLETE=fish wardroom | source`",
);
const NAMESPACES: Meaning = Because(
    "wardroom has no namespaces",
    "use --context to select a cluster; within a cluster, teams separate secrets (see `wardroom help teams`)",
);
const TASKS: Meaning = See(&["service ls", "service ps", "node ps"]);
const CONTEXTS: Meaning = See(&["context ls", "context use", "context create"]);
/// The commands to which people try to pass a secret value as an argument.
pub(super) const WITH_VALUE: Place = In(&["secret create", "secret rotate", "secret update"]);
const WITH_FILE: Place = In(&["secret create", "secret rotate", "config create", "config rotate", "env import"]);

const fn habit(place: Place, typed: &'static str, meaning: Meaning) -> Habit {
    Habit { place, typed, meaning }
}

/// The first row that applies is used.
#[rustfmt::skip] // one row per line is easier to read
pub(super) const HABITS: &[Habit] = &[
    // Commands of Docker and Compose.
    habit(Start, "logs", Same("service logs")),
    habit(Start, "ps|top|stats|container|containers|task|tasks|pod|pods|po", TASKS),
    habit(Start, "exec|attach|shell", See(&["run", "service logs"])),
    habit(Start, "start|stop", See(&["service scale", "daemon"])),
    habit(Start, "compose down|down", See(&["stack rm"])),
    habit(Start, "compose ps", See(&["stack ps"])),
    habit(Start, "compose ls", See(&["stack ls"])),
    habit(Start, "compose logs", See(&["service logs"])),
    habit(Start, "compose config", See(&["stack config"])),
    habit(Start, "compose|up|apply", Advice("use `wardroom stack deploy -c FILE NAME` to deploy a compose file as a \
        stack; for plain Compose, see `wardroom help recipes`")),
    habit(Start, "events", See(&["audit ls"])),
    habit(Start, "system|cluster|cluster-info|health", See(&["status", "info"])),
    habit(Start, "login|signin|auth|token", LOGIN),
    habit(Start, "logout", See(&["context rm"])),
    habit(Start, "completion|completions|autocomplete|-autocomplete-install", COMPLETION),
    // Commands of kubectl.
    habit(Start, "svc", Same("service")),
    habit(Start, "cm|configmap|configmaps", Same("config")),
    habit(Start, "ctx", Same("context")),
    habit(Start, "deployment|deployments", See(&["service ls", "stack ls"])),
    habit(Start, "rollout", See(&["service update", "service rollback", "rotation ls"])),
    habit(Start, "namespace|namespaces|ns", NAMESPACES),
    habit(Start, "drain|cordon|uncordon", See(&["node update"])),
    habit(In(&["config"]), "view|get-contexts|current-context|use-context|set-context", CONTEXTS),
    // Commands of Vault.
    habit(Start, "kv get|read", READ_VALUE),
    habit(Start, "kv put|kv patch|write|put", WRITE_VALUE),
    habit(Start, "kv list", Same("secret ls")),
    habit(Start, "kv delete|kv destroy", See(&["secret rm", "secret revoke"])),
    habit(Start, "kv rollback|kv undelete", See(&["secret rollback"])),
    habit(Start, "kv metadata", See(&["secret inspect", "secret versions"])),
    habit(Start, "kv", See(&["secret ls", "secret create", "secret rotate"])),
    habit(Start, "policy|role|roles|user|users", See(&["operator ls", "operator add", "team create"])),
    habit(Start, "lease", See(&["secret holders", "secret revoke"])),
    habit(Start, "server|agent", See(&["daemon", "demo", "render"])),
    habit(Anywhere, "unseal", See(&["swarm unlock"])),
    habit(Anywhere, "seal", See(&["swarm lock"])),
    habit(In(&["operator"]), "init", See(&["swarm init"])),
    habit(In(&["operator"]), "rekey", See(&["swarm unlock-key"])),
    habit(In(&["operator"]), "rotate|key-status", See(&["swarm dek", "operator renew"])),
    habit(In(&["operator"]), "step-down", See(&["swarm step-down"])),
    habit(In(&["operator", "raft"]), "raft snapshot|snapshot", See(&["backup create", "backup restore"])),
    habit(In(&["operator", "raft"]), "raft|members|list-peers", See(&["raft status", "node ls"])),
    habit(In(&["audit"]), "enable", See(&["forward"])),
    // Verbs that have a special meaning for one noun.
    habit(In(&["secret", "env"]), "get|show|read|cat|view|print|reveal|export", READ_VALUE),
    habit(In(&["secret", "env"]), "set|put|write|add|apply|replace", WRITE_VALUE),
    habit(In(&["secret"]), "edit|patch", See(&["rotate", "update"])),
    habit(In(&["config"]), "edit|patch|set|put|write|apply|replace|update", See(&["rotate", "create"])),
    habit(In(&["secret"]), "history", Same("versions")),
    habit(In(&["secret"]), "destroy|purge", See(&["rm", "revoke"])),
    habit(In(&["env"]), "create|edit|update", See(&["import", "secret rotate"])),
    habit(In(&["env"]), "delete|del|remove|rm", See(&["secret rm"])),
    habit(In(&["rotation"]), "create|add|start", See(&["secret rotate"])),
    habit(In(&["rotation"]), "delete|del|remove|rm|stop|abort|undo", See(&["cancel"])),
    habit(In(&["", "service"]), "restart", Advice("use `wardroom service update --force NAME` to restart all tasks")),
    habit(In(&["service"]), "start|stop", See(&["scale"])),
    habit(In(&["service"]), "exec|run", See(&["run", "create"])),
    habit(In(&["stack"]), "down", See(&["rm"])),
    habit(In(&["stack"]), "logs", See(&["service logs"])),
    habit(In(&["stack"]), "get|show|describe|inspect", See(&["services", "ps", "ls"])),
    habit(In(&["node"]), "add|create|join", See(&["swarm join-token", "swarm join"])),
    habit(In(&["node"]), "drain|cordon|uncordon|label", See(&["update"])),
    habit(In(&["context"]), "switch|select", Same("use")),
    habit(In(&["context"]), "set|edit|update", CONTEXTS),
    habit(In(&["swarm"]), "ls|list|ps|status|get|show|describe|inspect", See(&["info", "node ls"])),
    habit(In(&["raft"]), "ls|list|get|show|describe|inspect", See(&["status"])),
    // Verbs of every noun.
    habit(AnyNoun, "delete|del", Same("rm")),
    habit(AnyNoun, "get|show|read|cat|view|describe", Same("inspect")),
    habit(AnyNoun, "add|new", Same("create")),
    habit(AnyNoun, "create|new", Same("add")),
    habit(AnyNoun, "destroy|purge", See(&["rm"])),
    habit(AnyNoun, "get|show|read|cat|view|describe|inspect", See(&["ls"])),
    habit(AnyNoun, "set|put|write|edit|patch|apply|replace|update|create|add",
        See(&["update", "deploy", "create", "add"])),
    // Options for output.
    habit(Anywhere, "--json", Json),
    habit(Anywhere, "-o|--output|-format", Format),
    habit(Anywhere, "--field|-field|--reveal|--show-values", READ_VALUE),
    habit(Verb(&["ls", "ps"]), "-w|--watch", Advice("run `wardroom` to open the console, which shows changes live")),
    habit(In(&["secret ls", "config ls", "service ls", "node ls"]), "-l|--selector|--label",
        Advice("use --filter label=KEY=VALUE")),
    habit(Start, "-v", See(&["version"])),
    // Options for changes.
    habit(Anywhere, "--dry-run|-dry-run|--dryrun", Plan),
    habit(Anywhere, "-y|--yes|--assume-yes|--auto-approve", Yes),
    habit(WITH_VALUE, "--from-literal|--value|--secret-string|--password", LITERAL_VALUE),
    habit(WITH_VALUE, "--from-env-file|--env-file", See(&["env import"])),
    habit(WITH_FILE, "--from-file|--from-literal|--file|--filename|--data-file|-f",
        Advice("pass the file as the last argument, without an option, or pass - to read standard input")),
    habit(In(&["secret update"]), "--generate", See(&["secret rotate"])),
    habit(In(&["stack deploy", "stack config"]), "-f|--file|--filename", Same("--compose-file")),
    habit(In(&["service update"]), "-f", Advice("use --force to restart all tasks")),
    habit(In(&["secret rm"]), "-f|--force|-force", Advice("use --yes to skip the confirmation prompt, or \
        `wardroom secret revoke NAME` to erase a secret that is in use")),
    habit(Anywhere, "-f|--force|-force", Advice("omit the option; to skip a confirmation prompt, use --yes")),
    // Options that select a cluster.
    habit(Anywhere, "-H", Same("--host")),
    habit(Anywhere, "-n|--namespace|-namespace|-A|--all-namespaces", NAMESPACES),
    habit(Anywhere, "--kubeconfig|--server|--address|-address", Advice("use --host or --context to select a cluster")),
];

impl Habit {
    pub(super) fn spellings(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.typed.split('|')
    }
}

impl Place {
    /// `path` has the words of the command so far, such as `secret` or `secret rm`.
    pub(super) fn includes(self, path: &str) -> bool {
        match self {
            Start => path.is_empty(),
            AnyNoun => !path.is_empty() && !path.contains(' '),
            In(paths) => paths.contains(&path),
            Verb(verbs) => path.split_once(' ').is_some_and(|(_, verb)| verbs.contains(&verb)),
            Anywhere => true,
        }
    }
}
