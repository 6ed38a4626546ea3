//! Translates the commands and options of other tools, such as Docker or kubectl, before clap parses a command line. We
//! call these "foreign syntax".
//!
//! The line is read from left to right, just as clap reads it, so that option values and the arguments for the user's
//! own program stay unchanged. Errors only quote command and option names that we know, because any other argument may
//! be a secret value.

use std::collections::VecDeque;
use std::ffi::OsString;

use clap::{Arg, ArgAction};
use wardroom_report::Report;

use super::foreign_syntax::{FOREIGN_SYNTAX, ForeignSyntax, Meaning, Scope, VALUE_FROM_INPUT, WITH_VALUE};
use super::suggest::{
    self, NEXT_LINE, commands_hint, find_command, find_definition, is_verb, missing_noun, not_found_message,
    singular_noun,
};
use crate::command::{Changes, Command, Review};

/// The values of `--dry-run=` that request a dry run. With any other value, kubectl makes the change.
const DRY_RUN_VALUES: [&str; 3] = ["true", "client", "server"];
const FORMATS: [&str; 3] = ["json", "jsonl", "table"];

/// Rewrites the commands and options of other tools in `arguments` to wardroom's own spelling. Fails for one that has
/// no equivalent. All other mistakes are left for clap to report.
///
/// `arguments` doesn't include the name of the program.
pub fn translate(parser: &clap::Command, arguments: &[OsString]) -> Result<Vec<OsString>, Report> {
    let line = LineTranslator::read_all(parser, arguments)?;
    if let Some(foreign_noun) = line.foreign_noun {
        // The line has no verb that we know, so suggest the most common commands of the equivalent noun.
        let hint = suggest::hint(&line.path, Meaning::Suggest(&["ls", "create", "rotate", "help"]));
        return Err(Report { hint, ..Report::usage(not_found_message("", foreign_noun)) });
    }
    match find_command(&line.path) {
        Some(command) => line.finish(command),
        // We can't translate `--dry-run` or `--yes` without knowing the command, and silently dropping them would be
        // dangerous. So we hand clap the original line, which it will reject.
        None if line.foreign_dry_run.is_some() || line.has_foreign_yes => Ok(arguments.to_vec()),
        None => Ok(line.translated.into_iter().chain(line.unread).collect()),
    }
}

/// Does the same as [`translate`] for a line that was typed in the console, where a hint must fit on one line.
pub fn translate_typed(args: &[String]) -> Result<Vec<String>, Report> {
    let arguments: Vec<OsString> = args.iter().map(OsString::from).collect();
    let translated = translate(&super::parser(), &arguments)
        .map_err(|report| Report { hint: report.hint.map(|hint| hint.replace(NEXT_LINE, "; ")), ..report })?;
    Ok(translated.iter().map(|argument| argument.to_string_lossy().into_owned()).collect())
}

/// The structure of a command line: which command it names, and its positional arguments. It covers the line up to the
/// first argument that we don't recognize.
pub(super) struct CommandParts {
    pub(super) path: String,
    pub(super) positionals: Vec<String>,
}

/// Splits a command line into its command and its positional arguments. Returns `None` if the translation refuses the
/// line.
pub(super) fn command_parts(parser: &clap::Command, arguments: &[OsString]) -> Option<CommandParts> {
    let LineTranslator { path, positionals, .. } = LineTranslator::read_all(parser, arguments).ok()?;
    Some(CommandParts { path, positionals })
}

/// Whether to read the next argument.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Continue,
    /// Leave the remaining arguments unchanged. Either they belong to the user's program, or clap will reject the line
    /// before it gets to them.
    Stop,
}

/// A command line that is being translated.
struct LineTranslator<'a> {
    root: &'a clap::Command,
    /// clap's definition of the noun or command that has been read so far.
    definition: &'a clap::Command,
    /// The noun or command that has been read so far, such as `secret` or `secret rm`.
    path: String,
    unread: VecDeque<OsString>,
    translated: Vec<OsString>,
    /// The index in `translated` just after the command's name, such as `secret rm`. Flags are inserted here.
    path_end: usize,
    positionals: Vec<String>,
    /// The ids of wardroom's own flags that we have seen on the line so far.
    seen_flags: Vec<&'a str>,
    /// Another tool's spelling of `--plan`, such as `--dry-run`, if the line contains one. It may come before the
    /// command, so we only insert `--plan` after reading the whole line.
    foreign_dry_run: Option<&'static str>,
    /// Whether the line contains another tool's spelling of `--yes`. It may come before the command, so we only insert
    /// `--yes` after reading the whole line.
    has_foreign_yes: bool,
    /// Whether the verb came before the noun, as in kubectl's `get secrets`.
    is_verb_first: bool,
    /// The first word, such as `kubectl` or `ssm`, that shows that the command line was meant for another tool. Such a
    /// line is refused. We only keep reading it to find a better hint.
    foreign_noun: Option<&'static str>,
}

