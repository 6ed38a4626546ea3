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
    /// Turns off the animations on the map, so that it shows only the result of each event.
    pub no_motion: bool,
    pub keys: KeyOverrides,
    /// The name of the selected context.
    pub context: Option<String>,
    /// The names of all contexts.
    pub contexts: Vec<String>,
    /// The colour that the settings assign to the selected context.
    pub colour: Option<Tone>,
    /// Whether the cluster's managers run in this process and stop with it.
    pub hosts_cluster: bool,
    /// Whether an empty cluster offers the demo and the lessons.
    pub offers_demo: bool,
    /// The cluster to which the console's commands connect. `None` if the cluster runs in this process.
    pub target: Option<ClusterEndpoint>,
    /// Completes the command lines that the console displays, so that they address the same cluster from a shell.
    pub advice: Advice,
    /// The operator in the session's certificate. `None` if the session uses a local socket.
    pub myself: Option<OperatorIdentity>,
    /// The lesson to open at startup.
    pub lesson: Option<OpenedLesson>,
    /// Lines of text to show on a page at startup.
    pub notice: Vec<String>,
}

/// The operator of this session. The console of a viewer is read-only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorIdentity {
    /// The operator's id; the cluster view has the name.
    pub id: String,
    /// `viewer`, `operator` or `admin`.
    pub role: &'static str,
}
