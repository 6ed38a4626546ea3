//! Parses `--secret` and `--config` options into grants. A grant gives a service a secret as a file.
//!
//! The format is Docker's, such as `source=db,target=password,mode=0400`, plus the key `on-change`.
//!
//! A plain name is both the source and the target. Keys are case-insensitive. Without a target, the file is named after
//! the source. The managers validate names and targets, so this module refuses only values that are ambiguous.

use wardroom_api::Labeled;
use wardroom_api::v1::{self, OnChange};
use wardroom_engine::settings::signal_name;
use wardroom_report::Report;

use crate::{csv_option, did_you_mean};

/// The maximum number of secrets and configs of one service. The managers enforce the same limit.
const GRANTS_MAX: usize = 1_000;
const SYNTAX_HINT: &str = "--secret NAME, or --secret source=NAME,target=FILE,uid=0,gid=0,mode=0444,on-change=auto";
const KEYS: [&str; 7] = ["source", "src", "target", "uid", "gid", "mode", "on-change"];

/// The permissions of a secret's file if the grant specifies none, as in Docker.
pub(crate) const DEFAULT_MODE: u32 = 0o444;

/// Returns a grant (the delivery of a secret to a service) with Docker's defaults, and no secret or file path yet.
pub(crate) fn default_grant() -> v1::Grant {
    v1::Grant { mode: DEFAULT_MODE, ..v1::Grant::default() }
}

/// Parses one `--secret` value into a grant that refers to its secret by name.
pub fn parse(text: &str) -> Result<v1::Grant, Report> {
    parse_with_defaults(text, default_grant())
}

/// Like [`parse`], but the settings that the text does not mention keep the values that they have in `grant`.
pub fn parse_with_defaults(text: &str, mut grant: v1::Grant) -> Result<v1::Grant, Report> {
    let fields = csv_option::split_fields(text).map_err(|error| syntax_error(error.to_string()))?;

    // The short form is only the name of the secret.
    if let [name] = fields.as_slice()
        && !name.contains('=')
    {
        if name.is_empty() {
            return Err(syntax_error("source is required"));
        }
        check_is_plain_name(name)?;
        grant.secret_name.clone_from(name);
        grant.target.clone_from(name);
        return Ok(grant);
    }

    for field in &fields {
        match field.split_once('=') {
            Some((key, value)) if !key.is_empty() => set_field(&mut grant, &key.to_lowercase(), value)?,
            _ => return Err(invalid_field_error(field, text)),
        }
    }
    if grant.secret_name.is_empty() {
        return Err(syntax_error("source is required"));
    }
    if grant.target.is_empty() {
        grant.target.clone_from(&grant.secret_name);
    }
    Ok(grant)
}

/// Returns the error for a field of the option's value that does not have the form `key=value`.
fn invalid_field_error(field: &str, option_value: &str) -> Report {
    let report = syntax_error(format!("invalid field '{field}' must be a key=value pair"));
    let is_list_of_names = !option_value.contains('=');
    if is_list_of_names { report.hint("repeat the option for each name") } else { report }
}

/// Refuses `NAME:FILE` and `NAME@N` in the short form, because the managers would treat the whole text as the name of a
/// secret. If the equivalent long form is valid, the error suggests it.
fn check_is_plain_name(text: &str) -> Result<(), Report> {
    let long_form = match text.split_once(':') {
        Some((source, target)) => format!("source={source},target={target}"),
        None if text.contains('@') => format!("source={text}"),
        None => return Ok(()),
    };
    let report = syntax_error(format!("'{text}' is not a name: a target or a version needs the long form"));
    // With a second colon, as in `NAME:FILE:ro`, the suggested target would contain text that is not a file name.
    if parse(&long_form).is_ok() && text.matches(':').count() <= 1 {
        return Err(report.hint(format!("write {long_form} instead")));
    }
    Err(report)
}

