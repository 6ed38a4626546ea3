//! Collects the secrets that `wardroom run` needs, with owner and mode of each file. By default, only the user of the
//! program can read them. For `--env`, reads the values from the files once the worker has confirmed them. This process
//! wipes them after the program has started.

use std::ffi::OsString;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;

use wardroom_api::v1;
use wardroom_commands::arguments::Run;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::grant;
use zeroize::Zeroizing;

use super::provider::SecretFiles;
use super::user::User;

/// The default permission bits of a file.
const MODE: u32 = 0o400;
pub const PLAIN_VARIABLE_HINT: &str =
    "a program inherits your plain variables, so put VAR=VALUE before the whole command";

#[derive(Debug, Default)]
pub struct RequiredSecrets {
    pub grants: Vec<v1::Grant>,
    pub variables: Vec<Variable>,
}

/// A variable, and the target of its secret file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variable {
    pub name: String,
    pub target: String,
    /// Whether the variable contains the path of the file instead of its contents.
    pub is_path: bool,
}

impl RequiredSecrets {
    /// Whether a variable contains a secret value.
    pub fn exposes_env(&self) -> bool {
        self.variables.iter().any(|variable| !variable.is_path)
    }
}

/// `there` lists the names of all secrets, for `--env-prefix`.
pub fn wanted(arguments: &Run, user: &User, existing: &[String]) -> Result<RequiredSecrets, Report> {
    let mut wanted = RequiredSecrets::default();
    for text in &arguments.secrets {
        let grant = owned(text, user)?;
        grant::check_target(&wanted.grants, &grant)?;
        wanted.grants.push(grant);
    }
    let mut requested: Vec<(String, bool)> = arguments.env.iter().map(|text| (text.clone(), false)).collect();
    requested.extend(arguments.env_path.iter().map(|text| (text.clone(), true)));
    if let Some(prefix) = &arguments.env_prefix {
        let named = existing.iter().filter_map(|name| Some((name, name.strip_prefix(prefix.as_str())?)));
        let before = requested.len();
        requested.extend(named.map(|(name, rest)| (format!("{}={name}", capitals(rest)), false)));
        if requested.len() == before {
            return Err(Report::new(Exit::NotFound, format!("no secret name starts with {prefix}")).hint(
                "`wardroom secret ls` lists all secrets; a runner can access only the secrets that its token allows",
            ));
        }
    }
    for (text, is_path) in requested {
        let variable = variable(&text, is_path, user, &mut wanted.grants)
            .map_err(|report| add_env_advice(report, &text, is_path, arguments))?;
        if let Some(other) = wanted.variables.iter().find(|other| other.name == variable.name) {
            return Err(Report::usage(format!(
                "variable {} is set twice, by {} and {}",
                variable.name, other.target, variable.target
            ))
            .hint("set each variable only once"));
        }
        wanted.variables.push(variable);
    }
    if let Some(prefix) = &arguments.env_prefix {
        add_as_spelt(&mut wanted, prefix, existing);
    }
    wanted.variables.retain(|variable| !arguments.keep_env || std::env::var_os(&variable.name).is_none());
    for text in &arguments.container.plain_env {
        let name = text.split_once('=').map_or(text.as_str(), |(name, _)| name);
        if let Some(other) = wanted.variables.iter().find(|other| other.name == name) {
            return Err(Report::usage(format!("variable {name} is set twice, by -e and {}", other.target))
                .hint("set each variable only once"));
        }
    }
    Ok(wanted)
}

/// Adds advice if the managers have refused the secret of `--env` or `--env-path`, because it may not be meant as one.
pub fn explain_refused_variable(report: Report, arguments: &Run) -> Report {
    if !matches!(report.exit, Exit::NotFound | Exit::Permission) {
        return report;
    }
    // With spaces around each word, so that a name is not found inside a longer one.
    let words = |text: &str| format!(" {} ", text.replace([',', ';', ':', '\n'], " "));
    let message = words(&report.message);
    let is_refused = |text: &str| text.split_once('=').is_some_and(|(_, secret)| message.contains(&words(secret)));
    for (texts, is_path) in [(&arguments.env, false), (&arguments.env_path, true)] {
        if let Some(text) = texts.iter().find(|text| is_refused(text)) {
            return add_env_advice(report, text, is_path, arguments);
        }
    }
    report
}

/// Says what to type if `text` is swapped, or is meant as a plain variable as in Docker.
fn add_env_advice(report: Report, text: &str, is_path: bool, arguments: &Run) -> Report {
    let option = env_option(is_path);
    let (left, right) = text.split_once('=').unwrap_or((text, ""));
    let looks_swapped = right.starts_with(|first: char| first.is_ascii_uppercase())
        && capitals(right) == right
        && capitals(left) != left;
    let advice = if looks_swapped {
        format!("the variable comes first: if {0} is the secret, write {option} {right}={0}", sanitize(left))
    } else if is_path {
        format!("write {option} VAR=NAME, with the name of a secret")
    } else if arguments.image.is_some() {
        format!("write {option} VAR=NAME, with the name of a secret; for a plain variable, use -e VAR=VALUE")
    } else {
        format!("write {option} VAR=NAME, with the name of a secret; {PLAIN_VARIABLE_HINT}")
    };
    // The indentation aligns it with the first line, which follows "Next: ".
    let earlier = report.hint.as_ref().map(|hint| format!("\n      {hint}")).unwrap_or_default();
    report.hint(advice + &earlier)
}

