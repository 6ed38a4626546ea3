//! Manages one container of a task: creates and starts it, follows its health and its end, and removes it.
//!
//! Requests are retried while the Docker Engine does not answer. The caller may cancel `next_event` at any await point,
//! so each response is stored in the `Container` before the next request is sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use serde_json::{Value, json};
use tokio::io::AsyncRead;
use tokio::time::{Duration, Instant, sleep, sleep_until, timeout};
use wardroom_api::Backoff;
use wardroom_api::v1::RunSpec;
use wardroom_engine::objects::Selinux;
use wardroom_engine::{
    Engine as Docker, EngineError, LocalEngine, Method, ProgramOutput, filters_query, percent_encode,
};

use super::error::{ContainerError, SetUpError};
use super::labels::{LINKS_LABEL, Labels, OwnerLabels};
use super::objects::{Event, InspectedContainer};
use super::requests::{inspect, kill, remove_container};
use super::{create, links, networks};
use crate::executor::{ExecutorError, Exit, Job, Running, WorkloadEvent};
use crate::output::{Lines, Log, OutputReaders, Stream};
use crate::reads::{ExecSession, TaskReads};

/// The pauses between requests to an engine that does not answer.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

pub(super) const DEFAULT_STOP_SIGNAL: &str = "SIGTERM";

type Events = BoxStream<'static, Result<Value, EngineError>>;

/// One container of a task, from before its creation until its removal.
pub(super) struct Container {
    docker: Docker,
    engine: LocalEngine,
    name: String,
    log: Arc<Log>,
    run: Arc<RunSpec>,
    /// The absolute paths in the container at which symlinks to the secret files have been created so far.
    links: BTreeSet<String>,
    output: OutputReaders,
    pid: u32,
    stop_signal: String,
    has_health_check: bool,
    was_healthy: bool,
    /// The health status that the engine has sent, such as `healthy`. It is cleared once it has been handled.
    unreported_health: String,
    subscription: Option<Subscription>,
    reads: Arc<TaskReads>,
    /// The health checks and `docker exec` sessions that are running in the container, by exec id. They are tracked so
    /// that their file reads are not mistaken for reads by the task's program.
    exec_sessions: BTreeMap<String, ExecSession>,
    /// When to try again after a failed request to Docker. `None` while Docker is reachable.
    retry_at: Option<Instant>,
    backoff: Backoff,
    exit: Option<Exit>,
    phase: Phase,
    /// The networks to release when the container is removed.
    networks_in_use: Vec<String>,
    /// An image that was created only for this container, and is removed with it.
    image_with_links: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Created,
    Started,
    /// The container keeps running, for the next run of the worker to adopt.
    Detached,
    Removed,
}

/// The engine's event streams about one container.
struct Subscription {
    exit: Events,
    events: Events,
}

impl Container {
    pub(super) fn new(docker: Docker, engine: LocalEngine, job: &Job) -> Self {
        Self {
            docker,
            engine,
            name: container_name(job),
            log: Arc::clone(&job.log),
            run: Arc::clone(&job.run),
            links: BTreeSet::new(),
            output: OutputReaders::default(),
            pid: 0,
            stop_signal: DEFAULT_STOP_SIGNAL.to_owned(),
            has_health_check: false,
            was_healthy: false,
            unreported_health: String::new(),
            subscription: None,
            reads: Arc::clone(&job.reads),
            exec_sessions: BTreeMap::new(),
            retry_at: None,
            backoff: RETRY_BACKOFF,
            exit: None,
            phase: Phase::Created,
            networks_in_use: Vec::new(),
            image_with_links: None,
        }
    }

