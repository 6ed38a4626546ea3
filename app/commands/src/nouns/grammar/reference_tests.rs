//! Generates the reference of all commands, `assets/commands.md`, from the parser, and checks that it is up to date.

use std::fmt::Write;

use clap::builder::PossibleValue;
use clap::{Arg, ArgAction};

use super::overview::{GROUPS, MORE};
use super::{COMMANDS, NOUNS, parser};
use crate::arguments::GLOBAL_HEADING;
use crate::command::Command;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../assets/commands.md");

/// Pages of the manual, each with the commands that it documents although it is not the page of their noun.
const OTHER_PAGES: &[(&str, &[&str])] = &[
    ("certificates", &["source ca"]),
    ("ci", &["build"]),
    ("cluster", &["daemon"]),
    ("console", &["settings"]),
    ("databases", &["source test"]),
    ("install", &["doctor"]),
    ("keys", &["swarm lock", "swarm unlock", "swarm unlock-key", "swarm dek"]),
    ("leaks", &["scan", "secret exposure", "secret write-off"]),
    ("lessons", &["demo", "demo fault", "demo slow", "learn"]),
    ("monitoring", &["status", "metrics"]),
    ("programs", &["run", "render"]),
    ("rotations", &["secret rotate", "secret rollback", "secret versions"]),
    ("secrets", &["why"]),
    ("security", &["audit verify"]),
    ("sync", &["context import"]),
    ("teams", &["secret access"]),
];

const INTRODUCTION: &str = "\
# Command reference

This page is generated from the program, and `wardroom help COMMAND` prints the same information.
";

fn reference() -> String {
    let mut root = parser();
    // This completes the usage lines and the arguments of all subcommands.
    root.build();

    let mut text = INTRODUCTION.to_owned();
    write_global_options(&mut text, &root);
    write_index(&mut text, &root);
    for name in GROUPS.into_iter().chain([MORE]).flat_map(|(_, names)| names) {
        let definition = root.find_subcommand(name).unwrap();
        writeln!(text, "\n## {name}").unwrap();
        match COMMANDS.iter().find(|command| command.path() == *name) {
            Some(command) => write_command(&mut text, command, definition),
            None => writeln!(text, "\n{}", description(definition)).unwrap(),
        }
        for command in verbs(name) {
            writeln!(text, "\n### {}", command.path()).unwrap();
            write_command(&mut text, command, definition.find_subcommand(command.verb).unwrap());
        }
    }
    text
}

fn verbs(noun: &str) -> Vec<&'static Command> {
    COMMANDS.iter().filter(|command| command.noun == noun).collect()
}

fn write_global_options(text: &mut String, root: &clap::Command) {
    text.push_str("\n## Global options\n\nEvery command accepts these options, as well as `--help` and `--version`.\n");
    write_table(text, "Options", &arguments_under(root, GLOBAL_HEADING));
    text.push_str("\nThese options of the console go before any command.\n");
    write_table(text, "Options", &arguments_under(root, "Options"));
}

fn write_index(text: &mut String, root: &clap::Command) {
    text.push_str("\n## Index\n");
    for (title, names) in GROUPS.into_iter().chain([MORE]) {
        writeln!(text, "\n| {title} | Description | Subcommands |\n|---|---|---|").unwrap();
        for name in names {
            let about = escape(&root.find_subcommand(name).unwrap().get_about().unwrap().to_string());
            let links: Vec<String> =
                verbs(name).iter().map(|command| format!("[{0}](#{name}-{0})", command.verb)).collect();
            writeln!(text, "| [{name}](#{name}) | {} | {} |", cell(&about), links.join(", ")).unwrap();
        }
    }
}

fn write_command(text: &mut String, command: &Command, definition: &clap::Command) {
    // The test that parses the command lines in all documents skips `text` blocks.
    writeln!(text, "\n{}\n\n```text\n{}\n```", description(definition), usage(definition)).unwrap();

    let mut facts = Vec::new();
    for alias in definition.get_visible_aliases() {
        facts.push(format!("- Alias: `{alias}`"));
    }
    if !command.key.is_empty() {
        facts.push(format!("- Console keys: `{}`", command.key));
    }
    if let Some(page) = manual_page(command) {
        facts.push(format!("- Manual: [{page}](manual/{page}.md)"));
    }
    if !facts.is_empty() {
        writeln!(text, "\n{}", facts.join("\n")).unwrap();
    }

    let mut headings = vec!["Arguments", "Options"];
    for heading in definition.get_arguments().filter_map(Arg::get_help_heading) {
        if heading != GLOBAL_HEADING && !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    for heading in headings {
        write_table(text, heading, &arguments_under(definition, heading));
    }
}

fn manual_page(command: &Command) -> Option<&'static str> {
    let path = command.path();
    match OTHER_PAGES.iter().find(|(_, paths)| paths.contains(&path.as_str())) {
        Some((page, _)) => Some(*page),
        None => NOUNS.iter().find(|help| help.noun == command.noun).map(|help| help.page),
    }
}

