//! Follows a container to its end: waits for it, reads its health events, and asks again while the engine does not
//! answer. Each answer is stored before the next request, because waits can be cancelled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use serde_json::Value;
use tokio::io::AsyncRead;
use tokio::time::{Duration, Instant, sleep, sleep_until, timeout};
use wardroom_api::Backoff;
use wardroom_api::v1::RunSpec;
use wardroom_engine::{Engine as Docker, EngineError, LocalEngine, Method, ProgramOutput, escaped, filters, json};

use super::error::{ContainerError, SetUpError};
use super::labels::{LINKS_LABEL, Labels};
use super::objects::{Event, InspectedContainer};
use super::requests::{inspect, kill, remove_container};
use super::{create, links, name, networks};
use crate::executor::{ExecutorError, Exit, Job, Running, WorkloadEvent};
use crate::output::{Lines, Log, OutputReaders, Stream};
use crate::reads::{Session, TaskReads};

/// The pauses between requests to an engine that does not answer.
pub(super) const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

pub(super) const DEFAULT_STOP_SIGNAL: &str = "SIGTERM";

type Events = BoxStream<'static, Result<Value, EngineError>>;

/// One container of a task, from before its creation until its removal.
pub(super) struct Container {
    pub(super) docker: Docker,
    pub(super) engine: LocalEngine,
    pub(super) name: String,
    log: Arc<Log>,
    run: Arc<RunSpec>,
    links: BTreeSet<String>,
    output: OutputReaders,
    pid: u32,
    stop_signal: String,
    is_checked: bool,
    was_healthy: bool,
    /// The engine's word for the container's health, until it is reported.
    health: String,
    watched: Option<Watched>,
    reads: Arc<TaskReads>,
    /// Running health checks and `exec` sessions, by their ids.
    sessions: BTreeMap<String, Session>,
    /// Set while the engine does not answer: the time of the next request.
    retry_at: Option<Instant>,
    backoff: Backoff,
    exit: Option<Exit>,
    pub(super) phase: Phase,
    /// Networks that must be released.
    pub(super) networks_in_use: Vec<String>,
    /// An image that was created only for this container.
    pub(super) own_image: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Created,
    Started,
    /// Left to the next run of the worker.
    Detached,
    Removed,
}

/// The engine's event streams about one container.
struct Watched {
    ended: Events,
    events: Events,
}

impl Container {
    pub(super) fn new(docker: Docker, engine: LocalEngine, job: &Job) -> Self {
        Self {
            docker,
            engine,
            name: name(job),
            log: Arc::clone(&job.log),
            run: Arc::clone(&job.run),
            links: BTreeSet::new(),
            output: OutputReaders::default(),
            pid: 0,
            stop_signal: DEFAULT_STOP_SIGNAL.to_owned(),
            is_checked: false,
            was_healthy: false,
            health: String::new(),
            watched: None,
            reads: Arc::clone(&job.reads),
            sessions: BTreeMap::new(),
            retry_at: None,
            backoff: RETRY_BACKOFF,
            exit: None,
            phase: Phase::Created,
            networks_in_use: Vec::new(),
            own_image: None,
        }
    }

    /// Creates and starts the container. After an error, the caller must remove it.
    pub(super) async fn set_up(
        &mut self,
        job: &Job,
        labels: &Labels,
        needs_selinux_labels: bool,
        absolute: &[String],
    ) -> Result<(), SetUpError> {
        let docker = self.docker.clone();
        let name = self.name.clone();
        self.networks_in_use = networks::create_networks(&docker, job, labels).await?;
        let mut body = create::body(job, labels, needs_selinux_labels);
        if job.run.read_only && !absolute.is_empty() {
            body["Image"] = self.image_with_links(labels.owner(job), absolute).await?.into();
        }
        let create = create::path(&name, &job.run);
        match docker.post(&create, &body).await {
            // The container exists from an earlier attempt whose answer was lost.
            Err(error) if error.is_conflict() => {
                remove_container(&docker, &name).await?;
                docker.post(&create, &body).await?;
            }
            created => drop(created?),
        }
        for network in job.run.networks.iter().skip(1) {
            let request = serde_json::json!({ "Container": name, "EndpointConfig": networks::endpoint(job, network) });
            docker.post(&format!("/networks/{}/connect", escaped(network)), &request).await?;
        }
        if !job.run.read_only {
            self.add_links(absolute).await?;
        }
        self.attach().await?;
        docker.post(&format!("/containers/{name}/start"), &Value::Null).await?;
        self.phase = Phase::Started;
        Ok(self.read_settings().await?)
    }

