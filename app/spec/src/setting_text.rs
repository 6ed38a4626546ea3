//! Parses and prints the values of a service's settings as text, for command lines and stack files.

use std::ops::RangeInclusive;
use std::str::FromStr;

use wardroom_api::v1::{Device, HealthCheck, Ulimit};
use wardroom_api::{MODES, Words, value_of, word_of};
use wardroom_engine::settings::{Form, constraint, signal_name};

use crate::{duration, size};

/// Why a text is not a value of a setting. The `String` of a variant is that text.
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

/// Sets a value, or adds it to a list. Replaces an entry with the same name.
pub fn put<O>(form: &Form<O>, written: &str, to: &mut O) -> Result<(), SettingError> {
    match form {
        Form::Text(at) => written.clone_into(at(to)),
        Form::Signal(at) => *at(to) = signal(written),
        Form::Switch(at) => *at(to) = switch(written)?,
        Form::Number(at, limits) => {
            let number = whole(written, *limits.start())?;
            if !limits.contains(&number) {
                return Err(SettingError::OutOfRange { number, limits: RangeInclusive::clone(limits) });
            }
            *at(to) = number;
        }
        Form::Count(at) => *at(to) = whole(written, 0)?,
        Form::Attempts(at) => *at(to) = whole(written, 0)?,
        Form::Bytes(at) => *at(to) = size::bytes(written)?,
        Form::Cpus(at) => *at(to) = size::cpus(written)?,
        Form::Span(at) => *at(to) = duration::parse(written).map(duration::millis)?,
        Form::OptionalSpan(at) => *at(to) = Some(duration::parse(written).map(duration::millis)?),
        Form::Ratio(at) => *at(to) = size::ratio(written)?,
        Form::Permissions(at) => *at(to) = permissions(written)?,
        Form::Choice(at, words) => {
            *at(to) = value_of(words, &written.to_lowercase())
                .ok_or_else(|| SettingError::UnknownChoice { choices: choices(words) })?;
        }
        Form::Texts(at) => put_into(at(to), written.to_owned(), Clone::clone),
        Form::Either(at, other) => {
            other(to).retain(|name| !name.eq_ignore_ascii_case(written));
            put_into(at(to), written.to_owned(), |name| name.to_uppercase());
        }
        Form::Hosts(at) => {
            // Only an address can contain colons, so the first one ends the name.
            let host = written.replacen('=', ":", 1);
            if host.split_once(':').is_none_or(|(name, address)| name.is_empty() || address.is_empty()) {
                return Err(SettingError::Host(written.to_owned()));
            }
            put_into(at(to), host, Clone::clone);
        }
        Form::Constraints(at) => {
            let constraint = constraint(written).ok_or(SettingError::Constraint)?;
            put_into(at(to), constraint, Clone::clone);
        }
        Form::Command(at) => {
            *at(to) = shlex::split(written).ok_or(SettingError::UnclosedQuote)?;
        }
        // As in Docker, an empty command means the check of the image.
        Form::Test(at) if written.is_empty() => at(to).clear(),
        Form::Test(at) => *at(to) = vec!["CMD-SHELL".to_owned(), written.to_owned()],
        Form::Pairs(at) => {
            let (name, value) = pair(written)?;
            at(to).insert(name.to_owned(), value.to_owned());
        }
        Form::Labels(at) | Form::LogOptions(at) => {
            let (name, value) = written.split_once('=').unwrap_or((written, ""));
            if name.is_empty() {
                return Err(SettingError::Pair(written.to_owned()));
            }
            at(to).insert(name.to_owned(), value.to_owned());
        }
        Form::Ulimits(at) => put_into(at(to), ulimit(written)?, |limit| limit.name.clone()),
        Form::Devices(at) => put_into(at(to), device(written), |device| device.container.clone()),
        Form::NoHealthCheck(at) => {
            if switch(written)? {
                *at(to) = Some(HealthCheck { test: vec!["NONE".to_owned()], ..HealthCheck::default() });
            }
        }
        Form::Mode(at) => {
            let mode = MODES.iter().find(|(word, ..)| *word == written);
            let (_, global, job) =
                mode.ok_or_else(|| SettingError::UnknownChoice { choices: MODES.map(|(word, ..)| word).into() })?;
            let spec = at(to);
            spec.global = *global;
            spec.replicas = u32::from(!global);
            spec.run.get_or_insert_default().options.get_or_insert_default().job = *job;
        }
        // Their elements have settings of their own.
        Form::Environment(_) | Form::Part(_) => {}
    }
    Ok(())
}

