//! Parses and prints the values of a service's settings as text, for command lines and stack files.

use std::ops::RangeInclusive;
use std::str::FromStr;

use wardroom_api::v1::{Device, HealthCheck, ServiceSpec, Ulimit};
use wardroom_api::{LabelTable, MODES, label_of_number, number_of_label};
use wardroom_engine::settings::{Form, normalize_constraint, signal_name};

use crate::{duration, size};

/// The number of tasks of a replicated service that does not specify one.
pub(crate) const DEFAULT_REPLICAS: u32 = 1;

/// Why a text is not a valid value for a setting. A variant with a `String` contains the invalid text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("expected a number from {} to {}, not {number}", limits.start(), limits.end())]
    OutOfRange { number: i64, limits: RangeInclusive<i64> },
    #[error("expected a whole number that is not too large, not {0:?}")]
    WholeNumber(String),
    #[error("expected true or false, not {0:?}")]
    Switch(String),
    #[error("expected permissions like 0755, not {0:?}")]
    Permissions(String),
    #[error("expected {}", choices.join(" or "))]
    UnknownChoice { choices: Vec<&'static str> },
    #[error("invalid host {0:?}: write NAME:ADDRESS")]
    Host(String),
    #[error(
        "KEY==VALUE or KEY!=VALUE is expected, with node.id, node.hostname, node.role, node.platform.os, \
         node.platform.arch, node.labels.NAME or engine.labels.NAME as key"
    )]
    Constraint,
    #[error("a quote is not closed; close it, or write a list of arguments")]
    UnclosedQuote,
    #[error("write NAME=VALUE, not {0:?}")]
    Pair(String),
    #[error(transparent)]
    Quantity(#[from] size::QuantityError),
    #[error(transparent)]
    Duration(#[from] duration::DurationError),
}

/// Parses `text` as the value of a setting, and stores it in `object`. `form` gives the type of the setting, and a
/// function `field` that returns the setting's field in the object.
///
/// If the setting is a list, the value is added to it, or replaces an entry with the same key. The last argument of
/// `add_or_replace` returns that key, for example the name of a ulimit.
pub fn set_value<O>(form: &Form<O>, text: &str, object: &mut O) -> Result<(), SettingError> {
    match form {
        Form::Text(field) => text.clone_into(field(object)),
        Form::Signal(field) => *field(object) = normalize_signal(text),
        Form::Switch(field) => *field(object) = parse_bool(text)?,
        Form::Number(field, limits) => *field(object) = parse_integer_within(text, limits)?,
        Form::Count(field) => *field(object) = parse_integer_at_least(text, 0)?,
        Form::Attempts(field) => *field(object) = parse_integer_at_least(text, 0)?,
        Form::Bytes(field) => *field(object) = size::parse_bytes(text)?,
        Form::Cpus(field) => *field(object) = size::parse_cpus(text)?,
        Form::Duration(field) => *field(object) = duration::millis(duration::parse(text)?),
        Form::OptionalDuration(field) => *field(object) = Some(duration::millis(duration::parse(text)?)),
        Form::Ratio(field) => *field(object) = size::parse_ratio(text)?,
        Form::Permissions(field) => *field(object) = parse_permissions(text)?,
        Form::Choice(field, names) => *field(object) = parse_choice(text, names)?,
        Form::Texts(field) => add_or_replace(field(object), text.to_owned(), Clone::clone),
        // Two lists such as `cap_add` and `cap_drop`: a name that is added to one is removed from the other.
        Form::ListWithOpposite(field, opposite_field) => {
            opposite_field(object).retain(|name| !name.eq_ignore_ascii_case(text));
            add_or_replace(field(object), text.to_owned(), |name| name.to_uppercase());
        }
        Form::Hosts(field) => {
            let host = parse_host(text)?;
            add_or_replace(field(object), host, Clone::clone);
        }
        Form::Constraints(field) => {
            let constraint = normalize_constraint(text).ok_or(SettingError::Constraint)?;
            add_or_replace(field(object), constraint, Clone::clone);
        }
        Form::Command(field) => *field(object) = shlex::split(text).ok_or(SettingError::UnclosedQuote)?,
        // As in Docker, an empty command selects the health check that the image defines.
        Form::HealthCommand(field) if text.is_empty() => field(object).clear(),
        Form::HealthCommand(field) => *field(object) = vec!["CMD-SHELL".to_owned(), text.to_owned()],
        Form::Pairs(field) => {
            let (name, value) = parse_pair(text)?;
            field(object).insert(name.to_owned(), value.to_owned());
        }
        Form::Labels(field) | Form::LogOptions(field) => {
            let (name, value) = parse_label(text)?;
            field(object).insert(name.to_owned(), value.to_owned());
        }
        Form::Ulimits(field) => add_or_replace(field(object), parse_ulimit(text)?, |limit| limit.name.clone()),
        Form::Devices(field) => add_or_replace(field(object), parse_device(text), |device| device.container.clone()),
        Form::NoHealthCheck(field) => {
            if parse_bool(text)? {
                *field(object) = Some(HealthCheck { test: vec!["NONE".to_owned()], ..HealthCheck::default() });
            }
        }
        Form::Mode(field) => {
            let mode = parse_service_mode(text)?;
            mode.apply_to(field(object));
        }
        // Environment variables and lists of structured elements, such as mounts, need more than this one text. The
        // callers parse those themselves.
        Form::Environment(_) | Form::Part(_) => {}
    }
    Ok(())
}

/// Removes the entries that `text` identifies from a list setting of `object`. Returns whether any entry was removed.
/// `form` gives the type of the setting, and a function `field` that returns the setting's field in the object.
pub fn remove_value<O>(form: &Form<O>, text: &str, object: &mut O) -> bool {
    match form {
        Form::Texts(field) | Form::ListWithOpposite(field, _) => remove_matching(field(object), |entry| entry == text),
        Form::Constraints(field) => {
            remove_matching(field(object), |entry| normalize_constraint(text).as_ref() == Some(entry))
        }
        // A host is identified by `NAME:ADDRESS`, or by its name alone.
        Form::Hosts(field) => {
            remove_matching(field(object), |host| host == text || host.split(':').next() == Some(text))
        }
        Form::Pairs(field) | Form::Labels(field) | Form::LogOptions(field) => field(object).remove(text).is_some(),
        Form::Ulimits(field) => remove_matching(field(object), |limit| limit.name == text),
        Form::Devices(field) => remove_matching(field(object), |device| device.host == text),
        _ => false,
    }
}

/// Formats a setting like [`format_values`], but returns an empty list if the setting has its default value.
pub fn format_unless_default<O: Default>(form: &Form<O>, object: &mut O) -> Vec<String> {
    let values = format_values(form, object);
    let default_values = format_values(form, &mut O::default());
    if values == default_values { Vec::new() } else { values }
}

/// Formats the value that a setting has in `object`. A list setting results in one text for each entry. The object must
/// be mutable only because the accessors in [`Form`] require that.
pub fn format_values<O>(form: &Form<O>, object: &mut O) -> Vec<String> {
    match form {
        Form::Text(field) | Form::Signal(field) => list_unless_empty(field(object).clone()),
        Form::Switch(field) => list_unless_empty(field(object).to_string()),
        Form::Number(field, _) | Form::Bytes(field) => list_unless_empty(field(object).to_string()),
        Form::Count(field) => list_unless_empty(field(object).to_string()),
        Form::Attempts(field) => list_unless_empty(field(object).to_string()),
        Form::Cpus(field) => list_unless_empty(size::format_decimal(*field(object), size::NANO_CPUS_PER_CPU)),
        Form::Duration(field) => list_unless_empty(duration::format(*field(object))),
        Form::OptionalDuration(field) => match *field(object) {
            Some(milliseconds) => vec![duration::format(milliseconds)],
            None => Vec::new(),
        },
        Form::Ratio(field) => list_unless_empty(size::format_decimal(i64::from(*field(object)), size::RATIO_SCALE)),
        Form::Permissions(field) => list_unless_empty(format!("{:04o}", field(object))),
        Form::Choice(field, names) => list_unless_empty(label_of_number(names, *field(object)).to_owned()),
        Form::Texts(field)
        | Form::ListWithOpposite(field, _)
        | Form::Hosts(field)
        | Form::Constraints(field)
        | Form::Command(field)
        | Form::HealthCommand(field)
        | Form::Environment(field) => field(object).clone(),
        Form::Pairs(field) | Form::Labels(field) | Form::LogOptions(field) => {
            field(object).iter().map(|(name, value)| format!("{name}={value}")).collect()
        }
        Form::Ulimits(field) => field(object).iter().map(format_ulimit).collect(),
        Form::Devices(field) => field(object).iter().map(format_device).collect(),
        // Neither needs text of its own here. A disabled health check is already shown as the health command `NONE`,
        // and the callers format lists of structured elements (`Part`), such as mounts, themselves.
        Form::NoHealthCheck(_) | Form::Part(_) => Vec::new(),
        Form::Mode(field) => list_unless_empty(field(object).mode().to_owned()),
    }
}

/// Returns a list that contains only `text`, or an empty list if the text is empty.
fn list_unless_empty(text: String) -> Vec<String> {
    if text.is_empty() { Vec::new() } else { vec![text] }
}

/// Returns the choices of an enum setting that are shown to the user.
///
/// The table `names` may have several names for one value, or several values for one name. To list each choice once, a
/// row counts only if looking up its value gives its name, and looking up its name gives its value.
pub fn choice_names(names: LabelTable) -> Vec<&'static str> {
    let mut choices = Vec::new();
    for &(name, value) in names {
        let is_main_name_of_value = label_of_number(names, value) == name;
        let is_main_value_of_name = number_of_label(names, name) == Some(value);
        if is_main_name_of_value && is_main_value_of_name {
            choices.push(name);
        }
    }
    choices
}

