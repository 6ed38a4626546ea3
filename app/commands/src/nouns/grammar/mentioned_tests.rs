//! Checks that every `wardroom` command line in messages, hints, help texts, comments, assets and documents parses.
//!
//! A command line is any quoted text that starts with `wardroom `, or an unquoted `wardroom` before the name of a
//! command.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex};

use clap::error::ErrorKind;

use super::{parser, translate};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
/// Values for placeholders. A line passes if it parses with one of them.
const EXAMPLES: [&str; 8] = ["1", "1h", "worker", "secret", "viewer", "true", "json", "vault"];
/// Texts of file formats that look like command lines.
const FORMATS: [&str; 2] = ["wardroom audit 1", "wardroom operator ada"];

/// Shared, because building a parser takes longer than parsing a hundred lines.
static PARSER: LazyLock<Mutex<clap::Command>> = LazyLock::new(|| Mutex::new(parser()));

/// Parses a shell line as the program would. A line that only names a command or one of its options also passes.
pub fn check(line: &str) -> Result<(), String> {
    let Some(words) = shlex::split(line) else {
        return Err("the line has unbalanced quotes".to_owned());
    };
    let ends = |word: &String| ["|", ">", "<", "&&", "..."].contains(&word.as_str());
    let is_optional = |word: &String| word.starts_with('[') && word.ends_with(']');
    let words: Vec<String> =
        words.into_iter().take_while(|word| !ends(word)).filter(|word| !is_optional(word)).collect();
    let mut parser = PARSER.lock().unwrap();
    let parsed = parser.try_get_matches_from_mut(&words);
    let arguments: Vec<OsString> = words[1..].iter().map(OsString::from).collect();
    if parsed.is_ok() && translate(&parser, &arguments).ok() != Some(arguments) {
        return Err("the table of habits changes or refuses this line".to_owned());
    }
    drop(parser);
    let Err(error) = parsed else {
        return Ok(());
    };
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Ok(()),
        _ if only_names(&words) => Ok(()),
        _ => Err(error.to_string()),
    }
}

/// Whether the line only names a command or an option, as in `wardroom secret rotate` and `wardroom run --env`.
fn only_names(words: &[String]) -> bool {
    let (option, path): (Vec<&str>, Vec<&str>) =
        words[1..].iter().map(String::as_str).partition(|w| w.starts_with("--"));
    let parser = parser();
    let Some(command) = path.iter().try_fold(&parser, |node, word| node.find_subcommand(word)) else { return false };
    match option[..] {
        [] => true,
        [long] => command.get_arguments().any(|known| known.get_long() == long.strip_prefix("--")),
        _ => false,
    }
}

/// The line once for each example, which replaces all `{placeholders}` and words in capitals.
fn filled(line: &str) -> Vec<String> {
    let is_placeholder = |word: &&str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let words: Vec<&str> = line.split(' ').map(|word| if is_placeholder(&word) { "{}" } else { word }).collect();
    let line = words.join(" ");
    let mut parts = line.split('{');
    let first = parts.next().unwrap_or_default();
    let rest: Vec<&str> = parts.map(|part| part.split_once('}').map_or(part, |(_, after)| after)).collect();
    let with = |example: &&str| rest.iter().fold(first.to_owned(), |line, part| line + example + part);
    EXAMPLES.iter().map(with).collect()
}

/// Every command line in a text, without its quotes.
fn mentioned(text: &str) -> Vec<String> {
    let parser = parser();
    let mut found = Vec::new();
    for (at, _) in text.match_indices("wardroom ") {
        let (before, line) = text.split_at(at);
        // A database user may have the same name as the program.
        if before.ends_with("--user ") {
            continue;
        }
        let quote = before.chars().next_back().filter(|quote| "`'\"".contains(*quote));
        let end = match quote {
            Some(quote) => line.find([quote, '\n']),
            None => line.find(['\n', '"', '`', '\'', ')', ';']),
        };
        let (line, after) = line.split_at(end.unwrap_or(line.len()));
        // A quoted argument in the line stands for any text.
        let has_quoted =
            after.starts_with('\'') || line.contains(" --") && line.ends_with(' ') && after.starts_with('"');
        let line = if quote.is_none() && has_quoted { format!("{line}{{}}") } else { line.to_owned() };
        let line = [": ", "  ", ", ", " #", "\\n"]
            .iter()
            .fold(line.as_str(), |line, end| line.split(end).next().unwrap_or(line));
        let word = line.split(' ').nth(1).unwrap_or_default();
        let is_command = parser.find_subcommand(word).is_some() || word.starts_with("--");
        // Quoted sentences such as "wardroom is ready: ..." are not commands.
        let is_sentence =
            quote == Some('"') && text[at..].chars().take_while(|c| *c != '"').any(|c| ";:,.".contains(c));
        if is_command || (quote.is_some() && !is_sentence) {
            found.push(line.trim_end_matches(['.', ',']).to_owned());
        }
    }
    found
}

