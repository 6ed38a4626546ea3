//! Finds the credentials for a new source, that is, an external store or database.
//!
//! We look in the command line options, the environment, and the configuration files of the store's own client, such as
//! `vault` or `psql`. The aim is to use the same credentials that this client would use on this machine.

use std::path::{Path, PathBuf};

use wardroom_report::Report;
use wardroom_sources::{Definition, Key, Kind};
use zeroize::Zeroizing;

use super::client_files::{aws_file_value, mariadb_option, pgpass_password};
use crate::connection::endpoint::environment_text;
use crate::input::Input;
use crate::input::text_file;
use crate::nouns::source::SourceAdd;

type Text = Zeroizing<String>;

/// A function that returns the value of the first of several environment variables that is set.
type EnvVar<'a> = &'a dyn Fn(&[&str]) -> Option<Text>;

/// Builds the definition of a source, with its address and credentials, for `source add`.
pub fn definition(add: &SourceAdd, input: &Input) -> Result<Definition, Report> {
    build_definition(add, &first_variable, input)
}

/// Returns the value of the first of these environment variables that is set and not empty.
fn first_variable(names: &[&str]) -> Option<Text> {
    let mut values = names.iter().filter_map(|name| environment_text(name));
    values.find(|value| !value.is_empty()).map(Zeroizing::new)
}

/// Refuses an address that contains a user name or a password.
fn check_address(address: &str) -> Result<(), Report> {
    if wardroom_sources::has_credentials(address) {
        // The message does not quote the address, because it contains the password.
        return Err(Report::usage("the source's address contains credentials, which every viewer could read")
            .hint("remove everything up to the @; `wardroom source add --help` explains how to provide credentials"));
    }
    Ok(())
}

/// Checks that `--endpoint` has the form that this kind of source needs: `HOST:PORT` for a database, or else a URL.
fn check_endpoint(endpoint: &str, kind: Kind) -> Result<(), Report> {
    check_address(endpoint)?;
    let is_url = endpoint.starts_with("https://") || endpoint.starts_with("http://");
    // Of the kinds that create values, only databases use an endpoint.
    let needs_host = kind.creates_values();
    if needs_host && endpoint.contains('/') {
        return Err(Report::usage(format!("{endpoint} is not a valid host")).hint("use --endpoint HOST:PORT"));
    }
    if !needs_host && !is_url {
        return Err(Report::usage(format!("{endpoint} is not a valid address")).hint("use --endpoint https://HOST"));
    }
    Ok(())
}

/// Like [`definition`], but reads the environment through `env_var`, so that tests can replace it.
fn build_definition(add: &SourceAdd, env_var: EnvVar<'_>, input: &Input) -> Result<Definition, Report> {
    check_variables_agree(add, env_var)?;
    let mut definition = Definition::new(add.kind);
    if let Some(endpoint) = &add.endpoint {
        check_endpoint(endpoint, add.kind)?;
        definition.set(Key::Endpoint, to_text(endpoint));
    }
    set_optional(&mut definition, Key::Role, add.role.as_deref().map(to_text));
    set_optional(&mut definition, Key::RoleEndpoint, add.role_endpoint.as_deref().map(to_text));
    if let Some(path) = &add.ca_file {
        definition.set(Key::Roots, text_file::read(path, input)?);
    }

    match add.kind {
        Kind::Vault => configure_vault(add, env_var, input, &mut definition)?,
        Kind::AwsSm | Kind::AwsSsm => configure_aws(add, env_var, input, &mut definition)?,
        Kind::AzureKv => configure_azure(env_var, &mut definition)?,
        Kind::Exec => {
            let Some(program) = &add.program else {
                return Err(Report::usage("--program is required")
                    .hint("add --program NAME, a file in the managers' hooks directory"));
            };
            definition.set(Key::Program, to_text(program));
        }
        Kind::Postgres | Kind::Mariadb => configure_database(add, env_var, input, &mut definition)?,
        Kind::Certificate => {
            let ca =
                wardroom_sources::create_service_ca(&add.name).map_err(|error| Report::failure(error.to_string()))?;
            definition.set(Key::Certificate, ca);
        }
    }

    // The addresses are checked again, because they may have come from an environment variable.
    for key in [Key::Endpoint, Key::RoleEndpoint] {
        if let Some(address) = definition.get(key) {
            check_address(address)?;
        }
    }
    Ok(definition)
}

