//! Creates database logins in two accounts that take turns, so that the old login keeps working. Both accounts are
//! members of the role in the path, and have only its rights. While one is in use, the other gets a new password, which
//! is tested.
//!
//! A rotation that fails or is never stored has changed only the unused account. So no state is needed, and the next
//! attempt starts from the beginning.

use std::fmt::Write as _;

use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::http_client::{in_time, is_local};
use crate::{Key, Kind, NewValueRequest, SourceError, SourceRequest, mariadb, postgres, shown, split};

/// `MariaDB` allows 80 characters for a name, `PostgreSQL` 63.
const LONGEST_ROLE: usize = 60;

/// The role, and the format of the login.
struct DatabaseRole<'a> {
    role: &'a str,
    form: Form,
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Json,
    Url,
    /// For `PostgreSQL`'s own library, which reads `PGSERVICEFILE` for every connection.
    Service,
    /// For `MariaDB`'s `--defaults-extra-file`.
    Options,
}

pub(crate) struct Server<'a> {
    pub(crate) host: &'a str,
    pub(crate) port: u16,
    pub(crate) database: &'a str,
    tls: Tls,
}

/// Whether connections to a database use TLS.
#[derive(Clone, Copy, PartialEq)]
enum Tls {
    Never,
    /// For an address of this machine: that of a local server, or of a tunnel to a server that requires TLS.
    IfPossible,
    Always,
}

impl<'a> Server<'a> {
    pub(crate) fn of(request: &SourceRequest<'a>) -> Result<Self, SourceError> {
        let (usual, database) = match request.definition.kind {
            Kind::Mariadb => (3306, ""),
            _ => (5432, "postgres"),
        };
        let endpoint = request.definition.need(Key::Endpoint)?;
        let with_port = endpoint.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = with_port.unwrap_or((endpoint, usual));
        let tls = if request.definition.get(Key::Plain).is_some() {
            Tls::Never
        } else if is_local(host) && request.definition.get(Key::Roots).is_none() {
            Tls::IfPossible
        } else {
            Tls::Always
        };
        Ok(Self { host, port, database: request.definition.get(Key::Database).unwrap_or(database), tls })
    }

    /// The error for a server without TLS.
    pub(crate) fn no_tls(&self) -> String {
        format!("{} does not support TLS; in a private network, add the source with --no-tls", self.host)
    }

    /// Logs in over TLS or, if the address allows it, without.
    pub(crate) async fn log_in<T>(
        &self,
        secure: impl Future<Output = Result<T, SourceError>>,
        plain: impl Future<Output = Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let session = async {
            if self.tls == Tls::Never {
                return plain.await;
            }
            match secure.await {
                Err(error) if self.tls == Tls::IfPossible => plain.await.map_err(|plain| {
                    let adds_nothing = error == plain || error.text == self.no_tls();
                    if adds_nothing { plain } else { plain.within(|plain| format!("{error}; without TLS: {plain}")) }
                }),
                session => session,
            }
        };
        in_time(self.host, session).await
    }
}

/// Checks whether a login for the role could be created, and changes nothing.
pub(crate) async fn check(request: &SourceRequest<'_>, path: &str) -> Result<SecretBytes, SourceError> {
    let role = if path.is_empty() { None } else { Some(place(request, path)?.role) };
    match request.definition.kind {
        Kind::Mariadb => mariadb::check(request, role).await?,
        _ => postgres::check(request, role).await?,
    }
    Ok(SecretBytes::default())
}

