//! Holds the state of the console: cluster view, current screen, overlays and messages. The model is plain data. Only
//! `update` changes it, and `screens` draws it.

pub mod activity;
pub mod filter;
mod followed;
pub mod geometry;
pub mod key_cache;
pub mod leadership;
pub mod lesson_state;
pub mod list;
pub mod lock;
pub mod logs;
pub mod map;
pub mod motion;
pub mod navigation;
pub mod operation;
pub mod overlay;
pub mod records;
pub mod screen_cache;
pub mod secret_order;
pub mod size;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ratatui::layout::{Rect, Size};
use wardroom_api::ClusterView;
use wardroom_api::Labeled;
use wardroom_api::teams::STACK_LABEL;
use wardroom_api::v1::{ManagerStatus, Operator, OperatorRole, Secret};
use wardroom_api::v1::{WatchMessage, watch_message};
use wardroom_view::attention::ClusterFinding;
use wardroom_view::rotations;
use wardroom_view::secret_index::SecretIndex;

use crate::effect::{Effect, RequestId};
use crate::operations::{Call, GrantCell, GrantEdit};
use crate::options::TuiOptions;
use crate::theme::Tone;
use activity::Activity;
pub use filter::{Fields, Filter};
pub use followed::FollowedChanges;
use leadership::Leadership;
use lesson_state::{DemoReset, LessonState};
pub use list::{FOLDED_ROWS_KEY, Folded, List, Sort, SortOrder, group_key, group_name};
pub use lock::{PendingRequest, UnlockScreen};
use logs::Logs;
pub use navigation::{AuditView, History, ListId, ScreenId, TABS, Tab};
pub use operation::{Editing, OperationPage, UnmarkedPaste};
pub use overlay::{Overlay, RevealKind, RevealStage};
use records::OlderRecords;
use screen_cache::{ConfigText, ScreenCache};
use secret_order::SecretOrder;
use wardroom_commands::output::Created;

const MESSAGES_MAX: usize = 200;
/// How long a message is shown. The progress of a running change stays longer.
pub const MESSAGE_VISIBLE_MS: i64 = 10_000;

/// The state of the connection to the cluster, which tells whether the view is current.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Link {
    /// No data has arrived yet. Contains the reason of the last failure, if there was one.
    Connecting(Option<String>),
    Live,
    /// The connection is lost, and the console is reconnecting. The view shows the cluster as it was at `since_ms`.
    Stale {
        since_ms: i64,
        reason: String,
    },
}

impl Default for Link {
    fn default() -> Self {
        Self::Connecting(None)
    }
}

/// Whether the console may change the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    #[default]
    ReadWrite,
    ReadOnly,
    /// The console was started with `--read-only`, so the user cannot switch to read-write with `:rw`.
    Locked,
    /// The session's certificate belongs to a viewer. The cluster would refuse every change.
    Viewer,
}

/// The data from a manager that we have reconnected to, but that is behind what the screen already shows. It is kept
/// aside while the manager catches up, so that the screen does not jump back in time.
#[derive(Debug)]
pub struct LaggingView {
    pub view: ClusterView,
    /// Until when the console waits for the connected manager to catch up with the newer data on the screen.
    pub until_ms: i64,
}

/// Tracks the loading of secrets in a large cluster. The first snapshot from the manager leaves secrets out if there
/// are many, and the console then fetches them page by page.
#[derive(Debug, Default)]
pub struct SecretsToLoad {
    /// The Raft index of the snapshot. A page from an earlier index is rejected, because the event stream starts at the
    /// snapshot and would never send the changes in between.
    pub snapshot_index: u64,
    /// The request for the next page, while it is running.
    pub request_id: Option<RequestId>,
    /// The cursor after which the next page starts. It is empty for the first page.
    pub after: String,
    /// The ids of the secrets that were removed since the snapshot. A page may still contain them, and must not bring
    /// them back.
    pub removed: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Info,
    Good,
    Warn,
    Bad,
}