impl<'a> LineTranslator<'a> {
    /// Rewrites other tools' commands and options in `arguments` to our own. Stops early at arguments that must stay
    /// unchanged, such as those after `--`.
    fn read_all(parser: &'a clap::Command, arguments: &[OsString]) -> Result<Self, Report> {
        let mut line = LineTranslator {
            root: parser,
            definition: parser,
            path: String::new(),
            unread: arguments.iter().cloned().collect(),
            translated: Vec::new(),
            path_end: 0,
            positionals: Vec::new(),
            seen_flags: Vec::new(),
            foreign_dry_run: None,
            has_foreign_yes: false,
            is_verb_first: false,
            foreign_noun: None,
        };
        while let Some(argument) = line.unread.pop_front() {
            if line.read(argument)? == Flow::Stop {
                break;
            }
        }
        Ok(line)
    }

    /// Translates one argument, and consumes the following one too if it belongs to the same option or command.
    fn read(&mut self, argument: OsString) -> Result<Flow, Report> {
        let word = argument.to_string_lossy().into_owned();
        if word == "--" {
            self.positionals.extend(self.unread.iter().map(|word| word.to_string_lossy().into_owned()));
            Ok(self.copy_and_stop(argument))
        } else if word.starts_with('-') && word != "-" {
            self.read_option(&word, argument)
        } else if self.definition.has_subcommands() {
            self.read_command(&word, argument)
        } else if takes_program(self.definition) {
            // The rest of the line is the command line of another program, so it must stay unchanged.
            Ok(self.copy_and_stop(argument))
        } else {
            self.positionals.push(word);
            self.translated.push(argument);
            Ok(Flow::Continue)
        }
    }

    /// Copies this argument unchanged, and ends the translation.
    fn copy_and_stop(&mut self, argument: OsString) -> Flow {
        self.translated.push(argument);
        Flow::Stop
    }

    /// Pushes `words` onto the front of the unread arguments, so that they are read in place of the current argument.
    fn continue_with_words(&mut self, words: &str) -> Flow {
        for word in words.split_whitespace().rev() {
            self.unread.push_front(word.into());
        }
        Flow::Continue
    }

    /// Returns the next argument without consuming it, or an empty text if there is none.
    fn next_word(&self) -> &str {
        match self.unread.front() {
            Some(argument) => argument.to_str().unwrap_or_default(),
            None => "",
        }
    }

    /// Reads a word where a noun, a verb or a command is expected.
    fn read_command(&mut self, word: &str, argument: OsString) -> Result<Flow, Report> {
        if let Some(definition) = self.definition.find_subcommand(word) {
            return self.enter_subcommand(definition, argument);
        }

        let next_word = self.next_word().to_owned();
        if self.path.is_empty() {
            if let Some(noun) = singular_noun(word) {
                return Ok(self.continue_with_words(noun));
            }
            // Don't treat another tool's top-level command as a verb that precedes a noun. In `logs backup`, for
            // example, `backup` is the name of a service.
            let has_swapped_already = self.is_verb_first;
            if is_verb(word) && !is_foreign_command(word) && !has_swapped_already && names_object_kind(&next_word) {
                return Ok(self.swap_verb_and_noun(word, &next_word));
            }
        }
        if let Some(flow) = self.read_foreign_command(word, &next_word)? {
            return Ok(flow);
        }

        if !self.path.is_empty() {
            return Err(suggest::unknown_verb(self.definition, &self.path, word, &next_word));
        }
        if is_verb(word) {
            return Err(missing_noun(word));
        }
        Ok(self.copy_and_stop(argument))
    }

    /// Accepts one of wardroom's own nouns or verbs, and appends it to `self.path`. If the line began with another
    /// tool's noun, this fails as soon as the command is complete, with a hint that names that command.
    fn enter_subcommand(&mut self, definition: &'a clap::Command, argument: OsString) -> Result<Flow, Report> {
        self.definition = definition;
        if !self.path.is_empty() {
            self.path.push(' ');
        }
        self.path.push_str(definition.get_name());
        self.translated.push(argument);
        self.path_end = self.translated.len();

        if let Some(foreign_noun) = self.foreign_noun
            && let Some(command) = find_command(&self.path)
        {
            return Err(Report::usage(not_found_message("", foreign_noun)).hint(commands_hint(&[command])));
        }
        Ok(Flow::Continue)
    }

