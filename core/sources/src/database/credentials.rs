//! Parses the path of a database secret, and builds and parses the secret's value. The value holds an account and its
//! password, as JSON, as a URL, or as a configuration file for PostgreSQL's or MariaDB's clients.

use wardroom_keys::SecretBytes;

use super::Engine;
use super::server::{Server, Tls};
use crate::http_client::percent_encode;
use crate::{Definition, Key, SourceError, SslMode, sanitize, split_field};

/// The maximum length of a database role's name. wardroom names its accounts `ROLE_1` and `ROLE_2`, and those names
/// must fit the servers' limits: 63 characters in PostgreSQL, and 80 in MariaDB.
const ROLE_LENGTH_MAX: usize = 60;
/// MariaDB's drivers share no option for TLS. The first turns it on in mysql2, and the second in `SQLAlchemy`, which
/// rejects options that it does not know. A program's own TLS settings override both.
const MARIADB_URL_TLS: &str = "?ssl=%7B%22rejectUnauthorized%22%3Afalse%7D&ssl_check_hostname=true";

/// The parsed path of a database secret, which has the form `ROLE` or `ROLE#FORMAT`.
pub(super) struct RolePath<'a> {
    pub(super) engine: Engine,
    /// The name of the role. It contains only letters, digits, `-` and `_`, so statements need not escape it.
    pub(super) role: &'a str,
    format: Format,
}

/// How the value of a secret presents the credentials.
#[derive(Clone, Copy, PartialEq)]
enum Format {
    Json,
    Url,
    /// A connection service file, which PostgreSQL's client library reads from `PGSERVICEFILE` for every connection.
    ServiceFile,
    /// An option file for the `--defaults-extra-file` option of MariaDB's clients.
    OptionFile,
}

impl Format {
    /// Parses the part of a path after `#`. Without that part, the format is JSON.
    fn parse(name: Option<&str>, engine: Engine) -> Result<Self, SourceError> {
        match (name, engine) {
            (None, _) => Ok(Self::Json),
            (Some("url"), _) => Ok(Self::Url),
            (Some("service"), Engine::Postgres) => Ok(Self::ServiceFile),
            (Some("options"), Engine::Mariadb) => Ok(Self::OptionFile),
            (Some(_), Engine::Postgres) => {
                Err("the credentials format must be #url or #service; omit the field for JSON".into())
            }
            (Some(_), Engine::Mariadb) => {
                Err("the credentials format must be #url or #options; omit the field for JSON".into())
            }
        }
    }
}

impl<'a> RolePath<'a> {
    /// Parses a path such as `app` or `app#url`.
    ///
    /// Fails if the role, or one of its two accounts, is the user with which wardroom itself logs in to the database. A
    /// rotation would then change wardroom's own login.
    pub(super) fn parse(definition: &Definition, path: &'a str) -> Result<Self, SourceError> {
        let engine = Engine::for_source(definition)?;
        let (role, format_name) = split_field(path);
        if !is_valid_role_name(role) {
            let hint = format!("use at most {ROLE_LENGTH_MAX} ASCII letters, digits, - and _");
            return Err(format!("{} is not a valid role; {hint}", sanitize(role)).into());
        }
        let role_path = Self { engine, role, format: Format::parse(format_name, engine)? };

        let user = definition.require(Key::User)?;
        if role == user || role_path.has_account(user) {
            return Err(format!("{user} is the account that the managers use; use another role for programs").into());
        }
        Ok(role_path)
    }

    pub(super) fn account_names(&self) -> [String; 2] {
        account_names(self.role)
    }

    pub(super) fn has_account(&self, name: &str) -> bool {
        self.account_names().iter().any(|account| account == name)
    }

    /// Builds the secret's value for an account and its password.
    ///
    /// If wardroom's own connection to the database requires TLS, the value tells programs to require TLS too.
    pub(super) fn format_credentials(&self, server: &Server<'_>, account: &str, password: &str) -> SecretBytes {
        let Server { host: url_host, port, database, tls, client_sslmode } = server;
        // Only a URL has brackets around an IPv6 address.
        let host = url_host.trim_matches(['[', ']']);
        let requires_tls = *tls == Tls::Always;
        let sslmode = match client_sslmode {
            Some(SslMode::VerifyFull) if requires_tls => Some("verify-full"),
            Some(SslMode::Require) | None if requires_tls => Some("require"),
            _ => None,
        };
        let text = match (self.format, self.engine) {
            (Format::Json, engine) => {
                let mut fields = serde_json::json!({
                    "host": host, "port": port, "dbname": database, "username": account, "password": password,
                });
                match (engine, sslmode) {
                    (Engine::Postgres, Some(mode)) => fields["sslmode"] = mode.into(),
                    (Engine::Mariadb, _) if requires_tls => fields["ssl"] = true.into(),
                    _ => {}
                }
                fields.to_string()
            }
            (Format::Url, Engine::Postgres) => {
                let tls_option = sslmode.map_or_default(|mode| format!("?sslmode={mode}"));
                let database = percent_encode(database);
                format!("postgresql://{account}:{password}@{url_host}:{port}/{database}{tls_option}")
            }
            (Format::Url, Engine::Mariadb) => {
                let tls_option = if requires_tls { MARIADB_URL_TLS } else { "" };
                let database = percent_encode(database);
                format!("mysql://{account}:{password}@{url_host}:{port}/{database}{tls_option}")
            }
            (Format::ServiceFile, _) => {
                let tls_option = sslmode.map_or_default(|mode| format!("sslmode={mode}\n"));
                format!(
                    "[{}]\nhost={host}\nport={port}\ndbname={database}\nuser={account}\npassword={password}\n{}",
                    self.role, tls_option
                )
            }
            (Format::OptionFile, _) => {
                // With the prefix `loose-`, a client that does not know the option still starts.
                let tls_option = if requires_tls { "loose-ssl=1\n" } else { "" };
                // For this name, a client would ignore the port and use the default Unix socket.
                let protocol = if host == "localhost" { "protocol=tcp\n" } else { "" };
                format!(
                    "[client]\nhost={host}\nport={port}\nuser={account}\npassword={password}\n{tls_option}{protocol}"
                )
            }
        };
        SecretBytes::new(text.into_bytes())
    }
}

