//! Recognizes the commands that hand their values to programs which outlive them. The end of such a command does not
//! prove that a value is unused.

use rustix::fs::{FileType, fstat};
use wardroom_agent::reads::CONTAINER_CLIENTS;

/// Programs that print their input, or a part of it.
const PRINTERS: [&str; 16] = [
    "awk", "base64", "cat", "cut", "echo", "env", "envsubst", "grep", "head", "jq", "printenv", "printf", "sed",
    "tail", "tr", "yq",
];
/// The printers that can read a variable by themselves.
const VARIABLE_READERS: [&str; 6] = ["awk", "env", "envsubst", "jq", "printenv", "yq"];
/// Programs that copy their input into a file.
const COPIERS: [&str; 3] = ["cp", "install", "tee"];
/// Programs that have a server start another program, which is therefore not among our descendants.
const LAUNCHERS: [&str; 8] = ["at", "batch", "byobu", "pm2", "screen", "systemd-run", "tmux", "zellij"];
/// Programs that make no use of a value.
const BYSTANDERS: [&str; 8] = ["[", "cd", "chmod", "chown", "mkdir", "set", "test", "umask"];

/// Where the program's standard output goes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Output {
    /// To a terminal or to `/dev/null`.
    Device,
    /// To a file or to another program, as in `$(...)`.
    Captured,
}

impl Output {
    pub(super) fn of_this_process() -> Self {
        let kind = fstat(rustix::stdio::stdout()).map(|status| FileType::from_raw_mode(status.st_mode));
        if kind == Ok(FileType::CharacterDevice) { Self::Device } else { Self::Captured }
    }
}

pub(super) fn passes_values_on(command: &[String], output: Output) -> bool {
    let invocation = Invocation::of(command);
    leaves_containers(command) || invocation.has_any(&LAUNCHERS) || invocation.only_copies(output)
}

/// Whether the command, or its inline script, has Docker's client create containers that outlive it.
fn leaves_containers(command: &[String]) -> bool {
    let words = command.iter().flat_map(|argument| argument.split_whitespace());
    let words: Vec<&str> = words.skip_while(|word| !CONTAINER_CLIENTS.contains(&file_name(word))).collect();
    let has_any = |wanted: &[&str]| words.iter().any(|word| wanted.contains(word));
    let is_detached = words.iter().any(|word| match word.strip_prefix("--") {
        Some(name) => name.starts_with("detach"),
        None => word.starts_with('-') && word.contains('d'),
    });
    has_any(&["create", "deploy", "up", "update"]) || is_detached || (has_any(&["run"]) && !has_any(&["--rm"]))
}

/// The programs that a command, or its inline script, starts.
struct Invocation<'a> {
    programs: Vec<&'a str>,
    /// With a redirection, or by editing a file in place.
    writes_file: bool,
    has_variable_or_secret_path: bool,
}

impl<'a> Invocation<'a> {
    fn of(command: &'a [String]) -> Self {
        let (programs, has_redirection) = match command {
            [shell, option, script, ..]
                if shell.ends_with("sh") && option.starts_with('-') && option.ends_with('c') =>
            {
                (programs_in(script), script.contains('>'))
            }
            _ => (Vec::from_iter(program_of(command.iter().map(String::as_str))), false),
        };
        let has_variable_or_secret_path =
            command.iter().any(|word| word.contains('$') || word.contains("/run/secrets"));
        let mut words = command.iter().flat_map(|argument| argument.split_whitespace());
        let writes_file = has_redirection || words.any(|word| word.starts_with("-i") || word.starts_with("--in"));
        Self { programs, writes_file, has_variable_or_secret_path }
    }

    fn has_any(&self, wanted: &[&str]) -> bool {
        self.programs.iter().any(|program| wanted.contains(program))
    }

