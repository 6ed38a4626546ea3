//! Adds the options that selected the cluster, such as `--context prod`, to the command lines that hints and notes
//! suggest. A suggested command then runs on the same cluster as the command that printed it.

pub use wardroom_view::advice::quoted;

use crate::arguments::Selection;
use crate::command::Command;

const PROGRAM: &str = "wardroom ";
/// The commands that do not connect to a cluster, or that start their own.
const WITHOUT_CLUSTER: [&str; 5] = ["context", "daemon", "demo", "help", "settings"];
/// The commands that act on the managers of this machine. They can connect only through a local socket.
const SOCKET_ONLY_COMMANDS: [&str; 7] =
    ["backup restore", "swarm info", "swarm init", "swarm join ", "swarm leave", "swarm lock", "swarm unlock"];

/// Adds the options that selected the cluster, such as `--context prod`, to the command lines that a hint suggests.
///
/// If an environment variable or the current context selected the cluster, nothing needs to be added, because that
/// selection also applies to the user's next command.
///
/// We insert the options into the finished text of a hint. Some hints are written by a manager, which doesn't know how
/// the client connected to it.
#[derive(Clone, Debug, Default)]
pub struct Advice {
    /// The options as they are typed in a shell, such as `--context prod`.
    options: String,
    /// Whether `--bundle` or a `wardroom:` address in `--host` was given. Both need this user's bundle, the file with
    /// their client certificate and key.
    needs_bundle: bool,
    /// Whether `--host` selects the cluster by the socket of a manager on this machine.
    is_socket: bool,
    commands: &'static [Command],
}

impl Advice {
    /// Formats the options in `selection` for a shell. `commands` lists all commands, so that a command line in a hint
    /// can be told from a sentence that merely mentions the program.
    pub fn new(selection: &Selection, commands: &'static [Command]) -> Self {
        let mut options = Vec::new();
        if let Some(host) = &selection.host {
            options.push(format!("--host {}", quoted(host)));
        }
        if let Some(context) = &selection.context {
            options.push(format!("--context {}", quoted(context)));
        }
        if let Some(bundle) = &selection.bundle {
            options.push(format!("--bundle {}", quoted(&bundle.display().to_string())));
        }

        let host = selection.host.as_deref().unwrap_or_default();
        let is_remote_manager = host.starts_with("wardroom:");
        Self {
            options: options.join(" "),
            needs_bundle: selection.bundle.is_some() || is_remote_manager,
            is_socket: host.starts_with("unix:"),
            commands,
        }
    }

    /// Inserts the options that selected the cluster, such as `--context prod`, after the program's name in each
    /// command line that the text suggests, if that command can use them.
    pub fn add_cluster_options(&self, text: &str) -> String {
        let options = &self.options;
        if options.is_empty() {
            return text.to_owned();
        }

        let mut completed = String::with_capacity(text.len() + options.len());
        let mut unread = text;
        while let Some(position) = unread.find(PROGRAM) {
            let (before, after) = (&unread[..position], &unread[position + PROGRAM.len()..]);
            completed.push_str(before);
            completed.push_str(PROGRAM);
            // A hint such as "an admin allows it with ..." is for someone who does not have this user's bundle.
            let is_for_another_user = self.needs_bundle && last_clause(before).contains("an admin");
            if can_precede_command(before) && !is_for_another_user && self.accepts_cluster_options(after) {
                completed.push_str(options);
                completed.push(' ');
            }
            unread = after;
        }
        completed.push_str(unread);
        completed
    }