/// Pictures are recorded from the console, and their lines end in markup.
fn is_picture(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "svg")
}

/// Every text file in these directories, except tests, which contain wrong command lines on purpose.
fn texts() -> Vec<(PathBuf, String)> {
    let mut folders: Vec<PathBuf> = ["app/src", "agent/src", "core", "assets", ".github"]
        .iter()
        .map(|folder| Path::new(ROOT).join(folder))
        .collect();
    let mut files = vec![Path::new(ROOT).join("README.md"), Path::new(ROOT).join("ARCHITECTURE.md")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() && !["tests", "generated", "target", "vectors"].contains(&name.as_str()) {
                folders.push(path);
            } else if path.is_file() && !name.ends_with("tests.rs") && !is_picture(&path) {
                files.push(path);
            }
        }
    }
    let text = |path: PathBuf| fs::read_to_string(&path).ok().map(|text| (path, text));
    files.into_iter().filter_map(text).collect()
}

/// A document without its `text` blocks, and with continued lines joined.
fn examples(text: &str) -> String {
    let parts = text.split("```text").enumerate().map(|(number, part)| match part.split_once("```") {
        Some((_, after)) if number > 0 => after,
        _ => part,
    });
    let text: String = parts.collect();
    let lines: Vec<&str> = text.split("\\\n").map(str::trim_start).collect();
    lines.concat()
}

/// The text of a source file without its tests. Continued literals and comments are joined to one line each.
fn joined(text: &str) -> String {
    let text = text.split("#[cfg(test)]").next().unwrap_or_default();
    let mut joined = String::new();
    for line in text.lines() {
        let inner = line.trim_start();
        let comment = ["/// ", "//! ", "// "].iter().find_map(|mark| inner.strip_prefix(mark));
        match comment {
            Some(comment) if joined.ends_with('\0') => {
                joined.pop();
                joined = joined + " " + comment + "\0";
            }
            Some(comment) => joined = joined + comment + "\0",
            None => {
                let goes_on = joined.ends_with('\x01');
                if joined.ends_with(['\0', '\x01']) {
                    joined.pop();
                }
                let line = if goes_on { inner } else { line };
                joined += if goes_on { "" } else { "\n" };
                match line.strip_suffix('\\') {
                    Some(line) => joined = joined + line + "\x01",
                    None => joined += line,
                }
            }
        }
    }
    joined.replace("\\\"", "'")
}

#[test]
fn every_command_line_in_texts_and_documents_parses() {
    let mut count = 0;
    let mut wrong = Vec::new();
    for (path, text) in texts() {
        let is_source = path.extension().is_some_and(|ending| ending == "rs");
        let text = if is_source { joined(&text) } else { examples(&text) };
        for line in mentioned(&text) {
            if FORMATS.contains(&line.as_str()) {
                continue;
            }
            count += 1;
            let answers: Vec<Result<(), String>> = filled(&line).iter().map(|line| check(line)).collect();
            if answers.iter().all(Result::is_err) {
                let reason = answers[0].clone().unwrap_err();
                wrong.push(format!("{}: {line}\n    {reason}", path.display()));
            }
        }
    }
    assert!(count > 200, "only {count} command lines were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn an_invalid_command_line_is_detected() {
    let text = "run `wardroom infos` or wardroom secret lst: both; \"wardroom sets no limits; leave it out\"";
    assert_eq!(mentioned(text), ["wardroom infos", "wardroom secret lst"]);
    for wrong in
        ["wardroom infos", "wardroom secret lst", "wardroom secret prune --max-age 3", "wardroom status --nonsense"]
    {
        assert!(check(wrong).is_err(), "{wrong}");
    }
    for right in ["wardroom secret rotate", "wardroom run --env", "wardroom secret rotate db --generate 32 | cat"] {
        assert_eq!(check(right), Ok(()), "{right}");
    }
}
