//! Finds the login to a source in options, environment and the files of the store's own client. The result is the same
//! login that the store's own command line would use on this machine.

use std::path::{Path, PathBuf};

use wardroom_report::Report;
use wardroom_sources::{Definition, Key, Kind};
use zeroize::Zeroizing;

use crate::input::Input;
use crate::input::text_file;
use crate::nouns::source::SourceAdd;

type Text = Zeroizing<String>;

/// Returns the first of these variables that is set. An empty variable counts as not set.
type Variables<'a> = &'a dyn Fn(&[&str]) -> Option<Text>;

pub fn definition(add: &SourceAdd, input: &Input) -> Result<Definition, Report> {
    let variable = |names: &[&str]| {
        let mut values = names.iter().filter_map(|name| std::env::var(name).ok());
        values.find(|value| !value.is_empty()).map(Zeroizing::new)
    };
    described(add, &variable, input)
}

fn check_address(address: &str) -> Result<(), Report> {
    if wardroom_sources::has_login(address) {
        // Without the address, which has the password.
        return Err(Report::usage("the source's address contains credentials, which every viewer could read")
            .hint("remove everything up to the @; `wardroom source add --help` explains how to provide credentials"));
    }
    Ok(())
}

fn described(add: &SourceAdd, variable: Variables<'_>, input: &Input) -> Result<Definition, Report> {
    let kind = add.kind;
    let mut definition = Definition::new(kind);
    if let Some(endpoint) = &add.endpoint {
        check_address(endpoint)?;
        let is_address = endpoint.starts_with("https://") || endpoint.starts_with("http://");
        if kind.makes() && endpoint.contains('/') {
            return Err(Report::usage(format!("{endpoint} is not a valid host")).hint("use --endpoint HOST:PORT"));
        }
        if !kind.makes() && !is_address {
            return Err(Report::usage(format!("{endpoint} is not a valid address")).hint("use --endpoint https://HOST"));
        }
        definition.set(Key::Endpoint, Zeroizing::new(endpoint.clone()));
    }
    set(&mut definition, Key::Role, given(add.role.as_deref()));
    set(&mut definition, Key::RoleEndpoint, given(add.role_endpoint.as_deref()));
    if let Some(path) = &add.ca_file {
        definition.set(Key::Roots, text_file::read(path, input)?);
    }
    match kind {
        Kind::Vault => vault(add, variable, input, &mut definition)?,
        Kind::AwsSm | Kind::AwsSsm => aws(add, variable, input, &mut definition)?,
        Kind::AzureKv => azure(variable, &mut definition)?,
        Kind::Exec => {
            let missing = || {
                Report::usage("--program is required")
                    .hint("add --program NAME, a file in the managers' hooks directory")
            };
            let program = add.program.clone().ok_or_else(missing)?;
            definition.set(Key::Program, Zeroizing::new(program));
        }
        Kind::Postgres | Kind::Mariadb => database(add, variable, input, &mut definition)?,
        Kind::Certificate => {
            let made = wardroom_sources::authority(&add.name).map_err(|error| Report::failure(error.to_string()))?;
            definition.set(Key::Certificate, made);
        }
    }
    // An address may also come from a variable.
    [Key::Endpoint, Key::RoleEndpoint].into_iter().filter_map(|key| definition.get(key)).try_for_each(check_address)?;
    Ok(definition)
}

fn given(option: Option<&str>) -> Option<Text> {
    option.map(|text| Zeroizing::new(text.to_owned()))
}

/// Sets a key that may have no value.
fn set(definition: &mut Definition, key: Key, value: Option<Text>) {
    if let Some(value) = value {
        definition.set(key, value);
    }
}

