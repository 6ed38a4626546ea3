//! Generates the options of `service create` and `service update` from [`SETTINGS`], the table of service settings.

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use wardroom_api::MODES;
use wardroom_api::v1::ServiceSpec;
use wardroom_engine::settings::{Form, Part, SETTINGS, Setting};
use wardroom_spec::setting_text::{choice_names, set_value};

/// What a command line option does with its values. For example, `--env`, `--env-add` and `--env-rm` are the three
/// kinds of edit for one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Sets a value, or appends to a list.
    SetOrAppend,
    /// Adds to a list of an existing service, or replaces an element with the same name.
    Add,
    Remove,
}

impl Edit {
    /// Returns the option name for this kind of edit. For `env`, that is `env`, `env-add` or `env-rm`.
    pub fn name(self, option: &str) -> String {
        // Some options, such as `host-add`, already have the suffix.
        let name = option.trim_end_matches("-add");
        match self {
            Self::SetOrAppend => option.to_owned(),
            Self::Add => format!("{name}-add"),
            Self::Remove => format!("{name}-rm"),
        }
    }
}

/// An option of Docker that has no effect here. It is accepted, with a note.
struct IgnoredOption {
    name: &'static str,
    value_name: &'static str,
    reason: &'static str,
}

const IGNORED: &[IgnoredOption] = &[
    IgnoredOption {
        name: "endpoint-mode",
        value_name: "MODE",
        reason: "service names always resolve to task addresses, as with dnsrr",
    },
    IgnoredOption {
        name: "generic-resource",
        value_name: "RESOURCE",
        reason: "tasks are placed on the nodes with the fewest tasks",
    },
    IgnoredOption { name: "isolation", value_name: "MODE", reason: "it applies only to Windows" },
    IgnoredOption {
        name: "placement-pref",
        value_name: "PREFERENCE",
        reason: "tasks are placed on the nodes with the fewest tasks",
    },
    IgnoredOption {
        name: "reserve-cpu",
        value_name: "N",
        reason: "tasks are placed on the nodes with the fewest tasks",
    },
];
/// The ignored options that take lists, and so have an `-add` and an `-rm` form in `service update`.
const IGNORED_LIST_OPTIONS: [&str; 2] = ["generic-resource", "placement-pref"];

/// The help for an option that removes a value, such as `--env-rm`. It needs its own placeholder, because it often
/// takes just a key or a target where the `-add` option takes a whole value.
struct RemovalHelp {
    option: &'static str,
    value_name: &'static str,
    help: &'static str,
}

const REMOVALS: [RemovalHelp; 15] = [
    RemovalHelp { option: "config", value_name: "CONFIG", help: "Remove a config, by name" },
    RemovalHelp { option: "env", value_name: "NAME", help: "Remove an environment variable" },
    RemovalHelp { option: "network", value_name: "NAME", help: "Remove a network" },
    RemovalHelp { option: "mount", value_name: "TARGET", help: "Remove a mount, by its target" },
    RemovalHelp { option: "publish", value_name: "TARGET", help: "Remove a published port, by its target port" },
    RemovalHelp { option: "group", value_name: "GROUP", help: "Remove a supplementary group" },
    RemovalHelp { option: "container-label", value_name: "k", help: "Remove a container label, by its key" },
    RemovalHelp { option: "label", value_name: "k", help: "Remove a label, by its key" },
    RemovalHelp { option: "dns", value_name: "ADDRESS", help: "Remove a DNS server" },
    RemovalHelp { option: "dns-option", value_name: "OPTION", help: "Remove a DNS option" },
    RemovalHelp { option: "dns-search", value_name: "DOMAIN", help: "Remove a DNS search domain" },
    RemovalHelp { option: "host-add", value_name: "NAME[:ADDRESS]", help: "Remove an entry from /etc/hosts" },
    RemovalHelp { option: "sysctl", value_name: "NAME", help: "Remove a kernel parameter" },
    RemovalHelp { option: "ulimit", value_name: "NAME", help: "Remove a ulimit" },
    RemovalHelp { option: "constraint", value_name: "KEY==VALUE", help: "Remove a placement constraint" },
];

/// One option that the user gave for a service setting, such as `--env-add`, with all of its values.
#[derive(Clone, Debug, PartialEq)]
pub struct GivenSetting {
    /// The setting's key in a stack file.
    pub key: &'static str,
    pub edit: Edit,
    pub values: Vec<String>,
}

/// All options for service settings that the user gave on the command line. `IS_UPDATE` is true for `service update`,
/// where a list setting has one option that adds values and another that removes them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GivenSettings<const IS_UPDATE: bool> {
    /// The options, with all removals sorted before all additions. That order lets one command remove a config and add
    /// a secret under the same file name.
    pub given: Vec<GivenSetting>,
    /// A note for each option that has no effect.
    pub notes: Vec<String>,
}