    /// Creates and starts the container. After an error, the caller must remove it.
    pub(super) async fn set_up(
        &mut self,
        job: &Job,
        labels: &Labels,
        selinux: Selinux,
        absolute_paths: &[String],
    ) -> Result<(), SetUpError> {
        self.networks_in_use = networks::create_networks(&self.docker, job, labels).await?;
        let mut body = create::body(job, labels, selinux);
        // Each of the `absolute_paths` needs a symlink to its secret file. A read-only container must get these links
        // from its image. Any other gets them below, once it exists.
        if job.run.read_only && !absolute_paths.is_empty() {
            body["Image"] = self.create_image_with_links(labels.owner(job), absolute_paths).await?.into();
        }
        self.create(&body).await?;

        // The first network is part of the request that has created the container.
        for network in job.run.networks.iter().skip(1) {
            let request = json!({ "Container": self.name, "EndpointConfig": networks::endpoint(job, network) });
            self.docker.post(&format!("/networks/{}/connect", percent_encode(network)), &request).await?;
        }
        if !job.run.read_only {
            self.add_links(absolute_paths).await?;
        }

        // Attach before the start, so that no output is lost.
        self.attach().await?;
        self.docker.post(&format!("/containers/{}/start", self.name), &Value::Null).await?;
        self.phase = Phase::Started;
        Ok(self.read_settings().await?)
    }

    async fn create(&mut self, body: &Value) -> Result<(), EngineError> {
        let path = create::path(&self.name, &self.run);
        match self.docker.post(&path, body).await {
            // The container exists from an earlier attempt whose answer was lost.
            Err(error) if error.is_conflict() => {
                remove_container(&self.docker, &self.name).await?;
                self.docker.post(&path, body).await.map(drop)
            }
            result => result.map(drop),
        }
    }

    /// Takes over a container that the worker started before its restart. The container already has symlinks to its
    /// secret files at the `absolute_paths`.
    pub(super) async fn adopt(&mut self, job: &Job, absolute_paths: &[String]) {
        self.networks_in_use = networks::adopt_networks(job).await;
        self.links.extend(absolute_paths.iter().cloned());
        self.phase = Phase::Started;
        // Errors are ignored, because `resubscribe` repeats both steps and reports their errors.
        let _ = self.read_settings().await;
        let _ = self.attach().await;
    }

    /// Creates a copy of the service's image with symlinks to the secret files at `absolute_paths`, and returns its id.
    ///
    /// This is for containers with a read-only file system, to which the links cannot be added afterwards.
    async fn create_image_with_links(
        &mut self,
        owner: OwnerLabels,
        absolute_paths: &[String],
    ) -> Result<String, SetUpError> {
        let image = links::create_image(&self.docker, &self.name, &self.run, owner, absolute_paths).await?;
        self.links.extend(absolute_paths.iter().cloned());
        self.image_with_links = Some(image.clone());
        Ok(image)
    }

    /// Creates a symlink to the secret file at each of the `absolute_paths`, skipping paths that are already linked.
    async fn add_links(&mut self, absolute_paths: &[String]) -> Result<(), SetUpError> {
        let new_paths: Vec<String> =
            absolute_paths.iter().filter(|path| !self.links.contains(*path)).cloned().collect();
        if !new_paths.is_empty() {
            links::create_links(&self.docker, &self.name, &self.run.mounts, &new_paths).await?;
            self.links.extend(new_paths);
        }
        Ok(())
    }

    /// Attaches to the container, and copies its output into the task's log from now on.
    async fn attach(&mut self) -> Result<(), EngineError> {
        let path = format!("/containers/{}/attach?stream=1&stdout=1&stderr=1", self.name);
        let is_terminal = self.run.options.as_ref().is_some_and(|options| options.tty);
        let output = ProgramOutput::new(self.docker.attach(&path).await?, is_terminal);
        let has_started = self.phase != Phase::Created;
        self.output.add(copy_output(output, Arc::clone(&self.log), has_started));
        Ok(())
    }

    /// Subscribes to the container's exit, and to its events from the Unix time `since` on.
    fn subscribe(&self, since: u64) -> Subscription {
        let exit_path = format!("/containers/{}/wait?condition=not-running", self.name);
        let filters = filters_query(&[
            ("container", &[&self.name]),
            ("event", &["health_status", "exec_start", "exec_die", "unpause"]),
        ]);
        Subscription {
            exit: self.docker.stream_json_lines(Method::POST, exit_path, Vec::new()),
            events: self.docker.stream_json_lines(Method::GET, format!("/events?since={since}&{filters}"), Vec::new()),
        }
    }