/// Replaces the first entry that has the same key as `new_entry`, or appends `new_entry` if there is none.
fn add_or_replace<T, K: PartialEq>(list: &mut Vec<T>, new_entry: T, key_of: impl Fn(&T) -> K) {
    match list.iter_mut().find(|entry| key_of(entry) == key_of(&new_entry)) {
        Some(entry) => *entry = new_entry,
        None => list.push(new_entry),
    }
}

/// Removes all matching entries, and returns whether there were any.
fn remove_matching<T>(list: &mut Vec<T>, matches: impl Fn(&T) -> bool) -> bool {
    let length_before = list.len();
    list.retain(|entry| !matches(entry));
    list.len() < length_before
}

pub fn parse_bool(text: &str) -> Result<bool, SettingError> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" | "1" => Ok(true),
        "false" | "no" | "off" | "n" | "0" => Ok(false),
        _ => Err(SettingError::Switch(text.to_owned())),
    }
}

fn parse_integer_at_least<T: FromStr + PartialOrd + Copy>(text: &str, minimum: T) -> Result<T, SettingError> {
    match text.parse::<T>() {
        Ok(number) if number >= minimum => Ok(number),
        _ => Err(SettingError::WholeNumber(text.to_owned())),
    }
}

fn parse_integer_within(text: &str, limits: &RangeInclusive<i64>) -> Result<i64, SettingError> {
    let number = parse_integer_at_least(text, *limits.start())?;
    if !limits.contains(&number) {
        return Err(SettingError::OutOfRange { number, limits: limits.clone() });
    }
    Ok(number)
}

