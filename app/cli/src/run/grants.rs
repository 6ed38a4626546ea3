//! Turns the options of `wardroom run` into grants and environment variables. By default, only the program's user can
//! read a secret file. The values for `--env` are read from the files after the worker has confirmed them, and are
//! wiped from this process once the program has started.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;

use wardroom_api::scan::tokens_in;
use wardroom_api::v1;
use wardroom_commands::arguments::Run;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::grant;
use zeroize::Zeroizing;

use super::secret_files::{Recipient, SecretFiles};
use super::user::User;

/// The default permissions of a secret file: only its owner can read it.
const DEFAULT_MODE: u32 = 0o400;
pub const PLAIN_VARIABLE_HINT: &str =
    "a program inherits your plain variables, so put VAR=VALUE before the whole command";

/// The secret files and the environment variables that the options of `wardroom run` ask for.
#[derive(Debug, Default)]
pub struct RequiredSecrets {
    pub grants: Vec<v1::Grant>,
    pub variables: Vec<Variable>,
}

/// An environment variable that is set from a secret file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variable {
    pub name: String,
    /// The name of the secret file.
    pub target: String,
    /// Whether the variable contains the path of the file instead of its contents.
    pub is_path: bool,
}

impl RequiredSecrets {
    /// Whether any environment variable will hold a secret's value, as opposed to the path of a secret file.
    pub fn exposes_env(&self) -> bool {
        self.variables.iter().any(|variable| !variable.is_path)
    }

    fn find_variable(&self, name: &str) -> Option<&Variable> {
        self.variables.iter().find(|variable| variable.name == name)
    }
}

/// An unparsed `VAR=NAME`, from `--env`, `--env-path` or `--env-prefix`.
struct VariableOption {
    text: String,
    /// Whether the option is `--env-path`, which sets the variable to the secret file's path and not to its contents.
    is_path: bool,
}

impl VariableOption {
    fn variable(&self) -> &str {
        self.text.split('=').next().unwrap_or_default()
    }

    fn flag(&self) -> &'static str {
        if self.is_path { "--env-path" } else { "--env" }
    }
}

/// Collects the grants and variables that the options ask for. `secret_names` lists the existing secrets, and is needed
/// only for `--env-prefix`.
pub fn required_secrets(arguments: &Run, user: &User, secret_names: &[String]) -> Result<RequiredSecrets, Report> {
    let mut required = RequiredSecrets::default();
    for text in &arguments.secrets {
        let grant = parse_grant(text, user)?;
        grant::check_can_add(&required.grants, &grant)?;
        required.grants.push(grant);
    }

    let mut options = explicit_variable_options(arguments);
    for prefix in arguments.env_prefix.iter().rev() {
        let taken: BTreeSet<String> = options.iter().map(|option| option.variable().to_owned()).collect();
        let expanded = expand_prefix(prefix, secret_names)?;
        options.extend(expanded.into_iter().filter(|option| !taken.contains(option.variable())));
    }
    for option in options {
        let variable = parse_variable(&option, user, &mut required.grants)
            .map_err(|report| add_env_advice(report, &option, arguments))?;
        if let Some(other) = required.find_variable(&variable.name) {
            return Err(Report::usage(format!(
                "variable {} is set twice, by {} and {}",
                variable.name, other.target, variable.target
            ))
            .hint("set each variable only once"));
        }
        required.variables.push(variable);
    }
    for prefix in &arguments.env_prefix {
        add_original_spellings(&mut required, prefix, secret_names);
    }

    // With `--keep-env`, a variable that this process already has keeps its value.
    if arguments.keep_env {
        required.variables.retain(|variable| std::env::var_os(&variable.name).is_none());
    }
    check_plain_variables(&arguments.container.plain_env, &required)?;
    Ok(required)
}

/// Returns the arguments of `--env`, followed by those of `--env-path`.
fn explicit_variable_options(arguments: &Run) -> Vec<VariableOption> {
    let values = arguments.env.iter().map(|text| VariableOption { text: text.clone(), is_path: false });
    let paths = arguments.env_path.iter().map(|text| VariableOption { text: text.clone(), is_path: true });
    values.chain(paths).collect()
}

