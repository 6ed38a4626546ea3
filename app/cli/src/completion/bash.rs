//! Completes in bash, which leaves more to the program than other shells. It splits words at `=` and `:`, keeps their
//! quotes, and inserts an answer as it is. So the words are taken from the line, and the answers are quoted.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;

use clap_complete::env::{self, EnvCompleter};

/// The line up to the cursor, and the end of it that bash replaces.
const LINE: &str = "_WARDROOM_LINE";
const REPLACED: &str = "_WARDROOM_REPLACED";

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

    fn write_registration(
        &self,
        variable: &str,
        _: &str,
        name: &str,
        program: &str,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let program = wardroom_commands::advice::quoted(program);
        writeln!(
            out,
            "{}",
            SCRIPT.replace("{variable}", variable).replace("{name}", name).replace("{program}", &program)
        )
    }

    fn write_complete(
        &self,
        parser: &mut clap::Command,
        arguments: Vec<OsString>,
        folder: Option<&Path>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        // A shell that was started before an upgrade has the script of the earlier release.
        let Some(line) = Line::of_shell() else { return env::Bash.write_complete(parser, arguments, folder, out) };
        let replaced = std::env::var(REPLACED).unwrap_or_default();
        let words = line.words.iter().map(OsString::from).collect();
        let candidates = clap_complete::engine::complete(parser, words, line.words.len() - 1, folder)?;
        let mut answers = candidates.iter().filter_map(|it| line.answer(it.get_value().to_str()?, &replaced));
        answers.try_for_each(|answer| writeln!(out, "{answer}"))
    }
}

/// The words up to the cursor, if bash asks.
pub fn words() -> Option<Vec<OsString>> {
    Some(Line::of_shell()?.words.into_iter().map(OsString::from).collect())
}

struct Line {
    /// Without their quotes. The last one is completed, and may be empty.
    words: Vec<String>,
    /// The quote that is open at the cursor, or nothing.
    open_quote: &'static str,
}

impl Line {
    fn of_shell() -> Option<Self> {
        Self::split(&std::env::var(LINE).ok().filter(|line| !line.is_empty())?)
    }

    fn split(text: &str) -> Option<Self> {
        // The added letter makes a word even after a blank.
        let closed = |quote| Some(Self { words: shlex::split(&format!("{text}x{quote}"))?, open_quote: quote });
        let mut line = ["", "'", "\""].into_iter().find_map(closed)?;
        line.words.last_mut()?.pop();
        Some(line)
    }

    /// What bash has to put in the place of `replaced`, so that the last word becomes the candidate.
    fn answer(&self, candidate: &str, replaced: &str) -> Option<String> {
        let replaced = Self::split(&format!("{}{replaced}", self.open_quote))?.words.pop()?;
        let stays = self.words.last()?.strip_suffix(&replaced)?;
        let rest = candidate.strip_prefix(stays).filter(|rest| !rest.contains(char::is_control))?;
        let mut answer = String::new();
        for (at, character) in rest.char_indices() {
            match (self.open_quote, character) {
                ("'", '\'') => answer.push_str(r"'\'"),
                ("\"", '"' | '$' | '`' | '\\') => answer.push('\\'),
                ("", '~') if at == 0 => {}
                ("", _) if !character.is_alphanumeric() && !"-_=,.:/@%+".contains(character) => answer.push('\\'),
                _ => {}
            }
            answer.push(character);
        }
        Some(answer)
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
            let answer = Line::split(text).and_then(|line| line.answer(candidate, replaced));
            assert_eq!(answer.as_deref(), Some(expected), "{text}");
        }
    }
}
