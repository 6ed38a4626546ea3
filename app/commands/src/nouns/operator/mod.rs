//! `wardroom operator`: adds operators (the people and programs that may use the cluster), and renews their
//! credentials.
//!
//! An operator's private key is generated on this machine and saved only in their bundle file. The cluster just
//! receives a certificate signing request.

pub mod access;
pub mod exposure;
pub mod list;
mod plans;
mod runner;
pub mod teams;
pub(crate) mod update;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use clap::Subcommand;
use serde_json::json;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{Host, Labeled};
use wardroom_ca::ExistingFile;
use wardroom_ca::{Bundle, KeyRequest};
use wardroom_keys::OsRandom;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::duration;

use self::runner::add_runner;
use crate::arguments::Choice;
use crate::arguments::List;
use crate::arguments::References;
use crate::arguments::choice;
use crate::command::{Command, command};
use crate::connection::context_store;
use crate::connection::endpoint::{self, ClusterEndpoint, EndpointKind};
use crate::nouns::operator::exposure::OperatorExposure;
use crate::nouns::operator::update::OperatorUpdate;
use crate::output::Ask;
use crate::output::CreatedKind;
use crate::session::{Calls, Session};
use crate::time;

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

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("operator", "add", "Give a person or program access to the cluster").key("9 n").changing(),
    command("operator", "ls", "List operators and their certificates").key("9").alias("list"),
    command("operator", "inspect", "Show an operator and the secrets it can read").key("9"),
    command("operator", "update", "Change an operator's team or a Unix user's role").key("9 e").changing(),
    command("operator", "renew", "Issue a new certificate or token and revoke the old one")
        .key("9 r").changing().asking(),
    command("operator", "rm", "Remove operators and revoke their certificates")
        .key("9 x").alias("remove").changing().asking().destroying(),
    command("operator", "exposure", "List or rotate the values that a removed operator could read")
        .changing_with("rotate").asking(),
];

pub async fn dispatch(command: &Operator, session: &mut Session) -> Result<(), Report> {
    match command {
        Operator::Add(args) => add(args, session).await,
        Operator::Ls(args) => list::list(args, session).await,
        Operator::Inspect { reference } => access::print_operator_access(reference, session).await,
        Operator::Update(args) => update::update(args, session).await,
        Operator::Renew(args) => renew(args, session).await,
        Operator::Rm(args) => update::remove(&args.references, session).await,
        Operator::Exposure(args) => exposure::run(args, session).await,
    }
}

const OPERATOR_ROLES: &[Choice<v1::OperatorRole>] = &[
    Choice { word: "viewer", help: "Read the state of the cluster", value: v1::OperatorRole::Viewer },
    Choice {
        word: "operator",
        help: "Read the state, and change secrets and services",
        value: v1::OperatorRole::Operator,
    },
    Choice { word: "admin", help: "Change everything", value: v1::OperatorRole::Admin },
    Choice {
        word: "runner",
        help: "Run programs with specific secrets, for example in CI jobs",
        value: v1::OperatorRole::Runner,
    },
];