/// Takes the login from options, and from the variables and files of `psql` and `mariadb`.
fn database(add: &SourceAdd, variable: Variables<'_>, input: &Input, to: &mut Definition) -> Result<(), Report> {
    let is_postgres = add.kind == Kind::Postgres;
    let home = variable(&["HOME"]).map(|home| PathBuf::from(home.as_str()));
    let options =
        home.as_ref().and_then(|home| text_file::read(&home.join(".my.cnf"), input).ok()).filter(|_| !is_postgres);
    let option = |key: &str| options.as_ref().and_then(|file| mariadb_option(file, key));
    let found = |names: &[&str], key: &str| if is_postgres { variable(names) } else { option(key) };
    if to.get(Key::Endpoint).is_none() {
        let host = found(&["PGHOST"], "host").filter(|host| !host.starts_with('/'));
        let host = host.ok_or_else(|| Report::usage("--endpoint is required").hint("add --endpoint HOST:PORT"))?;
        let port = found(&["PGPORT"], "port").map_or_else(String::new, |port| format!(":{}", port.as_str()));
        to.set(Key::Endpoint, Zeroizing::new(format!("{}{port}", host.as_str())));
    }
    let user = given(add.user.as_deref()).or_else(|| found(&["PGUSER"], "user"));
    let user = user.ok_or_else(|| {
        Report::usage("--user is required").hint("add --user NAME, an account that can create other accounts")
    })?;
    let in_file = || {
        let path = variable(&["PGPASSFILE"]).map(|path| PathBuf::from(path.as_str()));
        let path = path.or_else(|| home.as_ref().map(|home| home.join(".pgpass")))?;
        in_pgpass(&text_file::read(&path, input).ok().filter(|_| is_postgres)?, to.get(Key::Endpoint)?, &user)
    };
    let password = match &add.password_file {
        Some(path) => Some(text_file::read(path, input)?),
        None => found(&["PGPASSWORD"], "password").or_else(in_file),
    };
    let missing = || {
        Report::usage("no password was found for the database")
            .hint("add --password-file FILE, or - for standard input")
    };
    to.set(Key::Password, password.ok_or_else(missing)?);
    to.set(Key::User, user);
    set(to, Key::Database, given(add.database.as_deref()).or_else(|| found(&["PGDATABASE"], "database")));
    if add.no_tls {
        to.set(Key::Plain, Zeroizing::new("yes".to_owned()));
    }
    if add.expire_accounts {
        to.set(Key::ExpireAccounts, Zeroizing::new("yes".to_owned()));
    }
    Ok(())
}

/// Finds the password in lines `host:port:database:user:password`. `*` matches everything, and `\` escapes a separator.
fn in_pgpass(file: &str, endpoint: &str, user: &str) -> Option<Text> {
    let (host, port) = endpoint.rsplit_once(':').unwrap_or((endpoint, "5432"));
    file.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let mut fields = vec![Zeroizing::new(String::new())];
        let mut letters = line.chars();
        while let Some(letter) = letters.next() {
            let last = fields.len() - 1;
            match letter {
                ':' if last < 4 => fields.push(Zeroizing::new(String::new())),
                '\\' => fields[last].extend(letters.next()),
                letter => fields[last].push(letter),
            }
        }
        let fits = |at: usize, value: &str| fields.get(at).is_some_and(|field| ["*", value].contains(&field.as_str()));
        (fits(0, host) && fits(1, port) && fits(3, user)).then(|| fields.pop())?
    })
}

/// Takes the login from options, and from the variables and files of `vault` and `bao`.
fn vault(add: &SourceAdd, variable: Variables<'_>, input: &Input, to: &mut Definition) -> Result<(), Report> {
    if add.endpoint.is_none() {
        let missing =
            || Report::usage("--endpoint is required").hint("add --endpoint https://HOST:8200, or set VAULT_ADDR");
        to.set(Key::Endpoint, variable(&["VAULT_ADDR", "BAO_ADDR"]).ok_or_else(missing)?);
    }
    if add.ca_file.is_none()
        && let Some(path) = variable(&["VAULT_CACERT", "BAO_CACERT"])
    {
        to.set(Key::Roots, text_file::read(Path::new(path.as_str()), input)?);
    }
    let namespace = || variable(&["VAULT_NAMESPACE", "BAO_NAMESPACE"]);
    set(to, Key::Namespace, given(add.namespace.as_deref()).or_else(namespace));
    set(to, Key::KvVersion, given(add.kv.as_deref()));
    if let (Some(role), Some(path)) = (&add.role_id, &add.secret_id_file) {
        to.set(Key::RoleId, Zeroizing::new(role.clone()));
        to.set(Key::SecretId, text_file::read(path, input)?);
        return Ok(());
    }
    if let Some(path) = &add.token_file {
        to.set(Key::Token, text_file::read(path, input)?);
        return Ok(());
    }
    let given = add.cert_file.clone().zip(add.key_file.clone());
    let path_in = |names: &[&str]| variable(names).map(|path| PathBuf::from(path.as_str()));
    let certificate = given.or_else(|| {
        let certificate = path_in(&["VAULT_CLIENT_CERT", "BAO_CLIENT_CERT"])?;
        Some((certificate, path_in(&["VAULT_CLIENT_KEY", "BAO_CLIENT_KEY"])?))
    });
    if let Some((certificate, key)) = certificate {
        let both =
            format!("{}\n{}", text_file::read(&certificate, input)?.as_str(), text_file::read(&key, input)?.as_str());
        to.set(Key::Certificate, Zeroizing::new(both));
        return Ok(());
    }
    let in_home = || {
        let home = variable(&["HOME"])?;
        text_file::read(&Path::new(home.as_str()).join(".vault-token"), input).ok()
    };
    let missing = || {
        Report::usage("no Vault credentials were found").hint(
            "log in with `vault login` first, or use --token-file, --role-id with --secret-id-file, or --cert-file \
             with --key-file",
        )
    };
    let token = variable(&["VAULT_TOKEN", "BAO_TOKEN"]).or_else(in_home);
    to.set(Key::Token, token.ok_or_else(missing)?);
    Ok(())
}

