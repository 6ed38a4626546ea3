//! Runs many agents in one process, so that a test can have a thousand workers on one machine. Each agent has its own
//! key, certificate, address and session over real TLS. Only files and workloads are simulated.
//!
//! ```text
//! test                 group
//!   ── the token ────> each agent joins
//!   <───── "joined" ──
//!   ── "open" ───────> each agent opens its session
//!   <─────── "open" ──
//!   ── "restart" ────> all agents end and start again at once
//!   <─────── "open" ──
//!   ── "count" ──────> counts how often any agent has received data
//!   <───── a number ──
//!   ── end of file ──> ends
//! ```

use std::io::{self, BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::path::Path;
use std::pin::Pin;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use wardroom_agent::{Agent, AgentConfig, TaskTimings};
use wardroom_api::channel::{self, CALL_DEADLINE, request};
use wardroom_api::{BoxStream, Listener, Net, TcpNet, v1};
use wardroom_ca::{JoinTls, JoinToken, KeyRequest, NodeTls, SystemClock};
use wardroom_keys::OsRandom;

use crate::simulated::{SimulatedFiles, simulated};

/// The first argument of a process that runs a group.
pub(crate) const COMMAND: &str = "--agents";
/// Agents of one group that join or connect at the same time. A manager accepts 64 connections without a certificate at
/// once, and all agents share this machine's processors.
const AT_ONCE: usize = 8;
/// Far longer than a group needs. A group that reaches this deadline has failed.
const DEADLINE: Duration = Duration::from_secs(120);

const JOINED: &str = "joined";
const OPEN: &str = "open";
const RESTART: &str = "restart";
const COUNT: &str = "count";

/// A process that runs many agents. It ends when this value is dropped.
pub(crate) struct WorkerGroup {
    child: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl WorkerGroup {
    /// Starts `program`, which must call [`run`], with the agents `w<first>` to `w<first + agents - 1>`.
    pub(crate) fn start(program: &Path, first: usize, agents: usize, manager: &str) -> Self {
        let mut child = Command::new(program)
            .args([COMMAND, &first.to_string(), &agents.to_string(), manager])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Self { input: child.stdin.take(), output: BufReader::new(child.stdout.take().unwrap()), child }
    }

    /// Tells the agents to join. [`Self::wait_joined`] waits for them.
    pub(crate) fn join(&mut self, token: &str) {
        self.say(token.trim());
    }

    pub(crate) fn wait_joined(&mut self) {
        self.hear(JOINED);
    }

    /// Tells the agents to open their sessions. [`Self::wait_open`] waits for them.
    pub(crate) fn open(&mut self) {
        self.say(OPEN);
    }

    pub(crate) fn wait_open(&mut self) {
        self.hear(OPEN);
    }

    /// Ends all agents, and starts them again at the same time. [`Self::wait_open`] waits for their sessions.
    pub(crate) fn restart(&mut self) {
        self.say(RESTART);
    }

    /// How often any agent has received data since its process started.
    pub(crate) fn received(&mut self) -> u64 {
        self.say(COUNT);
        self.line().parse().unwrap()
    }

    fn say(&mut self, line: &str) {
        let input = self.input.as_mut().expect("stdin is open until the group is dropped");
        writeln!(input, "{line}").unwrap();
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    fn hear(&mut self, expected: &str) {
        assert_eq!(self.line(), expected, "the group failed; its error is printed above");
    }
}

impl Drop for WorkerGroup {
    fn drop(&mut self) {
        drop(self.input.take());
        let _ = self.child.wait();
    }
}

/// Raises the limit on open files to the hard limit, for this process and for the crowds and daemons that it starts.
pub(crate) fn raise_descriptors() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, ..limit };
    setrlimit(Resource::Nofile, raised).unwrap();
}

/// Runs a group. The arguments are those that [`WorkerGroup::start`] passes after [`COMMAND`].
pub(crate) fn run(mut arguments: impl Iterator<Item = String>) {
    let mut number = || arguments.next().and_then(|text| text.parse::<usize>().ok()).unwrap();
    let first = number();
    let agents = number();
    let manager = arguments.next().unwrap();
    let mut commands = std::io::stdin().lines().map(Result::unwrap);
    let runtime = Runtime::new().unwrap();

    let Some(token) = commands.next() else { return };
    let token = Arc::new(JoinToken::parse(token.as_bytes()).unwrap());
    let received = Arc::<AtomicU64>::default();
    let joining = (first..first + agents).map(|number| {
        let net = OwnAddress { own: address(number), received: Arc::clone(&received) };
        join(format!("w{number}"), net, &manager, &token)
    });
    let joining = stream::iter(joining).buffer_unordered(AT_ONCE);
    let joined: Vec<(AgentConfig, NodeTls, OwnAddress)> = runtime.block_on(joining.collect());
    answer(JOINED);

    let _inside = runtime.enter();
    let mut agents: Vec<Agent> = Vec::new();
    // The agents run until stdin is closed.
    for command in commands {
        if command == COUNT {
            answer(&received.load(Ordering::Relaxed).to_string());
            continue;
        }
        agents.clear();
        let at_once = if command == RESTART { joined.len() } else { AT_ONCE };
        let opening = stream::iter(joined.iter().cloned().map(open)).buffer_unordered(at_once);
        agents = runtime.block_on(opening.collect());
        answer(OPEN);
    }
}

/// The loopback address of an agent. Managers limit what each machine may do at once.
fn address(number: usize) -> Ipv4Addr {
    let first = u32::from(Ipv4Addr::new(127, 1, 0, 0));
    Ipv4Addr::from(first + u32::try_from(number).unwrap())
}

/// Connects from an address of its own, and counts how often the connections of all agents receive data.
#[derive(Clone)]
struct OwnAddress {
    own: Ipv4Addr,
    received: Arc<AtomicU64>,
}

struct CountingStream(BoxStream, Arc<AtomicU64>);

#[tonic::async_trait]
impl Net for OwnAddress {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        TcpNet.bind(address).await
    }

    async fn connect(&self, address: &str) -> io::Result<BoxStream> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((self.own, 0).into())?;
        let stream = socket.connect(address.parse().map_err(io::Error::other)?).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(CountingStream(Box::new(stream), Arc::clone(&self.received))))
    }
}