impl Level {
    pub fn tone(self) -> Tone {
        match self {
            Self::Info => Tone::Plain,
            Self::Good => Tone::Good,
            Self::Warn => Tone::Warning,
            Self::Bad => Tone::Bad,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Message {
    pub at_ms: i64,
    pub level: Level,
    pub text: String,
    /// How many times in a row this message was shown.
    pub times: usize,
}

/// How soon the next frame is needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dirty {
    #[default]
    No,
    /// The cluster has changed. A few frames a second are enough.
    Background,
    /// The user has pressed a key or used the mouse.
    Now,
}

/// Which rows of the screen's lists must be rebuilt before the next frame is drawn or the next key is handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rebuild {
    #[default]
    Nothing,
    /// The filter of this list has changed.
    Filter(ListId),
    Rows,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Model {
    pub cluster: ClusterView,
    pub link: Link,
    pub lagging: Option<Box<LaggingView>>,
    pub unread_secrets: Option<SecretsToLoad>,
    pub leadership: Leadership,
    /// The node id of the connected manager.
    pub connected_manager: Option<String>,
    pub address: String,
    pub options: TuiOptions,
    /// Whether the cluster is a demo, whose nodes can be stopped.
    pub is_demo: bool,
    /// Whether all nodes of the cluster run in one process.
    pub is_embedded: bool,
    /// The pending API call that finds out whether the cluster is a demo. Its response sets `is_demo`.
    pub demo_probe: Option<RequestId>,
    /// The pending API call that finds out whether we are talking to a daemon. Its response sets `is_embedded`.
    pub daemon_probe: Option<RequestId>,
    pub now_ms: i64,
    pub started_ms: i64,
    pub stack_names: BTreeSet<String>,
    pub terminal: Size,
    /// The part of the terminal that the screens may use. It is narrower than `terminal` while a lesson is at the side.
    pub size: Size,
    pub history: History,
    /// Where the last frame has drawn the names of tabs.
    pub tab_areas: Vec<(Rect, ScreenId)>,
    pub machine_areas: Vec<map::MachineArea>,
    pub task_areas: Vec<(Rect, String)>,
    pub motions: motion::Motions,
    pub rebuild: Rebuild,
    /// The titles of the columns that the user has hidden.
    pub hidden_columns: BTreeMap<ListId, Vec<String>>,
    /// Whether the cluster has changed since the rows were built. The rows are then rebuilt before the next frame, but
    /// not before a key press, so that the key acts on the rows that the user sees.
    pub cluster_changed: bool,
    /// The state of each secret, such as used or rotating, derived from `cluster`. This and `secrets` are updated with
    /// every event from the cluster.
    pub states: SecretIndex,
    pub secrets: SecretOrder,
    /// The cluster's problems, worst first. They are computed together with the rows.
    pub problems: Vec<ClusterFinding>,
    /// The failures and warnings one by one, whereas `problems` sums some up.
    pub alerting_findings: Vec<ClusterFinding>,
    /// When the state of a service changes next, even if the cluster reports nothing.
    pub service_deadline_ms: Option<i64>,
    /// The sequence number of the first audit record that breaks the log's hash chain, if any. It is recomputed when
    /// the rows are rebuilt.
    pub broken_record: Option<u64>,
    pub screen_cache: ScreenCache,
    pub older_records: OlderRecords,
    /// The object that the user has just created. When it appears in the view, its row is selected and this is cleared.
    pub created: Option<Created>,
    /// The text of the selected config.
    pub config_text: Option<ConfigText>,
    pub activity: Activity,
    pub problems_only: bool,
    pub editing: Option<Editing>,
    /// The grants that the user has toggled in the matrix of services and secrets, but has not applied yet.
    pub staged: BTreeMap<GrantCell, GrantEdit>,
    /// The log output of tasks, while the current screen shows any.
    pub logs: Option<Box<Logs>>,
    pub overlay: Option<Overlay>,
    /// The page of a change that is being prepared.
    pub operation: Option<Box<OperationPage>>,
    /// Commands that are still running although the user has closed their page.
    pub detached_jobs: Vec<operation::DetachedJob>,
    /// The user's latest change that the cluster has accepted, such as a rotation, and how far it has got.
    pub last_change: Option<FollowedChanges>,
    /// The changes that the user made before `last_change`, and that the cluster is still carrying out.
    pub earlier_changes: Vec<FollowedChanges>,
    /// Set while the connected manager is locked. The unlock screen then hides all others.
    pub lock: Option<Box<UnlockScreen>>,
    pub lesson_state: Option<Box<LessonState>>,
    pub finished_lessons: BTreeSet<String>,
    pub demo_reset: DemoReset,
    pub messages: VecDeque<Message>,
    /// When the user last opened a screen or a page, or ran a command. Older messages are hidden, except for errors.
    pub opened_ms: i64,
    pub access: Access,
    pub dirty: Dirty,
    /// Whether the user has pressed a key or used the mouse since the start.
    pub has_had_input: bool,
    /// Whether the cluster had no service when its data first arrived.
    pub has_started_empty: Option<bool>,
    /// The id of the secret that the user has changed last, or selected since. The lists of secrets open on it.
    pub last_subject: Option<String>,
    /// Whether the last key was ctrl-c, so that another ctrl-c quits.
    pub quit_armed: bool,
    /// Keys are ignored until this time. If a paste seems to have ended early, its remainder arrives as key presses,
    /// and must not run as commands.
    pub drop_keys_until_ms: i64,
    pub unmarked_paste: Option<UnmarkedPaste>,
    pub next_request_id: RequestId,
    /// The effects that the current message has caused. `update` returns them to the event loop.
    pub effects: Vec<Effect>,
}

impl Model {
    pub fn new(address: &str, size: Size, now_ms: i64) -> Self {
        let rebuild = Rebuild::Rows;
        let dirty = Dirty::Now;
        let address = address.to_owned();
        Self { address, terminal: size, size, now_ms, started_ms: now_ms, rebuild, dirty, ..Self::default() }
    }

    /// Splits the name of a secret into its stack and the rest. `None` if the name does not start with a stack. An
    /// external secret has no label, but is often named after its stack.
    pub fn split_stack<'a>(&self, secret: &'a Secret) -> Option<(&'a str, &'a str)> {
        let name = secret.name.as_str();
        let mut splits = name.rmatch_indices('_').map(|(index, _)| (&name[..index], &name[index + 1..]));
        let label = secret.labels.get(STACK_LABEL);
        splits.find(|(stack, _)| label.map_or_else(|| self.stack_names.contains(*stack), |label| label == stack))
    }

    /// Applies the start-up options, and derives from them whether this session may change the cluster.
    pub fn with_options(self, options: TuiOptions) -> Self {
        let is_viewer = options.myself.as_ref().is_some_and(|myself| myself.role == "viewer");
        let access = if options.read_only {
            Access::Locked
        } else if is_viewer {
            Access::Viewer
        } else {
            Access::ReadWrite
        };
        Self { options, access, ..self }
    }

    /// Returns the operator (the user account) that this console is logged in as. Returns `None` before the cluster's
    /// data has arrived, and for an admin who has no operator account.
    pub fn current_operator(&self) -> Option<&Operator> {
        let operator_id = match &self.options.myself {
            Some(certificate_identity) => &certificate_identity.id,
            None => &self.cluster.caller.as_ref()?.operator_id,
        };
        self.cluster.operators.get(operator_id)
    }

    /// Describes who uses this session: `ada, admin`, or `ben, team shop`, or only the role while the name is unknown.
    pub fn identity_label(&self) -> Option<String> {
        if let Some(operator) = self.current_operator() {
            return Some(if operator.team.is_empty() {
                format!("{}, {}", operator.name, operator.role().label())
            } else {
                format!("{}, team {}", operator.name, operator.team)
            });
        }
        if let Some(certificate_identity) = &self.options.myself {
            return Some(certificate_identity.role.to_owned());
        }
        // Users of a demo or of their own cluster need not be told who they are.
        if self.is_demo || self.options.hosts_cluster {
            return None;
        }
        // A caller without an operator account, such as root on a manager, is an admin.
        self.cluster.caller.as_ref().map(|caller| format!("{}, admin", caller.name))
    }

    fn is_viewer(&self) -> bool {
        self.current_operator().is_some_and(|myself| myself.role() == OperatorRole::Viewer)
    }

    pub fn is_read_only(&self) -> bool {
        self.access != Access::ReadWrite || self.is_viewer()
    }

    pub fn screen(&self) -> &ScreenId {
        &self.history.current().screen
    }

    /// The list that has the keyboard focus.
    pub fn focused_list(&self) -> ListId {
        let lists = self.screen().lists();
        lists[self.history.current().focus.min(lists.len() - 1)]
    }

    /// A list of this screen, or `None` if its rows have not been built yet.
    pub fn list(&self, id: ListId) -> Option<&List> {
        self.history.current().lists.get(&id)
    }

    pub fn list_mut(&mut self, id: ListId) -> &mut List {
        self.history.current_mut().lists.entry(id).or_default()
    }

    /// The key of the selected row in a list of this screen.
    pub fn selected(&self, id: ListId) -> Option<&str> {
        self.list(id)?.selected.as_deref()
    }

    /// Asks for a new frame, unless a more urgent one was already requested.
    pub fn request_frame(&mut self, dirty: Dirty) {
        self.dirty = self.dirty.max(dirty);
    }

    /// Shows a message and adds it to the history. A repetition of the latest message is counted instead of added.
    pub fn show_message(&mut self, level: Level, text: impl Into<String>) {
        let message = Message { at_ms: self.now_ms, level, text: text.into(), times: 1 };
        if let Some(latest) = self.messages.back_mut()
            && latest.level == level
            && latest.text == message.text
        {
            *latest = Message { times: latest.times + 1, ..message };
        } else {
            self.messages.push_back(message);
        }
        if self.messages.len() > MESSAGES_MAX {
            self.messages.pop_front();
        }
        self.request_frame(Dirty::Now);
    }

    /// The latest message, unless it has timed out. Opening a screen or a page also hides it, unless it is an error.
    pub fn visible_message(&self) -> Option<&Message> {
        let latest = self.messages.back()?;
        let is_dismissed = latest.level != Level::Bad && latest.at_ms < self.opened_ms;
        let has_timed_out = self.now_ms.saturating_sub(latest.at_ms) >= MESSAGE_VISIBLE_MS;
        (!is_dismissed && !has_timed_out).then_some(latest)
    }

    /// Tells the user why this session cannot change the cluster. Call it only if [`Self::is_read_only`] is true.
    pub fn warn_read_only(&mut self) {
        let text = match self.access {
            Access::Locked => "this session was started with --read-only, which :rw cannot override",
            Access::ReadOnly if !self.is_viewer() => "this session is read-only; type :rw to allow changes",
            _ => "a viewer cannot change the cluster; ask an admin for another role",
        };
        self.show_message(Level::Warn, text);
    }

    pub fn new_request_id(&mut self) -> RequestId {
        self.next_request_id += 1;
        self.next_request_id
    }

    /// Requests an API call. Its response will carry the returned id.
    pub fn call(&mut self, call: Call) -> RequestId {
        let request_id = self.new_request_id();
        self.effects.push(Effect::Call(request_id, call));
        request_id
    }

    /// Asks for rows to be rebuilt before the next frame or key, unless a larger rebuild was already requested.
    pub fn request_rebuild(&mut self, rebuild: Rebuild) {
        self.rebuild = self.rebuild.max(rebuild);
    }

    /// Applies a message of the watch stream to the view and to the index of secrets, and starts its animations. A
    /// snapshot also discards the older audit records. Returns whether the message has changed the view.
    pub fn apply(&mut self, message: WatchMessage) -> bool {
        let is_snapshot = matches!(message.body, Some(watch_message::Body::Snapshot(_)));
        if self.shows_motion() {
            self.motions.observe(&self.cluster, &message, self.now_ms);
        }
        let has_changed = self.states.apply_message(&mut self.cluster, message, self.now_ms);

        if is_snapshot {
            self.older_records = OlderRecords::NotRead;
            if self.cluster.left_out.all > 0 {
                // The snapshot has only some of the secrets, and the rest is fetched in pages. Show none until the
                // first page arrives. Otherwise rows would appear above the one that the user has selected.
                self.secrets = SecretOrder::default();
            } else {
                self.sort_all_secrets();
            }
        } else {
            self.refresh_states();
        }
        has_changed
    }

    /// Whether cluster events are animated. Only the Cluster screen has animations, and the user can turn them off.
    pub fn shows_motion(&self) -> bool {
        *self.screen() == ScreenId::Cluster && !self.options.no_motion
    }

    /// Whether the console already has a newer status of this manager than `status`.
    ///
    /// Each manager passes on the last status that it has heard from its peers. So if the console was connected to an
    /// isolated leader and reconnects to another manager, it may be sent an older status of that leader.
    pub fn has_newer_manager_status(&self, status: &ManagerStatus) -> bool {
        let Some(existing) = self.cluster.managers.get(&status.node_id) else { return false };
        existing.term == status.term && existing.at_ms > status.at_ms && existing.last_index > status.last_index
    }

    /// Sorts all secrets from scratch.
    pub fn sort_all_secrets(&mut self) {
        self.secrets = SecretOrder::new(&self.cluster, &self.states, self.now_ms);
    }

    /// Replaces the whole view of the cluster, rebuilds the index of secrets, and discards the older audit records.
    pub fn replace_view(&mut self, view: ClusterView) {
        self.cluster = view;
        self.older_records = OlderRecords::NotRead;
        #[cfg(test)]
        count_visits(self.cluster.secrets.len());
        self.states = SecretIndex::build(&self.cluster, self.now_ms);
        self.sort_all_secrets();
        self.cluster_changed = true;
        self.request_rebuild(Rebuild::Rows);
    }

    /// Recomputes the state, and the entry in the sorted list, of each secret that has changed. A secret can change
    /// through an event from the cluster, or just because time has passed.
    pub fn refresh_states(&mut self) {
        let changed_ids = self.states.refresh(&self.cluster, self.now_ms);
        #[cfg(test)]
        count_visits(changed_ids.len());
        self.secrets.update(&self.cluster, &self.states, &changed_ids, self.now_ms);
        self.states.added_secrets.clear();
    }

    /// Requests a full rebuild of the rows if a filter has searched only part of its list, or is about to. While the
    /// user types a filter, the search stops after one screenful to stay fast.
    pub fn finish_search(&mut self) {
        let has_partial_list = self.screen().lists().iter().any(|id| self.list(*id).is_some_and(|list| list.has_more));
        if has_partial_list || matches!(self.rebuild, Rebuild::Filter(_)) {
            self.request_rebuild(Rebuild::Rows);
        }
    }

    /// Since when the data on the screen may be out of date, because the connection or the leader was lost.
    pub fn stale_since_ms(&self) -> Option<i64> {
        match self.link {
            Link::Stale { since_ms, .. } => Some(since_ms),
            Link::Live => self.leadership.gone_since_ms,
            Link::Connecting(_) => None,
        }
    }

    /// Whether secrets are still being loaded page by page, but no request is running because the last one failed.
    pub fn must_retry_secret_page(&self) -> bool {
        self.link == Link::Live && self.unread_secrets.as_ref().is_some_and(|unread| unread.request_id.is_none())
    }

    /// The next time at which the screen changes without an event, in Unix milliseconds.
    pub fn next_change_ms(&self, now_ms: i64) -> Option<i64> {
        if let Some(unlock_screen) = &self.lock {
            let must_wait_to_retry = unlock_screen.retry_at_ms > 0;
            return must_wait_to_retry.then(|| unlock_screen.retry_at_ms.max(now_ms));
        }
        if matches!(self.link, Link::Connecting(_)) {
            return None;
        }

        let mut next_ms = wardroom_view::time::next_minute(now_ms);
        if self.needs_tick_every_second(now_ms) {
            // Aim for the next whole second and not for one second from now. Otherwise each key press would postpone
            // the tick.
            let next_second_ms = now_ms.saturating_sub(now_ms.rem_euclid(1000)).saturating_add(1000);
            next_ms = next_ms.min(next_second_ms);
        }
        if let Some(message) = self.messages.back() {
            let hide_at_ms = message.at_ms.saturating_add(MESSAGE_VISIBLE_MS);
            if hide_at_ms > now_ms {
                next_ms = next_ms.min(hide_at_ms);
            }
        }
        // The console waits only until this time for a manager that is behind to catch up.
        if let Some(lagging) = &self.lagging {
            next_ms = next_ms.min(lagging.until_ms);
        }
        if let Some(deadline_ms) = self.service_deadline_ms.filter(|at_ms| *at_ms > now_ms) {
            next_ms = next_ms.min(deadline_ms);
        }
        if let Some(frame_ms) = self.motions.next_frame_ms(now_ms) {
            next_ms = next_ms.min(frame_ms);
        }
        if let Some(key_ms) = self.next_lesson_key_ms() {
            next_ms = next_ms.min(key_ms);
        }
        Some(next_ms)
    }

    /// Whether the screen counts seconds, or something has to be checked or retried every second.
    fn needs_tick_every_second(&self, now_ms: i64) -> bool {
        let is_stale_for_under_a_minute =
            self.stale_since_ms().is_some_and(|since_ms| now_ms.saturating_sub(since_ms) < 60_000);
        let shows_running_rotation = match self.screen() {
            ScreenId::Rotation(id) => self.cluster.rotations.get(id).is_some_and(rotations::is_running),
            _ => false,
        };
        let shows_countdown = matches!(&self.overlay, Some(Overlay::Reveal(reveal)) if reveal.until_ms().is_some());

        self.followed_changes().any(FollowedChanges::is_under_way)
            || self.must_retry_secret_page()
            || is_stale_for_under_a_minute
            || shows_running_rotation
            || shows_countdown
    }
}

#[cfg(test)]
thread_local! {
    /// The number of rows that were built, compared with a filter, or changed by a message. Tests use it to measure how
    /// much work a frame causes.
    pub static VISITED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
pub fn count_visits(count: usize) {
    VISITED.set(VISITED.get() + count);
}
