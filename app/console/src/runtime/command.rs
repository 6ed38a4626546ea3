//! Runs the commands of a job on the console's cluster, using the same code as the command-line front end.

use std::rc::Rc;

use tokio::sync::oneshot;
use wardroom_api::Client;
use wardroom_commands::advice::Advice;
use wardroom_commands::arguments::Format;
use wardroom_commands::connection::endpoint::{self, ClusterEndpoint};
use wardroom_commands::files_read;
use wardroom_commands::input::Input;
use wardroom_commands::nouns::grammar;
use wardroom_commands::nouns::grammar::Arguments;
use wardroom_commands::nouns::grammar::Noun;
use wardroom_commands::nouns::{self, service};
use wardroom_commands::output::{Basis, Output, Recorder, Stage, Transcript};
use wardroom_commands::session::Session;
use wardroom_report::{Exit, Report};

use super::files::expand_home;
use crate::operations::{self, Job, Request};
use crate::settings;

/// The same stack size as the main thread, on which the command-line front end runs the same commands.
const STACK_BYTES: usize = 8 * 1024 * 1024;

/// Runs the job's commands, and returns the output of each.
///
/// They get a thread of their own, because they block while reading files or deriving keys, which would freeze the
/// screen.
pub async fn run(
    job: Job,
    client: Client,
    target: ClusterEndpoint,
    on_progress: impl Fn(&str) + Clone + Send + 'static,
) -> Vec<Transcript> {
    let (sender, receiver) = oneshot::channel();
    // If the thread or its runtime cannot be created, the sender is dropped. That is reported below.
    let _ = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
            // Sending fails only if the console has been closed in the meantime.
            let _ = sender.send(runtime.block_on(check_and_run(job, &client, target, on_progress)));
        }
    });
    receiver.await.unwrap_or_else(|_dropped| {
        let error = Report::new(Exit::Timeout, "the command exited without a result")
            .hint("check the thread and open file limits, and check whether the change was applied");
        vec![Transcript { error: Some(error), ..Transcript::default() }]
    })
}

/// Runs the job. If the user has confirmed a change to several objects, we first compute all their plans again. If any
/// plan differs from what the user saw, nothing is changed.
async fn check_and_run(
    job: Job,
    client: &Client,
    target: ClusterEndpoint,
    on_progress: impl Fn(&str) + Clone + 'static,
) -> Vec<Transcript> {
    // Each plan records the files that were read for it, so that a later change to one of them is noticed.
    files_read::start_recording();
    if let Stage::RunAll(confirmed_bases) = &job.stage {
        let planning_job = Job { requests: job.requests.clone(), input: job.input.clone(), stage: Stage::Plan };
        let mut plans = Vec::new();
        for transcript in Box::pin(run_all(planning_job, client, target.clone(), |_: &str| {})).await {
            if transcript.error.as_ref().is_some_and(is_cluster_unavailable) {
                return vec![transcript];
            }
            plans.extend(transcript.plans);
        }
        if let Err(error) = Basis::check_all(confirmed_bases, &plans) {
            return vec![Transcript { error: Some(error), is_outdated: true, ..Transcript::default() }];
        }
    }
    Box::pin(run_all(job, client, target, on_progress)).await
}

/// Whether the error concerns the whole cluster, so that the job's other requests would fail too.
fn is_cluster_unavailable(error: &Report) -> bool {
    matches!(error.exit, Exit::NoQuorum | Exit::Locked | Exit::Timeout)
}

/// Runs the job's requests in order, and returns a transcript for each request that was attempted.
async fn run_all(
    job: Job,
    client: &Client,
    target: ClusterEndpoint,
    on_progress: impl Fn(&str) + Clone + 'static,
) -> Vec<Transcript> {
    let is_plan = job.stage == Stage::Plan;
    let recorder = Rc::new(Recorder::new(job.stage, on_progress.clone()));
    let output = Output { format: Format::Table, advice: Advice::default(), frontend: recorder.clone() };
    // The console's main connection stays open for hours, and a secret value or passphrase could linger in its buffers.
    // So the job gets its own connection, which is closed when it ends.
    let mut session = Session::new(client.with_own_connection(), target, Input::Form(job.input), output);
    let mut parser = grammar::parser();

    let total = job.requests.len();
    let mut transcripts = Vec::new();
    for request in job.requests {
        let error = Box::pin(run_one(request, &mut parser, &mut session)).await.err();
        // A real run stops at the first error. Planning skips an object that fails, and continues with the others.
        let must_stop = error.as_ref().is_some_and(|error| !is_plan || is_cluster_unavailable(error));
        transcripts.push(Transcript { error, has_changed: session.take_has_changed(), ..recorder.take() });
        if must_stop {
            break;
        }
        if total > 1 {
            on_progress(&format!("{} of {total} accepted", transcripts.len()));
        }
    }
    transcripts
}

async fn run_one(request: Request, parser: &mut clap::Command, session: &mut Session) -> Result<(), Report> {
    match request {
        Request::Grants(changes) => service::edit::update_grants(changes, session).await,
        Request::Spec { id, spec, expected: expected_version } => {
            service::edit::replace_spec(id, *spec, expected_version, session).await
        }
        Request::Line(args) => {
            let parsed = operations::parse_command_line(parser, args.iter().map(|arg| expand_home(arg).into()))
                .map_err(|error| Report::usage(error.to_string()))?;
            run_line(parsed.arguments, session).await
        }
    }
}

/// Runs a parsed command line, after copying its output format and its `--stale` option into the session.
async fn run_line(mut arguments: Arguments, session: &mut Session) -> Result<(), Report> {
    session.output.format = arguments.format.clone();
    session.stale = arguments.stale;
    // `doctor` makes its own connection, so it has to be told which cluster the console is on.
    if matches!(arguments.command, Some(Noun::Doctor)) {
        arguments.selection = session.target.selection();
    }
    match &arguments.command {
        None => Ok(()),
        Some(Noun::Settings) => settings::show(&settings::load(&endpoint::environment)?, &session.output),
        Some(command) => match nouns::without_cluster(command, &arguments, &session.input, &session.output).await {
            Some(result) => result,
            // The command needs the cluster.
            None => nouns::on_cluster(command, session).await,
        },
    }
}
