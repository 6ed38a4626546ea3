//! `wardroom env`: checks and imports `.env` files, and lists environments. An environment is a set of secrets.

pub mod check;
pub mod import;
pub mod list;

use std::path::Path;
use std::path::PathBuf;

use clap::Subcommand;
use wardroom_report::Report;
use wardroom_view::environments::LABEL;
use zeroize::Zeroizing;

use crate::command::{Command, command};
use crate::input::Input;
use crate::nouns::env::import::EnvImport;
use crate::nouns::env::list::EnvLs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Env {
    Check {
        /// Compare with this template file, which lists every variable
        #[arg(long, value_name = "FILE")]
        template: PathBuf,
        /// Environment files to check, such as .env
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    Import(EnvImport),
    Ls(EnvLs),
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("env", "check", "Check .env files against a template"),
    command("env", "import", "Create secrets from a .env file").key(":environments i").changing().asking(),
    command("env", "ls", "List environments and their variables").key(":environments").alias("list"),
];

pub async fn dispatch(command: &Env, session: &mut Session) -> Result<(), Report> {
    match command {
        Env::Import(arguments) => import::run(arguments, session).await,
        Env::Ls(arguments) => list::run(arguments, session).await,
        Env::Check { template, files } => check::run(template, files, &session.input, &session.output),
    }
}

const FILE_BYTES_MAX: usize = 1024 * 1024;

/// Reads a `.env` file, or standard input for `-`. Returns the name to use for it in messages, and its content.
fn read_env_file(path: &Path, input: &Input) -> Result<(String, Zeroizing<Vec<u8>>), Report> {
    let is_stdin = path.as_os_str() == "-";
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let reason = match input.read(path, FILE_BYTES_MAX) {
        Ok(bytes) if bytes.len() <= FILE_BYTES_MAX => return Ok((name, bytes)),
        Ok(_) => "it is larger than 1 MiB".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Report::failure(format!("cannot read {name}: {reason}")).hint("specify a .env file, or - for standard input"))
}
