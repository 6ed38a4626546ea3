//! Obtains the secret files for a program, either from this machine's worker or from a runner. A runner is a worker
//! inside this process, which joins the cluster with a runner token.

use std::path::{Path, PathBuf};
use std::time::Duration;

use wardroom_agent::manager_client::{CallFailure, Obstacle};
use wardroom_agent::runner::{Runner, RunnerError};
use wardroom_api::legacy::Feature;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{CallError, CallKind, Cause, NO_LEADER, PASSES_ON_LABEL, RENDERED_FILES_LABEL, RESTARTS_LABEL};
use wardroom_ca::RunnerToken;
use wardroom_commands::arguments::{OnChange, RenderedFile, Run, Selection};
use wardroom_commands::connection::endpoint::EnvLookup;
use wardroom_commands::session::Session;
use wardroom_keys::{SecretBytes, normalize_to_utf8};
use wardroom_report::sanitize::sanitize_lines;
use wardroom_report::{Exit, Report, sanitize};

use super::grants::{self, RequiredSecrets};
use super::note;
use super::render::copies::{self, RenderedCopies};
use super::secret_files::SecretFiles;
use super::temporary_service::{self, TemporaryService};
use super::user::User;

/// The variable that contains a runner token. The program does not inherit it.
pub const TOKEN_VARIABLE: &str = "WARDROOM_TOKEN";
/// The variable that contains the path of a file with a runner token. The program does not inherit it.
pub const TOKEN_FILE_VARIABLE: &str = "WARDROOM_TOKEN_FILE";
/// The variable that contains the identity token of a CI job outside GitHub. The program does not inherit it.
pub const ID_TOKEN_VARIABLE: &str = "WARDROOM_ID_TOKEN";
/// The variable that overrides the audience (the `aud` claim) of the OIDC token that we request for a GitHub Actions
/// job. The default audience is `wardroom`.
const AUDIENCE_VARIABLE: &str = "WARDROOM_AUDIENCE";
/// How much of a token file is read at most. Real tokens are far smaller.
const TOKEN_BYTES_MAX: usize = 64 * 1024;
/// How long a runner (a worker inside this process) waits for its secret files. This leaves enough time for the
/// managers to elect a new leader.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
const NEW_TOKEN_HINT: &str =
    "an administrator can create a token with `wardroom operator add NAME --role runner --secret NAME`";

/// The worker that will hold the secret files of the program.
pub enum SecretProvider<'a> {
    /// The worker that already runs on this machine. We use the operator's API session to create a service for it.
    LocalWorker(&'a mut Session),
    /// A temporary worker inside this process, which joins the cluster with this token.
    Runner(RunnerToken),
}

/// What the managers are told about the program.
#[derive(Clone, Copy)]
pub struct ProgramFacts<'a> {
    pub name: &'a str,
    /// Whether the values reach programs that nobody watches.
    pub passes_values_on: bool,
}

/// The secrets that were requested for one program. They remain available until [`Self::erase`] is called.
pub enum ProvidedSecrets<'a> {
    LocalWorker(TemporaryService, &'a mut Session),
    Runner(Runner),
}

/// Returns the runner token from `--token-file`, or otherwise from the environment. The environment is ignored if
/// `--host` or `--context` selects a cluster.
pub fn find_runner_token(
    token_file: Option<&Path>,
    selection: &Selection,
    read_variable: EnvLookup<'_>,
) -> Result<Option<RunnerToken>, Report> {
    if let Some(path) = token_file {
        return read_token_file(path).map(Some);
    }
    if selection.host.is_some() || selection.context.is_some() {
        return Ok(None);
    }

    if let Some(path) = read_variable(TOKEN_FILE_VARIABLE)
        && !path.is_empty()
    {
        return read_token_file(Path::new(&path)).map(Some);
    }
    let Some(text) = read_variable(TOKEN_VARIABLE) else { return Ok(None) };
    // If the variable is set but empty, parsing fails, on purpose. Otherwise a CI job whose token is missing would
    // silently fall back to the cluster that its machine belongs to.
    parse_token(&SecretBytes::new(text.into_encoded_bytes()), TOKEN_VARIABLE).map(Some)
}

