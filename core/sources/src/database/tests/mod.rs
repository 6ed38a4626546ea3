//! Tests database accounts against real servers, with a source that has only the privileges that the manual requires.
//! Each kind of server starts once, and each case has its own role.

mod mariadb;
mod postgres;
mod servers;

use std::time::Duration;

use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use super::credentials::parse_credentials;
use crate::{Definition, Key, NewValue, NewValueRequest, SourceError, Sources, account_in};
use servers::{Client, PASSWORD, TestServer, until};

/// A secret of a database source. Its methods do what a manager would do with the secret.
struct Secret<'a> {
    server: &'a TestServer,
    source: Definition,
    role: &'a str,
    max_age: Duration,
    current: Option<SecretBytes>,
    rotations: u8,
}

impl<'a> Secret<'a> {
    fn new(server: &'a TestServer, user: &str, role: &'a str) -> Self {
        let mut source = Definition::new(server.kind);
        let address = format!("127.0.0.1:{}", server.port);
        let with = [(Key::Endpoint, &*address), (Key::User, user), (Key::Password, PASSWORD), (Key::Database, "shop")];
        for (key, value) in with {
            source.set(key, Zeroizing::new(value.to_owned()));
        }
        Self { server, source, role, max_age: Duration::from_hours(24), current: None, rotations: 0 }
    }

    fn expiring(mut self) -> Self {
        self.source.set(Key::ExpireAccounts, Zeroizing::new("yes".to_owned()));
        self
    }

    /// Tests the source for this secret's role, and returns the warnings.
    async fn test(&self) -> Result<String, SourceError> {
        Ok(Sources::default().read(&self.source, self.role).await?.warnings)
    }

    async fn try_rotate(&mut self) -> Result<NewValue, SourceError> {
        self.rotations += 1;
        let fresh = [self.rotations; 20];
        let request = NewValueRequest { current: self.current.as_ref(), random_bytes: &fresh, max_age: self.max_age };
        let new_value = Sources::default().create_value(&self.source, self.role, &request).await?;
        self.current = Some(SecretBytes::new(new_value.value.expose().to_vec()));
        Ok(new_value)
    }

    async fn rotate(&mut self) -> SecretBytes {
        self.try_rotate().await.unwrap().value
    }

    /// Attempts a rotation that must fail, and returns its error message.
    async fn refusal(&mut self) -> String {
        self.try_rotate().await.err().expect("the rotation is refused").text
    }

    fn account(&self) -> String {
        account_in(&self.source, self.role, self.current.as_ref().unwrap()).unwrap()
    }

    /// Logs in with the current value, as a program would.
    async fn program(&self) -> Client {
        let (account, password) = parse_credentials(self.current.as_ref().unwrap()).unwrap();
        self.server.connect(account, password, "shop").await.unwrap()
    }

    async fn can_log_in(&self, value: &SecretBytes) -> bool {
        Sources::default().can_log_in(&self.source, self.role, value).await.unwrap()
    }

    async fn disable(&self, account: &str) -> Result<(), SourceError> {
        Sources::default().disable_account(&self.source, self.role, account).await
    }

    async fn end_sessions(&self, account: &str) -> Result<u32, SourceError> {
        Sources::default().end_sessions(&self.source, self.role, account).await
    }
}

/// Finds the line of a message that contains `phrase`, and returns the statements that it tells an admin to run.
fn fix<'t>(message: &'t str, phrase: &str) -> &'t str {
    let line = message.lines().find(|line| line.contains(phrase)).unwrap_or_default();
    let Some((_, statements)) = line.split_once("run: ") else { panic!("no fix for {phrase}: {message}") };
    statements
}