pub(crate) async fn make(
    request: &SourceRequest<'_>,
    path: &str,
    order: &NewValueRequest<'_>,
) -> Result<SecretBytes, SourceError> {
    let place = place(request, path)?;
    let account = match order.current {
        None => {
            check_is_unused(request, place.role).await?;
            name(place.role, 1)
        }
        Some(current) => name(place.role, other(&place, current)?),
    };
    // Letters of both cases, digits and a sign satisfy databases' password rules, and need no escaping in an address.
    let mut password = Zeroizing::new("Aa1-".to_owned());
    for byte in order.fresh {
        // Writing to a string cannot fail.
        let _ = write!(password, "{byte:02x}");
    }
    let opened = match request.definition.kind {
        Kind::Mariadb => mariadb::open(request, place.role, &account, &password).await,
        _ => postgres::open(request, place.role, &account, &password).await,
    };
    if let Err(why) = opened {
        if order.current.is_none() {
            // Locks the account again, because the next attempt would take it for another secret's. Another manager may
            // also have created a later login.
            let _ = lock(request, place.role, &account).await;
        }
        return Err(why);
    }
    Ok(written(&Server::of(request)?, request.definition.kind, &place, &account, &password))
}

/// Refuses a role with an open account, which may belong to another secret, also of another cluster. That secret would
/// lose its login now or with the next rotation.
async fn check_is_unused(request: &SourceRequest<'_>, role: &str) -> Result<(), SourceError> {
    let accounts = accounts(role);
    let (open, close) = match request.definition.kind {
        Kind::Mariadb => (mariadb::first_open(request, role, &accounts).await?, "ALTER USER ... ACCOUNT LOCK"),
        _ => (postgres::first_open(request, &accounts).await?, "ALTER ROLE ... NOLOGIN"),
    };
    match open {
        None => Ok(()),
        Some(account) => Err(format!(
            "{account} can already log in, and programs may use it; use a separate role for this secret, or disable \
             that account with {close}"
        )
        .into()),
    }
}

/// Closes the account that `current` does not name, or both accounts without `current`. Open connections continue.
pub(crate) async fn close(
    request: &SourceRequest<'_>,
    path: &str,
    current: Option<&SecretBytes>,
) -> Result<(), SourceError> {
    let place = place(request, path)?;
    if let Some(current) = current {
        return lock(request, place.role, &name(place.role, other(&place, current)?)).await;
    }
    let [first, second] = accounts(place.role);
    for account in [&first, &second] {
        let locked = lock(request, place.role, account).await;
        locked
            .map_err(|error| error.within(|why| format!("{first} and {second} may still be able to log in: {why}")))?;
    }
    Ok(())
}

async fn lock(request: &SourceRequest<'_>, role: &str, account: &str) -> Result<(), SourceError> {
    match request.definition.kind {
        Kind::Mariadb => mariadb::close(request, account).await,
        _ => postgres::close(request, role, account).await,
    }
}

pub(crate) fn missing_role(role: &str) -> SourceError {
    SourceError::missing(format!(
        "role {role} does not exist; create it with the privileges that your programs need: CREATE ROLE {role}"
    ))
}

pub(crate) fn cannot_log_in(account: &str, error: SourceError) -> SourceError {
    error.within(|why| format!("{account} cannot log in with its new password: {why}"))
}

pub(crate) fn accounts(role: &str) -> [String; 2] {
    [name(role, 1), name(role, 2)]
}

fn name(role: &str, number: u8) -> String {
    format!("{role}_{number}")
}

fn place<'a>(request: &SourceRequest<'_>, path: &'a str) -> Result<DatabaseRole<'a>, SourceError> {
    let (role, form) = split(path);
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    if role.is_empty() || role.len() > LONGEST_ROLE || !role.bytes().all(fits) {
        let role = shown(role);
        return Err(format!("{role} is not a valid role; use at most {LONGEST_ROLE} letters, digits, - and _").into());
    }
    let own = request.definition.need(Key::User)?;
    if [role.to_owned(), name(role, 1), name(role, 2)].iter().any(|name| name == own) {
        return Err(format!("{own} is the account that the managers use; use another role for programs").into());
    }
    let form = match (form, request.definition.kind) {
        (None, _) => Form::Json,
        (Some("url"), _) => Form::Url,
        (Some("service"), Kind::Postgres) => Form::Service,
        (Some("options"), Kind::Mariadb) => Form::Options,
        (Some(_), Kind::Postgres) => {
            return Err("the credentials format must be #url or #service; omit the field for JSON".into());
        }
        (Some(_), _) => return Err("the credentials format must be #url or #options; omit the field for JSON".into()),
    };
    Ok(DatabaseRole { role, form })
}