/// Returns one `VAR=NAME` for each secret whose name starts with `prefix`. Fails if there is no such secret.
fn expand_prefix(prefix: &str, secret_names: &[String]) -> Result<Vec<VariableOption>, Report> {
    let mut options = Vec::new();
    for name in secret_names {
        if let Some(suffix) = name.strip_prefix(prefix) {
            options.push(VariableOption { text: format!("{}={name}", to_variable_name(suffix)), is_path: false });
        }
    }
    if options.is_empty() {
        return Err(Report::new(Exit::NotFound, format!("no secret name starts with {prefix}")).hint(
            "`wardroom secret ls` lists all secrets; a runner can access only the secrets that its token allows",
        ));
    }
    Ok(options)
}

/// Fails if `-e` sets a variable that is also set from a secret.
fn check_plain_variables(plain_variables: &[String], required: &RequiredSecrets) -> Result<(), Report> {
    for text in plain_variables {
        let (name, _value) = text.split_once('=').unwrap_or((text, ""));
        if let Some(other) = required.find_variable(name) {
            return Err(Report::usage(format!("variable {name} is set twice, by -e and {}", other.target))
                .hint("set each variable only once"));
        }
    }
    Ok(())
}

/// Adds advice to `report` if the managers have refused the secret in an `--env` or `--env-path` option. The user may
/// have meant that text as a plain value, and not as the name of a secret.
pub fn explain_refused_variable(report: Report, arguments: &Run) -> Report {
    if !matches!(report.exit, Exit::NotFound | Exit::Permission) {
        return report;
    }
    // The report has no field for the refused secret, so look for each option's secret in its message.
    let message = pad_words(&report.message);
    for option in explicit_variable_options(arguments) {
        if let Some((_, secret_name)) = option.text.split_once('=')
            && message.contains(&pad_words(secret_name))
        {
            return add_env_advice(report, &option, arguments);
        }
    }
    report
}

/// Replaces separators with spaces and adds a space at both ends, for a whole-word search. A search for the padded name
/// `db` then does not match `db-password`.
fn pad_words(text: &str) -> String {
    format!(" {} ", text.replace([',', ';', ':', '\n'], " "))
}

/// Adds a hint about two common mistakes in `--env VAR=NAME`. Users swap the two sides, or they write a plain value
/// where the secret's name belongs, as they would for Docker's `-e`.
fn add_env_advice(mut report: Report, option: &VariableOption, arguments: &Run) -> Report {
    let flag = option.flag();
    let (left, right) = option.text.split_once('=').unwrap_or((&option.text, ""));
    if right.contains("://") || tokens_in(right.as_bytes()).next().is_some() {
        report.message = format!("{flag} {}=... does not name a secret that you can use", sanitize(left));
        report.hint = None;
    }
    let looks_swapped = right.starts_with(|first: char| first.is_ascii_uppercase())
        && to_variable_name(right) == right
        && to_variable_name(left) != left;
    let advice = if looks_swapped {
        format!("the variable comes first: if {0} is the secret, write {flag} {right}={0}", sanitize(left))
    } else if option.is_path {
        format!("write {flag} VAR=NAME, with the name of a secret")
    } else if arguments.image.is_some() {
        format!("write {flag} VAR=NAME, with the name of a secret; for a plain variable, use -e VAR=VALUE")
    } else {
        format!("write {flag} VAR=NAME, with the name of a secret; {PLAIN_VARIABLE_HINT}")
    };

    // An existing hint moves to a second line. It is indented to align with the first, which follows "Next: ".
    let second_line = match &report.hint {
        Some(hint) => format!("\n      {hint}"),
        None => String::new(),
    };
    report.hint(advice + &second_line)
}

/// Adds a second variable for each secret that `--env-prefix` selects, with the name spelled as in the secret's name.
///
/// With the prefix `prod.`, the secret `prod.TF_VAR_db` sets `TF_VAR_DB`. Terraform needs `TF_VAR_db`, so that is set
/// as well.
fn add_original_spellings(required: &mut RequiredSecrets, prefix: &str, secret_names: &[String]) {
    for original_name in secret_names.iter().filter_map(|name| name.strip_prefix(prefix)) {
        if required.find_variable(original_name).is_none()
            && let Some(uppercase_variable) = required.find_variable(&to_variable_name(original_name))
        {
            required.variables.push(Variable { name: original_name.to_owned(), ..uppercase_variable.clone() });
        }
    }
}

/// Converts a name such as `db-password` to the usual spelling of a variable, `DB_PASSWORD`.
fn to_variable_name(name: &str) -> String {
    name.to_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
}