fn read_token_file(path: &Path) -> Result<RunnerToken, Report> {
    let display_path = sanitize(&path.display().to_string()).into_owned();
    let bytes = wardroom_commands::limited_read::read(path, TOKEN_BYTES_MAX)
        .map_err(|error| Report::usage(format!("cannot read the token in {display_path}: {error}")))?;
    let text = normalize_to_utf8(&bytes).unwrap_or_else(|| SecretBytes::new(bytes.to_vec()));
    parse_token(&text, &display_path)
}

/// Parses a runner token. `source` is the name of the file or variable that it comes from, for the error message.
fn parse_token(text: &SecretBytes, source: &str) -> Result<RunnerToken, Report> {
    RunnerToken::parse(text.expose()).map_err(|error| {
        Report::usage(format!("{source} does not contain a runner token: {error}")).hint(NEW_TOKEN_HINT)
    })
}

impl<'a> SecretProvider<'a> {
    /// Requests the secrets of a program. The caller must erase them afterwards with [`ProvidedSecrets::erase`].
    pub async fn request(
        self,
        arguments: &Run,
        user: &User,
        program: ProgramFacts<'_>,
    ) -> Result<(RequiredSecrets, ProvidedSecrets<'a>), Report> {
        match self {
            Self::LocalWorker(session) => {
                let (required, service) = request_for_local_worker(session, arguments, user, program).await?;
                Ok((required, ProvidedSecrets::LocalWorker(service, session)))
            }
            Self::Runner(token) => {
                if arguments.env_prefix.is_empty() {
                    // Validate the options first, so that a mistake is reported before anything is sent. With
                    // `--env-prefix`, validation has to wait for the managers' list of secret names.
                    grants::required_secrets(arguments, user, &[])?;
                }
                let runner = join_as_runner(token).await?;
                match request_for_runner(&runner, arguments, user, program).await {
                    Ok(required) => Ok((required, ProvidedSecrets::Runner(runner))),
                    Err(report) => {
                        runner.leave().await;
                        Err(report)
                    }
                }
            }
        }
    }
}

/// Creates a temporary service that makes this machine's worker hold the secrets that the options ask for.
async fn request_for_local_worker(
    session: &mut Session,
    arguments: &Run,
    user: &User,
    program: ProgramFacts<'_>,
) -> Result<(RequiredSecrets, TemporaryService), Report> {
    let secret_names = match arguments.env_prefix[..] {
        [] => Vec::new(),
        _ => session.secrets().await?.into_iter().map(|secret| secret.name).collect(),
    };
    let required = grants::required_secrets(arguments, user, &secret_names)?;
    if arguments.env_prefix.is_empty() {
        // Tell the user which secret is meant wherever an option names one by a prefix of its id.
        session.note_id_prefixes_in_grants(&required.grants).await;
    }

    let node_id = temporary_service::local_node_id(session).await?;
    let mut spec = temporary_service::service_spec(program.name, required.grants.clone(), node_id.as_deref())?;
    // List the output files of `render` in a label, so that the managers record them as copies of the secrets.
    if !arguments.renders.is_empty() && session.target.capabilities().keeps_access_history {
        let cluster = session.view(&[Kind::Cluster]).await?.cluster;
        if cluster.is_some_and(|cluster| !cluster.supports(Feature::Monitoring)) {
            session.output.warn(
                "until all managers are upgraded, the cluster keeps no record of rendered files, and a revoke will \
                 not list them",
            );
        }
        spec.labels.insert(RENDERED_FILES_LABEL.to_owned(), copies::recorded_paths(&arguments.renders));
    }
    if program.passes_values_on {
        spec.labels.insert(PASSES_ON_LABEL.to_owned(), "true".to_owned());
    }
    if restarts_on_rotation(arguments) {
        spec.labels.insert(RESTARTS_LABEL.to_owned(), "true".to_owned());
    }

    let service = TemporaryService::create(spec, required.exposes_env(), session).await?;
    Ok((required, service))
}

