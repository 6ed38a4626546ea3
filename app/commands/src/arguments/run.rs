//! Defines the arguments of `wardroom run`, `build`, `render`, `scan` and `env`.

use std::path::PathBuf;

use clap::Args;

use super::{ForeignOption, OnChange};

#[derive(Debug, Default, Args)]
pub struct Run {
    /// Provide a secret: NAME or source=,target=,uid=,gid=,mode= (repeatable)
    #[arg(long = "secret", value_name = "SPEC")]
    pub secrets: Vec<String>,
    /// Set an environment variable to the value of the secret NAME; less safe than a file (repeatable)
    #[arg(long = "env", value_name = "VAR=NAME")]
    pub env: Vec<String>,
    /// Set an environment variable to the path of a secret's file (repeatable)
    #[arg(long, value_name = "VAR=NAME")]
    pub env_path: Vec<String>,
    /// Set an environment variable for every secret whose name has this prefix (repeatable; the last one wins)
    #[arg(long, value_name = "PREFIX")]
    pub env_prefix: Vec<String>,
    /// Do not override variables that are already set
    #[arg(long)]
    pub keep_env: bool,
    /// Restart (restart) or signal (e.g. signal:HUP) the program when a secret changes
    #[arg(long, value_name = "ACTION")]
    pub on_change: Option<OnChange>,
    /// The files to render, if these arguments were derived from a [`Render`] command.
    #[arg(skip)]
    pub renders: Vec<RenderedFile>,
    /// `Some` if these arguments were derived from a [`Build`] command.
    #[arg(skip)]
    pub build: Option<BuildOptions>,
    /// Whether a [`Build`] succeeds even if parts of the image cannot be scanned for secrets.
    #[arg(skip)]
    pub allow_unsearched: bool,
    /// Run the program as this user or user:group, which will own the secret files
    #[arg(short, long, value_name = "USER")]
    pub user: Option<String>,
    /// Set the working directory
    #[arg(short, long, value_name = "DIR")]
    pub workdir: Option<String>,
    /// Run a container from this image instead of a program
    #[arg(long, value_name = "IMAGE")]
    pub image: Option<String>,
    #[command(flatten)]
    pub container: ContainerOptions,
    #[command(flatten)]
    pub foreign: ForeignOption,
    /// Authenticate with the runner token in this file
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Command and arguments to run, on this machine or in the container
    #[arg(value_name = "CMD", trailing_var_arg = true)]
    pub command: Vec<String>,
}

/// The options of `docker run` that go with `--image`.
#[derive(Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate flag")]
pub struct ContainerOptions {
    /// Set a plain variable in the container, or pass on your own with -e VAR; for a secret, use --env (repeatable)
    #[arg(short = 'e', value_name = "VAR=VALUE")]
    pub plain_env: Vec<String>,
    /// Name the container
    #[arg(long = "name", value_name = "NAME")]
    pub container_name: Option<String>,
    /// Connect the container to an existing network, or to host, none or container:NAME
    #[arg(long, alias = "net", value_name = "NETWORK")]
    pub network: Vec<String>,
    /// Replace the entrypoint of the image with this program
    #[arg(long, value_name = "PROGRAM")]
    pub entrypoint: Option<String>,
    /// Run an init process in the container, which forwards signals and reaps processes
    #[arg(long)]
    pub init: bool,
    /// Publish a port of the container, such as 8080:80 or 127.0.0.1:53:53/udp (repeatable)
    #[arg(short, long, value_name = "PORT")]
    pub publish: Vec<String>,
    /// Mount a directory or volume as SOURCE:TARGET or SOURCE:TARGET:ro (repeatable)
    #[arg(short, long, value_name = "SPEC")]
    pub volume: Vec<String>,
    /// Pass standard input to the container
    #[arg(short, long)]
    pub interactive: bool,
    /// Allocate a terminal for the container
    #[arg(short, long)]
    pub tty: bool,
    /// Accepted for compatibility with Docker; the container is always removed
    #[arg(long)]
    pub rm: bool,
}

/// The settings of a [`Run`] that was derived from a [`Build`] command.
#[derive(Debug)]
pub struct BuildOptions {
    /// The file name (target) of the secret that the build uses as its SSH key, if it uses one.
    pub ssh_target: Option<String>,
}

#[derive(Debug, Args)]
pub struct Build {
    /// Provide a secret to RUN --mount=type=secret,id=NAME (repeatable)
    #[arg(long = "secret", value_name = "SPEC", required_unless_present = "ssh")]
    pub secrets: Vec<String>,
    /// Provide a secret as an SSH key to RUN --mount=type=ssh
    #[arg(long, value_name = "NAME")]
    pub ssh: Option<String>,
    /// Succeed even if parts of the image cannot be scanned for secrets
    #[arg(long)]
    pub allow_unsearched: bool,
    /// Authenticate with the runner token in this file
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Build command, such as docker build, and its arguments
    #[arg(last = true, value_name = "CMD", required = true)]
    pub command: Vec<String>,
}

#[derive(Debug, Default, Args)]
pub struct Render {
    /// Template, output file, and optional command to run when the output changes
    #[arg(value_name = "TEMPLATE:FILE[:COMMAND]", required = true)]
    pub files: Vec<String>,
    /// Keep running and render again when a secret changes
    #[arg(long)]
    pub watch: bool,
    /// Make a secret available under another name: source=NAME,target=ALIAS (repeatable)
    #[arg(long = "secret", value_name = "SPEC")]
    pub secrets: Vec<String>,
    /// Set the permissions of the output files
    #[arg(long, value_name = "MODE", default_value = "0400")]
    pub mode: String,
    /// Set the owner of the output files: user or user:group
    #[arg(long, value_name = "USER")]
    pub owner: Option<String>,
    /// Allow output files to be written to disk
    #[arg(long)]
    pub on_disk: bool,
    /// Authenticate with the runner token in this file
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Read secrets from this directory instead of the cluster
    #[arg(long, value_name = "DIR", env = "WARDROOM_SECRETS_DIR", hide_env = true)]
    pub secrets_dir: Option<PathBuf>,
}

/// An output of `wardroom render`, with its template.
#[derive(Clone, Debug)]
pub struct RenderedFile {
    pub template: PathBuf,
    /// The absolute path of the output file.
    pub file: PathBuf,
}