#[derive(Debug, Default, Args)]
pub struct OperatorAdd {
    /// Name of the operator, as shown in audit records
    pub name: String,
    /// Set the operator's permissions
    #[arg(long, value_parser = choice(OPERATOR_ROLES))]
    pub role: v1::OperatorRole,
    /// Limit the operator to this team's secrets and services
    #[arg(long, value_name = "TEAM")]
    pub team: Option<String>,
    /// Assign the role to this Unix user, who connects through a manager's local socket without a certificate
    #[arg(long, value_name = "USER")]
    #[arg(conflicts_with_all = ["out", "expiry", "save_context", "secrets", "issuer", "ttl"])]
    pub unix_user: Option<String>,
    /// Write the key and certificate to this file (default NAME.bundle)
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Set how long the certificate is valid (default: same as node certificates)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub expiry: Option<Duration>,
    /// Also create a context (default name: the operator's name)
    // An empty value stands for the operator's name.
    #[arg(long, value_name = "NAME", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    pub save_context: Option<String>,
    /// Allow a runner to read these secrets; * matches any text (repeatable)
    #[arg(long = "secret", value_name = "PATTERN")]
    pub secrets: Vec<String>,
    /// Accept the runner token only from CI jobs verified by this OIDC issuer
    #[arg(long, value_name = "URL", requires = "claims")]
    pub issuer: Option<String>,
    /// Also trust the CA in this PEM file when fetching the issuer's keys
    #[arg(long, value_name = "FILE", requires = "issuer")]
    pub ca_file: Option<PathBuf>,
    /// Require this audience in a CI job's identity token
    #[arg(long, value_name = "NAME", default_value = "wardroom")]
    pub audience: String,
    /// Require this claim in a CI job's identity token; * matches any text (repeatable)
    #[arg(long = "claim", value_name = "NAME=PATTERN", requires = "issuer")]
    pub claims: Vec<String>,
    /// Set how long a runner token is valid (default 1d, at most 90d)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub ttl: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct OperatorRenew {
    /// Id, name or unique id prefix
    #[arg(value_name = "OPERATOR")]
    pub reference: String,
    /// Change the operator's role
    #[arg(long, value_parser = choice(OPERATOR_ROLES))]
    pub role: Option<v1::OperatorRole>,
    /// Write the new key and certificate to this file (default NAME.bundle)
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Set how long the certificate or token is valid (default: same as before)
    #[arg(long, visible_alias = "ttl", value_name = "DURATION", value_parser = duration::parse_positive)]
    pub expiry: Option<Duration>,
}

/// Whether a certificate or token is issued to a new operator, or replaces that of an existing one.
#[derive(Clone, Copy)]
enum Issuance<'a> {
    New,
    Renewal { existing: &'a v1::Operator, renew: &'a OperatorRenew },
}

impl Issuance<'_> {
    fn is_renewal(self) -> bool {
        matches!(self, Self::Renewal { .. })
    }

    /// Has the plan approved, and then sends the request that adds or renews the operator. Returns `None` if the change
    /// was only planned.
    async fn approve_and_send(
        self,
        message: v1::AddOperatorRequest,
        add: &OperatorAdd,
        session: &Session,
    ) -> Result<Option<v1::AddOperatorResponse>, Report> {
        let calls = Calls::of(&message);
        let is_approved = match self {
            Self::New => session.approve(Ask::Never, calls, plans::add(add, session)).await?,
            Self::Renewal { existing, renew } => {
                session.approve(Ask::Always, calls, async { Ok(plans::renew(existing, renew, time::now_ms())) }).await?
            }
        };
        Ok(if is_approved { Some(session.call(message).await?) } else { None })
    }
}

pub async fn add(add: &OperatorAdd, session: &mut Session) -> Result<(), Report> {
    // An older manager would ignore the team and the Unix user, and so add an operator with unlimited access. Fail if
    // the cluster doesn't support them.
    if add.team.is_some() || add.unix_user.is_some() {
        session.view_requiring("teams and Unix users", &[Kind::Cluster]).await?;
    }
    check_not_empty(add.team.as_deref())?;
    check_not_empty(add.unix_user.as_deref())?;
    if let Some(user) = &add.unix_user {
        return add_unix_user(add, user, session).await;
    }
    if add.role == v1::OperatorRole::Runner {
        return add_runner(add, Issuance::New, session).await;
    }
    if !add.secrets.is_empty() || add.ttl.is_some() || add.issuer.is_some() {
        return Err(Report::usage("--secret, --ttl and --issuer apply only to runners").hint("add --role runner"));
    }
    add_with_certificate(add, Issuance::New, session).await
}

