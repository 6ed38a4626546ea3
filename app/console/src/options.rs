//! Defines the options with which the program starts the console.

use wardroom_commands::advice::Advice;
use wardroom_commands::arguments::Background;
use wardroom_commands::connection::endpoint::ClusterEndpoint;

use crate::input::KeyOverrides;
use crate::lesson::Opened;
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
    /// Shows only the result of each event on the map.
    pub no_motion: bool,
    pub keys: KeyOverrides,
    /// The selected context, and all existing ones.
    pub context: Option<String>,
    pub contexts: Vec<String>,
    /// The colour that the settings give that context.
    pub colour: Option<Tone>,
    /// Whether the cluster's managers run in this process and stop with it.
    pub is_own: bool,
    /// Whether an empty cluster offers the demo and the lessons.
    pub offers_demo: bool,
    /// The cluster, for the commands that the console runs. `None` for one in this process.
    pub target: Option<ClusterEndpoint>,
    /// Makes the command lines that the console shows reach the same cluster.
    pub advice: Advice,
    /// The operator that the session's certificate names; `None` on a socket.
    pub myself: Option<OperatorIdentity>,
    pub lesson: Option<Opened>,
    /// Shown first, as a page.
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