/// This case grants the source's user the privilege to end sessions, which it must not have before.
async fn a_disabled_account_loses_its_password_and_its_sessions(mut secret: Secret<'_>, admin: &mut Client) {
    let old = secret.rotate().await;
    let first = secret.account();
    let mut intruder = secret.program().await;
    let new = secret.rotate().await;
    let mut program = secret.program().await;
    assert!(secret.end_sessions(&first).await.unwrap_err().text.contains("can log in"));
    assert!(secret.disable("admin").await.unwrap_err().text.contains("not one of the two accounts"));

    assert!(secret.can_log_in(&old).await);
    secret.disable(&first).await.unwrap();
    assert!(!secret.can_log_in(&old).await);
    let (_, password) = parse_credentials(&old).unwrap();
    intruder.run(&secret.server.own_password_sql(password)).await;

    let refusal = secret.end_sessions(&first).await.unwrap_err().text;
    let warning = Sources::default().read(&secret.source, "").await.unwrap().warnings;
    assert_eq!(fix(&refusal, "may not end"), fix(&warning, "may not end"));
    admin.run(fix(&refusal, "may not end")).await;
    assert_eq!(secret.end_sessions(&first).await, Ok(1));
    assert!(intruder.ask("SELECT 1").await.is_err());
    assert_eq!(program.run("SELECT 1").await, "1");
    assert_eq!(secret.end_sessions(&first).await, Ok(0));

    admin.run(&secret.server.enable_sql(&first)).await;
    assert!(!secret.can_log_in(&old).await, "the password is gone, too");
    admin.run(&crate::disable_sql(&secret.source, &first)).await;

    // A backup has the value of the disabled account, while programs use the other one.
    secret.current = Some(old);
    secret.rotate().await;
    assert_eq!(secret.account(), first);
    assert!(secret.can_log_in(&new).await);

    let mut session = secret.program().await;
    admin.run(&crate::end_sessions_sql(&secret.source, &first)).await;
    until("the statement for admins ends the session", async || session.ask("SELECT 1").await.is_err()).await;
}

/// `rename` is the statement that gives the role's first account another name or host.
async fn an_account_that_an_admin_has_changed_is_not_forgotten(
    mut secret: Secret<'_>,
    admin: &mut Client,
    rename: &str,
) {
    secret.rotate().await;
    let first = secret.account();
    let _intruder = secret.program().await;
    admin.run(&crate::disable_sql(&secret.source, &first)).await;
    secret.rotate().await;
    assert_ne!(secret.account(), first, "its sessions would count as those of the new value");
    assert_eq!(secret.end_sessions(&first).await, Ok(1));

    admin.run(rename).await;
    let error = secret.disable(&first).await.unwrap_err();
    assert!(error.kind == std::io::ErrorKind::AlreadyExists && error.text.contains("been renamed to moved_"));
}

/// The caller has created an account with the name of the role's second account, which therefore is not wardroom's.
async fn a_foreign_account_is_left_alone(mut secret: Secret<'_>) {
    let name = format!("{}_2", secret.role);
    let mut session = secret.server.connect(&name, PASSWORD, "shop").await.unwrap();
    secret.disable(&format!("{}_1", secret.role)).await.unwrap();
    secret.disable(&name).await.unwrap();
    assert_eq!(secret.end_sessions(&name).await, Ok(0));
    assert!(secret.test().await.unwrap_err().text.contains("rename it"));
    secret.rotate().await;
    assert!(secret.refusal().await.contains("rename it"));
    session.run("SELECT 1").await;
    assert!(secret.server.connect(&name, PASSWORD, "shop").await.is_ok());
}

/// When this case returns, both accounts have an expiry date.
async fn a_password_is_refused_from_its_expiry_on(secret: &mut Secret<'_>) {
    let now_ms = || jiff::Timestamp::now().as_millisecond();
    let (before, new_value) = (now_ms(), secret.try_rotate().await.unwrap());
    let lifetime_ms = 2 * 24 * 3_600_000;
    assert!((before..=now_ms() + 1000).contains(&(new_value.expires_at_ms.unwrap() - lifetime_ms)));

    secret.max_age = Duration::from_secs(1);
    let short = secret.try_rotate().await.unwrap();
    let (account, password) = parse_credentials(&short.value).unwrap();
    // On a busy machine, the password may have expired before this login.
    if let Ok(mut session) = secret.server.connect(account, password, "shop").await {
        session.run(&secret.server.own_password_sql(password)).await;
    }
    until("the password expires, although it was set again", async || !secret.can_log_in(&short.value).await).await;
    assert!(now_ms() >= short.expires_at_ms.unwrap());
    assert!(secret.can_log_in(&new_value.value).await);
    secret.max_age = Duration::from_hours(24);
    secret.rotate().await;
}