pub async fn renew(renew: &OperatorRenew, session: &mut Session) -> Result<(), Report> {
    let existing = session.find::<v1::Operator>(&renew.reference).await?;
    let name = &existing.name;
    if !existing.unix_user.is_empty() {
        return Err(Report::usage(format!("{name} is a Unix user, and has no certificate to renew"))
            .hint(format!("`wardroom operator update {name} --role ROLE` changes the role")));
    }

    // A renewal is the same request as adding the operator, with the existing settings. In that request, the lifetime
    // is `ttl` for a runner's token and `expiry` for a certificate.
    let is_runner = existing.role() == v1::OperatorRole::Runner;
    let identity = existing.identity.clone().unwrap_or_default();
    let add = OperatorAdd {
        name: name.clone(),
        role: renew.role.unwrap_or(existing.role()),
        out: renew.out.clone(),
        expiry: if is_runner { None } else { renew.expiry },
        ttl: if is_runner { renew.expiry } else { None },
        secrets: existing.secrets.clone(),
        issuer: existing.identity.as_ref().map(|identity| identity.issuer.clone()),
        audience: identity.audience,
        claims: identity.claims.iter().map(|(name, pattern)| format!("{name}={pattern}")).collect(),
        ..Default::default()
    };
    if is_runner && renew.out.is_some() {
        return Err(Report::usage("a runner's token is printed, not written to a file").hint("omit --out"));
    }
    let issuance = Issuance::Renewal { existing: &existing, renew };
    if is_runner {
        add_runner(&add, issuance, session).await
    } else {
        add_with_certificate(&add, issuance, session).await
    }
}

/// Generates a key, has the cluster issue a certificate for it, and writes both to a new bundle file. Also creates a
/// context if the user asked for one, and updates the user's own context after a renewal.
async fn add_with_certificate(add: &OperatorAdd, issuance: Issuance<'_>, session: &mut Session) -> Result<(), Report> {
    let out = match unused_bundle_path(add) {
        // Both the bundle file and the operator exist already. Advice to choose another file name wouldn't help, so
        // report the operator instead.
        Err(error) if error.exit == Exit::Conflict && !issuance.is_renewal() && exists(&add.name, session).await => {
            return Err(Report::new(Exit::Conflict, format!("operator {} already exists", sanitize(&add.name))));
        }
        out => out?,
    };
    let context = context_to_create(add)?;

    let request = KeyRequest::generate(&OsRandom);
    let message = v1::AddOperatorRequest {
        name: add.name.clone(),
        role: add.role.into(),
        csr_pem: request.csr_pem.clone(),
        team: add.team.clone().unwrap_or_default(),
        // A lifetime of 0 leaves the choice to the cluster.
        lifetime_ms: duration::millis(add.expiry.unwrap_or_default()),
        renews: issuance.is_renewal(),
        ..Default::default()
    };
    let Some(answer) = issuance.approve_and_send(message, add, session).await? else { return Ok(()) };

    let bundle = Bundle {
        name: add.name.clone(),
        roots_pem: answer.roots_pem.clone(),
        certificate_pem: answer.certificate_pem.clone(),
        key: request.key,
        managers: answer.managers.clone(),
    };
    bundle.write(&out, ExistingFile::Keep).map_err(|error| {
        let name = &add.name;
        Report::failure(error.to_string())
            .hint(format!("operator {name} has no key; create a new one with `wardroom operator renew {name}`"))
    })?;
    if let Some(name) = &context {
        create_context(name, &bundle)?;
    }
    if issuance.is_renewal() {
        renew_own_context(&bundle, session)?;
    }

    let verb = if issuance.is_renewal() { "renewed" } else { "added" };
    session.output.created(
        CreatedKind::Operator,
        &add.name,
        format!(
            "{verb} {} as {}. The key is in {}: send that file to the operator securely, then delete it here. The \
             operator then runs: wardroom context create NAME --bundle FILE",
            add.name,
            add.role.label(),
            out.display()
        ),
    );
    print_result(add, issuance, &answer, &out, context.as_deref(), session)
}