/// The clients of these stores disagree on which of two variables wins, so a guess could pick another account.
fn check_variables_agree(add: &SourceAdd, env_var: EnvVar<'_>) -> Result<(), Report> {
    let vault = |name, is_overridden: bool| (!is_overridden).then(|| [format!("VAULT_{name}"), format!("BAO_{name}")]);
    let pairs = match add.kind {
        Kind::Vault => vec![
            vault("ADDR", add.endpoint.is_some()),
            vault("NAMESPACE", add.namespace.is_some()),
            vault("TOKEN", add.token_file.is_some() || add.role_id.is_some() || add.cert_file.is_some()),
        ],
        Kind::AwsSm | Kind::AwsSsm if add.profile.is_none() => {
            vec![Some(["AWS_PROFILE", "AWS_DEFAULT_PROFILE"].map(str::to_owned))]
        }
        _ => Vec::new(),
    };
    for [one, other] in pairs.into_iter().flatten() {
        if env_var(&[&one]).zip(env_var(&[&other])).is_some_and(|(one, other)| one != other) {
            return Err(Report::usage(format!("{one} and {other} differ")).hint("unset one of them"));
        }
    }
    Ok(())
}

fn to_text(text: &str) -> Text {
    Zeroizing::new(text.to_owned())
}

/// Returns the value of a command-line option if it was specified, and otherwise the result of `fallback`.
fn option_or(option: Option<&str>, fallback: impl FnOnce() -> Option<Text>) -> Option<Text> {
    match option {
        Some(text) => Some(to_text(text)),
        None => fallback(),
    }
}

fn set_optional(definition: &mut Definition, key: Key, value: Option<Text>) {
    if let Some(value) = value {
        definition.set(key, value);
    }
}

fn path_from_variable(env_var: EnvVar<'_>, names: &[&str]) -> Option<PathBuf> {
    env_var(names).map(|path| PathBuf::from(path.as_str()))
}

/// Reads a file in the user's home directory. Returns `None` if it is missing or cannot be read.
fn read_home_file(name: &str, env_var: EnvVar<'_>, input: &Input) -> Option<Text> {
    let home = path_from_variable(env_var, &["HOME"])?;
    text_file::read(&home.join(name), input).ok()
}

/// Reads the file that the environment variable `path_variable` names. If that is not set, reads `default_name` in the
/// home directory. Returns `None` if the file is missing or cannot be read.
fn read_client_file(path_variable: &str, default_name: &str, env_var: EnvVar<'_>, input: &Input) -> Option<Text> {
    match path_from_variable(env_var, &[path_variable]) {
        Some(path) => text_file::read(&path, input).ok(),
        None => read_home_file(default_name, env_var, input),
    }
}

/// Where a database's own client, `psql` or `mariadb`, finds the settings that aren't given on its command line.
enum DatabaseDefaults<'a> {
    /// `psql` reads environment variables.
    Postgres(EnvVar<'a>),
    /// `mariadb` reads `~/.my.cnf`. This is the content of that file, if it exists.
    Mariadb(Option<Text>),
}

impl DatabaseDefaults<'_> {
    /// Looks up a connection setting. For PostgreSQL that is the environment variable `postgres_variable`, and for
    /// MariaDB it is the option `mariadb_name` in `~/.my.cnf`.
    fn get(&self, postgres_variable: &str, mariadb_name: &str) -> Option<Text> {
        match self {
            Self::Postgres(env_var) => env_var(&[postgres_variable]),
            Self::Mariadb(file) => mariadb_option(file.as_ref()?, mariadb_name),
        }
    }

    /// Returns `HOST` or `HOST:PORT`. The path of a local socket is ignored, because the managers connect over TCP.
    fn endpoint(&self) -> Option<Text> {
        let host = self.get("PGHOST", "host")?;
        if host.starts_with('/') {
            return None;
        }
        match self.get("PGPORT", "port") {
            Some(port) => Some(Zeroizing::new(format!("{}:{}", host.as_str(), port.as_str()))),
            None => Some(host),
        }
    }
}

