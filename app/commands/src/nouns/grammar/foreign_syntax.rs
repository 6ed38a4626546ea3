//! Lists foreign syntax, that is, commands and options of Docker, kubectl and other secret managers that users may type
//! in wardroom, and what each one means here.
//!
//! Foreign syntax is accepted only if it has exactly the same meaning in wardroom. Otherwise it is refused with a hint.
//! wardroom's own commands and options always take precedence. clap doesn't know about this table, so nothing in it
//! appears in the help or in shell completion.

use Meaning::{AliasOf, ForeignNoun, FormatOption, JsonFlag, PlanFlag, Refuse, RefuseBecause, Suggest, YesFlag};
use Scope::{AnyNoun, Anywhere, In, Start, Verb};

/// One rule in [`FOREIGN_SYNTAX`]. It says what to do when the user types a command or option from another tool.
pub(super) struct ForeignSyntax {
    pub(super) scope: Scope,
    /// What the user types, with alternatives separated by `|`, as in `-w|--watch`. A command may have two words, as in
    /// `kv get`.
    pub(super) typed: &'static str,
    pub(super) meaning: Meaning,
}

/// Says where on the command line a rule applies, by the words that must come before the other tool's command or
/// option.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// Directly after the program's name.
    Start,
    /// Directly after any noun.
    AnyNoun,
    /// After one of these nouns or commands, such as `secret` or `secret rm`. An empty string means the same as
    /// `Start`.
    In(&'static [&'static str]),
    /// After any noun that is followed by one of these verbs.
    Verb(&'static [&'static str]),
    Anywhere,
}