    /// Inspects the container, and subscribes to its events if it is still running. After a failed attempt, this first
    /// waits until the retry is due.
    ///
    /// Returns an event only if Docker has just become unreachable or reachable again.
    async fn resubscribe(&mut self) -> Option<WorkloadEvent> {
        if let Some(retry_at) = self.retry_at {
            sleep_until(retry_at).await;
        }
        let was_unreachable = self.retry_at.is_some();
        // Take the time before inspecting, so that the subscription also covers the events in between.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if let Err(error) = self.read_state().await {
            self.retry_at = Some(Instant::now() + self.backoff.record_failure());
            if was_unreachable {
                return None;
            }
            let error = self.engine.explain(error);
            return Some(WorkloadEvent::Unknown(format!("the state of the container is unknown: {error}")));
        }
        if self.exit.is_some() {
            return None;
        }

        self.reattach_if_disconnected().await;
        self.subscription = Some(self.subscribe(since));
        self.backoff.reset();
        self.retry_at = None;
        was_unreachable.then_some(WorkloadEvent::KnownAgain)
    }

    async fn reattach_if_disconnected(&mut self) {
        if self.output.have_finished()
            && let Err(error) = self.attach().await
        {
            tracing::warn!(
                container = self.name,
                words = self.engine.explain(error).to_string(),
                "the container's output is lost"
            );
        }
    }

    /// Turns the pending health status into an event, if the container has become healthy or unhealthy.
    async fn take_health_event(&mut self) -> Option<WorkloadEvent> {
        let event = match self.unreported_health.as_str() {
            "healthy" if !self.was_healthy => {
                self.was_healthy = true;
                Some(WorkloadEvent::Healthy)
            }
            "unhealthy" => Some(WorkloadEvent::Unhealthy(self.describe_last_check().await)),
            _ => None,
        };
        self.unreported_health.clear();
        event
    }

    /// Waits for one event from the engine, and records it. If the container exits or a stream breaks, the subscription
    /// is dropped, so that `resubscribe` finds out what has happened.
    async fn receive_event(&mut self) {
        let Some(subscription) = self.subscription.as_mut() else { return };
        let event = tokio::select! {
            biased;
            _exit = subscription.exit.next() => None,
            event = subscription.events.next() => event,
        };
        match event {
            Some(Ok(event)) => self.record_event(wardroom_engine::json::read(&event)),
            _ => self.subscription = None,
        }
    }

    /// Notes what an event says about the container's `exec` sessions or its health.
    fn record_event(&mut self, Event { action, actor }: Event) {
        if action.starts_with("exec_") {
            self.track_exec_session(&action, actor.attributes.exec_id.as_deref());
            return;
        }
        if action == "unpause" && self.output.have_finished() {
            // We have no output stream, probably because Docker refuses to attach to a paused container. Drop the
            // subscription, so that `resubscribe` runs and attaches again.
            self.subscription = None;
        }
        // Any other event leaves the status empty. No status is lost, because `next_event` has taken the previous one.
        let health = action.strip_prefix("health_status: ").unwrap_or_default();
        health.clone_into(&mut self.unreported_health);
    }

    /// Notes the start or the end of an `exec` session. Health checks are such sessions too.
    fn track_exec_session(&mut self, action: &str, id: Option<&str>) {
        let Some(id) = id else { return };
        if action == "exec_die" {
            self.exec_sessions.remove(id);
        } else {
            self.begin_exec_session(id);
        }
    }

    /// Replaces the tracked health checks and `docker exec` sessions with those that are running now, because events
    /// may have been missed.
    fn set_exec_sessions(&mut self, running_ids: &[String]) {
        self.exec_sessions.retain(|id, _| running_ids.contains(id));
        for id in running_ids {
            self.begin_exec_session(id);
        }
    }

    /// Notes a running health check or `docker exec`, so that its reads of secrets do not count as the program's.
    fn begin_exec_session(&mut self, id: &str) {
        if !self.exec_sessions.contains_key(id) {
            self.exec_sessions.insert(id.to_owned(), self.reads.begin_exec_session(id));
        }
    }

    /// Reads the container's settings from the engine, because some of them come from the image.
    async fn read_settings(&mut self) -> Result<(), EngineError> {
        let inspected = inspect(&self.docker, &self.name).await?;
        self.store_settings(&inspected);
        Ok(())
    }

    fn store_settings(&mut self, inspected: &InspectedContainer) {
        let config = &inspected.config;
        self.pid = inspected.state.pid;
        if !config.stop_signal.is_empty() {
            self.stop_signal.clone_from(&config.stop_signal);
        }
        self.has_health_check = config.healthcheck.test.first().is_some_and(|kind| kind != "NONE");
        // Only the helper images that we build for a single container have this label, and a container inherits its
        // image's labels. Remember the image, so that it is removed with the container.
        if config.labels.contains_key(LINKS_LABEL) {
            self.image_with_links = Some(inspected.image.clone());
        }
    }

    /// Inspects the container. If it is running, stores its health status and its `docker exec` sessions. Otherwise
    /// stores how it has ended.
    async fn read_state(&mut self) -> Result<(), EngineError> {
        let inspected = match inspect(&self.docker, &self.name).await {
            Err(error) if error.is_not_found() => {
                self.exit = Some(Exit { code: -1, error: "the container was removed by another program".into() });
                return Ok(());
            }
            result => result?,
        };
        self.store_settings(&inspected);
        let state = inspected.state;
        if state.running {
            self.set_exec_sessions(&inspected.exec_ids);
            self.unreported_health = state.health.status;
            return Ok(());
        }

        let mut exit = Exit::with_code(state.exit_code());
        if !state.error.is_empty() {
            exit.error = state.error;
        } else if state.oom_killed {
            exit.error = "killed: out of memory".into();
        }
        self.exit = Some(exit);
        Ok(())
    }

    /// Describes the last health check for an error message: its output, with secrets masked, and its exit code.
    async fn describe_last_check(&mut self) -> String {
        let inspected = inspect(&self.docker, &self.name).await.unwrap_or_default();
        let Some(check) = inspected.state.health.log.last() else {
            return "the health check failed".into();
        };
        let output = self.log.excerpt(check.output.as_bytes());
        let code = check.exit_code.unwrap_or(-1);
        let has_run = code >= 0;
        if output.is_empty() {
            format!("exit code {code}")
        } else if has_run {
            format!("{output} (exit code {code})")
        } else {
            output
        }
    }

    /// Kills and removes the container, and retries until the engine has done so. Then releases its networks and image.
    pub(super) async fn remove_with_retries(&mut self) {
        if self.phase == Phase::Removed {
            return;
        }
        let mut backoff = RETRY_BACKOFF;
        while let Err(error) = remove_container(&self.docker, &self.name).await {
            let is_first_failure = backoff == RETRY_BACKOFF;
            if is_first_failure {
                tracing::warn!(
                    container = self.name,
                    words = self.engine.explain(error).to_string(),
                    "the container cannot be removed yet; its files stay until then"
                );
            }
            sleep(backoff.record_failure()).await;
        }
        self.phase = Phase::Removed;
        release_resources(&self.docker, std::mem::take(&mut self.networks_in_use), self.image_with_links.take()).await;
    }

    /// Sends a signal to the container, unless it has ended.
    async fn kill(&mut self, signal: &str) -> Result<(), EngineError> {
        match kill(&self.docker, &self.name, signal).await {
            // The container has already stopped or is gone. That is no error here: `next_event` reports the exit.
            Err(error) if error.is_not_found() || error.is_conflict() => Ok(()),
            result => result,
        }
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if matches!(self.phase, Phase::Removed | Phase::Detached) {
            return;
        }
        // Remove the container in the background. Without a runtime, the next start of this node removes it.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let docker = self.docker.clone();
            let name = std::mem::take(&mut self.name);
            let networks_in_use = std::mem::take(&mut self.networks_in_use);
            let image_with_links = self.image_with_links.take();
            runtime.spawn(async move {
                let _ = remove_container(&docker, &name).await;
                release_resources(&docker, networks_in_use, image_with_links).await;
            });
        }
    }
}