    /// Tries to read `word`, alone or together with `next_word`, as another tool's command. The rules are tried in
    /// order, until one translates the command or refuses it. Returns `None` if none does.
    fn read_foreign_command(&mut self, word: &str, next_word: &str) -> Result<Option<Flow>, Report> {
        let two_words = format!("{word} {next_word}");
        for rule in self.rules_in_scope() {
            let Some(typed) = rule.spellings().find(|typed| *typed == word || *typed == two_words) else { continue };
            match rule.meaning {
                Meaning::ForeignNoun(noun) => {
                    // Such a noun is always one word. Keep it for the error that names wardroom's own command.
                    self.foreign_noun.get_or_insert(typed);
                    return Ok(Some(self.continue_with_words(noun)));
                }
                Meaning::AliasOf(native) if find_definition(self.definition, native).is_some() => {
                    if typed == two_words {
                        self.unread.pop_front();
                    }
                    return Ok(Some(self.continue_with_words(native)));
                }
                meaning => {
                    if let Some(report) = self.refusal(typed, meaning) {
                        return Err(report);
                    }
                }
            }
        }
        Ok(None)
    }

    /// Turns kubectl's word order, as in `get secrets`, into wardroom's, which has the noun first. `noun` is the next
    /// unread argument.
    fn swap_verb_and_noun(&mut self, verb: &str, noun: &str) -> Flow {
        self.is_verb_first = true;
        self.unread.pop_front();
        let has_name = !self.next_word().is_empty() && !self.next_word().starts_with('-');
        // Without a name, kubectl's `get` lists the objects.
        let verb = if verb == "get" && !has_name { "ls" } else { verb };
        self.continue_with_words(&format!("{noun} {verb}"))
    }

    /// Reads an argument that starts with a dash. `word` is the same argument as text.
    fn read_option(&mut self, word: &str, argument: OsString) -> Result<Flow, Report> {
        let (name, value) = match word.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (word, None),
        };
        let rule = self.find_option_rule(name);
        // Vault's long options have a single dash. We have to recognize them here, because clap would read
        // `-format=json` as `-f ormat=json`.
        let letter_count = name.len() - "-".len();
        let is_foreign_long_option = letter_count > 1 && rule.is_some();

        if let Some(long) = name.strip_prefix("--") {
            if let Some(option) = self.find_native_option(|option| has_long_name(option, long)) {
                return Ok(self.copy_option(option, argument, value.is_some()));
            }
        } else if !is_foreign_long_option {
            // Catch a long option with a missing dash, because the parser would read `-name` as `-n ame`.
            // Two letters may well be two short options, so they are left alone.
            if letter_count > 2 && self.find_native_option(|option| option.get_long() == Some(&name[1..])).is_some() {
                return Err(Report::usage(not_found_message(&self.path, name)).hint(format!("use -{name}")));
            }
            return self.read_short_options(word, argument);
        }