/// Starts a temporary worker inside this process, and joins it to the cluster. If the token requires it, first obtains
/// the CI job's OIDC token as proof of identity.
async fn join_as_runner(token: RunnerToken) -> Result<Runner, Report> {
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let identity = if token.needs_identity { Some(job_identity_token().await?) } else { None };
    Runner::join(token, identity, runner_hostname(), version).await.map_err(runner_error)
}

/// Returns the identity token of this CI job. Takes it from the environment, or otherwise requests it from GitHub.
async fn job_identity_token() -> Result<SecretBytes, Report> {
    if let Some(token) = non_empty_variable(ID_TOKEN_VARIABLE) {
        return Ok(SecretBytes::new(token.into_bytes()));
    }

    let audience = non_empty_variable(AUDIENCE_VARIABLE).unwrap_or_else(|| "wardroom".to_owned());
    match wardroom_sources::job_identity::request_job_token(&audience, &non_empty_variable).await {
        Ok(Some(token)) => Ok(token),
        Ok(None) => {
            Err(Report::new(Exit::Permission, "this job has no identity token, which the runner token requires").hint(
                "in GitHub, give the job `permissions: {contents: read, id-token: write}`; in GitLab, add `id_tokens: \
                 {WARDROOM_ID_TOKEN: {aud: wardroom}}`; for Jenkins and CircleCI, see `wardroom help ci`",
            ))
        }
        Err(error) => Err(Report::failure(format!("GitHub did not give this job an identity token: {error}"))),
    }
}

fn non_empty_variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    (!value.is_empty()).then_some(value)
}

/// Asks the managers to send the runner the secrets that the options ask for.
async fn request_for_runner(
    runner: &Runner,
    arguments: &Run,
    user: &User,
    program: ProgramFacts<'_>,
) -> Result<RequiredSecrets, Report> {
    let mut secret_names = Vec::new();
    for prefix in &arguments.env_prefix {
        // With a prefix, this call only lists the matching names.
        let list_request = v1::LendSecretsRequest { prefix: Some(prefix.clone()), ..Default::default() };
        secret_names.extend(runner.call(&list_request).await.map_err(call_failure)?.names);
    }
    secret_names.sort_unstable();
    secret_names.dedup();
    let required = grants::required_secrets(arguments, user, &secret_names)?;

    let request = v1::LendSecretsRequest {
        grants: required.grants.clone(),
        exposes_env: required.exposes_env(),
        program: program.name.rsplit('/').next().unwrap_or_default().to_owned(),
        prefix: None,
        rendered_files: copies::recorded_paths(&arguments.renders),
        restarts: restarts_on_rotation(arguments),
        passes_on: program.passes_values_on,
    };
    runner.call(&request).await.map_err(call_failure)?;
    Ok(required)
}

/// Whether a rotation restarts the program, so that no connection that uses the old value stays open.
///
/// This is `false` for `render`, because its command may only tell a server to reload, and connections survive that.
fn restarts_on_rotation(arguments: &Run) -> bool {
    arguments.on_change == Some(OnChange::Restart) && arguments.renders.is_empty()
}

/// Waits until the runner has written all secret files. Fails after a timeout, or if the cluster stops the runner. On
/// success, starts a background task that prints a note if the cluster stops the runner later.
async fn wait_for_runner_files(runner: &mut Runner) -> Result<SecretFiles, Report> {
    let removal = runner.removed();
    let files = tokio::select! {
        files = runner.files() => files.map_err(|reason| {
            Report::failure(format!("cannot provide the secrets: {}", sanitize_lines(&reason.to_string())))
        })?,
        () = removal => return Err(Report::failure("the cluster has stopped this runner").hint(NEW_TOKEN_HINT)),
        () = tokio::time::sleep(DELIVERY_TIMEOUT) => {
            return Err(Report::new(Exit::Timeout, "the secrets were not provided in time")
                .hint("check that the managers have a leader, and that /dev/shm on this machine has free space"));
        }
    };

    let later_removal = runner.removed();
    tokio::spawn(async move {
        later_removal.await;
        note("the cluster has stopped this runner, so its secrets were erased; the program keeps running");
    });
    Ok(SecretFiles { dir: files.dir, is_mounted: false, reads: Some(files.reads) })
}