    /// Whether `line`, the text after the program's name, starts with a command that can use the options that selected
    /// the cluster.
    fn accepts_cluster_options(&self, line: &str) -> bool {
        let mut words = line.split(|character: char| !character.is_ascii_alphanumeric() && character != '-');
        let first_word = words.next().unwrap_or_default();
        // A top-level command, such as `status`, has no noun.
        let is_command = self
            .commands
            .iter()
            .any(|command| command.noun == first_word || (command.noun.is_empty() && command.verb == first_word));
        let connects_to_cluster = is_command && !WITHOUT_CLUSTER.contains(&first_word);
        // `swarm unlock-key` starts like `swarm unlock`, but also works on a remote cluster.
        let needs_socket = SOCKET_ONLY_COMMANDS.iter().any(|command| line.starts_with(command))
            && !line.starts_with("swarm unlock-key");
        connects_to_cluster && (!needs_socket || self.is_socket)
    }
}

/// Whether the word `wardroom` can be the start of a command line if it directly follows `text`.
fn can_precede_command(text: &str) -> bool {
    let ends_at_word_boundary = text.chars().next_back().is_none_or(|last| " \n`(\"".contains(last));
    // An error may quote the first line of an operator's credentials file (bundle), which starts with `# wardroom`.
    ends_at_word_boundary && !text.ends_with("# ")
}

/// Returns the text after the last semicolon or line break.
fn last_clause(text: &str) -> &str {
    text.rsplit([';', '\n']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nouns::grammar::COMMANDS;

    fn with_options(text: &str, options: &str) -> String {
        let selection = match options.split_once(' ') {
            Some(("--host", host)) => Selection { host: Some(host.into()), ..Selection::default() },
            Some(("--context", context)) => Selection { context: Some(context.into()), ..Selection::default() },
            Some(("--bundle", bundle)) => Selection { bundle: Some(bundle.into()), ..Selection::default() },
            _ => Selection::default(),
        };
        Advice::new(&selection, &COMMANDS).add_cluster_options(text)
    }

    #[test]
    fn advice_reaches_the_cluster_that_was_selected() {
        let with = |text| with_options(text, "--context prod");
        assert_eq!(with("`wardroom secret ls` lists them"), "`wardroom --context prod secret ls` lists them");
        assert_eq!(with("wardroom status"), "wardroom --context prod status");
        let two = with("continue with `wardroom rotation resume db`, or `wardroom rotation cancel db`");
        assert_eq!(two.matches("--context prod rotation").count(), 2);
        for same in [
            "start it with `wardroom daemon`",
            "`wardroom context ls`",
            "run `wardroom swarm unlock` on the manager's machine",
            "wardroom sets no limits, so leave it out",
        ] {
            assert_eq!(with(same), same);
        }
        let socket = with_options("`wardroom swarm unlock`", "--host unix:///x.sock");
        assert_eq!(socket, "`wardroom --host unix:///x.sock swarm unlock`");
    }

    #[test]
    fn a_host_that_needs_quotes_is_recognized() {
        let socket = with_options("wardroom swarm unlock", "--host unix:///a b.sock");
        assert!(socket.contains("--host 'unix:///a b.sock' swarm unlock"), "{socket}");
        let text = "an admin allows it with `wardroom swarm update`";
        assert_eq!(with_options(text, "--host wardroom://[::1]:2377"), text);
    }

    #[test]
    fn advice_is_unchanged_if_no_option_has_selected_the_cluster() {
        let text = "`wardroom status --all` lists them";
        assert_eq!(with_options(text, ""), text);
    }

    #[test]
    fn the_first_line_of_a_bundle_gets_no_options() {
        let text = "it begins with `# wardroom operator`";
        assert_eq!(with_options(text, "--bundle b"), text);
    }

    #[test]
    fn an_admin_does_not_get_the_callers_bundle() {
        let text = "try `wardroom status`; or an admin allows it with `wardroom swarm update`";
        let expected = "try `wardroom --bundle b status`; or an admin allows it with `wardroom swarm update`";
        assert_eq!(with_options(text, "--bundle b"), expected);
        let text = "an administrator creates the bundle with `wardroom operator add`";
        assert_eq!(with_options(text, "--host wardroom://a:2377"), text);
    }
}