/// Takes the login from the variables or files of `aws`.
fn aws(add: &SourceAdd, variable: Variables<'_>, input: &Input, to: &mut Definition) -> Result<(), Report> {
    let home = variable(&["HOME"]).map(|home| PathBuf::from(home.as_str()).join(".aws"));
    let file = |names: &[&str], name: &str| {
        let path = variable(names).map(|path| PathBuf::from(path.as_str()));
        let path = path.or_else(|| home.as_ref().map(|home| home.join(name)));
        path.and_then(|path| text_file::read(&path, input).ok()).unwrap_or_default()
    };
    let profile = given(add.profile.as_deref());
    let is_named = profile.is_some();
    let profile = profile.or_else(|| variable(&["AWS_PROFILE"]));
    let profile = profile.as_ref().map_or("default", |name| name.as_str());
    let credentials = file(&["AWS_SHARED_CREDENTIALS_FILE"], "credentials");
    let config = file(&["AWS_CONFIG_FILE"], "config");
    let kept = |key: &str| {
        let found = in_section(&credentials, profile, key);
        found
            .or_else(|| in_section(&config, &format!("profile {profile}"), key))
            .or_else(|| in_section(&config, profile, key))
    };
    // As in `aws`, an explicit profile has priority over the environment.
    let of_login = |names: &[&str], key: &str| {
        let existing = if is_named { None } else { variable(names) };
        existing.or_else(|| kept(key))
    };
    let region = given(add.region.as_deref());
    let region = region.or_else(|| variable(&["AWS_REGION", "AWS_DEFAULT_REGION"])).or_else(|| kept("region"));
    let no_region = || Report::usage("--region is required").hint("add --region NAME, or set AWS_REGION");
    to.set(Key::Region, region.ok_or_else(no_region)?);
    if add.endpoint.is_none() {
        set(to, Key::Endpoint, variable(&["AWS_ENDPOINT_URL"]));
    }
    if add.role.is_some() {
        return Ok(());
    }
    let unsupported =
        |keys: &[&str]| {
            let key = keys.iter().find(|key| kept(key).is_some())?;
            Some(Report::usage(format!("profile {profile} gets its credentials through {key}, which is not \
             supported")).hint(
                "specify a profile with long-term access keys (--profile), or use the managers' own role with --role \
                 instance",
            ))
        };
    let access_key = of_login(&["AWS_ACCESS_KEY_ID"], "aws_access_key_id");
    // Like `aws`, does not use a profile's keys if the profile also names a role or a single sign-on.
    let is_in_environment = !is_named && variable(&["AWS_ACCESS_KEY_ID"]).is_some();
    if !is_in_environment && let Some(report) = unsupported(&["role_arn", "sso_session", "sso_start_url"]) {
        return Err(report);
    }
    let (Some(access_key), Some(secret_key)) =
        (access_key, of_login(&["AWS_SECRET_ACCESS_KEY"], "aws_secret_access_key"))
    else {
        let missing = || {
            Report::usage(format!("no AWS credentials were found in the environment or in profile {profile}")).hint(
                "set up long-term credentials with `aws configure`, or use the managers' own role with --role instance",
            )
        };
        return Err(unsupported(&["credential_process", "login_session"]).unwrap_or_else(missing));
    };
    to.set(Key::AccessKey, access_key);
    to.set(Key::SecretKey, secret_key);
    set(to, Key::SessionToken, of_login(&["AWS_SESSION_TOKEN"], "aws_session_token"));
    Ok(())
}

