//! Lends a program its secrets as files: from the worker of this machine, or from a worker inside this process that a
//! runner's token has admitted.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use wardroom_agent::manager_client::{CallFailure, Obstacle};
use wardroom_agent::reads::TaskReads;
use wardroom_agent::runner::{Runner, RunnerError};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{CallError, CallKind, Cause, MONITORING_FORMAT, NO_LEADER, RENDERED_FILES_LABEL, RESTARTS_LABEL};
use wardroom_ca::RunnerToken;
use wardroom_commands::arguments::{OnChange, RenderedFile, Run, Selection};
use wardroom_commands::connection::endpoint::Variable;
use wardroom_keys::{SecretBytes, saved_text};
use wardroom_report::sanitize::clean_lines;
use wardroom_report::{Exit, Report, sanitize};

use super::grants::{self, RequiredSecrets};
use super::note;
use super::render::copies::{self, RenderedCopies};
use super::temporary_service::{self, TemporaryService};
use super::user::User;
use wardroom_commands::session::Session;

/// The variable with a runner's token. Programs do not inherit it.
pub const TOKEN_VARIABLE: &str = "WARDROOM_TOKEN";
/// The variable with the path of a file that contains the token.
pub const TOKEN_FILE_VARIABLE: &str = "WARDROOM_TOKEN_FILE";
/// The variable with the identity token of a job that is not on GitHub. Programs do not inherit it.
pub const ID_TOKEN_VARIABLE: &str = "WARDROOM_ID_TOKEN";
/// The variable with the audience of a GitHub job's identity token, if it is not `wardroom`.
const AUDIENCE_VARIABLE: &str = "WARDROOM_AUDIENCE";
/// Far more than any token has.
const TOKEN_BYTES_MAX: usize = 64 * 1024;
/// How long the managers may take to provide the files, an election included.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
const NEW_TOKEN_HINT: &str =
    "an administrator can create a token with `wardroom operator add NAME --role runner --secret NAME`";

pub enum SecretProvider<'a> {
    /// The worker of this machine.
    LocalWorker(&'a mut Session),
    /// A worker inside this process.
    Runner(RunnerToken),
}

/// The secrets of one program, until it ends.
pub enum ProvidedSecrets<'a> {
    LocalWorker(TemporaryService, &'a mut Session),
    Runner(Runner),
}

pub struct SecretFiles {
    pub dir: PathBuf,
    /// Whether programs see it at `/run/secrets`, too.
    pub is_mounted: bool,
    /// Set for a runner, whose worker cannot tell the reads of this process from its own.
    pub reads: Option<Arc<TaskReads>>,
}

/// The runner's token from `--token-file` or the environment. The cluster that other options name comes before the
/// environment.
pub fn token(
    file: Option<&Path>,
    selection: &Selection,
    variable: Variable<'_>,
) -> Result<Option<RunnerToken>, Report> {
    let names_cluster = selection.host.is_some() || selection.context.is_some();
    let set = |name: &str| variable(name).filter(|_| !names_cluster);
    let named_file = || set(TOKEN_FILE_VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from);
    let (source, text) = match file.map(Path::to_owned).or_else(named_file) {
        Some(path) => {
            let bytes = wardroom_commands::limited_read::read(&path, TOKEN_BYTES_MAX).map_err(|error| {
                Report::usage(format!("cannot read the token in {}: {error}", sanitize(&path.display().to_string())))
            })?;
            let text = saved_text(&bytes).unwrap_or_else(|| SecretBytes::new(bytes.to_vec()));
            (sanitize(&path.display().to_string()).into_owned(), text)
        }
        // An empty variable is an error: a job that lacks its token must not use the cluster of its machine instead.
        None => match set(TOKEN_VARIABLE) {
            Some(text) => (TOKEN_VARIABLE.to_owned(), SecretBytes::new(text.into_encoded_bytes())),
            None => return Ok(None),
        },
    };
    let token = RunnerToken::parse(text.expose());
    token
        .map(Some)
        .map_err(|error| Report::usage(format!("{source} does not contain a runner token: {error}")).hint(NEW_TOKEN_HINT))
}