/// Cleans up after a removed container. Removes those of its networks that no other container uses, and the image that
/// was built only for it, if any.
async fn release_resources(docker: &Docker, networks_in_use: Vec<String>, image_with_links: Option<String>) {
    networks::release_networks(docker, networks_in_use).await;
    if let Some(image) = image_with_links {
        let _ = docker.delete(&format!("/images/{image}")).await;
    }
}

/// The name of a task's container. Characters that the engine does not allow are replaced by `_`.
fn container_name(job: &Job) -> String {
    let task_name = job.name.replace(|char: char| !char.is_ascii_alphanumeric() && !"_.-".contains(char), "_");
    format!("wardroom.{task_name}.{}", job.task)
}

/// Copies output line by line into the task's log, until the container has ended or the engine has disconnected. If the
/// container `has_started` before it was attached, the beginning of its first lines may be missing.
async fn copy_output(mut output: ProgramOutput<impl AsyncRead + Unpin>, log: Arc<Log>, has_started: bool) {
    let mut stdout = Lines::default();
    let mut stderr = Lines::default();
    let mut write_stdout = line_writer(&log, Stream::Output, has_started);
    let mut write_stderr = line_writer(&log, Stream::Error, has_started);
    while let Some((is_error, piece)) = output.next().await {
        if is_error {
            stderr.feed(piece.expose(), &mut write_stderr);
        } else {
            stdout.feed(piece.expose(), &mut write_stdout);
        }
    }
    stdout.end(write_stdout);
    stderr.end(write_stderr);
}