    /// Whether it does nothing with the values but to copy them for somebody else.
    fn only_copies(&self, output: Output) -> bool {
        let is_tool = |program: &&str| PRINTERS.iter().chain(&COPIERS).chain(&BYSTANDERS).any(|tool| tool == program);
        let refers_to_value = self.has_variable_or_secret_path || self.has_any(&VARIABLE_READERS);
        let is_output_kept = output == Output::Captured || self.writes_file;
        let is_kept = self.has_any(&COPIERS) || (self.has_any(&PRINTERS) && is_output_kept);
        self.programs.iter().all(is_tool) && refers_to_value && is_kept
    }
}

/// The programs of a script's lists and pipelines.
fn programs_in(script: &str) -> Vec<&str> {
    // The lines after the one that starts a here-document are its text.
    let text_start = script.find("<<").and_then(|start| Some(start + script[start..].find('\n')?));
    let mut quote = None;
    let is_separator = move |next: char| {
        match quote {
            Some(open) if open == next => quote = None,
            None if matches!(next, '\'' | '"') => quote = Some(next),
            _ => {}
        }
        quote.is_none() && matches!(next, ';' | '|' | '\n')
    };
    let commands = script[..text_start.unwrap_or(script.len())].split(is_separator).flat_map(|part| part.split("&&"));
    commands.filter_map(|command| program_of(command.split([' ', '\t', '<', '>']))).collect()
}

/// The program that a command starts, also through `env`, `exec`, `nohup` or `sudo`.
fn program_of<'a>(words: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let names = words.filter(|word| !word.is_empty() && !word.starts_with('-') && !word.contains('=')).map(file_name);
    let mut program = None;
    for name in names {
        program = Some(name);
        if !["env", "exec", "nohup", "sudo"].contains(&name) {
            break;
        }
    }
    program
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes_on(script: &str, output: Output) -> bool {
        passes_values_on(&["sh", "-c", script].map(str::to_owned), output)
    }

    #[test]
    fn only_some_commands_of_a_container_client_leave_containers() {
        for script in ["docker run -e K app", "sudo /bin/podman run --rm -itd app", "cd app && docker compose up"] {
            assert!(passes_on(script, Output::Device), "{script}");
        }
        for script in ["docker run --rm -e K app", "docker login --password-stdin", "docker build .", "psql -d up"] {
            assert!(!passes_on(script, Output::Device), "{script}");
        }
    }

    #[test]
    fn a_printed_value_is_passed_on_unless_it_is_only_looked_at() {
        for script in ["cat \"$DIR/db\"", "printf %s \"$DB\"", "env | grep DB", "exec jq -r .password </run/secrets/db"]
        {
            assert!(passes_on(script, Output::Captured) && !passes_on(script, Output::Device), "{script}");
        }
        for script in [
            "cp $DIR/db /etc/app && chmod 400 /etc/app/db",
            "envsubst <app.in >app.conf",
            "cat >app.conf <<EOF\nurl $DB\nEOF",
            "jq -n env.DB >app.json",
            r#"sed -i "s|@URL@|$DB|" app.conf"#,
            "sed -i 's;@URL@;'$DB';' app.conf",
        ] {
            assert!(passes_on(script, Output::Device), "{script}");
        }
        assert!(passes_values_on(&["/bin/cat", "/run/secrets/db"].map(str::to_owned), Output::Captured));
    }

    #[test]
    fn a_launcher_passes_the_values_on() {
        for script in ["tmux new -d -e K=$K app", "cd app && sudo pm2 restart all --update-env", "echo app | at now"] {
            assert!(passes_on(script, Output::Device), "{script}");
        }
        assert!(!passes_on("./report at noon", Output::Device));
    }

    #[test]
    fn a_program_that_uses_the_value_itself_passes_nothing_on() {
        for script in ["psql \"$(cat $DIR/db)\"", "cat $DIR/db | sha256sum", "env A=$DB ./app", "echo ok", "test $DB"] {
            assert!(!passes_on(script, Output::Captured), "{script}");
        }
    }
}
