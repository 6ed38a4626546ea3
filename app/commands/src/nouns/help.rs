//! `wardroom help`: shows the help of a command, or a page of the manual.

use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::did_you_mean;

use crate::command::Command;
use crate::manual::{PAGES, page};
use crate::nouns::grammar;
use crate::nouns::grammar::{COMMANDS, NOUNS};
use crate::output::Output;

/// `wardroom help`: lists commands and pages, or shows a page of the manual or the help of a command.
pub fn help(about: &[String], output: &Output) -> Result<(), Report> {
    let mut parser = grammar::parser();
    // Without this call, the usage line of a subcommand lacks the names of its parents.
    parser.build();
    let words: Vec<&str> = about.iter().map(String::as_str).collect();
    if let [name] = words[..]
        && let Some(page) = page(name)
    {
        return output.text(&(page.lines().join("\n") + "\n"));
    }
    let command = words.iter().try_fold(&mut parser, |node, word| node.find_subcommand_mut(word));
    match command {
        Some(command) if words.is_empty() => output.text(&command.render_help().to_string()),
        Some(command) => output.text(&command.render_long_help().to_string()),
        None => Err(unknown(about)),
    }
}

fn unknown(about: &[String]) -> Report {
    let words = sanitize(&about.join(" ")).into_owned();
    let report = Report::new(Exit::NotFound, format!("no page or command is named {words}"));
    let lines: Vec<String> = meant(about, &words).iter().map(|name| format!("`wardroom help {name}`")).collect();
    if lines.is_empty() {
        return report.hint("`wardroom help` lists all pages and commands");
    }
    report.hint(format!("did you mean {}?", lines.join(" or ")))
}

/// The commands or pages that the words may stand for.
fn meant(about: &[String], words: &str) -> Vec<String> {
    let paths: Vec<String> = COMMANDS.iter().map(Command::path).collect();
    // Another spelling of a command, or a command with its arguments.
    let line = grammar::translate_typed(about).unwrap_or_default().join(" ") + " ";
    if let Some(path) = paths.iter().find(|path| line.starts_with(&format!("{path} "))) {
        return vec![path.clone()];
    }
    let with_verb = grammar::with_verb(words);
    if !with_verb.is_empty() {
        return with_verb.into_iter().map(Command::path).collect();
    }
    let nouns = NOUNS.iter().map(|help| help.noun);
    let names = PAGES.iter().map(|page| page.name).chain(nouns).chain(paths.iter().map(String::as_str));
    let name = did_you_mean::suggest(words, names).or_else(|| page_about(words));
    name.map(str::to_owned).into_iter().collect()
}

/// The page that mentions the topic most often.
fn page_about(topic: &str) -> Option<&'static str> {
    let topic = topic.to_lowercase();
    let counted = PAGES.iter().map(|page| (page.lines().join(" ").to_lowercase().matches(&topic).count(), page.name));
    counted.filter(|(count, _)| *count > 0 && topic.len() > 1).max().map(|(_, name)| name)
}