fn written(server: &Server<'_>, kind: Kind, place: &DatabaseRole<'_>, account: &str, password: &str) -> SecretBytes {
    let Server { host, port, database, .. } = server;
    let text = match place.form {
        Form::Json => serde_json::json!({
            "host": host, "port": port, "dbname": database, "username": account, "password": password,
        })
        .to_string(),
        Form::Url => {
            let scheme = if kind == Kind::Mariadb { "mysql" } else { "postgresql" };
            format!("{scheme}://{account}:{password}@{host}:{port}/{database}")
        }
        Form::Service => format!(
            "[{}]\nhost={host}\nport={port}\ndbname={database}\nuser={account}\npassword={password}\n",
            place.role
        ),
        Form::Options => format!("[client]\nhost={host}\nport={port}\nuser={account}\npassword={password}\n"),
    };
    SecretBytes::new(text.into_bytes())
}

/// The number of the account that a login does not use.
fn other(place: &DatabaseRole<'_>, login: &SecretBytes) -> Result<u8, SourceError> {
    let (before, after) = match place.form {
        Form::Json => ("\"username\":\"", '"'),
        Form::Url => ("://", ':'),
        Form::Service | Form::Options => ("\nuser=", '\n'),
    };
    let text = std::str::from_utf8(login.expose()).unwrap_or_default();
    let account = text.split_once(before).and_then(|(_, rest)| rest.split(after).next());
    match account {
        Some(account) if account == name(place.role, 1) => Ok(2),
        Some(account) if account == name(place.role, 2) => Ok(1),
        _ => Err(format!(
            "the current value does not hold credentials for {}, so the account in use is unknown; create another \
             secret",
            place.role
        )
        .into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Definition, Sources};

    #[tokio::test]
    async fn only_an_address_of_this_machine_without_a_ca_may_lack_tls() {
        let address = |host: &str, with: &[Key]| {
            let mut definition = Definition::new(Kind::Postgres);
            definition.set(Key::Endpoint, Zeroizing::new(host.to_owned()));
            for key in with {
                definition.set(*key, Zeroizing::default());
            }
            definition
        };
        for (host, with, expected) in [
            ("127.0.0.1:15432", &[][..], "TLS failed; without TLS: refused"),
            ("127.0.0.1:15432", &[Key::Roots], "TLS failed"),
            ("127.example.org", &[], "TLS failed"),
            ("db.example.org", &[], "TLS failed"),
            ("db.example.org", &[Key::Plain], "refused"),
        ] {
            let definition = address(host, with);
            let sources = Sources::default();
            let request = sources.request(&definition);
            let server = request.as_ref().map_err(Clone::clone).and_then(Server::of);
            let server = server.unwrap_or_else(|why| panic!("{why}"));
            let session = server.log_in(async { Err("TLS failed".into()) }, async { Err("refused".into()) });
            assert_eq!(session.await, Err::<(), _>(expected.into()), "{host}");
        }
    }

    #[test]
    fn the_accounts_take_turns_in_every_format() {
        let server = Server { host: "app_1", port: 5432, database: "shop", tls: Tls::Never };
        for form in [Form::Json, Form::Url, Form::Service, Form::Options] {
            let place = DatabaseRole { role: "app", form };
            for (number, next) in [(1, 2), (2, 1)] {
                let login = written(&server, Kind::Postgres, &place, &name("app", number), "pw");
                assert_eq!(other(&place, &login), Ok(next));
            }
            assert!(other(&place, &SecretBytes::new(b"app_1".to_vec())).is_err());
        }
    }
}