async fn exists(name: &str, session: &Session) -> bool {
    session.find::<v1::Operator>(name).await.is_ok_and(|operator| operator.name == name)
}

/// If the user has renewed the certificate that their current context uses, stores the new one in that context.
fn renew_own_context(bundle: &Bundle, session: &mut Session) -> Result<(), Report> {
    let ClusterEndpoint { kind: EndpointKind::Managers { bundle: path, .. }, context: Some(context) } = &session.target
    else {
        return Ok(());
    };
    if Bundle::read(path).is_ok_and(|used| used.name == bundle.name) {
        let hint = "create the context again with the new file";
        bundle.write(path, ExistingFile::Replace).map_err(|error| Report::failure(error.to_string()).hint(hint))?;
        session.output.info(&format!("Context {context} now uses the new certificate."));
    }
    Ok(())
}

/// Refuses an empty team name or Unix user name. An empty name would be taken as "none", so an unset variable in a
/// script could otherwise create an operator with unlimited access.
fn check_not_empty(name: Option<&str>) -> Result<(), Report> {
    if name == Some("") {
        return Err(Report::usage("the team name or Unix user name is empty").hint("specify a name"));
    }
    Ok(())
}

/// Adds an operator who is identified by their Unix user on a manager's local socket, and so needs no certificate.
async fn add_unix_user(add: &OperatorAdd, user: &str, session: &mut Session) -> Result<(), Report> {
    let message = v1::AddOperatorRequest {
        name: add.name.clone(),
        role: add.role.into(),
        team: add.team.clone().unwrap_or_default(),
        unix_user: user.to_owned(),
        ..Default::default()
    };
    let Some(v1::AddOperatorResponse { id, index, .. }) = Issuance::New.approve_and_send(message, add, session).await?
    else {
        return Ok(());
    };

    let role = add.role.label();
    session.output.created(CreatedKind::Operator, &add.name, format!("Unix user {user} now has the role {role}"));
    let document =
        json!({ "id": id, "name": add.name, "role": role, "team": add.team, "unix_user": user, "index": index });
    session.output.line_or_json(&id, &document)?;
    session.output.flush()?;

    let team = add.team.as_ref().map_or_default(|team| format!(" in team {team}"));
    session.output.info(&format!(
        "Unix user {user} has the role {role}{team} on every manager. The user must also be a member of the daemon's \
         --group (wardroom, if you installed the package)."
    ));
    if matches!(nix::unistd::User::from_name(user), Ok(None)) {
        session.output.warn(&format!("this machine has no user {user}; check the name"));
    }
    if session.cluster().await.is_ok_and(|cluster| !cluster.refuses_group_admins) {
        session.output.note(
            "all other members of that group are admins until you run `wardroom swarm update --group-admins=false`",
        );
    }
    Ok(())
}

fn is_plain_file_name(name: &str) -> bool {
    !name.contains('/') && !name.starts_with('.') && !name.chars().any(char::is_control)
}

/// Returns the path for the bundle. Fails if the file exists or its directory does not, so that the command stops
/// before it generates a key that it cannot store.
fn unused_bundle_path(add: &OperatorAdd) -> Result<PathBuf, Report> {
    let out = match &add.out {
        Some(out) => out.clone(),
        None if is_plain_file_name(&add.name) => PathBuf::from(format!("{}.bundle", add.name)),
        None => {
            return Err(Report::usage(format!("{} is not a valid file name", sanitize(&add.name)))
                .hint("choose a file with --out FILE"));
        }
    };
    if out.exists() {
        return Err(Report::new(Exit::Conflict, format!("{} already exists", out.display()))
            .hint("a bundle never overwrites a file; choose another file with --out FILE"));
    }
    if let Some(directory) = out.parent()
        && !directory.as_os_str().is_empty()
        && !directory.is_dir()
    {
        return Err(Report::failure(format!("{} cannot be written: its directory does not exist", out.display()))
            .hint("create the directory, or choose another file with --out FILE"));
    }
    Ok(out)
}