    /// Creates an image that contains the links, because links cannot be added to a read-only container.
    pub(super) async fn image_with_links(
        &mut self,
        owner: [(&str, String); 3],
        absolute: &[String],
    ) -> Result<String, SetUpError> {
        let created = links::image(&self.docker, &self.name, &self.run, owner, absolute).await?;
        self.links.extend(absolute.iter().cloned());
        Ok(self.own_image.insert(created).clone())
    }

    /// Creates the links that do not exist yet.
    pub(super) async fn add_links(&mut self, absolute: &[String]) -> Result<(), SetUpError> {
        let new: Vec<String> = absolute.iter().filter(|path| !self.links.contains(*path)).cloned().collect();
        if !new.is_empty() {
            links::put(&self.docker, &self.name, &self.run.mounts, &new).await?;
            self.links.extend(new);
        }
        Ok(())
    }

    /// Attaches to the container, and reads its output from now on.
    pub(super) async fn attach(&mut self) -> Result<(), EngineError> {
        let path = format!("/containers/{}/attach?stream=1&stdout=1&stderr=1", self.name);
        let is_terminal = self.run.options.as_ref().is_some_and(|options| options.tty);
        let output = ProgramOutput::new(self.docker.attach(&path).await?, is_terminal);
        self.output.add(follow(output, Arc::clone(&self.log), self.phase != Phase::Created));
        Ok(())
    }

    /// Subscribes to the container's end and its events, including those since `since`.
    fn watch(&self, since: u64) -> Watched {
        let end = format!("/containers/{}/wait?condition=not-running", self.name);
        let filters = filters(&[
            ("container", &[&self.name]),
            ("event", &["health_status", "exec_start", "exec_die", "unpause"]),
        ]);
        Watched {
            ended: self.docker.objects(Method::POST, end, Vec::new()),
            events: self.docker.objects(Method::GET, format!("/events?since={since}&{filters}"), Vec::new()),
        }
    }

    /// Inspects the container, and subscribes to its events from then on. Returns what has changed.
    async fn resubscribe(&mut self) -> Option<WorkloadEvent> {
        if let Some(at) = self.retry_at {
            sleep_until(at).await;
        }
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        match self.read_state().await {
            Ok(()) if self.exit.is_some() => None,
            Ok(()) => {
                if self.output.have_finished()
                    && let Err(error) = self.attach().await
                {
                    tracing::warn!(
                        container = self.name,
                        words = self.engine.explain(error).to_string(),
                        "the container's output is lost"
                    );
                }
                self.watched = Some(self.watch(since));
                self.backoff.reset();
                let was_unknown = self.retry_at.take().is_some();
                was_unknown.then(|| WorkloadEvent::Unknown(String::new()))
            }
            Err(error) => {
                let is_first = self.retry_at.is_none();
                self.retry_at = Some(Instant::now() + self.backoff.fail());
                // Report only the first failed request.
                let error = self.engine.explain(error);
                is_first.then(|| WorkloadEvent::Unknown(format!("the state of the container is unknown: {error}")))
            }
        }
    }

    /// Returns the change of the container's health, if any.
    async fn health_change(&mut self) -> Option<WorkloadEvent> {
        let event = match self.health.as_str() {
            "healthy" if !self.was_healthy => {
                self.was_healthy = true;
                Some(WorkloadEvent::Healthy)
            }
            "unhealthy" => Some(WorkloadEvent::Unhealthy(self.last_check_output().await)),
            _ => None,
        };
        self.health.clear();
        event
    }

