//! Parses `--secret` and `--config` options into grants. The format is Docker's (one CSV record), plus `on-change`.
//!
//! A single word is both source and target. Keys are case-insensitive. Without a target, the file has the name of the
//! source. The managers check names and targets; this module refuses only ambiguous values.

use wardroom_api::Word;
use wardroom_api::v1::{self, OnChange};
use wardroom_engine::settings::signal_name;
use wardroom_report::Report;

use crate::{csv_option, did_you_mean};

/// The limit of the managers.
const GRANTS_MAX: usize = 1_000;
const GRAMMAR: &str = "--secret NAME, or --secret source=NAME,target=FILE,uid=0,gid=0,mode=0444,on-change=auto";

/// Parses one `--secret` value into a grant that refers to its secret by name.
pub fn parse(text: &str) -> Result<v1::Grant, Report> {
    parse_with(text, v1::Grant { mode: 0o444, ..v1::Grant::default() })
}

/// Like [`parse`]. The text changes only the settings that it names.
pub fn parse_with(text: &str, mut grant: v1::Grant) -> Result<v1::Grant, Report> {
    let fields = csv_option::fields(text).map_err(|error| refuse(error.to_string()))?;
    if let [bare] = fields.as_slice()
        && !bare.contains('=')
    {
        if bare.is_empty() {
            return Err(refuse("source is required"));
        }
        check_is_name(bare)?;
        grant.secret_name.clone_from(bare);
        grant.target.clone_from(bare);
        return Ok(grant);
    }
    for field in &fields {
        match field.split_once('=') {
            Some((key, value)) if !key.is_empty() => set(&mut grant, &key.to_lowercase(), value)?,
            _ => {
                let report = refuse(format!("invalid field '{field}' must be a key=value pair"));
                let is_list = !text.contains('=');
                return Err(if is_list { report.hint("repeat the option for each name") } else { report });
            }
        }
    }
    if grant.secret_name.is_empty() {
        return Err(refuse("source is required"));
    }
    if grant.target.is_empty() {
        grant.target.clone_from(&grant.secret_name);
    }
    Ok(grant)
}

/// Refuses `NAME:FILE` and `NAME@N`, which the managers would look up as names.
fn check_is_name(word: &str) -> Result<(), Report> {
    let long_form = match word.split_once(':') {
        Some((source, target)) => format!("source={source},target={target}"),
        None if word.contains('@') => format!("source={word}"),
        None => return Ok(()),
    };
    let report = refuse(format!("'{word}' is not a name: a target or a version needs the long form"));
    Err(match parse(&long_form) {
        Ok(_) if word.matches(':').count() <= 1 => report.hint(format!("write {long_form} instead")),
        _ => report,
    })
}

/// The default target of a config is the root folder in a container, and the folder of the secrets for a process.
pub fn config_target(target: &str, is_container: bool) -> String {
    let target = target.trim_start_matches('/');
    format!("{}{target}", if is_container { "/" } else { "" })
}

/// Refuses a grant beyond the limit, or one whose file has the same path as that of another grant.
pub fn check_target(grants: &[v1::Grant], grant: &v1::Grant) -> Result<(), Report> {
    if grants.len() >= GRANTS_MAX {
        return Err(Report::usage("a service or a run can have at most 1,000 secrets and configs")
            .hint("put several values into one secret"));
    }
    let place = normal_target(&grant.target);
    // Compares the file's name first, which is much faster.
    let name = place.rsplit('/').next().unwrap_or_default();
    let Some(other) = grants.iter().find(|other| other.target.contains(name) && normal_target(&other.target) == place)
    else {
        return Ok(());
    };
    let one = &other.secret_name;
    let two = &grant.secret_name;
    let target = &grant.target;
    let written = if other.target == *target { String::new() } else { format!(" (also written as {})", other.target) };
    Err(Report::usage(format!("secret references '{one}' and '{two}' have a conflicting target: '{target}'{written}"))
        .hint("give each grant its own target: source=NAME,target=FILE"))
}