/// Removes a value from a list, by its name or its full text. Returns whether it was there.
pub fn remove<O>(form: &Form<O>, written: &str, from: &mut O) -> bool {
    let named = |text: &str, separator| text == written || text.split(separator).next() == Some(written);
    match form {
        Form::Texts(at) | Form::Either(at, _) => take(at(from), |text| text == written),
        Form::Constraints(at) => take(at(from), |text| constraint(written).as_ref() == Some(text)),
        Form::Hosts(at) => take(at(from), |host| named(host, ':')),
        Form::Pairs(at) | Form::Labels(at) | Form::LogOptions(at) => at(from).remove(written).is_some(),
        Form::Ulimits(at) => take(at(from), |limit| limit.name == written),
        Form::Devices(at) => take(at(from), |device| device.host == written),
        _ => false,
    }
}

/// The values as text. Empty if they are those of a new object.
pub fn texts<O: Default>(form: &Form<O>, of: &mut O) -> Vec<String> {
    let written = all_texts(form, of);
    if written == all_texts(form, &mut O::default()) { Vec::new() } else { written }
}

/// The values as text, also those of a new object.
pub fn all_texts<O>(form: &Form<O>, of: &mut O) -> Vec<String> {
    let one = |text: String| if text.is_empty() { Vec::new() } else { vec![text] };
    match form {
        Form::Text(at) | Form::Signal(at) => one(at(of).clone()),
        Form::Switch(at) => one(at(of).to_string()),
        Form::Number(at, _) | Form::Bytes(at) => one(at(of).to_string()),
        Form::Count(at) => one(at(of).to_string()),
        Form::Attempts(at) => one(at(of).to_string()),
        Form::Cpus(at) => one(size::decimal(*at(of), 1_000_000_000)),
        Form::Span(at) => one(duration::text(*at(of))),
        Form::OptionalSpan(at) => at(of).map(duration::text).into_iter().collect(),
        Form::Ratio(at) => one(size::decimal((*at(of)).into(), 1_000_000)),
        Form::Permissions(at) => one(format!("{:04o}", at(of))),
        Form::Choice(at, words) => one(word_of(words, *at(of)).to_owned()),
        Form::Texts(at)
        | Form::Either(at, _)
        | Form::Hosts(at)
        | Form::Constraints(at)
        | Form::Command(at)
        | Form::Test(at)
        | Form::Environment(at) => at(of).clone(),
        Form::Pairs(at) | Form::Labels(at) | Form::LogOptions(at) => {
            at(of).iter().map(|(name, value)| format!("{name}={value}")).collect()
        }
        Form::Ulimits(at) => at(of).iter().map(ulimit_text).collect(),
        Form::Devices(at) => {
            let text = |it: &Device| format!("{}:{}:{}", it.host, it.container, it.permissions);
            at(of).iter().map(text).collect()
        }
        // The other settings of the health check show it, and the elements of a list have settings of their own.
        Form::NoHealthCheck(_) | Form::Part(_) => Vec::new(),
        Form::Mode(at) => one(at(of).mode().to_owned()),
    }
}

/// The words of an enum, each once, and without second words for the same value.
pub fn choices(words: Words) -> Vec<&'static str> {
    let all = words.iter().copied();
    let first = all.filter(|&(word, value)| word_of(words, value) == word && value_of(words, word) == Some(value));
    first.map(|(word, _)| word).collect()
}

fn put_into<T, K: PartialEq>(list: &mut Vec<T>, value: T, name: impl Fn(&T) -> K) {
    match list.iter_mut().find(|other| name(other) == name(&value)) {
        Some(other) => *other = value,
        None => list.push(value),
    }
}

fn take<T>(list: &mut Vec<T>, is_selected: impl Fn(&T) -> bool) -> bool {
    let before = list.len();
    list.retain(|value| !is_selected(value));
    list.len() < before
}

pub fn switch(text: &str) -> Result<bool, SettingError> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" | "1" => Ok(true),
        "false" | "no" | "off" | "n" | "0" => Ok(false),
        _ => Err(SettingError::Switch(text.to_owned())),
    }
}

fn whole<T: FromStr + PartialOrd + Copy>(text: &str, least: T) -> Result<T, SettingError> {
    let number = text.parse::<T>().ok().filter(|number| *number >= least);
    number.ok_or_else(|| SettingError::WholeNumber(text.to_owned()))
}

/// Parses octal permissions, with the sticky bit and those that set the user or group.
fn permissions(text: &str) -> Result<u32, SettingError> {
    let digits = text.strip_prefix("0o").unwrap_or(text);
    let mode = u32::from_str_radix(digits, 8).ok().filter(|mode| *mode <= 0o7777);
    mode.ok_or_else(|| SettingError::Permissions(text.to_owned()))
}

