//! Defines the arguments of `wardroom source`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use wardroom_sources::Kind;
use wardroom_spec::duration;

use super::{Choice, List, References, choice};

#[derive(Debug, Subcommand)]
pub enum Sources {
    Add(Box<SourceAdd>),
    Ls(List),
    Test(References),
    Import(SourceImport),
    Ca {
        /// Name of a source of the kind certificate
        name: String,
    },
    Rm(References),
}

const KINDS: &[Choice<Kind>] = &[
    Choice { word: "vault", help: "Vault or OpenBao, with the login of their own command line", value: Kind::Vault },
    Choice {
        word: "aws-sm",
        help: "AWS Secrets Manager, with the login of the environment or a profile",
        value: Kind::AwsSm,
    },
    Choice { word: "aws-ssm", help: "AWS Systems Manager Parameter Store, with the same login", value: Kind::AwsSsm },
    Choice {
        word: "azure-kv",
        help: "Azure Key Vault, with the application login in the variables AZURE_...",
        value: Kind::AzureKv,
    },
    Choice { word: "exec", help: "Program in the managers' hooks folder", value: Kind::Exec },
    Choice {
        word: "postgres",
        help: "PostgreSQL; creates logins for a role, with two alternating accounts",
        value: Kind::Postgres,
    },
    Choice { word: "mariadb", help: "MariaDB; creates logins in the same way", value: Kind::Mariadb },
    Choice { word: "certificate", help: "CA that issues certificates for services", value: Kind::Certificate },
];

#[derive(Debug, Args)]
pub struct SourceAdd {
    /// Name of the source, for --from NAME:PATH
    pub name: String,
    /// What the source is
    #[arg(value_name = "KIND", value_parser = choice(KINDS))]
    pub kind: Kind,
    #[arg(
        long,
        value_name = "URL|HOST",
        help = "Set the address: https://vault.example:8200, or a database's HOST:PORT"
    )]
    pub endpoint: Option<String>,
    /// Trust only the CA certificates in this file
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Vault: set the namespace
    #[arg(long, value_name = "NAME")]
    pub namespace: Option<String>,
    /// Vault: set the version of the KV store, if the login cannot read it
    #[arg(long, value_name = "VERSION", value_parser = ["1", "2"])]
    pub kv: Option<String>,
    /// Vault: read the token from a file (- for stdin)
    #[arg(long, value_name = "FILE|-")]
    pub token_file: Option<PathBuf>,
    /// Vault: log in with AppRole, as this role
    #[arg(long, value_name = "ID", requires = "secret_id_file")]
    pub role_id: Option<String>,
    /// Vault: read the secret id of the role from a file (- for stdin)
    #[arg(long, value_name = "FILE|-", requires = "role_id")]
    pub secret_id_file: Option<PathBuf>,
    /// Vault: log in with the certificate in this file
    #[arg(long, value_name = "FILE", requires = "key_file")]
    pub cert_file: Option<PathBuf>,
    /// Vault: read the key of the certificate from this file
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    pub key_file: Option<PathBuf>,
    /// AWS: set the region
    #[arg(long, value_name = "REGION")]
    pub region: Option<String>,
    /// AWS: use the keys of this profile
    #[arg(long, value_name = "NAME")]
    pub profile: Option<String>,
    /// AWS and Azure: use the role of the manager's instance or container
    #[arg(
        long,
        value_name = "instance|container",
        value_parser = ["instance", "container"],
        conflicts_with = "profile"
    )]
    pub role: Option<String>,
    /// Set the address that provides the logins of --role
    #[arg(long, value_name = "URL", requires = "role")]
    pub role_endpoint: Option<String>,
    /// Databases: log in as this user, who may create other users
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// Databases: read the password from a file (- for stdin)
    #[arg(long, value_name = "FILE|-")]
    pub password_file: Option<PathBuf>,
    /// Databases: connect to this database
    #[arg(long, value_name = "NAME")]
    pub database: Option<String>,
    /// Databases: connect without TLS, for private networks only
    #[arg(long, conflicts_with = "ca_file")]
    pub no_tls: bool,
    /// Exec: run this program
    #[arg(long, value_name = "NAME")]
    pub program: Option<String>,
    /// Replace the login of an existing source
    #[arg(long)]
    pub replace: bool,
}

#[derive(Debug, Args)]
pub struct SourceImport {
    /// Source, and the path whose values are imported
    #[arg(value_name = "SOURCE:PREFIX")]
    pub from: String,
    /// Put this text before the names of the secrets
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Set how often the source is checked
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub check_every: Option<Duration>,
}