/// Sets the address and login of a database from the options, or from the variables and files of `psql` or `mariadb`.
fn configure_database(
    add: &SourceAdd,
    env_var: EnvVar<'_>,
    input: &Input,
    definition: &mut Definition,
) -> Result<(), Report> {
    let is_postgres = add.kind == Kind::Postgres;
    let my_cnf = read_home_file(".my.cnf", env_var, input);
    let defaults = if is_postgres { DatabaseDefaults::Postgres(env_var) } else { DatabaseDefaults::Mariadb(my_cnf) };

    if definition.get(Key::Endpoint).is_none() {
        let Some(endpoint) = defaults.endpoint() else {
            return Err(Report::usage("--endpoint is required").hint("add --endpoint HOST:PORT"));
        };
        definition.set(Key::Endpoint, endpoint);
    }
    let Some(user) = option_or(add.user.as_deref(), || defaults.get("PGUSER", "user")) else {
        return Err(
            Report::usage("--user is required").hint("add --user NAME, an account that can create other accounts")
        );
    };

    let password = if let Some(path) = &add.password_file {
        text_file::read(path, input)?
    } else if let Some(password) = defaults.get("PGPASSWORD", "password") {
        password
    } else if let Some(pgpass) = read_client_file("PGPASSFILE", ".pgpass", env_var, input)
        && is_postgres
        && let Some(endpoint) = definition.get(Key::Endpoint)
        && let Some(password) = pgpass_password(&pgpass, endpoint, &user)
    {
        password
    } else {
        return Err(Report::usage("no password was found for the database")
            .hint("add --password-file FILE, or - for standard input"));
    };
    definition.set(Key::Password, password);
    definition.set(Key::User, user);

    let database = option_or(add.database.as_deref(), || defaults.get("PGDATABASE", "database"));
    set_optional(definition, Key::Database, database);
    if add.no_tls {
        definition.set(Key::Plain, to_text("yes"));
    }
    if add.expire_accounts {
        definition.set(Key::ExpireAccounts, to_text("yes"));
    }
    Ok(())
}

/// Sets the address and credentials of a Vault from the options, or from the variables and files of `vault` and `bao`.
fn configure_vault(
    add: &SourceAdd,
    env_var: EnvVar<'_>,
    input: &Input,
    definition: &mut Definition,
) -> Result<(), Report> {
    if add.endpoint.is_none() {
        let Some(address) = env_var(&["VAULT_ADDR", "BAO_ADDR"]) else {
            return Err(
                Report::usage("--endpoint is required").hint("add --endpoint https://HOST:8200, or set VAULT_ADDR")
            );
        };
        definition.set(Key::Endpoint, address);
    }
    if add.ca_file.is_none()
        && let Some(path) = env_var(&["VAULT_CACERT", "BAO_CACERT"])
    {
        definition.set(Key::Roots, text_file::read(Path::new(path.as_str()), input)?);
    }
    let namespace = option_or(add.namespace.as_deref(), || env_var(&["VAULT_NAMESPACE", "BAO_NAMESPACE"]));
    set_optional(definition, Key::Namespace, namespace);
    set_optional(definition, Key::KvVersion, add.kv.as_deref().map(to_text));

    // Next to other credentials, the certificate only serves for TLS.
    if let Some((certificate_path, key_path)) = vault_certificate_paths(add, env_var) {
        let certificate = text_file::read(&certificate_path, input)?;
        let key = text_file::read(&key_path, input)?;
        definition.set(Key::Certificate, Zeroizing::new(format!("{}\n{}", certificate.as_str(), key.as_str())));
    }
    if let (Some(role), Some(path)) = (&add.role_id, &add.secret_id_file) {
        definition.set(Key::RoleId, to_text(role));
        definition.set(Key::SecretId, text_file::read(path, input)?);
    } else if let Some(path) = &add.token_file {
        definition.set(Key::Token, text_file::read(path, input)?);
    } else if add.cert_file.is_none()
        && let Some(token) = env_var(&["VAULT_TOKEN", "BAO_TOKEN"])
            .or_else(|| read_client_file("BAO_TOKEN_PATH", ".vault-token", env_var, input))
    {
        definition.set(Key::Token, token);
    } else if definition.get(Key::Certificate).is_none() {
        return Err(Report::usage("no Vault credentials were found").hint(
            "log in with `vault login` first, or use --token-file, --role-id with --secret-id-file, or --cert-file \
             with --key-file",
        ));
    }
    Ok(())
}

