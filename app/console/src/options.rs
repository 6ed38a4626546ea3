//! Defines the options with which the program starts the console.

use wardroom_commands::advice::Advice;
use wardroom_commands::arguments::Background;
use wardroom_commands::connection::endpoint::ClusterEndpoint;

use crate::input::KeyOverrides;
use crate::lesson::OpenedLesson;
use crate::theme::Tone;

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of its own")]
pub struct TuiOptions {
    /// Turns off the keys that change the cluster, and refuses `:rw`.
    pub read_only: bool,
    /// Uses ASCII characters, whatever the terminal supports.
    pub ascii: bool,
    pub background: Background,
    pub mouse: bool,
    /// Turns off the animations on the Cluster screen, so that it shows only the result of each event.
    pub no_motion: bool,
    pub keys: KeyOverrides,
    /// The name of the selected context. As in Docker, a context is a saved connection to one cluster.
    pub context: Option<String>,
    /// The names of all contexts, which are the user's saved cluster connections.
    pub contexts: Vec<String>,
    /// The colour that the user's settings assign to the current cluster connection, such as red for production.
    pub colour: Option<Tone>,
    /// Whether the cluster's managers run in this process and stop with it.
    pub hosts_cluster: bool,
    /// Whether the console suggests the demo and the lessons while the cluster is empty.
    pub offers_demo: bool,
    /// The cluster to which the console's commands connect. `None` if the cluster runs in this process.
    pub target: Option<ClusterEndpoint>,
    /// Adds options such as `--context` to the commands that the console displays, so that a command copied into a
    /// shell reaches the same cluster.
    pub advice: Advice,
    /// The operator in the session's certificate. `None` if the session uses a local socket.
    pub myself: Option<OperatorIdentity>,
    /// The lesson to open at startup.
    pub lesson: Option<OpenedLesson>,
    /// Lines of text to show on a page at startup.
    pub notice: Vec<String>,
}

/// Who the user is, according to the client certificate. If the role is `viewer`, the console is read-only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorIdentity {
    /// The id of the operator that the certificate was issued to.
    pub id: String,
    /// `viewer`, `operator` or `admin`.
    pub role: &'static str,
}