/// Parses a grant in Docker's `--secret` format. Unless the text says otherwise, only `user` can read the file.
fn parse_grant(text: &str, user: &User) -> Result<v1::Grant, Report> {
    let defaults = v1::Grant { uid: user.uid, gid: user.gid, mode: DEFAULT_MODE, ..v1::Grant::default() };
    let mut grant = grant::parse_with_defaults(text, defaults)?;
    if grant.on_change() != v1::OnChange::Unspecified {
        return Err(Report::usage("on-change applies only to services")
            .hint("use --on-change, which applies to all secrets of the run"));
    }
    if let Some(relative_target) = grant.target.strip_prefix("/run/secrets/") {
        grant.target = String::from(relative_target);
    }
    if grant.target.starts_with('/') {
        return Err(Report::usage(format!("target '{}' is outside /run/secrets", grant.target))
            .hint("choose a file inside /run/secrets: target=FILE"));
    }
    Ok(grant)
}

/// Parses `VAR=NAME`, and adds a grant for the secret `NAME` to `grants` if there is none yet.
fn parse_variable(option: &VariableOption, user: &User, grants: &mut Vec<v1::Grant>) -> Result<Variable, Report> {
    let Some((name, secret_name)) = split_assignment(&option.text) else {
        return Err(Report::usage(format!("invalid {}: expected a variable and the name of a secret", option.flag())));
    };
    let is_path = option.is_path;
    if let Some(existing_grant) = grants.iter().find(|grant| grant.secret_name == secret_name) {
        return Ok(Variable { name: name.to_owned(), target: existing_grant.target.clone(), is_path });
    }

    let mut grant = parse_grant(&format!("source={secret_name}"), user)?;
    // The default file name is that of the secret. If another grant already uses it, name the file after the variable.
    if grant::check_can_add(grants, &grant).is_err() {
        grant.target = format!("env-{name}");
        grant::check_can_add(grants, &grant)?;
    }
    let target = grant.target.clone();
    grants.push(grant);
    Ok(Variable { name: name.to_owned(), target, is_path })
}

/// Splits `VAR=NAME` into its two sides. Returns `None` if a side is empty, or if `VAR` is not a valid variable name.
fn split_assignment(text: &str) -> Option<(&str, &str)> {
    let (name, secret_name) = text.split_once('=')?;
    let has_valid_characters = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if name.is_empty() || !has_valid_characters || secret_name.is_empty() {
        return None;
    }
    Some((name, secret_name))
}

/// An environment variable whose value may be secret. The value is wiped on drop, and the type does not implement
/// `Debug`, so that the value cannot be printed by mistake.
pub struct EnvVariable {
    pub name: String,
    pub value: OsString,
}

impl Drop for EnvVariable {
    fn drop(&mut self) {
        drop(Zeroizing::new(std::mem::take(&mut self.value).into_vec()));
    }
}

/// The longest variable that Linux accepts, including its name, the equals sign and the final zero byte.
const VARIABLE_BYTES_MAX: usize = 128 * 1024;

/// Returns the required variables with their current values.
pub fn read_variables(
    required: &RequiredSecrets,
    files: &SecretFiles,
    recipient: Recipient,
) -> Result<Vec<EnvVariable>, Report> {
    required.variables.iter().map(|variable| read_variable(variable, files, recipient)).collect()
}

/// Returns the variable with the path or the contents of its secret file. Fails if a variable cannot hold the contents.
fn read_variable(variable: &Variable, files: &SecretFiles, recipient: Recipient) -> Result<EnvVariable, Report> {
    let name = &variable.name;
    let target = &variable.target;
    if variable.is_path {
        return Ok(EnvVariable { name: name.clone(), value: files.path_for_program(target, recipient).into() });
    }

    let mut bytes = Zeroizing::new(Vec::new());
    files.open_for_program(target).and_then(|mut file| file.read_to_end(&mut bytes)).map_err(|error| {
        Report::failure(format!("cannot read the file {target} for {name}: {error}"))
            .hint("run the command as the owner of the files, or as root")
    })?;
    if bytes.contains(&0) {
        return Err(Report::failure(format!(
            "the value for {name} contains a zero byte, which variables cannot contain"
        ))
        .hint("if it is UTF-16 text, store it again with --trim; otherwise use --secret instead of --env"));
    }
    // The 2 extra bytes are the equals sign and the final zero byte.
    if name.len() + bytes.len() + 2 > VARIABLE_BYTES_MAX {
        return Err(Report::failure(format!(
            "the value for {name} is {} bytes; a variable is limited to 128 KiB",
            bytes.len()
        ))
        .hint("use a file instead: --env-path instead of --env"));
    }
    Ok(EnvVariable { name: name.clone(), value: OsString::from_vec(std::mem::take(&mut bytes)) })
}