impl<'a> SecretProvider<'a> {
    /// Asks for the secrets of a program. The caller must end this with [`ProvidedSecrets::remove`].
    pub async fn lend(
        self,
        arguments: &Run,
        user: &User,
        program: &str,
    ) -> Result<(RequiredSecrets, ProvidedSecrets<'a>), Report> {
        match self {
            Self::LocalWorker(session) => {
                let existing = match arguments.env_prefix {
                    Some(_) => session.secrets().await?.into_iter().map(|secret| secret.name).collect(),
                    None => Vec::new(),
                };
                let wanted = grants::wanted(arguments, user, &existing)?;
                if arguments.env_prefix.is_none() {
                    session.note_granted(&wanted.grants).await;
                }
                let node = temporary_service::node(session).await?;
                let mut spec = temporary_service::spec(program, wanted.grants.clone(), node.as_deref())?;
                if !arguments.renders.is_empty() && !session.target.is_swarm() {
                    if session.view(&[Kind::Cluster]).await?.cluster.is_some_and(|it| it.format < MONITORING_FORMAT) {
                        session.output.warn(
                            "until all managers are upgraded, the cluster keeps no record of rendered files, and a \
                             revoke will not list them",
                        );
                    }
                    spec.labels.insert(RENDERED_FILES_LABEL.to_owned(), copies::paths(&arguments.renders));
                }
                if restarts(arguments) {
                    spec.labels.insert(RESTARTS_LABEL.to_owned(), "true".to_owned());
                }
                let service = temporary_service::lend(spec, wanted.exposes_env(), session).await?;
                Ok((wanted, ProvidedSecrets::LocalWorker(service, session)))
            }
            Self::Runner(token) => {
                if arguments.env_prefix.is_none() {
                    // Mistakes in the options are reported before anything is sent.
                    grants::wanted(arguments, user, &[])?;
                }
                let version = env!("CARGO_PKG_VERSION").to_owned();
                let identity = if token.needs_identity { Some(job_identity().await?) } else { None };
                let runner = Runner::join(token, identity, hostname(), version).await.map_err(explain)?;
                match request_secrets(&runner, arguments, user, program).await {
                    Ok(wanted) => Ok((wanted, ProvidedSecrets::Runner(runner))),
                    Err(report) => {
                        runner.leave().await;
                        Err(report)
                    }
                }
            }
        }
    }
}

/// The identity token of this CI job: from its variable, or from GitHub.
async fn job_identity() -> Result<SecretBytes, Report> {
    let variable = |name: &str| std::env::var(name).ok().filter(|text| !text.is_empty());
    if let Some(token) = variable(ID_TOKEN_VARIABLE) {
        return Ok(SecretBytes::new(token.into_bytes()));
    }
    let audience = variable(AUDIENCE_VARIABLE).unwrap_or_else(|| "wardroom".to_owned());
    let own = wardroom_sources::job_identity::own_token(&audience, &variable).await;
    let own =
        own.map_err(|error| Report::failure(format!("GitHub did not give this job an identity token: {error}")))?;
    own.ok_or_else(|| {
        Report::new(Exit::Permission, "this job has no identity token, which the runner token requires").hint(
            "in GitHub, give the job `permissions: {contents: read, id-token: write}`; in GitLab, add `id_tokens: \
             {WARDROOM_ID_TOKEN: {aud: wardroom}}`; for Jenkins and CircleCI, see `wardroom help recipes`",
        )
    })
}

/// Asks the managers for the secrets that the options name.
async fn request_secrets(
    runner: &Runner,
    arguments: &Run,
    user: &User,
    program: &str,
) -> Result<RequiredSecrets, Report> {
    let existing = match &arguments.env_prefix {
        Some(prefix) => {
            let message = v1::LendSecretsRequest { prefix: Some(prefix.clone()), ..Default::default() };
            runner.call(&message).await.map_err(refused)?.names
        }
        None => Vec::new(),
    };
    let wanted = grants::wanted(arguments, user, &existing)?;
    let message = v1::LendSecretsRequest {
        grants: wanted.grants.clone(),
        exposes_env: wanted.exposes_env(),
        program: program.rsplit('/').next().unwrap_or_default().to_owned(),
        prefix: None,
        rendered_files: copies::paths(&arguments.renders),
        restarts: restarts(arguments),
    };
    runner.call(&message).await.map_err(refused)?;
    Ok(wanted)
}

/// Whether no connection of the program outlives a rotation. The command of `render` may only reload its program.
fn restarts(arguments: &Run) -> bool {
    arguments.on_change == Some(OnChange::Restart) && arguments.renders.is_empty()
}

