//! Tries values at the servers of a lab: logins at its database, and keys at its provider. Nothing here asks wardroom.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use crate::postgres::Session;
use crate::values::{is_password, markers};

#[derive(Default)]
pub(crate) struct Servers {
    provider: PathBuf,
    /// The directory of the database. The path is empty in a lab without a database.
    database: PathBuf,
    /// The logins that the test has seen, by their passwords.
    logins: RefCell<BTreeMap<String, Login>>,
}

struct Login {
    url: String,
    /// Opened as soon as the test knew the login, and again after an outage. It stands for the connection of each
    /// program that has this login, and for that of an intruder. `None` if the login was refused then.
    session: Option<Session>,
    has_tried_session: bool,
}

/// One run of the retire hook that has succeeded.
pub(crate) struct Revocation {
    pub secret: String,
    pub number: u32,
    pub text: String,
}

impl Servers {
    pub(crate) fn new(provider: PathBuf, database: PathBuf) -> Self {
        Self { provider, database, logins: RefCell::default() }
    }

    /// Whether the server of a value is down. The provider then revokes no keys, but still accepts them.
    pub(crate) fn is_down(&self, marker: &str) -> bool {
        if is_password(marker) { self.is_database_down() } else { self.is_provider_down() }
    }

    pub(crate) fn is_database_down(&self) -> bool {
        self.database.join("down").exists()
    }

    pub(crate) fn is_provider_down(&self) -> bool {
        self.provider.join("down").exists()
    }

    /// A counter that grows whenever a key is revoked or an account is changed.
    pub(crate) fn changes(&self) -> usize {
        let log = fs::read(self.database.join("log")).unwrap_or_default();
        self.revocations().len() + memchr::memmem::find_iter(&log, "LOG:").count()
    }

    pub(crate) fn revocations(&self) -> Vec<Revocation> {
        let log = fs::read_to_string(self.provider.join("revoked")).unwrap_or_default();
        let mut revocations = Vec::new();
        for line in log.lines() {
            let [secret, number, text] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("got {line}") };
            let (secret, text) = (secret.to_owned(), text.to_owned());
            revocations.push(Revocation { secret, number: number.parse().unwrap(), text });
        }
        revocations
    }

    pub(crate) fn add_login(&self, url: &str) {
        let login = Login { url: url.to_owned(), session: None, has_tried_session: false };
        self.logins.borrow_mut().entry(markers(url).next().unwrap().to_owned()).or_insert(login);
    }

    /// Opens a session with each login that is new, or has lost its session in an outage.
    pub(crate) fn open_sessions(&self) {
        let is_down = self.is_database_down();
        for login in self.logins.borrow_mut().values_mut() {
            if is_down {
                login.session = None;
            } else if !login.has_tried_session {
                login.session = Session::open(&self.socket(), &login.url).ok();
            }
            login.has_tried_session = !is_down;
        }
    }

    /// Makes [`Self::open_sessions`] try every login again.
    pub(crate) fn close_sessions(&self) {
        for login in self.logins.borrow_mut().values_mut() {
            login.session = None;
            login.has_tried_session = false;
        }
    }

    /// Uses a key, or logs in with a new session. The error is the reason of the refusal. Returns `None` if the login
    /// is unknown or the database is down.
    pub(crate) fn log_in(&self, marker: &str) -> Option<Result<(), String>> {
        if !is_password(marker) {
            let is_revoked = self.revocations().iter().any(|run| markers(&run.text).next() == Some(marker));
            return Some(if is_revoked { Err("the provider has revoked the key".to_owned()) } else { Ok(()) });
        }
        let was_down = self.is_database_down();
        let answer = Session::open(&self.socket(), &self.logins.borrow().get(marker)?.url);
        let answer = answer.and_then(|mut session| session.write_row());
        (!was_down && !self.is_database_down()).then(|| answer.map_err(|error| error.to_string()))
    }

    /// Writes a row in the session of a login. `None` if it has no session, or the database is down.
    pub(crate) fn use_session(&self, marker: &str) -> Option<Result<(), String>> {
        let answer = self.logins.borrow_mut().get_mut(marker)?.session.as_mut()?.write_row();
        (!self.is_database_down()).then(|| answer.map_err(|error| format!("its session ends: {error}")))
    }

    /// How a value can still be used, if it can.
    pub(crate) fn remaining_access(&self, marker: &str) -> Option<&'static str> {
        if self.log_in(marker) == Some(Ok(())) {
            Some("still logs in")
        } else if self.use_session(marker) == Some(Ok(())) {
            Some("still writes in a session that was open")
        } else {
            None
        }
    }

    fn socket(&self) -> PathBuf {
        self.database.join(".s.PGSQL.5432")
    }
}