/// Returns the enum value that has this name, ignoring case.
fn parse_choice(text: &str, names: LabelTable) -> Result<i32, SettingError> {
    number_of_label(names, &text.to_lowercase())
        .ok_or_else(|| SettingError::UnknownChoice { choices: choice_names(names) })
}

/// Parses octal permissions, which may include the setuid, setgid and sticky bits.
fn parse_permissions(text: &str) -> Result<u32, SettingError> {
    let digits = text.strip_prefix("0o").unwrap_or(text);
    match u32::from_str_radix(digits, 8) {
        Ok(mode) if mode <= 0o7777 => Ok(mode),
        _ => Err(SettingError::Permissions(text.to_owned())),
    }
}

/// Returns the standard name of a signal: `HUP`, `sighup` and `1` all become `SIGHUP`.
pub fn normalize_signal(text: &str) -> String {
    if let Ok(number) = text.parse::<i32>()
        && let Ok(signal) = nix::sys::signal::Signal::try_from(number)
    {
        return signal.as_str().to_owned();
    }
    signal_name(text)
}

/// Parses an entry for `/etc/hosts`, written as `NAME:ADDRESS` or `NAME=ADDRESS`. Returns it as `NAME:ADDRESS`.
fn parse_host(text: &str) -> Result<String, SettingError> {
    let host = text.replacen('=', ":", 1);
    // An IPv6 address contains colons, but a name does not, so the first colon ends the name.
    match host.split_once(':') {
        Some((name, address)) if !name.is_empty() && !address.is_empty() => Ok(host),
        _ => Err(SettingError::Host(text.to_owned())),
    }
}