        if let Some((typed, meaning)) = rule {
            return self.apply_option_rule(typed, meaning, value, argument);
        }
        // The unknown argument may be a PEM key or a passphrase that happens to start with a dash. clap's error would
        // quote it, so we return our own.
        let looks_like_value = name.starts_with("---") || name.contains(char::is_whitespace);
        if looks_like_value && self.takes_secret_value() {
            return Err(value_as_argument_error());
        }
        Ok(self.copy_and_stop(argument))
    }

    /// Reads one or more short options in one argument, such as `-q`, `-dq` or `-ojson`. wardroom's own options are
    /// copied, and another tool's option is translated or refused. An unknown letter ends the translation.
    fn read_short_options(&mut self, word: &str, argument: OsString) -> Result<Flow, Report> {
        for (position, letter) in word.char_indices().skip(1) {
            let after = &word[position + letter.len_utf8()..];
            if let Some(option) = self.find_native_option(|option| option.get_short() == Some(letter)) {
                let is_last_option = after.is_empty() || after.starts_with('=') || needs_value(option);
                if is_last_option {
                    let includes_value = !after.is_empty();
                    return Ok(self.copy_option(option, argument, includes_value));
                }
                self.seen_flags.push(option.get_id().as_str());
                continue;
            }

            let Some((typed, meaning)) = self.find_option_rule(&format!("-{letter}")) else { break };
            // Any letters before the other tool's option are our own flags, such as the `q` in `-qojson`. Emit them as
            // a separate argument.
            if position > "-".len() {
                self.translated.push(word[..position].into());
            }
            let value = if after.is_empty() {
                None
            } else if matches!(meaning, Meaning::YesFlag) && after.starts_with(char::is_alphabetic) {
                // `-y` takes no value, so the letters after it are further options.
                self.unread.push_front(format!("-{after}").into());
                None
            } else {
                Some(after.strip_prefix('=').unwrap_or(after))
            };
            let remainder = OsString::from(format!("-{}", &word[position..]));
            return self.apply_option_rule(typed, meaning, value, remainder);
        }
        Ok(self.copy_and_stop(argument))
    }

    /// Searches wardroom's own options: those of the current command, and the global ones.
    fn find_native_option(&self, matches: impl Fn(&Arg) -> bool) -> Option<&'a Arg> {
        let global_options = self.root.get_arguments().filter(|option| option.is_global_set());
        self.definition.get_arguments().chain(global_options).find(|option| matches(option))
    }

    /// Copies one of wardroom's own options unchanged, and also the next argument if that is the option's value.
    fn copy_option(&mut self, option: &'a Arg, argument: OsString, includes_value: bool) -> Flow {
        self.translated.push(argument);
        if !needs_value(option) {
            self.seen_flags.push(option.get_id().as_str());
        } else if !includes_value && let Some(value) = self.unread.pop_front() {
            self.translated.push(value);
        }
        Flow::Continue
    }

    fn rules_in_scope(&self) -> Vec<&'static ForeignSyntax> {
        FOREIGN_SYNTAX.iter().filter(|rule| rule.scope.includes(&self.path)).collect()
    }

    /// Looks up `name` among the options of other tools. Returns its spelling and its meaning from the first rule that
    /// applies here.
    fn find_option_rule(&self, name: &str) -> Option<(&'static str, Meaning)> {
        for rule in self.rules_in_scope() {
            if let Some(typed) = rule.spellings().find(|typed| *typed == name) {
                return Some((typed, rule.meaning));
            }
        }
        None
    }

    /// Translates or refuses `typed`, which is another tool's option, as `meaning` says. `value` is the value that was
    /// attached to it, as in `-o=json`. If `meaning` doesn't fit here, the translation ends and clap gets `argument`.
    fn apply_option_rule(
        &mut self,
        typed: &'static str,
        meaning: Meaning,
        value: Option<&str>,
        argument: OsString,
    ) -> Result<Flow, Report> {
        match (meaning, value) {
            (Meaning::AliasOf(native), None) => self.unread.push_front(native.into()),
            (Meaning::AliasOf(native), Some(value)) => self.unread.push_front(format!("{native}={value}").into()),
            (Meaning::JsonFlag, None) => self.translated.push("--format=json".into()),
            (Meaning::FormatOption, _) => {
                let format = value.unwrap_or(self.next_word()).to_owned();
                if !FORMATS.contains(&format.as_str()) {
                    return Err(Report::usage(format!("{typed} accepts only json, jsonl or table")).hint(
                        "to select fields, use a template such as --format '{{.Name}}'; to write a file, redirect the \
                         output",
                    ));
                }
                if value.is_none() {
                    self.unread.pop_front();
                }
                self.translated.push(format!("--format={format}").into());
            }
            (Meaning::PlanFlag, Some(value)) if !DRY_RUN_VALUES.contains(&value) => {
                return Err(Report::usage(format!("{typed} does not accept this value; nothing was changed"))
                    .hint("use --plan to preview the change, or omit the option to make the change"));
            }
            (Meaning::PlanFlag, _) => self.foreign_dry_run = Some(typed),
            (Meaning::YesFlag, None) => self.has_foreign_yes = true,
            _ => {
                return match self.refusal(typed, meaning) {
                    Some(report) => Err(report),
                    None => Ok(self.copy_and_stop(argument)),
                };
            }
        }
        Ok(Flow::Continue)
    }

    /// Returns the error for `typed`, another tool's command or option that we don't accept. Returns `None` if
    /// `meaning` offers no hint for the command that has been read so far.
    fn refusal(&self, typed: &str, meaning: Meaning) -> Option<Report> {
        let hint = suggest::hint(&self.path, meaning)?;
        let mut message = not_found_message(&self.path, typed);
        if let Meaning::RefuseBecause(reason, _) = meaning {
            message = format!("{message}, because {reason}");
        }
        Some(Report::usage(message).hint(hint))
    }

    fn takes_secret_value(&self) -> bool {
        WITH_VALUE.includes(&self.path)
    }

    /// Checks the complete line, inserts `--plan` and `--yes` if foreign options stood for them, and returns the line.
    fn finish(mut self, command: &Command) -> Result<Vec<OsString>, Report> {
        // We only allow kubectl's verb-first order for commands that change nothing. Otherwise kubectl's
        // `create secret generic db` would create a secret named `generic`.
        if self.is_verb_first && !only_reads(command) {
            let report = Report::usage("the noun must come before the verb; nothing was changed");
            return Err(report.hint(commands_hint(&[command])));
        }
        // The parser's error would quote the surplus argument, which may be a secret value.
        if self.takes_secret_value() && self.positionals.len() > positionals_max(self.definition) {
            let hint =
                format!("`wardroom {}` takes one secret at a time; if that was a value, {VALUE_FROM_INPUT}", self.path);
            return Err(value_as_argument_error().hint(hint));
        }

        if let Some(typed) = self.foreign_dry_run {
            if command.review == Review::None {
                return Err(no_dry_run_error(command, typed));
            }
            self.add_flag("plan");
        }
        if self.has_foreign_yes && command.review == Review::PlanAndPrompt {
            self.add_flag("yes");
        }
        Ok(self.translated.into_iter().chain(self.unread).collect())
    }

    /// Inserts a flag directly after the command's name, unless the line has it already.
    fn add_flag(&mut self, name: &str) {
        if !self.seen_flags.contains(&name) {
            self.translated.insert(self.path_end, format!("--{name}").into());
        }
    }
}