fn is_valid_role_name(role: &str) -> bool {
    let has_valid_characters = role.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    !role.is_empty() && role.len() <= ROLE_LENGTH_MAX && has_valid_characters
}

/// The names of the two database accounts that wardroom keeps for a role, such as `app_1` and `app_2`. Rotations
/// alternate between them, so that one keeps working while the other gets a new password.
pub(super) fn account_names(role: &str) -> [String; 2] {
    [format!("{role}_1"), format!("{role}_2")]
}

/// Extracts the account and the password from a secret value that `format_credentials` has built, in any format.
///
/// A plain text search is enough, because neither of the two contains a character that one of the formats would escape.
pub(super) fn parse_credentials(value: &SecretBytes) -> Option<(&str, &str)> {
    let text = std::str::from_utf8(value.expose()).ok()?;
    let is_json = text.starts_with('{');
    let is_service_or_option_file = text.starts_with('[');
    if is_json {
        Some((text_between(text, "\"username\":\"", '"')?, text_between(text, "\"password\":\"", '"')?))
    } else if is_service_or_option_file {
        Some((text_between(text, "\nuser=", '\n')?, text_between(text, "\npassword=", '\n')?))
    } else {
        text_between(text, "://", '@')?.split_once(':')
    }
}

/// Extracts the `HOST:PORT` of the database from a secret value that wardroom has built.
pub fn server_in(value: &SecretBytes) -> Option<String> {
    let text = std::str::from_utf8(value.expose()).ok()?;
    let (host, port) = match text.bytes().next()? {
        b'{' => (text_between(text, "\"host\":\"", '"')?, text_between(text, "\"port\":", ',')?),
        b'[' => (text_between(text, "\nhost=", '\n')?, text_between(text, "\nport=", '\n')?),
        _ => text.rsplit_once('@')?.1.split('/').next()?.rsplit_once(':')?,
    };
    let (host, port) = (host.trim_matches(['[', ']']), port.parse::<u16>().ok()?);
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

/// Returns the text after the first `start`, up to the next `end` or to the end of the text.
fn text_between<'t>(text: &'t str, start: &str, end: char) -> Option<&'t str> {
    let (_, after_start) = text.split_once(start)?;
    after_start.split(end).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_names_its_login_and_asks_for_tls_only_if_the_managers_require_it() {
        for (engine, format, option) in [
            (Engine::Postgres, Format::Json, "\"sslmode\":\"require\""),
            (Engine::Postgres, Format::Url, "/shop?sslmode=require"),
            (Engine::Postgres, Format::ServiceFile, "\nsslmode=require\n"),
            (Engine::Mariadb, Format::Json, "\"ssl\":true"),
            (Engine::Mariadb, Format::Url, MARIADB_URL_TLS),
            (Engine::Mariadb, Format::OptionFile, "\nloose-ssl=1\n"),
        ] {
            for tls in [Tls::Never, Tls::IfPossible, Tls::Always] {
                let server = Server { host: "app_1", port: 5432, database: "shop", tls, client_sslmode: None };
                let value = RolePath { engine, role: "app", format }.format_credentials(&server, "app_2", "Aa1-00");
                assert_eq!(parse_credentials(&value), Some(("app_2", "Aa1-00")));
                assert_eq!(server_in(&value).as_deref(), Some("app_1:5432"));
                let text = String::from_utf8_lossy(value.expose());
                assert!(if tls == Tls::Always { text.contains(option) } else { !text.contains("ssl") }, "{text}");
            }
        }
        assert_eq!(parse_credentials(&SecretBytes::new(b"app_1".to_vec())), None);
    }

    #[test]
    fn the_source_chooses_the_sslmode_and_only_a_url_has_brackets() {
        for format in [Format::Json, Format::Url, Format::ServiceFile] {
            for (mode, expected) in [(SslMode::VerifyFull, 1), (SslMode::Omit, 0)] {
                let client_sslmode = Some(mode);
                let server = Server { host: "[::1]", port: 5432, database: "shop", tls: Tls::Always, client_sslmode };
                let role_path = RolePath { engine: Engine::Postgres, role: "app", format };
                let value = role_path.format_credentials(&server, "app_1", "x");
                assert_eq!(server_in(&value).as_deref(), Some("[::1]:5432"));
                let text = String::from_utf8_lossy(value.expose());
                assert_eq!(["sslmode", "verify-full"].map(|word| text.matches(word).count()), [expected; 2], "{text}");
                assert_eq!(text.contains("[::1]"), format == Format::Url, "{text}");
            }
        }
    }

    #[test]
    fn a_url_escapes_the_name_of_the_database() {
        let server =
            Server { host: "db", port: 5432, database: "my_shop/a b?#%", tls: Tls::Never, client_sslmode: None };
        for engine in [Engine::Postgres, Engine::Mariadb] {
            let value = RolePath { engine, role: "app", format: Format::Url }.format_credentials(&server, "app_1", "x");
            let text = String::from_utf8_lossy(value.expose());
            assert!(text.ends_with("@db:5432/my_shop%2Fa%20b%3F%23%25"), "{text}");
        }
    }
}