/// What wardroom does when the user types a command or option from another tool.
#[derive(Clone, Copy)]
pub(super) enum Meaning {
    /// Accept the input as another name for this wardroom command or option. If the current noun has no such command,
    /// the rule is skipped.
    AliasOf(&'static str),
    /// The word belongs to another tool, like `kubectl`, so refuse the command line. To find the best hint, first read
    /// the rest of the line as if the user had typed this noun, which may be empty, instead.
    ForeignNoun(&'static str),
    /// Treat the option as `--format json`.
    JsonFlag,
    /// Treat the option as `--format`, provided that its value names one of wardroom's formats.
    FormatOption,
    /// Treat the option as `--plan`. If the command has no `--plan`, refuse the option.
    PlanFlag,
    /// Treat the option as `--yes`. If the command never asks for confirmation, ignore the option.
    YesFlag,
    /// Refuse the input, and suggest these commands. Each is either a verb of the current noun or a whole command. If
    /// none of them exists, the rule is skipped.
    Suggest(&'static [&'static str]),
    /// Refuse the input with this hint.
    Refuse(&'static str),
    /// Refuse the input. The first string is the reason, and the second is the hint.
    RefuseBecause(&'static str, &'static str),
}

const READ_VALUE: Meaning = RefuseBecause(
    "wardroom does not print secret values",
    "use `wardroom secret inspect NAME` to show the details of a secret, or `wardroom run --secret NAME -- PROGRAM` to \
     give its value to a program; `wardroom help secrets` explains how to see one value",
);
const WRITE_VALUE: Meaning = Refuse(
    "use `wardroom secret create NAME -` for a new secret, or `wardroom secret rotate NAME -` for a new value; both \
     read the value from standard input, never from an argument",
);
pub(super) const VALUE_FROM_INPUT: &str =
    "pipe the value into `wardroom secret create NAME -` or `wardroom secret rotate NAME -`, or replace - with a file";
const VISIBLE_ARGUMENTS: &str = "other users of this machine can read command line arguments";
const LITERAL_VALUE: Meaning = RefuseBecause(VISIBLE_ARGUMENTS, VALUE_FROM_INPUT);
const LOGIN: Meaning = RefuseBecause(
    "operators authenticate with a certificate",
    "ask an admin to run `wardroom operator add NAME --role viewer`, then save the bundle that it prints with \
     `wardroom context create NAME --host HOST --bundle FILE`",
);
const COMPLETION: Meaning = Refuse(
    "to enable completion, run `source <(WARDROOM_COMPLETE=bash wardroom)`; in zsh, replace bash with zsh; in \
     fish, run `WARDROOM_COMPLETE=fish wardroom | source`",
);
const NAMESPACES: Meaning = RefuseBecause(
    "wardroom has no namespaces",
    "use --context to select a cluster; within a cluster, teams separate secrets (see `wardroom help teams`)",
);
const ADD_MEMBER: Meaning = Refuse(
    "use `wardroom operator update NAME --team TEAM` to move an operator into a team; `wardroom team ls` lists the \
     members",
);
const ONE_SERVICE: Meaning = Refuse(
    "to take a secret away from one service, use `wardroom service update --secret-rm NAME SERVICE`; `revoke` takes \
     one NAME or NAME@N, and destroys the value for all",
);
const WATCH: Meaning = Refuse("run `wardroom` to open the console, which shows changes live");
const TASKS: Meaning = Suggest(&["service ls", "service ps", "node ps"]);
const CONTEXTS: Meaning = Suggest(&["context ls", "context use", "context create"]);
/// The commands to which people try to pass a secret value as an argument.
pub(super) const WITH_VALUE: Scope = In(&["secret create", "secret rotate", "secret update"]);
/// The commands that take a file as their last argument.
const WITH_FILE: Scope = In(&["secret create", "secret rotate", "config create", "config rotate", "env import"]);

/// The places where users type another tool's verbs for secrets, such as `get` or `put`: after `secret`, after `env`,
/// or without any noun.
const OF_SECRETS: Scope = In(&["", "secret", "env"]);
const SERVICE_OPTIONS: Scope = In(&["service create", "service update"]);
/// Marks a row of `FOREIGN_SYNTAX` as the hint for a "too many arguments" error. It goes in the row's `typed` field,
/// where other rows have a command or option from another tool, and is never displayed.
pub(super) const SURPLUS_ARGUMENT: &str = "ARGUMENT";

const fn rule(scope: Scope, typed: &'static str, meaning: Meaning) -> ForeignSyntax {
    ForeignSyntax { scope, typed, meaning }
}

/// All rules, in the order of their priority: the first one that applies is used.
#[rustfmt::skip] // one row per line is easier to read
pub(super) const FOREIGN_SYNTAX: &[ForeignSyntax] = &[
    // Commands of Docker and Compose.
    rule(Start, "logs", AliasOf("service logs")),
    rule(Start, "ps|top|stats|container|containers|task|tasks|pod|pods|po", TASKS),
    rule(Start, "exec|attach|shell", Suggest(&["run", "service logs"])),
    rule(Start, "start|stop", Suggest(&["service scale", "daemon"])),
    rule(Start, "compose down|down", Suggest(&["stack rm"])),
    rule(Start, "compose ps", Suggest(&["stack ps"])),
    rule(Start, "compose ls", Suggest(&["stack ls"])),
    rule(Start, "compose logs", Suggest(&["service logs"])),
    rule(Start, "compose config", Suggest(&["stack config"])),
    rule(Start, "compose|up|apply", Refuse("use `wardroom stack deploy -c FILE NAME` to deploy a compose file as a \
        stack; for plain Compose, see `wardroom help machines`")),
    rule(Start, "events", Suggest(&["audit ls"])),
    rule(Start, "system prune", Refuse("`wardroom secret prune --plan` shows which old versions of secrets can be \
        destroyed; for images and containers, use Docker on each worker")),
    rule(Start, "system|cluster|cluster-info|health|all|check", Suggest(&["status", "info", "doctor"])),
    rule(Start, "image|images|pull|push|tag", RefuseBecause("each worker's engine keeps its own images",
        "`wardroom service ls` shows the image of each service; to manage images, use Docker on the worker")),
    rule(Start, "network|networks", RefuseBecause("each worker's engine keeps its own networks",
        "attach a service with `wardroom service create --network NAME IMAGE`; to list networks, use Docker on the \
         worker")),
    rule(Start, "volume|volumes", RefuseBecause("each worker's engine keeps its own volumes",
        "mount one with `wardroom service create --mount source=NAME,target=/data IMAGE`; to list volumes, use Docker \
         on the worker")),
    rule(Start, "whoami|me|account", Refuse("`wardroom context ls` marks the cluster that you use, and \
        `wardroom operator ls` lists who has which role in it")),
    rule(Start, "ui|tui|console|dashboard|open", Refuse("run `wardroom` without a command to open the console")),
    rule(Start, "man|manual|docs", Suggest(&["help"])),
    rule(Start, "wardroom|docker|kubectl|vault|bao|aws|az|gcloud|op|pass|doppler", ForeignNoun("")),
    rule(Start, "login|signin|auth|token", LOGIN),
    rule(Start, "logout|signout", Suggest(&["context use", "context ls"])),
    rule(Start, "completion|completions|autocomplete|-autocomplete-install", COMPLETION),
    // Commands of kubectl.
    rule(Start, "svc", AliasOf("service")),
    rule(Start, "cm|configmap|configmaps", AliasOf("config")),
    rule(Start, "ctx", AliasOf("context")),
    rule(Start, "deployment|deployments", Suggest(&["service ls", "stack ls"])),
    rule(Start, "rollout", Suggest(&["service update", "service rollback", "rotation ls"])),
    rule(Start, "namespace|namespaces|ns", NAMESPACES),
    rule(Start, "drain|cordon|uncordon", Suggest(&["node update"])),
    rule(In(&["config"]), "view|get-contexts|current-context|use-context|set-context", CONTEXTS),
    // Commands of Vault.
    rule(Start, "kv get|read", READ_VALUE),
    rule(Start, "kv put|kv patch|write|put", WRITE_VALUE),
    rule(Start, "kv list", AliasOf("secret ls")),
    rule(Start, "kv delete", Suggest(&["secret rm"])),
    rule(Start, "kv destroy|lease revoke", Suggest(&["secret rm", "secret revoke"])),
    rule(Start, "kv rollback|kv undelete", Suggest(&["secret rollback"])),
    rule(Start, "kv metadata", Suggest(&["secret inspect", "secret versions"])),
    rule(Start, "kv", Suggest(&["secret ls", "secret create", "secret rotate"])),
    rule(Start, "policy|role|roles|user|users", Suggest(&["operator ls", "operator add", "team create"])),
    rule(Start, "lease", Suggest(&["secret holders", "secret update"])),
    rule(Start, "server|agent", Suggest(&["daemon", "demo", "render"])),
    rule(Anywhere, "unseal", Suggest(&["swarm unlock"])),
    rule(Anywhere, "seal", Suggest(&["swarm lock"])),
    rule(In(&["operator"]), "init", Suggest(&["swarm init"])),
    rule(In(&["operator"]), "rekey", Suggest(&["swarm unlock-key"])),
    rule(In(&["operator"]), "rotate|key-status", Suggest(&["swarm dek", "operator renew"])),
    rule(In(&["operator"]), "step-down", Suggest(&["swarm step-down"])),
    rule(In(&["operator", "raft"]), "raft snapshot|snapshot", Suggest(&["backup create", "backup restore"])),
    rule(In(&["operator", "raft"]), "raft|members|list-peers", Suggest(&["raft status", "node ls"])),
    rule(In(&["audit"]), "log|logs|tail", Suggest(&["ls"])),
    rule(In(&["audit"]), "enable", Suggest(&["forward"])),
    rule(In(&["secret"]), "enable|engine|engines", Suggest(&["source add", "source ls"])),
    // Commands of AWS, Azure, 1Password, pass and Doppler.
    rule(Start, "secretsmanager|ssm|item|items|document|password|passwords|key|keys|credentials",
        ForeignNoun("secret")),
    rule(Start, "keyvault", ForeignNoun("")),
    rule(Start, "setup|configure", Refuse("run `wardroom` to start a local cluster, `wardroom swarm init` to create \
        one with this machine's daemon, or `wardroom context create NAME --host HOST` to connect to one")),
    rule(Start, "project|projects|environment|environments", Suggest(&["env ls", "team ls", "context ls"])),
    rule(OF_SECRETS, "get-secret-value|get-parameter|get-parameters|get-value|value|decrypt", READ_VALUE),
    rule(OF_SECRETS, "create-secret|put-secret-value|update-secret|put-parameter|insert|store|save|encrypt",
        WRITE_VALUE),
    rule(OF_SECRETS, "list-secrets|describe-parameters|get-parameters-by-path", Suggest(&["secret ls"])),
    rule(OF_SECRETS, "describe-secret", Suggest(&["secret inspect"])),
    rule(OF_SECRETS, "list-secret-version-ids|get-parameter-history", Suggest(&["secret versions"])),
    rule(OF_SECRETS, "rotate-secret|change|reset|regenerate", Suggest(&["secret rotate"])),
    rule(OF_SECRETS, "delete-secret|delete-parameter|unset", Suggest(&["secret rm"])),
    rule(OF_SECRETS, "generate|gen|random|get-random-password", Refuse("use `wardroom secret create NAME --generate \
        32` for a new secret, or `wardroom secret rotate NAME --generate 32` for a new value")),
    rule(OF_SECRETS, "inject|substitute|template", Suggest(&["render", "run"])),
    rule(OF_SECRETS, "upload|load", Suggest(&["env import", "secret create"])),
    rule(OF_SECRETS, "download|pull|dump", RefuseBecause("wardroom does not print secret values", "use `wardroom run \
        --env-prefix NAME. -- PROGRAM` to give an environment to a program, or `wardroom render` to write a file")),
    rule(OF_SECRETS, "find|search|grep", Refuse("use `wardroom secret ls --filter name=TEXT` to find a secret, or \
        `wardroom scan PATH` to find leaked values")),
    rule(In(&["", "secret"]), "mv|move|rename|cp|copy", RefuseBecause("a secret keeps its name, and its value is never \
        printed", "create another secret with `wardroom secret create NAME -`, or give the file another name in a \
        service with `wardroom service update --secret-add source=NAME,target=FILE SERVICE`")),
    rule(In(&["secret"]), "restore|restore-secret|undelete|recover|undo|revert", Refuse("use `wardroom secret \
        rollback NAME` to return to an earlier value; a removed secret is only in a backup: see `wardroom help \
        backups`")),
    rule(In(&["secret"]), "import", Suggest(&["env import", "source import", "context import"])),
    rule(In(&["", "secret", "service"]), "grant|share|attach|mount|assign",
        Refuse("use `wardroom service update --secret-add SECRET SERVICE`")),
    // Verbs that have a special meaning for one noun.
    rule(AnyNoun, "help", Refuse("add --help to any command, or run `wardroom help` to list the manual's pages")),
    rule(OF_SECRETS, "get|show|read|cat|view|print|reveal|export", READ_VALUE),
    rule(OF_SECRETS, "set|put|write|apply|replace", WRITE_VALUE),
    rule(In(&["secret", "env"]), "add", WRITE_VALUE),
    rule(In(&["", "secret"]), "edit|patch", Suggest(&["secret rotate", "secret update", "service update"])),
    rule(In(&["secret"]), "renew|refresh", Suggest(&["rotate"])),
    rule(In(&["secret"]), "label|tag|annotate|expire", Suggest(&["update"])),
    rule(In(&["secret"]), "ps|users|usage|who", Suggest(&["holders", "access"])),
    rule(In(&["secret"]), "log|logs|audit", Suggest(&["versions", "audit ls"])),
    rule(In(&["config"]), "edit|patch|set|put|write|apply|replace|update", Suggest(&["rotate", "create"])),
    rule(In(&["secret"]), "history", AliasOf("versions")),
    rule(In(&["secret"]), "destroy|purge", Suggest(&["rm", "revoke"])),
    rule(In(&["env"]), "create|edit|update", Suggest(&["import", "secret rotate"])),
    rule(In(&["env"]), "delete|del|remove|rm", Suggest(&["secret rm"])),
    rule(In(&["rotation"]), "create|add|start", Suggest(&["secret rotate"])),
    rule(In(&["rotation"]), "stop", Suggest(&["pause"])),
    rule(In(&["rotation"]), "delete|del|remove|rm|abort|undo", Suggest(&["cancel"])),
    rule(In(&["rotation"]), "continue", Suggest(&["resume"])),
    rule(In(&["", "service", "stack"]), "restart|redeploy",
        Refuse("use `wardroom service update --force NAME` to restart all tasks")),
    rule(In(&["service"]), "start|stop", Suggest(&["scale"])),
    rule(In(&["service"]), "exec", Suggest(&["why", "logs", "run"])),
    rule(In(&["service"]), "run", Suggest(&["run", "create"])),
    rule(In(&["service"]), "status|tasks|top", Suggest(&["ps"])),
    rule(In(&["service"]), "undo|revert", Suggest(&["rollback"])),
    rule(In(&["service"]), "deploy|up", Suggest(&["create", "stack deploy"])),
    rule(In(&["stack"]), "status", Suggest(&["services", "ps"])),
    rule(In(&["stack"]), "down", Suggest(&["rm"])),
    rule(In(&["stack"]), "logs", Suggest(&["service logs"])),
    rule(In(&["stack"]), "get|show|describe|inspect", Suggest(&["services", "ps", "ls"])),
    rule(In(&["node"]), "add|create|join", Suggest(&["swarm join-token", "swarm join"])),
    rule(In(&["node"]), "drain", Refuse("use `wardroom node update --availability drain NODE`")),
    rule(In(&["node"]), "cordon|uncordon|label", Suggest(&["update"])),
    rule(In(&["team"]), "add-member|member|members|invite|join", ADD_MEMBER),
    rule(In(&["swarm"]), "create|new", Suggest(&["init"])),
    rule(In(&["swarm"]), "token", Suggest(&["join-token"])),
    rule(In(&["context"]), "current", Suggest(&["ls"])),
    rule(In(&["context"]), "switch|select", AliasOf("use")),
    rule(In(&["context"]), "set|edit|update", CONTEXTS),
    rule(In(&["swarm"]), "ls|list|ps|status|get|show|describe|inspect", Suggest(&["info", "node ls"])),
    rule(In(&["raft"]), "ls|list|get|show|describe|inspect", Suggest(&["status"])),
    // Verbs of every noun.
    rule(AnyNoun, "delete|del", AliasOf("rm")),
    rule(AnyNoun, "get|show|read|cat|view|describe", AliasOf("inspect")),
    rule(AnyNoun, "add|new", AliasOf("create")),
    rule(AnyNoun, "create|new", AliasOf("add")),
    rule(AnyNoun, "destroy|purge", Suggest(&["rm"])),
    rule(AnyNoun, "info|details", Suggest(&["inspect"])),
    rule(AnyNoun, "get|show|read|cat|view|describe|inspect|info|status", Suggest(&["ls"])),
    rule(AnyNoun, "set|put|write|edit|patch|apply|replace|update|create|add",
        Suggest(&["update", "deploy", "create", "add"])),
    // Options for output.
    rule(Anywhere, "--json", JsonFlag),
    rule(Anywhere, "-o|--output|-format", FormatOption),
    rule(Anywhere, "--field|-field|--fields|--reveal|--show-values|--with-decryption", READ_VALUE),
    rule(In(&["secret inspect", "secret ls"]), "--value|--values|--show|--show-value|--plain|--raw|--decode",
        READ_VALUE),
    rule(Anywhere, "--query|--jq|--template", Refuse("to select fields, use a template such as --format '{{.Name}}'")),
    rule(Verb(&["ls", "ps"]), "-a|--all", Refuse("omit the option; the list is complete without it")),
    rule(In(&["service logs"]), "--lines|--last", Refuse("use --tail N")),
    rule(Anywhere, "-help|-?", Refuse("use --help")),
    rule(Verb(&["ls", "ps"]), "-w|--watch", WATCH),
    rule(In(&["status"]), "-w|--watch|--follow", WATCH),
    rule(In(&["secret ls", "config ls", "service ls", "node ls"]), "-l|--selector|--label",
        Refuse("use --filter label=KEY=VALUE")),
    rule(Start, "-v|-version", Suggest(&["version"])),
    // Options for changes.
    rule(Anywhere, "--dry-run|-dry-run|--dryrun", PlanFlag),
    rule(Anywhere, "-y|--yes|--assume-yes|--auto-approve", YesFlag),
    rule(WITH_VALUE, "--from-literal|--value|--secret-string|--password|--body|--data", LITERAL_VALUE),
    rule(WITH_VALUE, "--from-env-file|--env-file", Suggest(&["env import"])),
    rule(WITH_FILE, "--from-file|--from-literal|--file|--filename|--data-file|-f",
        Refuse("pass the file as the last argument, without an option, or pass - to read standard input")),
    rule(In(&["secret revoke", "secret rm"]), "--service|--from", ONE_SERVICE),
    rule(In(&["secret update"]), "--generate", Suggest(&["secret rotate"])),
    rule(In(&["secret create", "secret rotate"]), "--random|--length|--generate-password|-g",
        Refuse("use --generate N for a value of N random characters")),
    rule(In(&["secret create", "secret rotate", "config create", "config rotate"]), "--stdin|--password-stdin|-i",
        Refuse("pass - as the last argument to read standard input")),
    rule(In(&["secret create"]), "-f|--force|--overwrite|--replace|--update",
        Refuse("use `wardroom secret rotate NAME -` to give an existing secret a new value")),
    rule(In(&["secret create", "secret update"]), "--ttl|-ttl|--expiry", Refuse("use --max-age to be warned or to \
        rotate at an age, or --expires for a value that stops working on a date")),
    rule(In(&["secret create"]), "--description|--tags|--tag", Refuse("use --label KEY=VALUE")),
    rule(In(&["secret rollback", "config rollback", "service rollback"]), "--to-revision|--revision|-version",
        Refuse("use --to N for a secret or config; a \
        service returns only to its previous configuration")),
    rule(In(&["service create"]), "-v|--volume", Refuse("use --mount type=bind,source=PATH,target=PATH")),
    rule(In(&["service create"]), "--port", Refuse("use --publish 8080:80")),
    rule(In(&["service create"]), "-s", Refuse("use --secret NAME")),
    rule(In(&["service create"]), "--command|--cmd", Refuse("put the command after the image, or after -- to run it \
        without a container")),
    rule(In(&["service update"]), "-v|--volume", Refuse("use --mount-add type=bind,source=PATH,target=PATH")),
    rule(In(&["service update"]), "-p|--port", Refuse("use --publish-add 8080:80")),
    rule(In(&["service update"]), "-e", Refuse("use --env-add NAME=VALUE")),
    rule(In(&["service update"]), "-l", Refuse("use --label-add KEY=VALUE")),
    rule(In(&["service update"]), "--command|--cmd", Refuse("use --args 'PROGRAM ARGUMENT'")),
    rule(SERVICE_OPTIONS, "--restart", Refuse("use --restart-condition none, on-failure or any; to restart all tasks \
        now, run `wardroom service update --force NAME`")),
    rule(SERVICE_OPTIONS, "--scale|--instances|--count", Refuse("use --replicas N")),
    rule(In(&["service scale"]), "--replicas", Refuse("use `wardroom service scale NAME=N`")),
    rule(In(&["context create"]), "--docker", Refuse("use `wardroom context create NAME --host HOST`")),
    rule(In(&["source add"]), "--password|--token", RefuseBecause(VISIBLE_ARGUMENTS,
        "put the value in a file, and pass that with --password-file or --token-file")),
    rule(In(&["team create", "team update"]), "--member|--add-member|--user|--add-user", ADD_MEMBER),
    rule(In(&["scan"]), "--exclude|--exclude-dir|--ignore", Refuse("name only the paths that you want to search")),
    rule(In(&["backup create", "backup verify", "backup restore"]), "--passphrase|--password",
        RefuseBecause(VISIBLE_ARGUMENTS, "omit the option to be asked, or use --passphrase-file FILE")),
    rule(In(&["scan"]), "-r|-R|--recursive", Refuse("omit the option; subdirectories are always searched")),
    rule(In(&["backup schedule"]), "--passphrase-file|--passphrase", RefuseBecause("managers store no passphrase",
        "create a key with `age-keygen`, and pass its public key with --recipient")),
    rule(In(&["node update"]), "--drain", Refuse("use --availability drain")),
    rule(In(&["operator add"]), "--admin|--viewer", Refuse("use --role with viewer, operator, admin or runner")),
    rule(In(&["stack deploy", "stack config"]), "-f|--file|--filename", AliasOf("--compose-file")),
    rule(In(&["service update"]), "-f", Refuse("use --force to restart all tasks")),
    rule(In(&["secret rm"]), "-f|--force|-force", Refuse("use --yes to skip the confirmation prompt; if the \
        secret is in use, first run `wardroom service update --secret-rm NAME SERVICE`")),
    rule(Anywhere, "-f|--force|-force", Refuse("omit the option; to skip a confirmation prompt, use --yes")),
    // Options that select a cluster.
    rule(Anywhere, "-H", AliasOf("--host")),
    rule(Anywhere, "-n|--namespace|-namespace|-A|--all-namespaces", NAMESPACES),
    rule(In(&["source add"]), "--address|-address|--addr|--url|--server", Refuse("use --endpoint")),
    rule(Anywhere, "--kubeconfig|--server|--address|-address|--profile|--region|--cluster",
        Refuse("use --host or --context to select a cluster")),
    rule(Anywhere, "--project|--vault|-mount", NAMESPACES),
    // Arguments that need an option.
    rule(In(&["stack deploy"]), SURPLUS_ARGUMENT, Refuse("use `wardroom stack deploy -c FILE NAME`")),
    rule(In(&["stack config"]), SURPLUS_ARGUMENT, Refuse("use `wardroom stack config -c FILE`")),
    rule(In(&["secret rollback", "config rollback"]), SURPLUS_ARGUMENT, Refuse("use --to N to select the version")),
    rule(In(&["secret revoke"]), SURPLUS_ARGUMENT, ONE_SERVICE),
    rule(In(&["secret exposure"]), SURPLUS_ARGUMENT, Refuse("specify one secret, or one of its versions as NAME@N")),
    rule(In(&["service update"]), SURPLUS_ARGUMENT, Refuse("specify one service, and each change with an option, as \
        in `wardroom service update --secret-add SECRET --image IMAGE SERVICE`")),
    rule(In(&["context create"]), SURPLUS_ARGUMENT, Refuse("use `wardroom context create NAME --host HOST`")),
    rule(In(&["context import"]), SURPLUS_ARGUMENT, Refuse("this command imports the secrets of a Docker Swarm; to \
        save a bundle as a context, use `wardroom context create NAME --bundle FILE`")),
    rule(In(&["swarm join"]), SURPLUS_ARGUMENT, Refuse("use `wardroom swarm join --token TOKEN HOST:PORT`")),
    rule(In(&["alert add"]), SURPLUS_ARGUMENT, Refuse("omit the URL to be asked for it, or use --url-file FILE")),
    rule(In(&["source add"]), SURPLUS_ARGUMENT, Refuse("use --endpoint for the address")),
    rule(In(&["team update"]), SURPLUS_ARGUMENT, Refuse("use `wardroom team update TEAM --add PATTERN`")),
    rule(In(&["audit ls"]), SURPLUS_ARGUMENT, Refuse("use `wardroom audit ls --filter object=NAME`")),
    rule(In(&["status"]), SURPLUS_ARGUMENT, Suggest(&["status", "service ps", "secret holders"])),
];

impl ForeignSyntax {
    pub(super) fn spellings(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.typed.split('|')
    }

    pub(super) fn has_spelling(&self, text: &str) -> bool {
        self.spellings().any(|spelling| spelling == text)
    }
}

impl Scope {
    /// Whether a rule with this scope applies after `path`, the command so far, such as `secret` or `secret rm`.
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
