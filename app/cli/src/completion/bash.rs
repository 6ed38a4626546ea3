//! Completes command lines in bash, which needs more help than other shells. Bash splits arguments at `=` and `:`,
//! keeps their quotes, and inserts completions unquoted. So this module splits the line itself, and quotes its results.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;

use clap_complete::env::{self, EnvCompleter};

/// The environment variable in which `SCRIPT` passes the command line up to the cursor.
const LINE_VARIABLE: &str = "_WARDROOM_LINE";
/// The environment variable in which `SCRIPT` passes the text that bash will replace with the completion.
const REPLACED_VARIABLE: &str = "_WARDROOM_REPLACED";

const SCRIPT: &str = r#"
_clap_complete_wardroom() {
    mapfile -t COMPREPLY < <(_WARDROOM_LINE="${COMP_LINE:0:COMP_POINT}" _WARDROOM_REPLACED="$2" \
        _CLAP_COMPLETE_INDEX="$COMP_CWORD" {variable}=bash {program} -- "${COMP_WORDS[@]}")
    if [[ "${COMPREPLY-}" =~ [=/:]$ ]]; then
        compopt -o nospace 2> /dev/null
    fi
}
complete -o bashdefault -o nosort -F _clap_complete_wardroom {name} 2> /dev/null ||
    complete -o bashdefault -F _clap_complete_wardroom {name}
"#;

pub struct Bash;

impl EnvCompleter for Bash {
    fn name(&self) -> &'static str {
        "bash"
    }

    fn is(&self, name: &str) -> bool {
        name == "bash"
    }

    /// Writes the script that makes bash complete the command `name`, by running `program` with `variable` set.
    fn write_registration(
        &self,
        variable: &str,
        _script_identifier: &str,
        name: &str,
        program: &str,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let program = wardroom_commands::advice::quoted(program);
        let script = SCRIPT.replace("{variable}", variable).replace("{name}", name).replace("{program}", &program);
        writeln!(out, "{script}")
    }

    fn write_complete(
        &self,
        parser: &mut clap::Command,
        arguments: Vec<OsString>,
        current_dir: Option<&Path>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        // A shell that was started before an upgrade may still run an older script, which does not pass the line.
        let Some(line) = TypedLine::from_environment() else {
            return env::Bash.write_complete(parser, arguments, current_dir, out);
        };
        let replaced_text = std::env::var(REPLACED_VARIABLE).unwrap_or_default();

        let args = line.args.iter().map(OsString::from).collect();
        let last_index = line.args.len() - 1;
        for candidate in clap_complete::engine::complete(parser, args, last_index, current_dir)? {
            if let Some(candidate) = candidate.get_value().to_str()
                && let Some(replacement) = line.replacement(candidate, &replaced_text)
            {
                writeln!(out, "{replacement}")?;
            }
        }
        Ok(())
    }
}

/// Returns the arguments up to the cursor, or `None` if the completion was not requested by bash.
pub fn typed_args() -> Option<Vec<OsString>> {
    let line = TypedLine::from_environment()?;
    Some(line.args.into_iter().map(OsString::from).collect())
}

/// The command line that the user has typed, up to the cursor.
struct TypedLine {
    /// The arguments without their quotes. The last one is being completed, and may be empty.
    args: Vec<String>,
    /// The quote character that is still open at the cursor. Empty if the cursor is outside quotes.
    open_quote: &'static str,
}

impl TypedLine {
    fn from_environment() -> Option<Self> {
        let text = std::env::var(LINE_VARIABLE).ok()?;
        if text.is_empty() {
            return None;
        }
        Self::split(&text)
    }

    /// Splits `text` into arguments as a shell does, but also accepts text that ends inside quotes.
    fn split(text: &str) -> Option<Self> {
        for open_quote in ["", "'", "\""] {
            // The temporary `x` ensures that there is a last argument even if the text ends with a space.
            if let Some(mut args) = shlex::split(&format!("{text}x{open_quote}")) {
                args.last_mut()?.pop();
                return Some(Self { args, open_quote });
            }
        }
        None
    }

    /// Returns the text that bash must insert in place of `replaced_text`, so that the last argument becomes
    /// `candidate`.
    ///
    /// Bash replaces only the end of an argument. To complete `source=d` to `source=db`, it replaces `d` with `db`.
    /// Returns `None` if the candidate does not fit the typed text, or would insert a control character.
    fn replacement(&self, candidate: &str, replaced_text: &str) -> Option<String> {
        // `replaced_text` is as the user typed it. Remove its quoting, so that it can be compared with `self.args`.
        let replaced_suffix = Self::split(&format!("{}{replaced_text}", self.open_quote))?.args.pop()?;
        let unchanged_prefix = self.args.last()?.strip_suffix(&replaced_suffix)?;
        let new_suffix = candidate.strip_prefix(unchanged_prefix)?;
        (!new_suffix.contains(char::is_control)).then(|| self.escape(new_suffix))
    }

    /// Escapes the characters of `text` that the shell would interpret at the cursor, inside or outside quotes.
    fn escape(&self, text: &str) -> String {
        let mut escaped = String::new();
        for (index, character) in text.char_indices() {
            match (self.open_quote, character) {
                // Close the quotes, add an escaped quote, and let the `push` below open the quotes again.
                ("'", '\'') => escaped.push_str(r"'\'"),
                ("\"", '"' | '$' | '`' | '\\') => escaped.push('\\'),
                // A leading `~` must still expand to the home directory.
                ("", '~') if index == 0 => {}
                ("", _) if !character.is_alphanumeric() && !"-_=,.:/@%+".contains(character) => escaped.push('\\'),
                _ => {}
            }
            escaped.push(character);
        }
        escaped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_quoted_and_fits_the_part_that_bash_replaces() {
        for (text, replaced, candidate, expected) in [
            ("w -c ~/my", "~/my", "~/my dir/", r"~/my\ dir/"),
            (r"w -c my\ d", r"my\ d", "my dir/$(x)", r"my\ dir/\$\(x\)"),
            ("w -c \"my d", "my d", "my dir/$x", r"my dir/\$x"),
            ("w -c 'it", "it", "it's", r"it'\''s"),
            ("w --secret=", "", "--secret=db", "db"),
            ("w --secret source=d", "d", "source=db", "db"),
            ("w render t:/dev/s", "/dev/s", "t:/dev/shm/", "/dev/shm/"),
            ("w secret ", "", "rotate", "rotate"),
        ] {
            let answer = TypedLine::split(text).and_then(|line| line.replacement(candidate, replaced));
            assert_eq!(answer.as_deref(), Some(expected), "{text}");
        }
    }
}
