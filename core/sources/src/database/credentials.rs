//! Reads the path of a database secret, and writes and reads credentials in their four formats.

use wardroom_keys::SecretBytes;

use super::Engine;
use super::server::{Server, Tls};
use crate::{Definition, Key, SourceError, sanitize, split};

/// `MariaDB` allows 80 characters for a name, `PostgreSQL` 63.
const LONGEST_ROLE: usize = 60;

/// The role, and the format of the login.
pub(super) struct RolePath<'a> {
    pub(super) engine: Engine,
    pub(super) role: &'a str,
    format: Format,
}

#[derive(Clone, Copy, PartialEq)]
enum Format {
    Json,
    Url,
    /// For `PostgreSQL`'s own library, which reads `PGSERVICEFILE` for every connection.
    Service,
    /// For `MariaDB`'s `--defaults-extra-file`.
    Options,
}

impl<'a> RolePath<'a> {
    pub(super) fn of(definition: &Definition, path: &'a str) -> Result<Self, SourceError> {
        let engine = Engine::of(definition)?;
        let (role, format) = split(path);
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        if role.is_empty() || role.len() > LONGEST_ROLE || !role.bytes().all(fits) {
            let hint = format!("use at most {LONGEST_ROLE} letters, digits, - and _");
            return Err(format!("{} is not a valid role; {hint}", sanitize(role)).into());
        }
        let format = match (format, engine) {
            (None, _) => Format::Json,
            (Some("url"), _) => Format::Url,
            (Some("service"), Engine::Postgres) => Format::Service,
            (Some("options"), Engine::Mariadb) => Format::Options,
            (Some(_), Engine::Postgres) => {
                return Err("the credentials format must be #url or #service; omit the field for JSON".into());
            }
            (Some(_), Engine::Mariadb) => {
                return Err("the credentials format must be #url or #options; omit the field for JSON".into());
            }
        };
        let role_path = Self { engine, role, format };
        let own = definition.need(Key::User)?;
        if role == own || role_path.accounts().iter().any(|name| name == own) {
            return Err(format!("{own} is the account that the managers use; use another role for programs").into());
        }
        Ok(role_path)
    }

    pub(super) fn accounts(&self) -> [String; 2] {
        accounts_of(self.role)
    }

    /// Asks for TLS where the managers require it. Does not ask to verify the server, because that needs a CA file on
    /// the program's machine.
    pub(super) fn format_credentials(&self, server: &Server<'_>, account: &str, password: &str) -> SecretBytes {
        let Server { host, port, database, tls } = server;
        let if_tls = |option| if *tls == Tls::Always { option } else { "" };
        let text = match (self.format, self.engine) {
            (Format::Json, engine) => {
                let mut fields = serde_json::json!({
                    "host": host, "port": port, "dbname": database, "username": account, "password": password,
                });
                match (tls, engine) {
                    (Tls::Always, Engine::Postgres) => fields["sslmode"] = "require".into(),
                    (Tls::Always, Engine::Mariadb) => fields["ssl"] = true.into(),
                    (Tls::Never | Tls::IfPossible, _) => {}
                }
                fields.to_string()
            }
            (Format::Url, Engine::Postgres) => {
                format!("postgresql://{account}:{password}@{host}:{port}/{database}{}", if_tls("?sslmode=require"))
            }
            (Format::Url, Engine::Mariadb) => {
                format!("mysql://{account}:{password}@{host}:{port}/{database}{}", if_tls("?ssl-mode=REQUIRED"))
            }
            (Format::Service, _) => format!(
                "[{}]\nhost={host}\nport={port}\ndbname={database}\nuser={account}\npassword={password}\n{}",
                self.role,
                if_tls("sslmode=require\n")
            ),
            // With `loose-`, a client that does not know the option still starts.
            (Format::Options, _) => format!(
                "[client]\nhost={host}\nport={port}\nuser={account}\npassword={password}\n{}",
                if_tls("loose-ssl=1\n")
            ),
        };
        SecretBytes::new(text.into_bytes())
    }
}

pub(super) fn accounts_of(role: &str) -> [String; 2] {
    [format!("{role}_1"), format!("{role}_2")]
}

/// The account and the password in credentials of any format. Neither has a character that a format escapes.
pub(super) fn parse_credentials(value: &SecretBytes) -> Option<(&str, &str)> {
    let text = std::str::from_utf8(value.expose()).ok()?;
    let between = |before: &str, after: char| text.split_once(before)?.1.split(after).next();
    if text.starts_with('{') {
        Some((between("\"username\":\"", '"')?, between("\"password\":\"", '"')?))
    } else if text.starts_with('[') {
        Some((between("\nuser=", '\n')?, between("\npassword=", '\n')?))
    } else {
        between("://", '@')?.split_once(':')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_names_its_login_and_asks_for_tls_only_if_the_managers_require_it() {
        for (engine, format, option) in [
            (Engine::Postgres, Format::Json, "\"sslmode\":\"require\""),
            (Engine::Postgres, Format::Url, "/shop?sslmode=require"),
            (Engine::Postgres, Format::Service, "\nsslmode=require\n"),
            (Engine::Mariadb, Format::Json, "\"ssl\":true"),
            (Engine::Mariadb, Format::Url, "/shop?ssl-mode=REQUIRED"),
            (Engine::Mariadb, Format::Options, "\nloose-ssl=1\n"),
        ] {
            for tls in [Tls::Never, Tls::IfPossible, Tls::Always] {
                let server = Server { host: "app_1", port: 5432, database: "shop", tls };
                let value = RolePath { engine, role: "app", format }.format_credentials(&server, "app_2", "Aa1-00");
                assert_eq!(parse_credentials(&value), Some(("app_2", "Aa1-00")));
                let text = String::from_utf8_lossy(value.expose());
                assert!(if tls == Tls::Always { text.contains(option) } else { !text.contains("ssl") }, "{text}");
            }
        }
        assert_eq!(parse_credentials(&SecretBytes::new(b"app_1".to_vec())), None);
    }
}
