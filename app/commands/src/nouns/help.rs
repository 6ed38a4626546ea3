//! `wardroom help`: shows the help of a command, or a page of the manual.

use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::did_you_mean;

use crate::command::Command;
use crate::manual::{PAGES, contents, page};
use crate::nouns::grammar;
use crate::nouns::grammar::{COMMANDS, NOUNS};
use crate::output::Output;

/// `wardroom help`: lists the pages of the manual, or shows a page or the help of a command.
pub fn help(about: &[String], output: &Output) -> Result<(), Report> {
    if about.is_empty() {
        let pointer = "`wardroom --help` lists the commands, and `wardroom help COMMAND` explains one.";
        return output.text(&format!("Manual (wardroom help PAGE):\n{}\n{pointer}\n", contents()));
    }
    let mut parser = grammar::parser();
    // Without this call, the usage line of a subcommand lacks the names of its parents.
    parser.build();
    let words: Vec<&str> = about.iter().map(String::as_str).collect();
    if let [name] = words[..]
        && let Some(page) = page(name)
    {
        return output.text(&(page.lines().join("\n") + "\n"));
    }
    // Each word selects a subcommand of the one before it.
    let command = words.iter().try_fold(&mut parser, |node, word| node.find_subcommand_mut(word));
    match command {
        Some(command) => output.text(&command.render_long_help().to_string()),
        None => Err(unknown_topic_error(about)),
    }
}

fn unknown_topic_error(args: &[String]) -> Report {
    let topic = sanitize(&args.join(" ")).into_owned();
    let report = Report::new(Exit::NotFound, format!("no page or command is named {topic}"));
    let lines: Vec<String> =
        suggest_topics(args, &topic).iter().map(|name| format!("`wardroom help {name}`")).collect();
    if lines.is_empty() {
        return report.hint("`wardroom help` lists the pages, and `wardroom --help` lists the commands");
    }
    report.hint(format!("did you mean {}?", lines.join(" or ")))
}

/// Returns the commands or pages that the user may have meant. `topic` is `args` joined into one text.
fn suggest_topics(args: &[String], topic: &str) -> Vec<String> {
    let paths: Vec<String> = COMMANDS.iter().map(Command::path).collect();
    // The topic may be another tool's name for a command, or a command followed by its arguments.
    // The trailing spaces make sure that only whole words match.
    let line = grammar::translate_typed(args).unwrap_or_default().join(" ") + " ";
    if let Some(path) = paths.iter().find(|path| line.starts_with(&format!("{path} "))) {
        return vec![path.clone()];
    }

    let commands_with_verb = grammar::commands_with_verb(topic);
    if !commands_with_verb.is_empty() {
        return commands_with_verb.into_iter().map(Command::path).collect();
    }

    let nouns = NOUNS.iter().map(|help| help.noun);
    let names = PAGES.iter().map(|page| page.name).chain(nouns).chain(paths.iter().map(String::as_str));
    if let Some(similar_name) = did_you_mean::suggest(topic, names) {
        return vec![similar_name.to_owned()];
    }
    match most_relevant_page(topic) {
        Some(page) => vec![page.to_owned()],
        None => Vec::new(),
    }
}

/// Returns the name of the page that mentions the topic most often.
fn most_relevant_page(topic: &str) -> Option<&'static str> {
    let topic = topic.to_lowercase();
    if topic.len() <= 1 {
        return None;
    }
    let mentions = PAGES.iter().map(|page| (page.lines().join(" ").to_lowercase().matches(&topic).count(), page.name));
    let (count, name) = mentions.max()?;
    (count > 0).then_some(name)
}