fn description(definition: &clap::Command) -> String {
    let about = definition.get_long_about().or(definition.get_about()).unwrap();
    sentence(&about.to_string())
}

fn usage(definition: &clap::Command) -> String {
    let usage = definition.clone().render_usage().to_string();
    let lines: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    lines.join("\n")
}

/// Returns the arguments that the help shows under a heading, in its order, without `--help` and `--version`.
fn arguments_under<'a>(definition: &'a clap::Command, heading: &str) -> Vec<&'a Arg> {
    let mut arguments = Vec::new();
    for argument in definition.get_arguments() {
        let default_heading = if argument.is_positional() { "Arguments" } else { "Options" };
        let is_built_in = matches!(argument.get_action(), ArgAction::Help | ArgAction::Version);
        if argument.get_help_heading().unwrap_or(default_heading) == heading && !argument.is_hide_set() && !is_built_in
        {
            arguments.push(argument);
        }
    }
    arguments.sort_by_key(|argument| (argument.get_index(), argument.get_display_order(), argument.get_long()));
    arguments
}

fn write_table(text: &mut String, heading: &str, arguments: &[&Arg]) {
    if arguments.is_empty() {
        return;
    }
    writeln!(text, "\n| {heading} | Description |\n|---|---|").unwrap();
    for argument in arguments {
        writeln!(text, "| {} | {} |", cell(&spelling(argument)), cell(&explanation(argument))).unwrap();
    }
}

fn spelling(argument: &Arg) -> String {
    match (argument.get_short(), argument.get_long()) {
        (Some(short), Some(_)) => format!("`-{short}`, `{argument}`"),
        _ => format!("`{argument}`"),
    }
}

/// Returns the help of an argument, followed by its possible values, its default and its aliases.
fn explanation(argument: &Arg) -> String {
    let mut sentences = Vec::new();
    if let Some(help) = argument.get_long_help().or(argument.get_help()) {
        sentences.push(sentence(&help.to_string()));
    }
    let values: Vec<String> =
        argument.get_possible_values().iter().filter(|value| !value.is_hide_set()).map(possible_value).collect();
    if !values.is_empty() && !argument.is_hide_possible_values_set() {
        sentences.push(format!("Possible values: {}.", values.join(", ")));
    }
    // A flag has the default `false`, which the help does not show either.
    if argument.get_action().takes_values() && !argument.is_hide_default_value_set() {
        for value in argument.get_default_values() {
            sentences.push(format!("Default: `{}`.", value.to_string_lossy()));
        }
    }
    for alias in argument.get_visible_aliases().unwrap_or_default() {
        sentences.push(format!("Alias: `--{alias}`."));
    }
    sentences.join(" ")
}

fn possible_value(value: &PossibleValue) -> String {
    match value.get_help() {
        Some(help) => format!("`{}` ({})", value.get_name(), escape(&help.to_string())),
        None => format!("`{}`", value.get_name()),
    }
}

/// Converts a help text to Markdown that ends with a full stop.
fn sentence(help: &str) -> String {
    let text = escape(help);
    if text.ends_with('.') { text } else { text + "." }
}

/// Converts a help text to one line of Markdown. Text in backquotes stays as it is, and becomes code.
fn escape(help: &str) -> String {
    let words: Vec<&str> = help.split_whitespace().collect();
    let mut markdown = String::new();
    let mut is_code = false;
    for character in words.join(" ").chars() {
        if character == '`' {
            is_code = !is_code;
        } else if !is_code && "\\<*_[&~$".contains(character) {
            markdown.push('\\');
        }
        markdown.push(character);
    }
    markdown
}

/// Escapes `|`, which would end the cell of a table even inside code.
fn cell(markdown: &str) -> String {
    markdown.replace('|', "\\|")
}

#[test]
fn the_command_reference_is_up_to_date() {
    let generated = reference();
    if std::env::var_os("WARDROOM_GENERATE").is_some_and(|mode| mode == "write") {
        std::fs::write(FILE, &generated).unwrap();
    }
    let is_current = std::fs::read_to_string(FILE).unwrap() == generated;
    assert!(
        is_current,
        "assets/commands.md is stale: run `WARDROOM_GENERATE=write cargo test -p wardroom-commands command_reference`"
    );
}

#[test]
fn the_reference_has_a_section_for_each_command_and_the_global_options_once() {
    let text = reference();
    for command in COMMANDS.iter() {
        assert_eq!(text.matches(&format!("# {}\n", command.path())).count(), 1, "{}", command.path());
    }
    assert_eq!(text.matches("| Use this context.").count(), 1);
    assert!(text.contains("```text\nwardroom secret create [OPTIONS] "));
}

#[test]
fn markup_in_a_help_text_is_escaped_outside_code() {
    assert_eq!(cell(&escape("a|b <c>\n *d `<e>|*`")), r"a\|b \<c> \*d `<e>\|*`");
}
