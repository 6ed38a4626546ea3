//! `wardroom help`: shows the help of a command, or a page of the manual.

use wardroom_report::{Exit, Report};
use wardroom_spec::did_you_mean;

use crate::manual::{PAGES, page};
use crate::nouns::grammar;
use crate::nouns::grammar::COMMANDS;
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
        None => Err(unknown(&words.join(" "))),
    }
}

fn unknown(words: &str) -> Report {
    let paths: Vec<String> = COMMANDS.iter().map(crate::command::Command::path).collect();
    let names = PAGES.iter().map(|page| page.name).chain(paths.iter().map(String::as_str));
    let report = Report::new(Exit::NotFound, format!("no page or command is named {words}"));
    match did_you_mean::suggest(words, names) {
        Some(name) => report.hint(format!("did you mean `wardroom help {name}`?")),
        None => report.hint("`wardroom help` lists all pages and commands"),
    }
}