fn env_option(is_path: bool) -> &'static str {
    if is_path { "--env-path" } else { "--env" }
}

/// Adds each variable of `--env-prefix` in the spelling of its secret, because programs tell `TF_VAR_db` from
/// `TF_VAR_DB`.
fn add_as_spelt(wanted: &mut RequiredSecrets, prefix: &str, existing: &[String]) {
    for spelt in existing.iter().filter_map(|name| name.strip_prefix(prefix)) {
        let named = |name: &str| wanted.variables.iter().find(|variable| variable.name == name);
        if let (None, Some(in_capitals)) = (named(spelt), named(&capitals(spelt))) {
            wanted.variables.push(Variable { name: spelt.to_owned(), ..in_capitals.clone() });
        }
    }
}

/// `DB_PASSWORD` for `db-password`.
fn capitals(name: &str) -> String {
    name.to_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
}

/// Parses a grant in Docker's format. Owner and mode are those of this user unless the text sets them.
fn owned(text: &str, user: &User) -> Result<v1::Grant, Report> {
    let own = v1::Grant { uid: user.uid, gid: user.gid, mode: MODE, ..v1::Grant::default() };
    let mut grant = grant::parse_with(text, own)?;
    if grant.on_change() != v1::OnChange::Unspecified {
        return Err(Report::usage("on-change applies only to services")
            .hint("use --on-change, which applies to all secrets of the run"));
    }
    if let Some(below) = grant.target.strip_prefix("/run/secrets/") {
        grant.target = String::from(below);
    }
    if grant.target.starts_with('/') {
        return Err(Report::usage(format!("target '{}' is outside /run/secrets", grant.target))
            .hint("choose a file inside /run/secrets: target=FILE"));
    }
    Ok(grant)
}

/// Parses `VAR=NAME`. Adds a grant for the secret if there is none yet.
fn variable(text: &str, is_path: bool, user: &User, grants: &mut Vec<v1::Grant>) -> Result<Variable, Report> {
    let option = env_option(is_path);
    let invalid = || Report::usage(format!("invalid {option}: expected a variable and the name of a secret"));
    let (name, secret) = text.split_once('=').ok_or_else(invalid)?;
    let well_formed = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if name.is_empty() || !well_formed || secret.is_empty() {
        return Err(invalid());
    }
    if let Some(granted) = grants.iter().find(|grant| grant.secret_name == secret) {
        return Ok(Variable { name: name.to_owned(), target: granted.target.clone(), is_path });
    }
    let mut grant = owned(&format!("source={secret}"), user)?;
    if grant::check_target(grants, &grant).is_err() {
        grant.target = format!("env-{name}");
        grant::check_target(grants, &grant)?;
    }
    let target = grant.target.clone();
    grants.push(grant);
    Ok(Variable { name: name.to_owned(), target, is_path })
}

/// The name and value of a variable. Without `Debug`, so that the value is not printed by mistake.
pub struct EnvVariable {
    pub name: String,
    pub value: OsString,
}

impl Drop for EnvVariable {
    fn drop(&mut self) {
        drop(Zeroizing::new(std::mem::take(&mut self.value).into_vec()));
    }
}

/// The longest variable that Linux accepts, including name and equals sign.
const VARIABLE_BYTES_MAX: usize = 128 * 1024;

pub fn variables(
    wanted: &RequiredSecrets,
    files: &SecretFiles,
    is_container: bool,
) -> Result<Vec<EnvVariable>, Report> {
    let filled = |variable| fill(variable, files, is_container);
    wanted.variables.iter().map(filled).collect()
}

fn fill(variable: &Variable, files: &SecretFiles, is_container: bool) -> Result<EnvVariable, Report> {
    let name = &variable.name;
    let target = &variable.target;
    if variable.is_path {
        return Ok(EnvVariable { name: name.clone(), value: files.path_for_program(target, is_container).into() });
    }
    let mut bytes = Zeroizing::new(Vec::new());
    files.open(target).and_then(|mut file| file.read_to_end(&mut bytes)).map_err(|error| {
        Report::failure(format!("cannot read the file {target} for {name}: {error}"))
            .hint("run the command as the owner of the files, or as root")
    })?;
    if bytes.contains(&0) {
        return Err(Report::failure(format!(
            "the value for {name} contains a zero byte, which variables cannot contain"
        ))
        .hint("use a file instead: --secret instead of --env"));
    }
    if name.len() + bytes.len() + 2 > VARIABLE_BYTES_MAX {
        return Err(Report::failure(format!(
            "the value for {name} is {} bytes; a variable is limited to 128 KiB",
            bytes.len()
        ))
        .hint("use a file instead: --env-path instead of --env"));
    }
    Ok(EnvVariable { name: name.clone(), value: OsString::from_vec(std::mem::take(&mut bytes)) })
}