fn azure(variable: Variables<'_>, to: &mut Definition) -> Result<(), Report> {
    if to.get(Key::Endpoint).is_none() {
        return Err(Report::usage("--endpoint is required").hint("add --endpoint https://NAME.vault.azure.net"));
    }
    if to.get(Key::Role).is_some() {
        return Ok(());
    }
    for (key, name) in
        [(Key::Tenant, "AZURE_TENANT_ID"), (Key::Client, "AZURE_CLIENT_ID"), (Key::ClientSecret, "AZURE_CLIENT_SECRET")]
    {
        let missing = || {
            Report::usage(format!("{name} is not set")).hint(
                "set an application's credentials (AZURE_TENANT_ID, AZURE_CLIENT_ID, AZURE_CLIENT_SECRET), or use \
                 --role instance",
            )
        };
        to.set(key, variable(&[name]).ok_or_else(missing)?);
    }
    set(to, Key::Authority, variable(&["AZURE_AUTHORITY_HOST"]));
    Ok(())
}

/// Finds a key in a section of an AWS file: `[section]`, then `key = value`.
fn in_section(file: &str, section: &str, key: &str) -> Option<Text> {
    let mut lines = file.lines().map(str::trim);
    let is_head = |line: &str| {
        let head = line.strip_prefix('[').and_then(|line| line.split(']').next());
        head.is_some_and(|head| head.split_whitespace().eq(section.split_whitespace()))
    };
    lines.find(|line| is_head(line))?;
    let mut pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    let (_, value) = pairs.find(|(name, _)| name.trim() == key)?;
    Some(Zeroizing::new(value.trim().to_owned()))
}

/// The groups that `mariadb` reads.
const GROUPS: [&str; 5] = ["client", "client-server", "client-mariadb", "mariadb-client", "mysql"];

/// Returns the last value of the option, which has priority.
fn mariadb_option(file: &str, option: &str) -> Option<Zeroizing<String>> {
    let mut is_read = false;
    let mut found = None;
    for line in file.lines().map(str::trim) {
        if let Some(group) = line.strip_prefix('[') {
            is_read = GROUPS.contains(&group.split(']').next().unwrap_or_default().trim_end());
        } else if is_read
            && !line.starts_with([';', '!'])
            && let Some((name, value)) = without_comment(line).split_once('=')
            && name.trim_end() == option
        {
            found = Some(unescaped(value.trim()));
        }
    }
    found
}

/// Cuts the line at the first `#` outside quotes.
fn without_comment(line: &str) -> &str {
    let mut quote = None;
    let mut is_escaped = false;
    for (at, letter) in line.char_indices() {
        match letter {
            '#' if quote.is_none() => return &line[..at],
            '"' | '\'' if !is_escaped && quote.is_none() => quote = Some(letter),
            '"' | '\'' if !is_escaped && quote == Some(letter) => quote = None,
            _ => {}
        }
        is_escaped = quote.is_some() && letter == '\\' && !is_escaped;
    }
    line
}

/// Removes the quotes around a value, and replaces its escape sequences.
fn unescaped(value: &str) -> Zeroizing<String> {
    let inside = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    let value = inside('"').or_else(|| inside('\'')).unwrap_or(value);
    let mut text = Zeroizing::new(String::with_capacity(value.len()));
    let mut letters = value.chars();
    while let Some(letter) = letters.next() {
        let next = if letter == '\\' { letters.next() } else { None };
        let letter = match next {
            None => letter,
            Some('n') => '\n',
            Some('t') => '\t',
            Some('r') => '\r',
            Some('b') => '\u{8}',
            Some('s') => ' ',
            Some(sign @ ('"' | '\'' | '\\')) => sign,
            Some(other) => {
                text.push('\\');
                other
            }
        };
        text.push(letter);
    }
    text
}

#[cfg(test)]
#[path = "credentials_tests.rs"]
mod tests;

#[cfg(test)]
mod mariadb_options_tests {
    use super::mariadb_option;

    /// The values are those that `mariadb --print-defaults` shows.
    #[test]
    fn options_are_read_like_mariadb_reads_them() {
        for (line, value) in [
            (r#"password="a#b""#, "a#b"),
            ("password = a#b", "a"),
            ("password='it\"s' # old", "it\"s"),
            (r#"password="a\"b#c""#, "a\"b#c"),
            (r"password=a\\b\sc\d", r"a\b c\d"),
            ("password=\"open", "\"open"),
            ("password=", ""),
            ("password=first\n[mysqld]\npassword=server\n[mysql]\npassword=last", "last"),
        ] {
            let file = format!("[client]\n# password=no\n;password=no\n{line}\n");
            assert_eq!(mariadb_option(&file, "password").as_deref().map(String::as_str), Some(value), "{line}");
        }
        assert!(mariadb_option("password=x\n[mysqld]\npassword=y", "password").is_none());
    }
}