    /// Waits until the container's health has changed, or until the event streams have ended.
    async fn follow_events(&mut self) {
        let Some(watched) = self.watched.as_mut() else { return };
        tokio::select! {
            biased;
            // The next inspect returns the exit status, or why the engine cannot give one.
            _ended = watched.ended.next() => self.watched = None,
            event = watched.events.next() => if let Some(Ok(event)) = event {
                let Event { action, actor } = json::read(&event);
                if action.starts_with("exec_") {
                    return self.track_session(&action, actor.attributes.exec_id.as_deref());
                }
                if action == "unpause" && self.output.have_finished() {
                    // The engine refuses to attach to a paused container.
                    self.watched = None;
                }
                action.strip_prefix("health_status: ").unwrap_or_default().clone_into(&mut self.health);
            } else {
                self.watched = None;
            }
        }
    }

    /// Tracks `exec` sessions, which include health checks.
    fn track_session(&mut self, action: &str, id: Option<&str>) {
        let Some(id) = id else { return };
        if action == "exec_die" {
            self.sessions.remove(id);
        } else {
            self.begin_session(id);
        }
    }

    /// Sets the sessions that run now, because events may have been missed.
    fn set_sessions(&mut self, running: &[String]) {
        self.sessions.retain(|id, _| running.contains(id));
        for id in running {
            self.begin_session(id);
        }
    }

    fn begin_session(&mut self, id: &str) {
        if !self.sessions.contains_key(id) {
            self.sessions.insert(id.to_owned(), self.reads.begin_session(id));
        }
    }

    /// Reads the container's settings, some of which come from the image.
    pub(super) async fn read_settings(&mut self) -> Result<(), EngineError> {
        let found = inspect(&self.docker, &self.name).await?;
        self.take_settings(&found);
        Ok(())
    }

    fn take_settings(&mut self, found: &InspectedContainer) {
        let config = &found.config;
        self.pid = found.state.pid;
        if !config.stop_signal.is_empty() {
            self.stop_signal.clone_from(&config.stop_signal);
        }
        self.is_checked = config.healthcheck.test.first().is_some_and(|kind| kind != "NONE");
        // A container has the labels of its image.
        if config.labels.contains_key(LINKS_LABEL) {
            self.own_image = Some(found.image.clone());
        }
    }

    /// Takes over the container of an earlier run, which has links at the `absolute` paths.
    pub(super) async fn adopt(&mut self, absolute: &[String]) {
        self.links.extend(absolute.iter().cloned());
        self.phase = Phase::Started;
        // Both are repeated while the container is followed, which also reports their errors.
        let _ = self.read_settings().await;
        let _ = self.attach().await;
    }

    /// Finds out whether the container runs or how it has ended, and the result of its last health check.
    async fn read_state(&mut self) -> Result<(), EngineError> {
        let found = match inspect(&self.docker, &self.name).await {
            Err(error) if error.is_not_found() => {
                self.exit = Some(Exit { code: -1, error: "the container was removed by another program".into() });
                return Ok(());
            }
            found => found?,
        };
        self.take_settings(&found);
        let state = found.state;
        if state.running {
            self.set_sessions(&found.exec_ids);
            self.health = state.health.status;
            return Ok(());
        }
        let exit = Exit::with_code(state.exit_code());
        self.exit = Some(match state.error {
            error if !error.is_empty() => Exit { error, ..exit },
            _ if state.oom_killed => Exit { error: "killed: out of memory".into(), ..exit },
            _ => exit,
        });
        Ok(())
    }

    /// The output of the last health check.
    async fn last_check_output(&mut self) -> String {
        let found = inspect(&self.docker, &self.name).await.unwrap_or_default();
        let Some(last) = found.state.health.log.last() else {
            return "the health check failed".into();
        };
        let output = self.log.excerpt(last.output.as_bytes());
        match (output.is_empty(), last.exit_code) {
            (true, code) => format!("exit code {}", code.unwrap_or(-1)),
            (false, Some(code)) if code >= 0 => format!("{output} (exit code {code})"),
            (false, _) => output,
        }
    }