/// Adapts the path of a config's file to how the service runs.
///
/// In a container, the path starts at the root directory, so `app.conf` becomes `/app.conf`. Without a container,
/// configs go into the same directory as the secrets, so the result is a relative path.
pub fn config_target(target: &str, is_container: bool) -> String {
    let relative_target = target.trim_start_matches('/');
    if is_container { format!("/{relative_target}") } else { relative_target.to_owned() }
}

/// Checks that a service can get one more secret or config, `new_grant`: it must not have too many already, and the
/// path of the new file must be unused.
pub fn check_can_add(grants: &[v1::Grant], new_grant: &v1::Grant) -> Result<(), Report> {
    if grants.len() >= GRANTS_MAX {
        return Err(Report::usage("a service or a run can have at most 1,000 secrets and configs")
            .hint("put several values into one secret"));
    }
    let Some(existing) = find_by_target(grants, &new_grant.target) else { return Ok(()) };

    let other_spelling = if existing.target == new_grant.target {
        String::new()
    } else {
        format!(" (also written as {})", existing.target)
    };
    let message = format!(
        "secret references '{}' and '{}' have a conflicting target: '{}'{other_spelling}",
        existing.secret_name, new_grant.secret_name, new_grant.target
    );
    Err(Report::usage(message).hint("give each grant its own target: source=NAME,target=FILE"))
}

/// Finds the grant that delivers a secret to the file `target`, even if the two paths are written differently.
fn find_by_target<'a>(grants: &'a [v1::Grant], target: &str) -> Option<&'a v1::Grant> {
    let path = normalize_target(target);
    // Looking for the file name first is much faster than normalizing every target.
    let file_name = path.rsplit('/').next().unwrap_or_default();
    grants.iter().find(|grant| grant.target.contains(file_name) && normalize_target(&grant.target) == path)
}

/// Normalizes the path of a target, so that `x`, `./x` and `/run/secrets/x` all become `x`. A path outside of
/// `/run/secrets` stays absolute.
pub fn normalize_target(target: &str) -> String {
    let components: Vec<&str> = target.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    if !target.starts_with('/') {
        return components.join("/");
    }
    match components.as_slice() {
        ["run", "secrets", below_secrets @ ..] => below_secrets.join("/"),
        _ => format!("/{}", components.join("/")),
    }
}

/// Returns a usage error whose hint shows the syntax of `--secret`.
fn syntax_error(message: impl Into<String>) -> Report {
    Report::usage(message).hint(SYNTAX_HINT)
}

/// Applies one `key=value` field of a `--secret` option to the grant. The key must be in lower case.
pub fn set_field(grant: &mut v1::Grant, key: &str, value: &str) -> Result<(), Report> {
    match key {
        "source" | "src" => set_source(grant, value)?,
        "target" => value.clone_into(&mut grant.target),
        "uid" => grant.uid = parse_owner_id("uid", value)?,
        "gid" => grant.gid = parse_owner_id("gid", value)?,
        "mode" => grant.mode = parse_mode(value)?,
        "on-change" => set_on_change(grant, value)?,
        _ => return Err(unknown_key_error(key)),
    }
    Ok(())
}

fn unknown_key_error(key: &str) -> Report {
    let report = Report::usage(format!("invalid field in secret request: {key}"));
    match did_you_mean::suggest(key, KEYS.into_iter()) {
        Some(suggestion) => report.hint(format!("did you mean {suggestion}? {SYNTAX_HINT}")),
        None => report.hint(SYNTAX_HINT),
    }
}

/// Sets the grant's secret from `NAME`, or from `NAME@N`, which also pins the grant to version N.
fn set_source(grant: &mut v1::Grant, value: &str) -> Result<(), Report> {
    let Some((name, version)) = value.split_once('@') else {
        value.clone_into(&mut grant.secret_name);
        // 0 means that the grant is not pinned, and follows the secret's current version.
        grant.pinned = 0;
        return Ok(());
    };
    let Ok(version @ 1..) = version.parse() else {
        return Err(syntax_error(format!("invalid version in source '{value}': expected a positive number after @")));
    };
    grant.pinned = version;
    name.clone_into(&mut grant.secret_name);
    Ok(())
}