/// Splits `NAME=VALUE`. The name must not be empty.
fn parse_pair(text: &str) -> Result<(&str, &str), SettingError> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name, value)),
        _ => Err(SettingError::Pair(text.to_owned())),
    }
}

/// Splits `NAME=VALUE`. A name without `=` has an empty value.
fn parse_label(text: &str) -> Result<(&str, &str), SettingError> {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    if name.is_empty() {
        return Err(SettingError::Pair(text.to_owned()));
    }
    Ok((name, value))
}

/// Parses `NAME=SOFT:HARD`, or `NAME=LIMIT` for two equal limits. A limit of -1 means unlimited.
fn parse_ulimit(text: &str) -> Result<Ulimit, SettingError> {
    let (name, limits) = parse_pair(text)?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    Ok(Ulimit {
        name: name.to_owned(),
        soft: parse_integer_at_least(soft, -1)?,
        hard: parse_integer_at_least(hard, -1)?,
    })
}

fn format_ulimit(limit: &Ulimit) -> String {
    if limit.soft == limit.hard {
        format!("{}={}", limit.name, limit.soft)
    } else {
        format!("{}={}:{}", limit.name, limit.soft, limit.hard)
    }
}

/// Parses `HOST_PATH[:CONTAINER_PATH[:PERMISSIONS]]`. By default, both paths are equal and all access is allowed.
fn parse_device(text: &str) -> Device {
    let mut parts = text.splitn(3, ':');
    let host = parts.next().unwrap_or_default();
    let container = parts.next().unwrap_or(host);
    let permissions = parts.next().unwrap_or("rwm");
    Device { host: host.to_owned(), container: container.to_owned(), permissions: permissions.to_owned() }
}

fn format_device(device: &Device) -> String {
    format!("{}:{}:{}", device.host, device.container, device.permissions)
}

/// The meaning of a service's mode, such as `replicated` or `global-job`.
#[derive(Clone, Copy)]
struct ServiceMode {
    is_global: bool,
    is_job: bool,
}

impl ServiceMode {
    /// Sets the mode of a service, and resets its number of replicas to the default for that mode.
    fn apply_to(self, spec: &mut ServiceSpec) {
        spec.global = self.is_global;
        spec.replicas = if self.is_global { 0 } else { DEFAULT_REPLICAS };
        spec.run.get_or_insert_default().options.get_or_insert_default().job = self.is_job;
    }
}