    /// Kills and removes the container, and retries until the engine answers.
    pub(super) async fn remove_with_retries(&mut self) {
        let mut backoff = RETRY_BACKOFF;
        while self.phase != Phase::Removed {
            match remove_container(&self.docker, &self.name).await {
                Ok(()) => {
                    self.phase = Phase::Removed;
                    release_resources(&self.docker, std::mem::take(&mut self.networks_in_use), self.own_image.take())
                        .await;
                }
                Err(error) => {
                    if backoff == RETRY_BACKOFF {
                        tracing::warn!(
                            container = self.name,
                            words = self.engine.explain(error).to_string(),
                            "the container cannot be removed yet; its files stay until then"
                        );
                    }
                    sleep(backoff.fail()).await;
                }
            }
        }
    }

    pub(super) async fn kill(&mut self, signal: &str) -> Result<(), EngineError> {
        match kill(&self.docker, &self.name, signal).await {
            // The container does not run or no longer exists. How it ended is reported elsewhere.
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
            let own_image = self.own_image.take();
            runtime.spawn(async move {
                let _ = remove_container(&docker, &name).await;
                release_resources(&docker, networks_in_use, own_image).await;
            });
        }
    }
}

/// Removes the networks and the image of a container that no longer exists.
async fn release_resources(docker: &Docker, networks_in_use: Vec<String>, own_image: Option<String>) {
    networks::release_networks(docker, networks_in_use).await;
    if let Some(image) = own_image {
        let _ = docker.delete(&format!("/images/{image}")).await;
    }
}

/// Reads output line by line into the task's log, until the container has ended or the engine has disconnected.
async fn follow(mut output: ProgramOutput<impl AsyncRead + Unpin>, log: Arc<Log>, has_started: bool) {
    let mut out = Lines::default();
    let mut err = Lines::default();
    let mut write_out = line_writer(&log, Stream::Output, has_started);
    let mut write_err = line_writer(&log, Stream::Error, has_started);
    while let Some((is_error, piece)) = output.next().await {
        let (lines, write) = if is_error { (&mut err, &mut write_err) } else { (&mut out, &mut write_out) };
        lines.feed(piece.expose(), write);
    }
    out.end(write_out);
    err.end(write_err);
}

/// A container that has started earlier may be in the middle of a line.
fn line_writer(log: &Log, stream: Stream, mut is_cut: bool) -> impl FnMut(&[u8]) -> usize {
    move |line| if std::mem::take(&mut is_cut) { log.write_partial(stream, line) } else { log.write(stream, line) }
}

#[tonic::async_trait]
impl Running for Container {
    fn pid(&self) -> u32 {
        self.pid
    }

    fn is_checked(&self) -> bool {
        self.is_checked
    }

    async fn next(&mut self) -> WorkloadEvent {
        loop {
            if let Some(exit) = self.exit.clone() {
                self.output.finish().await;
                self.remove_with_retries().await;
                return WorkloadEvent::Ended(exit);
            }
            if let Some(event) = self.health_change().await {
                return event;
            }
            if self.watched.is_some() {
                self.follow_events().await;
            } else if let Some(event) = self.resubscribe().await {
                return event;
            }
        }
    }

    async fn changed(&mut self, absolute: &[String]) -> Result<(), ExecutorError> {
        self.add_links(absolute).await.map_err(|error| error.explain(&self.engine).into())
    }

    async fn signal(&mut self, signal: &str) -> Result<(), ExecutorError> {
        let sent = self.kill(signal).await;
        sent.map_err(|error| ContainerError::Signal(self.engine.explain(error)).into())
    }

    async fn stop(&mut self, grace: Duration) -> Exit {
        if self.exit.is_none() {
            // Ignore errors and timeouts, because the container is killed below in any case.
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