/// Parses a numeric user or group id. Docker accepts a name here and fails only when the task starts, but it is more
/// helpful to refuse the name immediately.
fn parse_owner_id(key: &str, value: &str) -> Result<u32, Report> {
    value
        .parse()
        .map_err(|_| syntax_error(format!("invalid {key} '{value}': expected a number (names are not resolved)")))
}

/// Whether someone would choose this mode on purpose: the owner can read, and neither the group nor others have more
/// permissions than the owner or can write without reading.
pub(crate) fn is_plausible(mode: u32) -> bool {
    const READ: u32 = 4;
    const WRITE: u32 = 2;
    let owner = (mode >> 6) & 7;
    let group = (mode >> 3) & 7;
    let others = mode & 7;
    for permissions in [group, others] {
        let exceeds_owner = permissions & !owner != 0;
        let is_write_only = permissions & (READ | WRITE) == WRITE;
        if exceeds_owner || is_write_only {
            return false;
        }
    }
    owner & READ != 0
}

/// Parses the permissions of a file. A number without a prefix is octal, so `0400`, `0o400` and `400` are equal.
/// It is decimal, as in Docker, if only that makes sense: `docker service inspect` prints 0400 as 256.
fn parse_mode(value: &str) -> Result<u32, Report> {
    let plausible = |radix| u32::from_str_radix(value, radix).ok().filter(|&mode| mode <= 0o777 && is_plausible(mode));
    if let (false, None, Some(decimal)) = (value.starts_with(['0', '+']), plausible(8), plausible(10)) {
        return Ok(decimal);
    }
    let lowercase = value.to_ascii_lowercase();
    let (digits, radix) = match lowercase.split_at_checked(2) {
        Some(("0x", digits)) => (digits, 16),
        Some(("0o", digits)) => (digits, 8),
        Some(("0b", digits)) => (digits, 2),
        _ => (lowercase.as_str(), 8),
    };
    // A sign needs its own check, because `from_str_radix` accepts one.
    let has_sign = digits.starts_with(['+', '-']);
    let mode = match u32::from_str_radix(digits, radix) {
        Ok(mode) if !has_sign => mode,
        _ => return Err(syntax_error(format!("invalid mode specified: {value} is not a number such as 0400"))),
    };
    if mode > 0o777 {
        return Err(syntax_error(format!(
            "invalid mode specified: {value} contains bits other than permission bits (at most 0777)"
        )));
    }
    Ok(mode)
}

/// Sets how the task reacts to a new value: `auto`, `swap`, `restart` or `signal:NAME`. The default signal is SIGHUP.
fn set_on_change(grant: &mut v1::Grant, value: &str) -> Result<(), Report> {
    let (action, signal) = value.split_once(':').unwrap_or((value, ""));
    match OnChange::from_label(action) {
        Some(OnChange::Signal) => {
            grant.set_on_change(OnChange::Signal);
            grant.signal = signal_name(if signal.is_empty() { "HUP" } else { signal });
            Ok(())
        }
        Some(action) if signal.is_empty() => {
            grant.set_on_change(action);
            Ok(())
        }
        _ => Err(syntax_error(format!("invalid on-change '{value}': expected auto, swap, restart or signal:NAME"))),
    }
}

#[cfg(test)]
mod tests {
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
            assert_eq!(hint(without_long_form), SYNTAX_HINT);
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
    fn modes_are_octal_unless_only_decimal_makes_sense() {
        for text in ["0400", "0o400", "400", "0x100", "0b100000000", "256"] {
            assert_eq!(parse_mode(text).unwrap(), 0o400, "{text}");
        }
        assert_eq!(parse_mode("0").unwrap(), 0);
        for text in ["", "rw", "+1", "0o", "4294967296", "01000", "0288", "999"] {
            assert!(parse_mode(text).is_err(), "{text}");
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
            |other: &str| check_can_add(&[parse("a").unwrap()], &parse(&format!("source=b,target={other}")).unwrap());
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