impl ProvidedSecrets<'_> {
    /// Waits until the worker has written all secret files.
    pub async fn wait_for_files(&mut self) -> Result<SecretFiles, Report> {
        match self {
            Self::LocalWorker(service, session) => {
                let dir = service.wait_for_delivery(session).await?.secrets_dir.into();
                // Only root can create the mount namespace in which the program finds its files at `/run/secrets`.
                Ok(SecretFiles { dir, is_mounted: rustix::process::geteuid().is_root(), reads: None })
            }
            Self::Runner(runner) => wait_for_runner_files(runner).await,
        }
    }

    /// Returns a tracker that tells the managers when the output `files` of `render` no longer contain an old value.
    ///
    /// Returns `None` if there are no output files, or if the secrets come from a runner, which cannot make that call.
    pub fn rendered_copies<'f>(
        &self,
        files: &'f [RenderedFile],
        files_with_command: &'f [PathBuf],
    ) -> Option<RenderedCopies<'f>> {
        let Self::LocalWorker(service, session) = self else { return None };
        (!files.is_empty()).then(|| {
            RenderedCopies::new(files, files_with_command, &session.client, service.service_id.clone(), service.index)
        })
    }

    /// Erases the files, and waits for a limited time until that is confirmed.
    pub async fn erase(self) {
        match self {
            Self::LocalWorker(service, session) => service.remove(session).await,
            Self::Runner(runner) => runner.leave().await,
        }
    }
}

/// Returns the host name of this machine, reduced to the characters and the length that the managers accept.
fn runner_hostname() -> String {
    let mut name = wardroom_api::hostname().unwrap_or_default();
    name.retain(|character| character.is_ascii_alphanumeric() || "-_.".contains(character));
    name.truncate(63);
    if name.is_empty() { "unknown".to_owned() } else { name }
}

fn runner_error(error: RunnerError) -> Report {
    match error {
        RunnerError::Call(failure) => call_failure(failure),
        error => Report::failure(format!("cannot hold the secrets on this machine: {error}")),
    }
}

/// Explains why the managers have refused a runner's call, or why none of them has answered.
fn call_failure(failure: CallFailure) -> Report {
    match failure {
        CallFailure::Refused(status) => refused_by_manager(status.into()),
        CallFailure::Unanswered(Obstacle::OtherRoot, _) => Report::new(
            Exit::Permission,
            "the managers do not have the root certificate that the token specifies: the token is for another cluster, \
             or the root was rotated",
        )
        .hint(format!("nothing was sent; {NEW_TOKEN_HINT}")),
        CallFailure::Unanswered(Obstacle::Unverified, reason) => Report::new(Exit::Permission, reason),
        CallFailure::Unanswered(Obstacle::NoLeader, _) => CallError::NoQuorum(NO_LEADER.to_owned()).into(),
        failure => Report::failure(format!("no manager could be reached: {failure}"))
            .hint("check the addresses in the list, and that this machine may connect to them"),
    }
}

/// Converts a manager's refusal of a runner's call to a report, with advice on getting a new token where that helps.
fn refused_by_manager(error: CallError) -> Report {
    let message = sanitize_lines(&error.to_string());
    match error.cause() {
        Some(Cause::UnknownJoinToken) => Report::new(
            Exit::Permission,
            "the cluster does not recognize this runner token: the token is mistyped, or its runner was removed or \
             renewed",
        )
        .hint(NEW_TOKEN_HINT),
        // This error needs no hint, because its message already says how to get a new token.
        Some(Cause::RunnerTokenExpired) => Report::new(Exit::Permission, message),
        // The manager's message says which secret or call is not allowed.
        _ if error.kind() == CallKind::PermissionDenied => Report::new(Exit::Permission, message).hint(NEW_TOKEN_HINT),
        _ => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managers_without_a_leader_are_not_reported_as_unreachable() {
        let report = |obstacle| call_failure(CallFailure::Unanswered(obstacle, String::new()));
        assert_eq!(report(Obstacle::NoLeader).exit, Exit::NoQuorum);
        assert_eq!(report(Obstacle::Unreachable).exit, Exit::Failure);
    }
}
