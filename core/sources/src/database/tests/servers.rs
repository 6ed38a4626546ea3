//! Starts PostgreSQL and MariaDB on loopback, and talks to them as an admin or a program.
//!
//! `WARDROOM_TEST_POSTGRES` and `WARDROOM_TEST_MARIADB` select another installation than Debian's, by the directory
//! above its `bin`.

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio_postgres::{NoTls, SimpleQueryMessage};
use wardroom_workbench::ports::reserved_port;
use wardroom_workbench::skip::installed_or_skip;

use crate::Kind;

pub(super) const PASSWORD: &str = "Admin-2c8f-pw";
/// The user that runs the servers, because they refuse to run as root.
const NOBODY: u32 = 65534;

pub(super) struct TestServer {
    pub(super) kind: Kind,
    pub(super) port: u16,
    child: Child,
    _directory: TempDir,
}

impl Drop for TestServer {
    fn drop(&mut self) {
        // On SIGQUIT, PostgreSQL exits at once, and also stops its other processes.
        let signal = if self.kind == Kind::Postgres { Signal::QUIT } else { Signal::KILL };
        let _ = kill_process(Pid::from_child(&self.child), signal);
        let _ = self.child.wait();
    }
}

impl TestServer {
    pub(super) fn postgres() -> Option<Self> {
        let installed = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let newest = installed.map(|entry| entry.path()).filter(|home| home.join("bin/initdb").exists()).max();
        let home = std::env::var_os("WARDROOM_TEST_POSTGRES").map(PathBuf::from).or(newest);
        let home = home.unwrap_or_else(|| "/usr/lib/postgresql".into());
        let [install, server] = ["bin/initdb", "bin/postgres"].map(|name| home.join(name));
        if !installed_or_skip("accounts of PostgreSQL", "databases", &[&install, &server]) {
            return None;
        }
        let (directory, port) = (directory(PASSWORD), reserved_port());
        let options = ["--no-sync", "-A", "scram-sha-256", "-U", "admin", "--pwfile=first", "-D", "data"];
        assert!(command(&install, &directory).args(options).status().unwrap().success());
        let options = ["-D", "data", "-F", "-h", "127.0.0.1", "-k", "", "-c", "dynamic_shared_memory_type=mmap"];
        let child = command(&server, &directory).args(options).args(["-p", &port.to_string()]).spawn().unwrap();
        Some(Self { kind: Kind::Postgres, port, child, _directory: directory })
    }

    pub(super) fn mariadb() -> Option<Self> {
        let home = std::env::var_os("WARDROOM_TEST_MARIADB").map_or_else(|| "/usr".into(), PathBuf::from);
        let [install, server] = ["bin/mariadb-install-db", "sbin/mariadbd"].map(|name| home.join(name));
        if !installed_or_skip("accounts of MariaDB", "databases", &[&install, &server]) {
            return None;
        }
        let first = format!("GRANT ALL ON *.* TO admin IDENTIFIED BY '{PASSWORD}' WITH GRANT OPTION;\n");
        let (directory, port) = (directory(&first), reserved_port());
        let path_options =
            [format!("--basedir={}", home.display()), format!("--datadir={}/data", directory.path().display())];
        let mut install = command(&install, &directory);
        assert!(install.arg("--no-defaults").args(&path_options).arg("--skip-test-db").status().unwrap().success());
        let options = ["--bind-address=127.0.0.1", "--skip-name-resolve", "--init-file=../first", "--socket=../socket"];
        let mut server = command(&server, &directory);
        let child = server.arg("--no-defaults").args(path_options).args(options).arg(format!("--port={port}")).spawn();
        Some(Self { kind: Kind::Mariadb, port, child: child.unwrap(), _directory: directory })
    }

    /// Waits for the server, and returns an admin's session in the new database `shop`.
    pub(super) async fn admin(&self) -> Client {
        let database = if self.kind == Kind::Postgres { "postgres" } else { "mysql" };
        until("the server answers", async || self.connect("admin", PASSWORD, database).await.is_ok()).await;
        self.connect("admin", PASSWORD, database).await.unwrap().run("CREATE DATABASE shop").await;
        self.connect("admin", PASSWORD, "shop").await.unwrap()
    }

    pub(super) async fn connect(&self, user: &str, password: &str, database: &str) -> Result<Client, String> {
        let address = format!("{user}:{password}@127.0.0.1:{}/{database}", self.port);
        if self.kind == Kind::Postgres {
            let connected = tokio_postgres::connect(&format!("postgresql://{address}"), NoTls).await;
            let (client, connection) = connected.map_err(|error| format!("{error:?}"))?;
            tokio::spawn(connection);
            Ok(Client::Postgres(client))
        } else {
            let connected = mysql_async::Conn::from_url(format!("mysql://{address}?prefer_socket=false")).await;
            connected.map(Client::Mariadb).map_err(|error| error.to_string())
        }
    }

    /// The statement with which a session changes the password of its account.
    pub(super) fn own_password_sql(&self, password: &str) -> String {
        match self.kind {
            Kind::Postgres => format!("SET ROLE NONE; ALTER ROLE SESSION_USER PASSWORD '{password}'; RESET ROLE"),
            _ => format!("SET PASSWORD = PASSWORD('{password}')"),
        }
    }

    pub(super) fn enable_sql(&self, account: &str) -> String {
        match self.kind {
            Kind::Postgres => format!("ALTER ROLE {account} LOGIN"),
            _ => format!("ALTER USER {account} ACCOUNT UNLOCK"),
        }
    }
}

pub(super) enum Client {
    Postgres(tokio_postgres::Client),
    Mariadb(mysql_async::Conn),
}

impl Client {
    /// Runs statements, and returns the first column of their rows, separated by spaces.
    pub(super) async fn ask(&mut self, statements: &str) -> Result<String, String> {
        let mut values = Vec::new();
        match self {
            Self::Postgres(client) => {
                for message in client.simple_query(statements).await.map_err(|error| format!("{error:?}"))? {
                    if let SimpleQueryMessage::Row(row) = message {
                        values.push(row.get(0).unwrap_or_default().to_owned());
                    }
                }
            }
            Self::Mariadb(connection) => {
                for statement in statements.split(';').filter(|statement| !statement.trim().is_empty()) {
                    values.extend(connection.query::<String, _>(statement).await.map_err(|error| error.to_string())?);
                }
            }
        }
        Ok(values.join(" "))
    }

    pub(super) async fn run(&mut self, statements: &str) -> String {
        self.ask(statements).await.unwrap_or_else(|error| panic!("{statements}: {error}"))
    }
}

/// Waits until a condition is true, and panics after a minute.
pub(super) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), waiting).await.unwrap_or_else(|_| panic!("timed out until {what}"));
}

/// Creates a directory for a server. It contains the file `first`, which the server reads when it is set up.
fn directory(first: &str) -> TempDir {
    let directory = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    std::fs::write(directory.path().join("first"), first).unwrap();
    if geteuid().is_root() {
        for path in [directory.path(), &directory.path().join("first")] {
            chown(path, Some(NOBODY), Some(NOBODY)).unwrap();
        }
    }
    directory
}

fn command(program: &Path, directory: &TempDir) -> Command {
    let mut command = Command::new(program);
    command.current_dir(directory).env("HOME", directory.path()).stdout(Stdio::null()).stderr(Stdio::null());
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}