/// Whether this option takes the next argument as its value, unless a value is already attached to it.
fn needs_value(option: &Arg) -> bool {
    option.get_action().takes_values() && !option.is_require_equals_set()
}

/// Whether `name` is the long name of the option or one of its aliases.
fn has_long_name(option: &Arg, name: &str) -> bool {
    option.get_long() == Some(name) || option.get_all_aliases().unwrap_or_default().contains(&name)
}

/// Whether the positional arguments of a command are the command line of another program.
fn takes_program(definition: &clap::Command) -> bool {
    definition
        .get_positionals()
        .any(|argument| argument.is_trailing_var_arg_set() || argument.is_allow_hyphen_values_set())
}

/// Returns how many positional arguments a command accepts.
fn positionals_max(definition: &clap::Command) -> usize {
    let has_list = definition.get_positionals().any(|argument| matches!(argument.get_action(), ArgAction::Append));
    if has_list { usize::MAX } else { definition.get_positionals().count() }
}

/// Whether the word names a kind of object, so that it can follow a verb as in `get secrets`. That covers wardroom's
/// nouns and those of other tools, such as `pods`.
fn names_object_kind(word: &str) -> bool {
    singular_noun(word).is_some() || (!word.starts_with('-') && !is_verb(word) && is_foreign_command(word))
}

/// Whether the word is a top-level command of another tool that we have a rule for, such as `logs` or `kv`.
fn is_foreign_command(word: &str) -> bool {
    FOREIGN_SYNTAX.iter().any(|rule| matches!(rule.scope, Scope::Start) && rule.has_spelling(word))
}

/// Whether the command changes nothing, neither in the cluster nor in the user's saved contexts.
fn only_reads(command: &Command) -> bool {
    // All `context` commands except `ls` change the user's saved contexts, although they do not change the cluster.
    let changes_contexts = command.noun == "context" && command.verb != "ls";
    command.changes == Changes::Never && command.review == Review::None && !changes_contexts
}

fn value_as_argument_error() -> Report {
    Report::usage("unexpected argument (not shown, because it may be a secret value)").hint(VALUE_FROM_INPUT)
}

/// Returns the error for the dry-run option `typed` on a command that has no `--plan`.
fn no_dry_run_error(command: &Command, typed: &str) -> Report {
    let path = command.path();
    let report = Report::usage(format!("`wardroom {path}` has no dry run; nothing was done"));
    if command.verb == "ls" || command.verb == "inspect" {
        return report.hint(format!("omit {typed}; this command changes nothing"));
    }
    report.hint(format!("`wardroom {path} --help` describes what the command does; to run it, omit {typed}"))
}