fn parse_service_mode(text: &str) -> Result<ServiceMode, SettingError> {
    match MODES.iter().find(|(name, ..)| *name == text) {
        Some(&(_, is_global, is_job)) => Ok(ServiceMode { is_global, is_job }),
        None => Err(SettingError::UnknownChoice { choices: MODES.map(|(name, ..)| name).into() }),
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::Labeled;
    use wardroom_api::v1::FailureAction;
    use wardroom_engine::settings::SETTINGS;

    use super::*;

    #[test]
    fn a_value_is_written_as_it_was_set_and_can_be_removed() {
        for setting in SETTINGS {
            let values: &[&str] = match setting.form {
                Form::Text(_) => &["x"],
                Form::Signal(_) => &["SIGINT"],
                Form::Switch(_) => &["true"],
                Form::Number(..) | Form::Count(_) | Form::Attempts(_) | Form::Bytes(_) => &["100"],
                Form::Cpus(_) | Form::Ratio(_) => &["0.25"],
                Form::Duration(_) | Form::OptionalDuration(_) => &["1m30s"],
                Form::Permissions(_) => &["0755"],
                Form::Choice(_, words) => &[words[1].0],
                Form::Texts(_) | Form::ListWithOpposite(..) => &["A", "B"],
                Form::Hosts(_) => &["a:1.2.3.4", "b:::1"],
                Form::Constraints(_) => &["node.id==a", "node.role!=b"],
                Form::Command(_)
                | Form::HealthCommand(_)
                | Form::NoHealthCheck(_)
                | Form::Environment(_)
                | Form::Part(_) => {
                    continue;
                }
                Form::Pairs(_) | Form::Labels(_) | Form::LogOptions(_) => &["a=1", "b=x=y"],
                Form::Ulimits(_) => &["nofile=5:6", "nproc=7"],
                Form::Devices(_) => &["/dev/a:/dev/b:r"],
                Form::Mode(_) => &["global-job"],
            };
            let mut spec = ServiceSpec::default();
            for text in values {
                set_value(&setting.form, text, &mut spec).unwrap();
                set_value(&setting.form, text, &mut spec).unwrap();
            }
            assert_eq!(format_unless_default(&setting.form, &mut spec), *values, "{}", setting.key);
            if setting.form.is_list() {
                for text in values {
                    let is_whole = matches!(setting.form, Form::Constraints(_));
                    let name = if is_whole { text } else { text.split(['=', ':']).next().unwrap() };
                    assert!(remove_value(&setting.form, name, &mut spec), "{}", setting.key);
                    assert!(!remove_value(&setting.form, name, &mut spec));
                }
                assert_eq!(format_unless_default(&setting.form, &mut spec), [""; 0], "{}", setting.key);
            }
        }
    }

    #[test]
    fn a_capability_is_added_or_dropped() {
        let mut spec = ServiceSpec::default();
        let form = |key| &SETTINGS.iter().find(|setting| setting.key == key).unwrap().form;
        set_value(form("cap_add"), "NET_ADMIN", &mut spec).unwrap();
        set_value(form("cap_drop"), "net_admin", &mut spec).unwrap();
        let options = spec.run.unwrap().options.unwrap();
        assert_eq!((options.cap_add.len(), options.cap_drop.len()), (0, 1));
    }

    #[test]
    fn words_signals_and_modes_have_several_spellings() {
        assert_eq!(choice_names(FailureAction::LABELS), ["pause", "continue", "rollback"]);
        assert_eq!(["hup", "SIGHUP", "9", "40"].map(normalize_signal), ["SIGHUP", "SIGHUP", "SIGKILL", "40"]);
        assert_eq!(["1777", "0o755", "0440"].map(|text| parse_permissions(text).unwrap()), [0o1777, 0o755, 0o440]);
        assert!(parse_permissions("rwx").is_err() && parse_permissions("99").is_err());
        let score = SETTINGS.iter().find(|setting| setting.key == "oom_score_adj").unwrap();
        let set = |text| set_value(&score.form, text, &mut ServiceSpec::default()).is_ok();
        assert_eq!(["-1000", "1000", "-1001", "1001"].map(set), [true, true, false, false]);
    }
}