impl AsyncRead for CountingStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let read = Pin::new(&mut self.0).poll_read(context, into);
        self.1.fetch_add(u64::from(into.filled().len() > before), Ordering::Relaxed);
        read
    }
}

impl AsyncWrite for CountingStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

fn answer(line: &str) {
    let mut out = std::io::stdout();
    writeln!(out, "{line}").unwrap();
    out.flush().unwrap();
}

/// Joins as `wardroom swarm join` does: sends nothing before the manager has proved that it has the token's root.
async fn join(
    hostname: String,
    net: OwnAddress,
    manager: &str,
    token: &JoinToken,
) -> (AgentConfig, NodeTls, OwnAddress) {
    let own = KeyRequest::generate(&OsRandom);
    let clock = Arc::new(SystemClock);
    let stream = net.connect(manager).await.unwrap();
    let (stream, _root) = JoinTls::new(token.pin(), clock.clone()).connect(stream).await.unwrap();
    let stream = Mutex::new(Some(stream));
    let connector = move || {
        let stream = stream.lock().unwrap().take();
        async move { stream.ok_or_else(|| std::io::Error::other("one connection only")) }
    };
    let channel = channel::connect(connector).await.unwrap();
    let admit_request = v1::AdmitRequest {
        token: Some(v1::Confidential::new(token.text().expose().to_vec())),
        csr_pem: own.csr_pem,
        hostname: hostname.clone(),
        address: String::new(),
        availability: v1::Availability::Active.into(),
        runs_tasks: true,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        identity: None,
    };
    let admitted = channel::join(channel).admit(request(admit_request, CALL_DEADLINE)).await.unwrap();
    let admitted = admitted.into_inner();
    let tls = NodeTls::new(&admitted.roots_pem, &admitted.certificate_pem, &own.key, clock).unwrap();
    let config = AgentConfig {
        cluster_id: admitted.cluster_id,
        node_id: admitted.node_id,
        hostname,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        managers: admitted.managers,
        shim: "/nowhere".into(),
        timings: TaskTimings::default(),
        facts: [].into(),
    };
    (config, tls, net)
}

/// Starts the agent, and returns when a manager has accepted its session.
async fn open((config, tls, net): (AgentConfig, NodeTls, OwnAddress)) -> Agent {
    let dependencies = simulated(Arc::new(OsRandom), Arc::new(net), Arc::new(SimulatedFiles::new()));
    let agent = Agent::start(config, tls, dependencies).unwrap();
    let mut served_by = agent.served_by();
    let served = timeout(DEADLINE, served_by.wait_for(Option::is_some)).await;
    served.expect("every agent has a session before the deadline").unwrap();
    agent
}
