//! Adds the options that selected the cluster to the command lines in advice, so that those reach the same cluster.

use std::borrow::Cow;

use crate::arguments::Selection;
use crate::command::Command;

const PROGRAM: &str = "wardroom ";
/// Commands that take no cluster, or start one.
const WITHOUT_CLUSTER: [&str; 5] = ["context", "daemon", "demo", "help", "settings"];
/// Commands for the managers of this machine. They accept only a socket.
const LOCAL: [&str; 7] =
    ["backup restore", "swarm info", "swarm init", "swarm join ", "swarm leave", "swarm lock", "swarm unlock"];

/// Adds the options that have selected the cluster. The default has none, as when a variable or the current context
/// selects it, because that holds for the next command, too.
///
/// It works on finished text, because managers send advice too, and they do not know how they were reached.
#[derive(Clone, Debug, Default)]
pub struct Advice {
    options: String,
    /// Whether the options only work with the caller's own bundle.
    needs_bundle: bool,
    /// Whether the options name the socket of a manager on this machine.
    is_socket: bool,
    commands: &'static [Command],
}

impl Advice {
    pub fn new(selection: &Selection, commands: &'static [Command]) -> Self {
        let bundle = selection.bundle.as_ref().map(|path| path.display().to_string());
        let given =
            [("--host", selection.host.clone()), ("--context", selection.context.clone()), ("--bundle", bundle)];
        let given = given.into_iter().filter_map(|(option, value)| Some(format!("{option} {}", quoted(&value?))));
        let host = quoted(selection.host.as_deref().unwrap_or_default());
        Self {
            options: given.collect::<Vec<_>>().join(" "),
            needs_bundle: selection.bundle.is_some() || host.starts_with("wardroom:"),
            is_socket: host.starts_with("unix:"),
            commands,
        }
    }

    /// Adds the options to each command line in the text that needs them.
    pub fn complete(&self, text: &str) -> String {
        let options = &self.options;
        if options.is_empty() {
            return text.to_owned();
        }
        let mut completed = String::with_capacity(text.len() + options.len());
        let mut rest = text;
        while let Some(at) = rest.find(PROGRAM) {
            let (before, line) = rest.split_at(at + PROGRAM.len());
            let is_word = before[..at].chars().next_back().is_none_or(|last| " \n`(\"".contains(last));
            completed.push_str(before);
            // The first line of a bundle is quoted in errors, and is no command.
            let is_command = is_word && !before[..at].ends_with("# ");
            // An admin does not connect with the bundle of the one who asks for help, and cannot without one.
            let clause = before.rsplit([';', '\n']).next().unwrap_or_default();
            let is_for_another = self.needs_bundle && clause.contains("an admin");
            if is_command && !is_for_another && self.needs_options(line) {
                completed.push_str(options);
                completed.push(' ');
            }
            rest = line;
        }
        completed.push_str(rest);
        completed
    }

    /// `line` follows the program's name.
    fn needs_options(&self, line: &str) -> bool {
        let word = line.split(|character: char| !character.is_ascii_alphanumeric() && character != '-').next();
        let word = word.unwrap_or_default();
        let is_command = self
            .commands
            .iter()
            .any(|command| command.noun == word || (command.noun.is_empty() && command.verb == word));
        let is_local = LOCAL.iter().any(|local| line.starts_with(local)) && !line.starts_with("swarm unlock-key");
        is_command && !WITHOUT_CLUSTER.contains(&word) && (!is_local || self.is_socket)
    }
}

/// Quotes a word for a shell, if necessary.
pub fn quoted(word: &str) -> Cow<'_, str> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_=,.:/@%+".contains(&byte);
    if !word.is_empty() && word.bytes().all(plain) {
        return Cow::Borrowed(word);
    }
    shlex::try_quote(word).unwrap_or_default()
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
        Advice::new(&selection, &COMMANDS).complete(text)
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