/// Returns a function that writes a line to the task's log, and returns how many of the line's bytes the log has taken.
///
/// Set `may_be_partial` if the start of the first line may have been missed. That line could then begin in the middle
/// of a secret, so it is masked more strictly.
fn line_writer(log: &Log, stream: Stream, mut may_be_partial: bool) -> impl FnMut(&[u8]) -> usize {
    move |line| {
        if may_be_partial {
            may_be_partial = false;
            return log.write_partial(stream, line);
        }
        log.write(stream, line)
    }
}

#[tonic::async_trait]
impl Running for Container {
    fn pid(&self) -> u32 {
        self.pid
    }

    fn has_health_check(&self) -> bool {
        self.has_health_check
    }

    async fn next_event(&mut self) -> WorkloadEvent {
        loop {
            if let Some(exit) = self.exit.clone() {
                self.output.finish().await;
                self.remove_with_retries().await;
                return WorkloadEvent::Ended(exit);
            }
            if let Some(event) = self.take_health_event().await {
                return event;
            }
            if self.subscription.is_some() {
                self.receive_event().await;
            } else if let Some(event) = self.resubscribe().await {
                return event;
            }
        }
    }

    async fn notify_changed(&mut self, absolute_paths: &[String]) -> Result<(), ExecutorError> {
        self.add_links(absolute_paths).await.map_err(|error| error.explain(&self.engine).into())
    }

    async fn signal(&mut self, signal: &str) -> Result<(), ExecutorError> {
        self.kill(signal).await.map_err(|error| ContainerError::Signal(self.engine.explain(error)).into())
    }

    async fn stop(&mut self, grace: Duration) -> Exit {
        if self.exit.is_none() {
            // Ignore errors and timeouts. A container that does not end is killed by its removal below.
            let signal = self.stop_signal.clone();
            let _ = timeout(grace, self.kill(&signal)).await;
        }
        if let Ok(exit) = timeout(grace, self.wait()).await {
            return exit;
        }
        self.remove_with_retries().await;
        let killed = Exit { code: 137, error: "killed by signal 9".into() };
        self.exit.get_or_insert(killed).clone()
    }

    fn detach(&mut self) {
        self.phase = Phase::Detached;
    }
}
