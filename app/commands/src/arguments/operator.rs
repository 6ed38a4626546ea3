//! Defines the arguments of `wardroom operator` and `wardroom team`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use wardroom_api::v1;
use wardroom_spec::duration;

use super::{Choice, List, References, choice};

#[derive(Debug, Subcommand)]
pub enum Operator {
    Add(Box<OperatorAdd>),
    Ls(List),
    Inspect {
        /// Id, name or unique id prefix
        #[arg(value_name = "OPERATOR")]
        reference: String,
    },
    Update(OperatorUpdate),
    Renew(OperatorRenew),
    Rm(References),
    Exposure(OperatorExposure),
}

#[derive(Debug, Args)]
pub struct OperatorExposure {
    /// Name of an operator or runner that was removed, or has left a team
    pub name: String,
    /// Rotate those of the values that the managers can generate
    #[arg(long)]
    pub rotate: bool,
}

const OPERATOR_ROLES: &[Choice<v1::OperatorRole>] = &[
    Choice { word: "viewer", help: "Read the state of the cluster", value: v1::OperatorRole::Viewer },
    Choice { word: "operator", help: "Also change secrets and services", value: v1::OperatorRole::Operator },
    Choice { word: "admin", help: "Change everything", value: v1::OperatorRole::Admin },
    Choice {
        word: "runner",
        help: "Run programs with some secrets, in CI jobs for example",
        value: v1::OperatorRole::Runner,
    },
];

#[derive(Debug, Default, Args)]
pub struct OperatorAdd {
    /// Name of the operator, also in audit records
    pub name: String,
    /// Set the permissions of the operator
    #[arg(long, value_parser = choice(OPERATOR_ROLES))]
    pub role: v1::OperatorRole,
    /// Limit the operator to what this team owns
    #[arg(long, value_name = "TEAM")]
    pub team: Option<String>,
    /// Give the role to this user at the managers' sockets, without a certificate
    #[arg(long, value_name = "USER")]
    #[arg(conflicts_with_all = ["out", "expiry", "save_context", "secrets", "issuer", "ttl"])]
    pub unix_user: Option<String>,
    /// Write the key and certificate to this file (default NAME.bundle)
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Set the validity of the certificate (default: as for nodes)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub expiry: Option<Duration>,
    /// Also create a context (default name: the name of the operator)
    // An empty value stands for the operator's name.
    #[arg(long, value_name = "NAME", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    pub save_context: Option<String>,
    /// Allow a runner these secrets; * stands for any text (repeatable)
    #[arg(long = "secret", value_name = "PATTERN")]
    pub secrets: Vec<String>,
    /// Let only jobs of the CI system at this address use the token
    #[arg(long, value_name = "URL", requires = "claims")]
    pub issuer: Option<String>,
    /// Also trust the CA in this PEM file when the issuer's keys are read
    #[arg(long, value_name = "FILE", requires = "issuer")]
    pub ca_file: Option<PathBuf>,
    /// Set the audience of the jobs' identity tokens
    #[arg(long, value_name = "NAME", default_value = "wardroom")]
    pub audience: String,
    /// Let only jobs with this claim use the token; * stands for any text (repeatable)
    #[arg(long = "claim", value_name = "NAME=PATTERN", requires = "issuer")]
    pub claims: Vec<String>,
    /// Set how long the token of a runner is valid (default 1d, at most 90d)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub ttl: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct OperatorRenew {
    /// Id, name or unique id prefix
    #[arg(value_name = "OPERATOR")]
    pub reference: String,
    /// Give a person another role
    #[arg(long, value_parser = choice(OPERATOR_ROLES))]
    pub role: Option<v1::OperatorRole>,
    /// Write the new key and certificate to this file (default NAME.bundle)
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Set how long the certificate or token is valid (default: as long as before)
    #[arg(long, visible_alias = "ttl", value_name = "DURATION", value_parser = duration::parse_positive)]
    pub expiry: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct OperatorUpdate {
    /// Id, name or unique id prefix
    #[arg(value_name = "OPERATOR")]
    pub reference: String,
    /// Set the role of a Unix user
    #[arg(long, value_parser = choice(OPERATOR_ROLES))]
    pub role: Option<v1::OperatorRole>,
    /// Limit the operator to what this team owns
    #[arg(long, value_name = "TEAM", conflicts_with = "no_team")]
    pub team: Option<String>,
    /// Let the operator reach what every team owns
    #[arg(long)]
    pub no_team: bool,
}

#[derive(Debug, Subcommand)]
pub enum Team {
    Create {
        /// Name of the team
        name: String,
        /// Names that it owns, such as 'shop_*', or paths such as 'vault:kv/shop/*'
        #[arg(value_name = "PATTERN", required = true)]
        patterns: Vec<String>,
    },
    Ls,
    Update(TeamUpdate),
    Rm {
        /// Names of teams
        #[arg(value_name = "TEAM", required = true)]
        names: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct TeamUpdate {
    /// Name of the team
    #[arg(value_name = "TEAM")]
    pub name: String,
    /// Add a pattern (repeatable)
    #[arg(long, value_name = "PATTERN")]
    pub add: Vec<String>,
    /// Remove a pattern (repeatable)
    #[arg(long = "rm", value_name = "PATTERN")]
    pub remove: Vec<String>,
}