/// Returns the paths of the client certificate and its private key, from the options or else from the environment.
fn vault_certificate_paths(add: &SourceAdd, env_var: EnvVar<'_>) -> Option<(PathBuf, PathBuf)> {
    if let (Some(certificate), Some(key)) = (&add.cert_file, &add.key_file) {
        return Some((certificate.clone(), key.clone()));
    }
    let certificate = path_from_variable(env_var, &["VAULT_CLIENT_CERT", "BAO_CLIENT_CERT"])?;
    let key = path_from_variable(env_var, &["VAULT_CLIENT_KEY", "BAO_CLIENT_KEY"])?;
    Some((certificate, key))
}

/// A profile of the `aws` command, with the content of the two files that can define it.
struct AwsProfile<'a> {
    name: Text,
    /// As with `aws`, the environment's keys count unless the user has chosen the profile with `--profile`.
    uses_environment: bool,
    credentials_file: Text,
    config_file: Text,
    env_var: EnvVar<'a>,
}

impl<'a> AwsProfile<'a> {
    fn load(add: &SourceAdd, env_var: EnvVar<'a>, input: &Input) -> Self {
        let name = option_or(add.profile.as_deref(), || env_var(&["AWS_DEFAULT_PROFILE", "AWS_PROFILE"]));
        let credentials_file = read_client_file("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials", env_var, input);
        let config_file = read_client_file("AWS_CONFIG_FILE", ".aws/config", env_var, input);
        Self {
            name: name.unwrap_or_else(|| to_text("default")),
            uses_environment: add.profile.is_none() && env_var(&["AWS_ACCESS_KEY_ID"]).is_some(),
            credentials_file: credentials_file.unwrap_or_default(),
            config_file: config_file.unwrap_or_default(),
            env_var,
        }
    }

    /// Looks up a key of the profile, first in the credentials file and then in the config file.
    fn setting(&self, key: &str) -> Option<Text> {
        let name = self.name.as_str();
        if let Some(value) = aws_file_value(&self.credentials_file, name, key) {
            return Some(value);
        }
        // In the config file, the section is `[profile NAME]`, or just the name as in `[default]`.
        if let Some(value) = aws_file_value(&self.config_file, &format!("profile {name}"), key) {
            return Some(value);
        }
        aws_file_value(&self.config_file, name, key)
    }

    /// Looks up a part of the credentials. All parts come from one place, because they only work together.
    fn credential(&self, variable_name: &str, key: &str) -> Option<Text> {
        if self.uses_environment { (self.env_var)(&[variable_name]) } else { self.setting(key) }
    }

    /// Fails if the AWS profile sets one of `keys`. Each of these keys selects a login method, such as single sign-on,
    /// that wardroom doesn't support.
    fn refuse_unsupported(&self, keys: &[&str]) -> Result<(), Report> {
        let Some(key) = keys.iter().find(|key| self.setting(key).is_some()) else { return Ok(()) };
        let name = self.name.as_str();
        Err(Report::usage(format!("profile {name} gets its credentials through {key}, which is not supported")).hint(
            "specify a profile with long-term access keys (--profile), or use the managers' own role with --role \
             instance",
        ))
    }
}