impl ProvidedSecrets<'_> {
    /// Waits until all files are complete.
    pub async fn files(&mut self) -> Result<SecretFiles, Report> {
        match self {
            Self::LocalWorker(service, session) => {
                let dir = service.verified(session).await?.secrets_dir.into();
                Ok(SecretFiles { dir, is_mounted: rustix::process::geteuid().is_root(), reads: None })
            }
            Self::Runner(runner) => {
                let removed = runner.removed();
                let held = tokio::select! {
                    held = runner.files() => held.map_err(|reason| {
                        Report::failure(format!("cannot provide the secrets: {}", clean_lines(&reason.to_string())))
                    })?,
                    () = removed => return Err(Report::failure("the cluster has stopped this runner").hint(NEW_TOKEN_HINT)),
                    () = tokio::time::sleep(DELIVERY_TIMEOUT) => {
                        return Err(Report::new(Exit::Timeout, "the secrets were not provided in time")
                            .hint("check that the managers have a leader, and that /dev/shm on this machine has free \
                                   space"));
                    }
                };
                let removed = runner.removed();
                tokio::spawn(async move {
                    removed.await;
                    note("the cluster has stopped this runner, so its secrets were erased; the program keeps running");
                });
                Ok(SecretFiles { dir: held.dir, is_mounted: false, reads: Some(held.reads) })
            }
        }
    }

    /// What confirms the erasure of rendered files. `None` without such files, and for a runner, which cannot.
    pub fn rendered_copies<'f>(
        &self,
        files: &'f [RenderedFile],
        reloaded: &'f [PathBuf],
    ) -> Option<RenderedCopies<'f>> {
        match self {
            Self::LocalWorker(service, session) if !files.is_empty() => {
                Some(RenderedCopies::new(files, reloaded, &session.client, service.service_id.clone(), service.index))
            }
            _ => None,
        }
    }

    /// Erases the files, and waits for a limited time until that is confirmed.
    pub async fn remove(self) {
        match self {
            Self::LocalWorker(service, session) => service.remove(session).await,
            Self::Runner(runner) => runner.leave().await,
        }
    }
}

/// The name of this machine, as the managers accept it.
fn hostname() -> String {
    let is_plain = |c: &char| c.is_ascii_alphanumeric() || "-_.".contains(*c);
    let name: String = wardroom_api::hostname().unwrap_or_default().chars().filter(is_plain).take(63).collect();
    if name.is_empty() { "unknown".to_owned() } else { name }
}

fn explain(error: RunnerError) -> Report {
    match error {
        RunnerError::Call(failure) => refused(failure),
        error => Report::failure(format!("cannot hold the secrets on this machine: {error}")),
    }
}

/// The answer of the managers, or why there was none.
fn refused(failure: CallFailure) -> Report {
    match failure {
        CallFailure::Refused(status) => refused_by_manager(status.into()),
        CallFailure::Unanswered(Obstacle::OtherRoot, _) => Report::new(
            Exit::Permission,
            "the managers do not have the root certificate that the token specifies: the token is for another cluster, \
             or the root was rotated",
        )
        .hint(format!("nothing was sent; {NEW_TOKEN_HINT}")),
        CallFailure::Unanswered(Obstacle::Unproven, reason) => Report::new(Exit::Permission, reason),
        CallFailure::Unanswered(Obstacle::NoLeader, _) => CallError::NoQuorum(NO_LEADER.to_owned()).into(),
        failure => Report::failure(format!("no manager could be reached: {failure}"))
            .hint("check the addresses in the list, and that this machine may connect to them"),
    }
}

fn refused_by_manager(error: CallError) -> Report {
    let message = clean_lines(&error.to_string());
    match error.cause() {
        Some(Cause::UnknownJoinToken) => Report::new(
            Exit::Permission,
            "the cluster does not recognize this runner token: the token is mistyped, or its runner was removed or \
             renewed",
        )
        .hint(NEW_TOKEN_HINT),
        // The message says how to get a new one.
        Some(Cause::RunnerTokenExpired) => Report::new(Exit::Permission, message),
        // The message names the secret or the call.
        _ if error.kind() == CallKind::PermissionDenied => Report::new(Exit::Permission, message).hint(NEW_TOKEN_HINT),
        _ => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managers_without_a_leader_are_not_reported_as_unreachable() {
        let report = |obstacle| refused(CallFailure::Unanswered(obstacle, String::new()));
        assert_eq!(report(Obstacle::NoLeader).exit, Exit::NoQuorum);
        assert_eq!(report(Obstacle::Unreachable).exit, Exit::Failure);
    }
}