/// Returns the kinds of edit for which a setting has a command line option. `is_update` is true for `service update`,
/// and false for `service create`.
fn edits(setting: &Setting, is_update: bool) -> &'static [Edit] {
    if setting.option.is_empty() {
        return &[];
    }
    match &setting.form {
        // The mode of a service cannot be changed.
        Form::Mode(_) if is_update => &[],
        // `--secret-rm` is defined in `SpecChanges`, because the command has to look up its secrets first.
        Form::Part(Part::Secrets) if is_update => &[Edit::Add],
        // These lists need no `-rm` option: `--cap-drop` undoes `--cap-add`, and log options are replaced as a whole.
        Form::ListWithOpposite(..) | Form::LogOptions(_) => &[Edit::SetOrAppend],
        form if is_update && form.is_list() => &[Edit::Remove, Edit::Add],
        _ => &[Edit::SetOrAppend],
    }
}

/// Returns the short form of an option. As in Docker, a few options can be given by their first letter.
fn short_name(option: &str) -> Option<char> {
    match option {
        "env" | "label" | "publish" | "tty" | "user" | "workdir" => option.chars().next(),
        _ => None,
    }
}

/// Returns the placeholder for an option's value, and the option's help text.
fn value_name_and_help(setting: &'static Setting, edit: Edit) -> (&'static str, String) {
    if edit != Edit::Remove {
        return (setting.value_name, setting.help.to_owned());
    }
    match REMOVALS.iter().find(|removal| removal.option == setting.option) {
        Some(removal) => (removal.value_name, removal.help.to_owned()),
        None => (setting.value_name, format!("Remove a value added with --{}", Edit::Add.name(setting.option))),
    }
}

/// Defines the command-line option that makes this kind of edit to the setting.
fn argument(setting: &'static Setting, edit: Edit) -> Arg {
    let name = edit.name(setting.option);
    let (value_name, mut help) = value_name_and_help(setting, edit);
    if setting.form.is_list() {
        help.push_str(" (repeatable)");
    }
    let short = short_name(&name);
    let argument = Arg::new(name.clone()).long(name).short(short).value_name(value_name).help(help);

    let argument = match setting.form {
        Form::Switch(_) => argument.num_args(0..=1).require_equals(true).default_missing_value("true"),
        Form::NoHealthCheck(_) => {
            let others = SETTINGS.iter().map(|setting| setting.option).filter(|name| name.starts_with("health-"));
            let argument = argument.num_args(0..=1).require_equals(true).default_missing_value("true");
            argument.conflicts_with_all(others.collect::<Vec<_>>())
        }
        Form::Number(..) => argument.allow_negative_numbers(true),
        _ if setting.form.is_list() => argument.action(ArgAction::Append),
        _ => argument,
    };
    if edit == Edit::Remove { argument } else { with_value_parser(argument, setting) }
}

/// Makes clap refuse values that are invalid for the setting.
fn with_value_parser(argument: Arg, setting: &'static Setting) -> Arg {
    match setting.form {
        // We don't validate environment variables, secrets, mounts and the like here. They are parsed later, when they
        // are applied to the spec.
        Form::Environment(_) | Form::Part(_) => argument,
        Form::Choice(_, words) => argument.value_parser(PossibleValuesParser::new(choice_names(words))),
        Form::Mode(_) => argument.value_parser(PossibleValuesParser::new(MODES.map(|(word, ..)| word))),
        // Validate the value by applying it to a throwaway spec, and keep it as text.
        _ => argument.value_parser(move |text: &str| {
            set_value(&setting.form, text, &mut ServiceSpec::default()).map(|()| text.to_owned())
        }),
    }
}

/// Lists the Docker options that we accept but ignore, each with its name on the command line. `is_update` is true for
/// `service update`, where some of them have an `-add` and an `-rm` form.
fn ignored_options(is_update: bool) -> Vec<(String, &'static IgnoredOption)> {
    let mut options = Vec::new();
    for option in IGNORED {
        let name = option.name;
        if is_update && IGNORED_LIST_OPTIONS.contains(&name) {
            options.push((format!("{name}-add"), option));
            options.push((format!("{name}-rm"), option));
        } else {
            options.push((name.to_owned(), option));
        }
    }
    options
}

impl<const IS_UPDATE: bool> Args for GivenSettings<IS_UPDATE> {
    fn augment_args(mut command: Command) -> Command {
        for setting in SETTINGS {
            for edit in edits(setting, IS_UPDATE) {
                command = command.arg(argument(setting, *edit));
            }
        }
        for (name, option) in ignored_options(IS_UPDATE) {
            let help = format!("Ignored by wardroom: {}", option.reason);
            let argument = Arg::new(name.clone()).long(name).value_name(option.value_name).help(help);
            command = command.arg(argument.action(ArgAction::Append).hide(true));
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const IS_UPDATE: bool> FromArgMatches for GivenSettings<IS_UPDATE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut settings = Self::default();
        settings.update_from_arg_matches(matches)?;
        Ok(settings)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.given.clear();
        for setting in SETTINGS {
            for &edit in edits(setting, IS_UPDATE) {
                if let Some(values) = matches.get_many::<String>(&edit.name(setting.option)) {
                    self.given.push(GivenSetting { key: setting.key, edit, values: values.cloned().collect() });
                }
            }
        }
        // Removals sort first.
        self.given.sort_by_key(|option| option.edit != Edit::Remove);

        self.notes.clear();
        for (name, option) in ignored_options(IS_UPDATE) {
            if matches.get_many::<String>(&name).is_some_and(|mut values| values.next().is_some()) {
                self.notes.push(format!("--{name} is ignored: {}", option.reason));
            }
        }
        Ok(())
    }
}