/// The name of the context to create, if the options ask for one. Fails if that name cannot be used.
fn context_to_create(add: &OperatorAdd) -> Result<Option<String>, Report> {
    let Some(requested_name) = &add.save_context else {
        return Ok(None);
    };
    let name = if requested_name.is_empty() { &add.name } else { requested_name };
    context_store::check_name(name)?;
    let directory = context_store::config_dir(&endpoint::environment).ok_or_else(endpoint::no_config_dir_error)?;
    if context_store::Contexts::load(&directory)?.names().contains(&name.as_str()) {
        return Err(Report::new(Exit::Conflict, format!("context \"{name}\" already exists"))
            .hint("choose another name: --save-context=NAME"));
    }
    Ok(Some(name.clone()))
}

fn create_context(name: &str, bundle: &Bundle) -> Result<(), Report> {
    let directory = context_store::config_dir(&endpoint::environment).ok_or_else(endpoint::no_config_dir_error)?;
    context_store::change(&directory, |contexts| {
        contexts.add(name, &Host::Managers(bundle.managers.clone()), Some(bundle))
    })
}

/// Prints the operator's id and instructions for using the bundle at `out`, or the same facts as JSON. `context` is the
/// name of the context that was created, if any.
fn print_result(
    add: &OperatorAdd,
    issuance: Issuance<'_>,
    answer: &v1::AddOperatorResponse,
    out: &Path,
    context: Option<&str>,
    session: &mut Session,
) -> Result<(), Report> {
    let role = add.role.label();
    if session.output.is_json() {
        return session.output.json(&json!({
            "id": answer.id,
            "name": add.name,
            "role": role,
            "bundle": out.display().to_string(),
            "managers": answer.managers,
            "context": context,
            "index": answer.index,
        }));
    }
    session.output.line(&answer.id)?;
    session.output.flush()?;
    let instructions = match context {
        Some(context) => format!("Use it with: wardroom --context {context} status"),
        None => format!(
            "This file authenticates as {}. Copy it securely to the operator's machine, delete it here, and create a \
             context there:\n\n    wardroom context create NAME --bundle {}\n",
            sanitize(&add.name),
            sanitize(&out.display().to_string())
        ),
    };
    let outcome =
        if issuance.is_renewal() { "was renewed, and the old certificate is no longer accepted" } else { "was added" };
    session.output.info(&format!("{} ({role}) {outcome}. The key and certificate are in {}.", add.name, out.display()));
    for line in instructions.lines() {
        session.output.info(line);
    }
    if issuance.is_renewal() {
        session.output.info("If a context has the old certificate, remove it first with `wardroom context rm NAME`.");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(name: &str, out: Option<PathBuf>) -> OperatorAdd {
        OperatorAdd { name: name.into(), out, ..OperatorAdd::default() }
    }

    #[test]
    fn a_bundle_never_replaces_a_file() {
        assert_eq!(unused_bundle_path(&options("ada", None)).unwrap(), Path::new("ada.bundle"));
        let folder = tempfile::tempdir().unwrap();
        let there = folder.path().join("there");
        std::fs::write(&there, "").unwrap();
        assert_eq!(unused_bundle_path(&options("ada", Some(there))).unwrap_err().exit, Exit::Conflict);
        let nowhere = folder.path().join("none/ada");
        assert!(unused_bundle_path(&options("ada", Some(nowhere))).is_err());
        for name in ["../ada", ".ada", "a/b", "a\u{7}"] {
            assert!(unused_bundle_path(&options(name, None)).unwrap_err().hint.unwrap().contains("--out"), "{name:?}");
        }
    }
}