/// The normalized path of a target: `x`, `./x` and `/run/secrets/x` are the same file.
pub fn normal_target(target: &str) -> String {
    let rooted = target.starts_with('/');
    let parts: Vec<&str> = target.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    match parts.as_slice() {
        ["run", "secrets", rest @ ..] if rooted => rest.join("/"),
        parts if rooted => format!("/{}", parts.join("/")),
        parts => parts.join("/"),
    }
}

fn refuse(message: impl Into<String>) -> Report {
    Report::usage(message).hint(GRAMMAR)
}

pub fn set(grant: &mut v1::Grant, key: &str, value: &str) -> Result<(), Report> {
    match key {
        "source" | "src" => set_source(grant, value)?,
        "target" => value.clone_into(&mut grant.target),
        "uid" => grant.uid = owner("uid", value)?,
        "gid" => grant.gid = owner("gid", value)?,
        "mode" => grant.mode = mode(value)?,
        "on-change" => on_change(grant, value)?,
        _ => return Err(unknown(key)),
    }
    Ok(())
}

const KEYS: [&str; 7] = ["source", "src", "target", "uid", "gid", "mode", "on-change"];

fn unknown(key: &str) -> Report {
    let report = Report::usage(format!("invalid field in secret request: {key}"));
    match did_you_mean::suggest(key, KEYS.into_iter()) {
        Some(near) => report.hint(format!("did you mean {near}? {GRAMMAR}")),
        None => report.hint(GRAMMAR),
    }
}

/// Parses `NAME`, or `NAME@N` for a fixed version.
fn set_source(grant: &mut v1::Grant, value: &str) -> Result<(), Report> {
    let Some((name, number)) = value.split_once('@') else {
        value.clone_into(&mut grant.secret_name);
        grant.pinned = 0;
        return Ok(());
    };
    let invalid = || refuse(format!("invalid version in source '{value}': expected a positive number after @"));
    grant.pinned = number.parse().ok().filter(|number| *number > 0).ok_or_else(invalid)?;
    name.clone_into(&mut grant.secret_name);
    Ok(())
}

/// Parses an owner. Docker accepts any text here and fails when the task starts; this function refuses it now.
fn owner(key: &str, value: &str) -> Result<u32, Report> {
    value.parse().map_err(|_| refuse(format!("invalid {key} '{value}': expected a number (names are not resolved)")))
}

/// Parses permissions. `0400`, `0o400` and `400` are the same mode, because permissions are never decimal.
fn mode(value: &str) -> Result<u32, Report> {
    let lower = value.to_ascii_lowercase();
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2)];
    let after = prefixes.iter().find_map(|(prefix, radix)| Some((lower.strip_prefix(prefix)?, *radix)));
    let (digits, radix) = after.unwrap_or((lower.as_str(), 8));
    // `from_str_radix` would accept a sign.
    let parsed = if digits.starts_with(['+', '-']) { None } else { u32::from_str_radix(digits, radix).ok() };
    let Some(mode) = parsed else {
        return Err(refuse(format!("invalid mode specified: {value} is not a number such as 0400")));
    };
    if mode > 0o777 {
        return Err(refuse(format!(
            "invalid mode specified: {value} contains bits other than permission bits (at most 0777)"
        )));
    }
    Ok(mode)
}