/// Sets the region and credentials for AWS from the options, or from the variables and files of `aws`.
fn configure_aws(
    add: &SourceAdd,
    env_var: EnvVar<'_>,
    input: &Input,
    definition: &mut Definition,
) -> Result<(), Report> {
    let profile = AwsProfile::load(add, env_var, input);
    let region = option_or(add.region.as_deref(), || env_var(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
    let Some(region) = region.or_else(|| profile.setting("region")) else {
        return Err(Report::usage("--region is required").hint("add --region NAME, or set AWS_REGION"));
    };
    definition.set(Key::Region, region);
    if add.endpoint.is_none() {
        let of_service =
            if add.kind == Kind::AwsSm { "AWS_ENDPOINT_URL_SECRETS_MANAGER" } else { "AWS_ENDPOINT_URL_SSM" };
        let endpoint = env_var(&[of_service, "AWS_ENDPOINT_URL"]).or_else(|| profile.setting("endpoint_url"));
        set_optional(definition, Key::Endpoint, endpoint);
    }
    // With `--role`, the managers use their own AWS role, so no keys are needed.
    if add.role.is_some() {
        return Ok(());
    }

    // If a profile names a role or a single sign-on, `aws` ignores the profile's access keys. We can't use those login
    // methods, so we refuse instead of silently using different credentials.
    if !profile.uses_environment {
        profile.refuse_unsupported(&["role_arn", "sso_session", "sso_start_url"])?;
        // These take precedence over the keys in the config file, but not over those in the credentials file.
        if aws_file_value(&profile.credentials_file, &profile.name, "aws_access_key_id").is_none() {
            profile.refuse_unsupported(&["credential_process", "login_session"])?;
        }
    }
    let access_key = profile.credential("AWS_ACCESS_KEY_ID", "aws_access_key_id");
    let secret_key = profile.credential("AWS_SECRET_ACCESS_KEY", "aws_secret_access_key");
    let (Some(access_key), Some(secret_key)) = (access_key, secret_key) else {
        let name = profile.name.as_str();
        return Err(Report::usage(format!("no AWS credentials were found in the environment or in profile {name}"))
            .hint(
                "set up long-term credentials with `aws configure`, or use the managers' own role with --role instance",
            ));
    };
    definition.set(Key::AccessKey, access_key);
    definition.set(Key::SecretKey, secret_key);
    set_optional(definition, Key::SessionToken, profile.credential("AWS_SESSION_TOKEN", "aws_session_token"));
    Ok(())
}

/// Reads the credentials for Azure from the environment. None are needed if `--role` tells the managers to use their
/// own identity.
fn configure_azure(env_var: EnvVar<'_>, definition: &mut Definition) -> Result<(), Report> {
    if definition.get(Key::Endpoint).is_none() {
        return Err(Report::usage("--endpoint is required").hint("add --endpoint https://NAME.vault.azure.net"));
    }
    if definition.get(Key::Role).is_some() {
        return Ok(());
    }

    let required_variables = [
        (Key::Tenant, "AZURE_TENANT_ID"),
        (Key::Client, "AZURE_CLIENT_ID"),
        (Key::ClientSecret, "AZURE_CLIENT_SECRET"),
    ];
    for (key, name) in required_variables {
        let Some(value) = env_var(&[name]) else {
            return Err(Report::usage(format!("{name} is not set")).hint(
                "set an application's credentials (AZURE_TENANT_ID, AZURE_CLIENT_ID, AZURE_CLIENT_SECRET), or use \
                 --role instance",
            ));
        };
        definition.set(key, value);
    }
    set_optional(definition, Key::Authority, env_var(&["AZURE_AUTHORITY_HOST"]));
    Ok(())
}

#[cfg(test)]
#[path = "credentials_tests.rs"]
mod tests;