/// Converts `HUP`, `sighup`, `SIGHUP` and `1` to the same name.
pub fn signal(text: &str) -> String {
    let by_number = text.parse().ok().and_then(|number: i32| nix::sys::signal::Signal::try_from(number).ok());
    by_number.map_or_else(|| signal_name(text), |signal| signal.as_str().to_owned())
}

fn pair(text: &str) -> Result<(&str, &str), SettingError> {
    text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or_else(|| SettingError::Pair(text.to_owned()))
}

fn ulimit(text: &str) -> Result<Ulimit, SettingError> {
    let (name, limits) = pair(text)?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    Ok(Ulimit { name: name.to_owned(), soft: whole(soft, -1)?, hard: whole(hard, -1)? })
}

fn ulimit_text(limit: &Ulimit) -> String {
    if limit.soft == limit.hard {
        format!("{}={}", limit.name, limit.soft)
    } else {
        format!("{}={}:{}", limit.name, limit.soft, limit.hard)
    }
}

fn device(text: &str) -> Device {
    let mut parts = text.splitn(3, ':');
    let host = parts.next().unwrap_or_default().to_owned();
    Device {
        container: parts.next().unwrap_or(&host).to_owned(),
        permissions: parts.next().unwrap_or("rwm").to_owned(),
        host,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_api::Word;
    use wardroom_api::v1::{FailureAction, ServiceSpec};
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
                Form::Span(_) | Form::OptionalSpan(_) => &["1m30s"],
                Form::Permissions(_) => &["0755"],
                Form::Choice(_, words) => &[words[1].0],
                Form::Texts(_) | Form::Either(..) => &["A", "B"],
                Form::Hosts(_) => &["a:1.2.3.4", "b:::1"],
                Form::Constraints(_) => &["node.id==a", "node.role!=b"],
                Form::Command(_) | Form::Test(_) | Form::NoHealthCheck(_) | Form::Environment(_) | Form::Part(_) => {
                    continue;
                }
                Form::Pairs(_) | Form::Labels(_) | Form::LogOptions(_) => &["a=1", "b=x=y"],
                Form::Ulimits(_) => &["nofile=5:6", "nproc=7"],
                Form::Devices(_) => &["/dev/a:/dev/b:r"],
                Form::Mode(_) => &["global-job"],
            };
            let mut spec = ServiceSpec::default();
            for text in values {
                put(&setting.form, text, &mut spec).unwrap();
                put(&setting.form, text, &mut spec).unwrap();
            }
            assert_eq!(texts(&setting.form, &mut spec), *values, "{}", setting.key);
            if setting.form.is_list() {
                for text in values {
                    let is_whole = matches!(setting.form, Form::Constraints(_));
                    let name = if is_whole { text } else { text.split(['=', ':']).next().unwrap() };
                    assert!(remove(&setting.form, name, &mut spec), "{}", setting.key);
                    assert!(!remove(&setting.form, name, &mut spec));
                }
                assert_eq!(texts(&setting.form, &mut spec), [""; 0], "{}", setting.key);
            }
        }
    }

    #[test]
    fn a_capability_is_added_or_dropped() {
        let mut spec = ServiceSpec::default();
        let form = |key| &SETTINGS.iter().find(|setting| setting.key == key).unwrap().form;
        put(form("cap_add"), "NET_ADMIN", &mut spec).unwrap();
        put(form("cap_drop"), "net_admin", &mut spec).unwrap();
        let options = spec.run.unwrap().options.unwrap();
        assert_eq!((options.cap_add.len(), options.cap_drop.len()), (0, 1));
    }

    #[test]
    fn words_signals_and_modes_have_several_spellings() {
        assert_eq!(choices(FailureAction::WORDS), ["pause", "continue", "rollback"]);
        assert_eq!(["hup", "SIGHUP", "9", "40"].map(signal), ["SIGHUP", "SIGHUP", "SIGKILL", "40"]);
        assert_eq!(["1777", "0o755", "0440"].map(|text| permissions(text).unwrap()), [0o1777, 0o755, 0o440]);
        assert!(permissions("rwx").is_err() && permissions("99").is_err());
        let score = SETTINGS.iter().find(|setting| setting.key == "oom_score_adj").unwrap();
        let set = |text| put(&score.form, text, &mut ServiceSpec::default()).is_ok();
        assert_eq!(["-1000", "1000", "-1001", "1001"].map(set), [true, true, false, false]);
    }
}