/// Parses `auto`, `swap`, `restart` or `signal:NAME`. Without this field, the cluster decides.
fn on_change(grant: &mut v1::Grant, value: &str) -> Result<(), Report> {
    let (word, signal) = value.split_once(':').unwrap_or((value, ""));
    let choice = OnChange::of_word(word).filter(|choice| signal.is_empty() || *choice == OnChange::Signal);
    let invalid = || refuse(format!("invalid on-change '{value}': expected auto, swap, restart or signal:NAME"));
    grant.set_on_change(choice.ok_or_else(invalid)?);
    if choice == Some(OnChange::Signal) {
        grant.signal = signal_name(if signal.is_empty() { "HUP" } else { signal });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn grant(source: &str, target: &str) -> v1::Grant {
        v1::Grant { secret_name: source.into(), target: target.into(), mode: 0o444, ..v1::Grant::default() }
    }

    #[test]
    fn a_single_word_is_source_and_target() {
        assert_eq!(parse("foo").unwrap(), grant("foo", "foo"));
    }

    #[test]
    fn a_target_or_version_after_a_name_is_refused_with_the_long_form() {
        let hint = |text| parse(text).unwrap_err().hint.unwrap();
        assert_eq!(hint("db:/run/x"), "write source=db,target=/run/x instead");
        assert_eq!(hint("db@1"), "write source=db@1 instead");
        for without_long_form in ["db@latest", ":x", "db:/run/x:ro"] {
            assert_eq!(hint(without_long_form), GRAMMAR);
        }
    }

    #[test]
    fn keys_are_case_insensitive() {
        let parsed = parse("SRC=db,Target=pw,uid=10,gid=20,mode=0400,on-change=signal:usr1").unwrap();
        let expected = v1::Grant {
            uid: 10,
            gid: 20,
            mode: 0o400,
            on_change: v1::OnChange::Signal as i32,
            signal: "SIGUSR1".into(),
            ..grant("db", "pw")
        };
        assert_eq!(parsed, expected);
        assert_eq!(parse("source=db@3").unwrap().pinned, 3);
        assert_eq!(parse("source=db").unwrap().target, "db");
    }

    #[test]
    fn modes_are_octal_with_or_without_a_prefix() {
        for text in ["0400", "0o400", "400", "0x100", "0b100000000"] {
            assert_eq!(mode(text).unwrap(), 0o400, "{text}");
        }
        assert_eq!(mode("0").unwrap(), 0);
        for text in ["", "rw", "+1", "0o", "4294967296", "01000", "288"] {
            assert!(mode(text).is_err(), "{text}");
        }
    }

    #[test]
    fn errors_have_dockers_messages() {
        for (text, message) in [
            ("source=a,b", "invalid field 'b' must be a key=value pair"),
            ("source=a,=b", "invalid field '=b' must be a key=value pair"),
            ("source=a,mode=x", "invalid mode specified: x is not a number such as 0400"),
            ("source=a,Color=red", "invalid field in secret request: color"),
            ("target=a", "source is required"),
            ("", "source is required"),
        ] {
            let report = parse(text).unwrap_err();
            assert_eq!(report.message, message);
            assert_eq!(report.exit, wardroom_report::Exit::Usage);
        }
        assert!(parse("source=a,uid=postgres").unwrap_err().message.starts_with("invalid uid 'postgres'"));
    }

    #[test]
    fn fields_can_be_quoted() {
        assert_eq!(parse("source=a,\"target=x,\"\"y\"\"\"").unwrap(), grant("a", "x,\"y\""));
        assert!(parse("source=a,\"target=x").unwrap_err().message.contains("quoted-field"));
        assert!(parse("source=a,tar\"get=x").unwrap_err().message.contains("bare \""));
    }

    #[test]
    fn two_grants_cannot_have_the_same_target() {
        let check =
            |other: &str| check_target(&[parse("a").unwrap()], &parse(&format!("source=b,target={other}")).unwrap());
        let report = check("a").unwrap_err();
        assert_eq!(report.message, "secret references 'a' and 'b' have a conflicting target: 'a'");
        for same in ["./a", "/run/secrets/a", "/run//secrets/./a"] {
            let report = check(same).unwrap_err();
            assert!(report.message.contains("conflicting target"), "{same}");
        }
        for other in ["/a", "run/secrets/a", "a.b", "/etc/a"] {
            assert!(check(other).is_ok(), "{other}");
        }
    }

    #[test]
    fn the_error_for_a_mistyped_key_suggests_the_right_one() {
        let report = parse("source=a,traget=b").unwrap_err();
        assert_eq!(report.message, "invalid field in secret request: traget");
        assert!(report.hint.unwrap().starts_with("did you mean target?"));
    }
}
